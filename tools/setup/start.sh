#!/bin/sh
# Starts the Python environment of a build folder. BUILD/bin/skewbench and BUILD/bin/python are copies of this file.
self=$(readlink -f -- "$0")
build=${self%/*/*}
python=$build/venv/bin/python
[ -x "$python" ] || { echo "skewbench: $build/venv is missing; 'make setup' creates it" >&2; exit 1; }

# The environment imports the package that skewbench.pth names. That must be the one of the clone around the build folder, if any.
# A copy of a clone may share its build folder by a link, so the path as typed counts too.
sources=$(head -qn1 "$build"/venv/lib/python*/site-packages/skewbench.pth)
clone=$build
while [ "${clone%/*}" != "$clone" ] && [ ! -f "$clone/python/skewbench/__main__.py" ]; do clone=${clone%/*}; done
for package in "$clone/python" "$(dirname "$(dirname "$(dirname -- "$0")")")/python"; do
  if [ ! -d "$sources" ] || { [ -f "$package/skewbench/__main__.py" ] && [ ! "$package" -ef "$sources" ]; }; then
    echo "skewbench: this clone was moved or copied from ${sources%/python}; run 'make build' in it first" >&2
    exit 1
  fi
done
export SKEWBENCH_BUILD="${SKEWBENCH_BUILD:-$build}"

# With -I, neither the current folder nor PYTHONPATH can shadow a module.
[ "${self##*/}" = python ] || set -- -I -m skewbench "$@"
exec "$python" "$@"
