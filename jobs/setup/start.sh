#!/bin/sh
# Starts the Python environment of a build folder. BUILD/bin/skewbench and BUILD/bin/python are copies of this file.
self=$(readlink -f -- "$0")
build=${self%/*/*}
python=$build/venv/bin/python
[ -x "$python" ] || { echo "skewbench: $build/venv is missing; 'make setup' creates it" >&2; exit 1; }

# The environment imports the clone that skewbench.pth names. A copy of a clone may also share its build folder by a link.
for file in "$build"/venv/lib/python*/site-packages/skewbench.pth; do { read -r sources; read -r _ home; } <"$file"; done
beside=$(dirname "$(dirname "$(dirname -- "$0")")")/python
if [ ! "$home" -ef "$build" ] || [ ! -d "$sources" ] || { [ -d "$beside/skewbench" ] && [ ! "$beside" -ef "$sources" ]; }; then
  echo "skewbench: this clone was moved or copied from ${sources%/python}; run 'make build' in it first" >&2
  exit 1
fi
export SKEWBENCH_BUILD="${SKEWBENCH_BUILD:-$build}"

# With -I, neither the current folder nor PYTHONPATH can shadow a module.
[ "${self##*/}" = python ] || set -- -I -m skewbench "$@"
exec "$python" "$@"
