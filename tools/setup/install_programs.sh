#!/usr/bin/env bash
# Runs `pip install .` in the virtual environment PREFIX/libexec/skewbench: install_programs.sh PREFIX BUILD
# With PREFIX alone it uninstalls.
set -euo pipefail
umask 022
prefix=${1:?"usage: install_programs.sh PREFIX [BUILD]"}
venv=$prefix/libexec/skewbench
command=$prefix/bin/skewbench
target=../libexec/skewbench/bin/skewbench
stop() { echo "install: $*" >&2; exit 1; }

[ ! -e "$command" ] || [ "$(readlink "$command")" = $target ] || stop "$command was not installed by make; move it away"
if [ $# = 1 ]; then
  [ -e "$venv/pyvenv.cfg" ] || exec echo "skewbench is not installed in $prefix"
  rm -rf "$command" "$venv"
  exec echo "removed skewbench from $prefix"
fi

build=$2
mkdir -p "$prefix/bin" "$venv" || stop "choose a writable folder, such as PREFIX=~/.local"
"$build/venv/bin/python" -m venv "$venv"
options=(--constraint tools/setup/requirements.txt)
# After PIP=no, the dependencies come from another Python (see install.sh).
if cp "$build"/venv/lib/*/site-packages/their_packages.pth "$venv"/lib/*/site-packages 2>/dev/null; then
  "$venv/bin/python" -I -m pip uninstall --yes -qq setuptools  # venv's own is too old
  options=(--no-index --no-deps --no-build-isolation)
fi
SKEWBENCH_WHEEL_BUILD=$build "$venv/bin/python" -I -m pip install --no-user "${options[@]}" .

# pip's launcher has an absolute path, which is wrong with DESTDIR.
printf '%s\n' '#!/bin/sh' 'exec "$(dirname "$(readlink -f -- "$0")")/python" -I -m skewbench "$@"' >"$venv/bin/skewbench"
ln -sf $target "$command"
echo "installed; try $command --help"
