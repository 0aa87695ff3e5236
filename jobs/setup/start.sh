#!/bin/sh
# Starts the Python environment of a build folder. BUILD/bin/skewbench and BUILD/bin/python are copies of this file.
self=$(readlink -f -- "$0")
build=${self%/*/*}
python=$build/venv/bin/python
[ -x "$python" ] || { echo "skewbench: $build/venv is missing; 'make setup' creates it" >&2; exit 1; }
export SKEWBENCH_BUILD="${SKEWBENCH_BUILD:-$build}"

# With -I, neither the current folder nor PYTHONPATH can shadow a module.
[ "${self##*/}" = python ] || set -- -I -m skewbench "$@"
exec "$python" "$@"
