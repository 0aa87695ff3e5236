#!/bin/sh
# Starts partitions/tools/prepare.py with the Python environment of its build folder. make copies this file to BUILD/bin/prepare and appends a
# comment with the relative path from BUILD to the sources, which is needed when BUILD is not directly below them.
self=$(readlink -f -- "$0")
build=${self%/*/*}
sources=${build%/*}
[ -f "$sources/partitions/tools/prepare.py" ] || sources=$build/$(sed -n '$s/^# //p' "$self")
[ -x "$build/venv/bin/python" ] || { echo "prepare: $build/venv is missing; 'make setup' creates it" >&2; exit 1; }
exec "$build/venv/bin/python" "$sources/jobs/bootstrap.py" partitions.prepare "$@"
