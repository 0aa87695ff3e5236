#!/usr/bin/env bash
# Installs the suite: install_programs.sh PREFIX BUILD. With PREFIX alone it uninstalls.
#
# PREFIX/libexec/skewbench becomes a copy of the build folder's Python environment, which holds the package as pip would install it.
# PREFIX/bin/skewbench finds it by a relative path, so the whole prefix can be moved.
set -euo pipefail
umask 022
prefix=${1:?"usage: install_programs.sh PREFIX [BUILD]"}
home=$prefix/libexec/skewbench
command=$prefix/bin/skewbench
target=../libexec/skewbench/bin/skewbench
stop() { echo "install: $*" >&2; exit 1; }
is_ours() { [ "$(readlink "$command")" = $target ]; }

# Removes only what was installed. Files that were added later stay.
uninstall() {
  ! is_ours || rm "$command"
  (cd "$home" && xargs -0 rm -f <manifest)
  find "$home" \( -name '*.pyc' -o -type d -empty \) -delete
}

if [ $# = 1 ]; then
  [ -e "$home/manifest" ] || { echo "skewbench is not installed in $prefix"; exit; }
  uninstall
  echo "removed skewbench from $prefix"
  exit
fi

build=$2
[ -x "$build/venv/bin/python" ] || stop "$build/venv is missing; 'make setup' creates it"
[ ! -e "$command" ] || is_ours || stop "$command exists and is not ours; move it away"
mkdir -p "$prefix"/{bin,libexec} 2>/dev/null && [ -w "$prefix/bin" ] && staged=$(mktemp -d "$home.XXXXXX" 2>/dev/null) ||
  stop "$prefix is not writable; choose another folder, such as PREFIX=~/.local"
trap 'rm -rf "$staged"' EXIT

tar -c -C "$build/venv" --exclude={__pycache__,skewbench.pth,'site-packages/clang_format*','site-packages/reframe*'} . |
  tar -x --no-same-owner -C "$staged"
find "$staged/bin" -mindepth 1 ! -name 'python*' -delete  # these scripts name the build folder
package=$(echo "$staged"/lib/python*/site-packages)/skewbench
"$build/venv/bin/python" -IB - "$package" "$build" <<'END'
import sys
from pathlib import Path
from tools.setup import layout
layout.copy_package(*map(Path, sys.argv[1:]))
END
cat >"$staged/bin/skewbench" <<'END'
#!/bin/sh
self=$(readlink -f -- "$0")
exec "${self%/*}/python" -I -m skewbench "$@"
END
chmod +x "$staged/bin/skewbench"
"$staged/bin/python" -I -m compileall -qq -s "$staged" "$staged/lib" || true  # only saves time at start
(cd "$staged" && find . ! -type d -print0 >manifest)
chmod -R a+rX "$staged"

[ ! -e "$home/manifest" ] || uninstall
cp -RPpT "$staged" "$home"
ln -sf $target "$command"
echo "installed $(grep -qs . "$build/stamps/cuda" && echo with || echo without) CUDA; try $command --help"
