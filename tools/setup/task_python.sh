#!/bin/sh
# The `python` beside an installed driver. It starts the interpreter of the package in PREFIX/lib/python3.N/site-packages.
self=$(readlink -f -- "$0")
library=${self%/*/skewbench/share/build/bin/python}
name=${library##*/}
[ ! -x "${library%/*/*}/bin/$name" ] || exec "${library%/*/*}/bin/$name" "$@"
case $name in python3*) exec "$name" "$@" ;; esac
exec python3 "$@"
