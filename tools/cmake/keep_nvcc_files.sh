#!/bin/sh
# Runs an nvcc command that has --keep-dir=FOLDER, and saves its output there as ptxas.txt.
for argument; do
  case $argument in --keep-dir=*) kept=${argument#*=} ;; esac
done
mkdir -p "$kept" || exit
"$@" >"$kept/ptxas.txt" 2>&1 || { cat "$kept/ptxas.txt"; exit 1; }

# With a second PTX, nvcc adds the architecture to the names of its files.
for file in "$kept"/*.compute_80.*; do
  [ ! -e "$file" ] || mv "$file" "${file%.compute_80.*}.${file##*.compute_80.}"
done
