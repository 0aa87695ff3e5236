#!/bin/sh
# Gives every name of Open MPI that OBJECTS use a weak definition, which the bridge may replace: wrap_mpi.sh FOLDER OBJECTS...
# It writes them to FOLDER/missing.cc, and the linker's options to FOLDER/wrapped.
set -e
folder=$1
shift
mkdir -p "$folder"
{
  echo '#include "bench/train/testing/simgrid/bridge.h"'
  nm -u "$@" | sort -u | sed -En \
    -e 's/.* U (MPIX?_\w+)$/extern "C" [[gnu::weak]] void __wrap_\1() { refuse("\1"); }/p' \
    -e 's/.* U (ompi_\w+)$/[[gnu::weak]] char \1;/p'
} >"$folder/missing.cc"
sed -En 's/.*__wrap_(\w+).*/--wrap=\1/p' "$folder/missing.cc" >"$folder/wrapped"
