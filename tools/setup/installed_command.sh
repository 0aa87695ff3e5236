#!/bin/sh
# The command of `make install`. It has no absolute path, so that DESTDIR works.
exec "$(dirname "$(readlink -f -- "$0")")/python" -I -m skewbench "$@"
