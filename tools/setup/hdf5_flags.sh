#!/bin/sh
# Prints HDF5's compiler or linker flags: hdf5_flags.sh --cflags|--libs. Environment: DEPS, CXX.
#
# Order of preference: DEPS, pkg-config, the system's pkg-config, the compiler's own paths. With conda active and a compiler from outside
# conda, the system's HDF5 comes before conda's: conda's library folder would also replace libstdc++ and MPI.
from_deps() { [ -e "${DEPS:-/dev/null}/include/hdf5.h" ] && from_compiler "$1"; }
from_path() { pkg-config "$1" hdf5; }
from_system() { env -i /usr/bin/pkg-config "$1" hdf5; }
from_compiler() { [ "$1" = --cflags ] || echo -lhdf5 -ldl; }
in_conda() { case $1 in *"${CONDA_PREFIX:-/no conda}"/*) ;; *) return 1 ;; esac; }

order="from_deps from_path from_system from_compiler"
if in_conda "$(from_path --libs 2>/dev/null)" && ! in_conda "$(command -v "${CXX:-g++}")"; then
  order="from_deps from_system from_path"
fi
for source in $order; do
  flags=$($source "$1" 2>/dev/null) && break
done
# The run path lets programs find the library when they start.
printf '%s\n' "$flags" | sed -E 's/(^| )-L(([^ \\]|\\.)+)/& -Wl,-rpath,\2/g'
