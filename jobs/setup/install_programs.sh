#!/usr/bin/env bash
# Installs the suite: install_programs.sh PREFIX BUILD PROGRAM... With PREFIX alone it uninstalls. Run it from the top folder.
#
# PREFIX/libexec/skewbench gets what the programs need at run time, laid out as in a clone. PREFIX/bin gets relative links to it, so the
# whole prefix can be moved.
set -euo pipefail
umask 022
prefix=${1:?"usage: install_programs.sh PREFIX [BUILD PROGRAM...]"}
home=$prefix/libexec/skewbench
stop() { echo "install: $*" >&2; exit 1; }
is_ours() { [[ $(readlink "$1") = ../libexec/skewbench/* ]]; }

# Removes only what was installed. Datasets that were added later stay.
uninstall() {
  for link in "$prefix"/bin/skewbench*; do ! is_ours "$link" || rm "$link"; done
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
shift 2
[ -x "$build/venv/bin/python" ] || stop "$build/venv is missing; 'make setup' creates it"
mkdir -p "$prefix"/{bin,libexec} 2>/dev/null && [ -w "$prefix/bin" ] && staged=$(mktemp -d "$home.XXXXXX" 2>/dev/null) ||
  stop "$prefix is not writable; choose another folder, such as PREFIX=~/.local"
trap 'rm -rf "$staged"' EXIT
for name in skewbench "${@/#/skewbench-}"; do
  [ ! -e "$prefix/bin/$name" ] || is_ours "$prefix/bin/$name" || stop "$prefix/bin/$name exists and is not ours; move it away"
done

mkdir -p "$staged"/build/{bin,share/datasets}
tar -c --exclude=__pycache__ --exclude='*_test.py' LICENSE README.md analysis jobs partitions/*.{py,md} bench/kernels/shapes bench/python \
  kernels/base/version.h results/{campaign,published,summaries,*.md} | tar -x --no-same-owner -C "$staged"
cp "${@/#/$build/bin/}" "$staged/build/bin"
[ ! -d "$build/share/datasets" ] || cp -RL "$build/share/datasets" "$staged/build/share"
tar -c -C "$build" --exclude={__pycache__,'nvidia*','clang_format*','reframe*'} venv | tar -x --no-same-owner -C "$staged/build"
for environment in pytorch overlay; do  # that of PyTorch tasks, if `make python` made it
  ! grep -qsF "\$build/$environment/" "$staged/build/bin/python" || cp -RH "$build/$environment" "$staged/build"
done
find "$staged"/build/*/bin -mindepth 1 ! -name 'python*' -delete  # these scripts name the build folder
"$staged/build/venv/bin/python" -m compileall -qq -s "$staged" "$staged" || true  # only saves time at start
(cd "$staged" && find . ! -type d -print0 >manifest)
chmod -R a+rX "$staged"

[ ! -e "$home/manifest" ] || uninstall
cp -RPpT "$staged" "$home"
ln -sf ../libexec/skewbench/jobs/skewbench "$prefix/bin/skewbench"
for name; do ln -sf "../libexec/skewbench/build/bin/$name" "$prefix/bin/skewbench-$name"; done
echo "installed $(grep -q . "$build/stamps/cuda" && echo with || echo without) CUDA; try $prefix/bin/skewbench --help"
