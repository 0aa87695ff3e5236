#!/usr/bin/env bash
# Finds out which of CUDA, cuDNN and NCCL work, by building a small program with each.
#
#   find_cuda.sh BUILD            prints the words cuda, cudnn and nccl for those that work, then their -I and -L flags
#   find_cuda.sh BUILD --report   prints a line for each, with its version or the reason why it is left out
#
# The first form runs with every make, so it reuses the last result in BUILD if the toolchain is the same.
# The second probes again, except an nvcc that worked, which takes seconds.
# Environment: NVCC, CXX, DEPS, CUDNN_ROOT, NCCL_ROOT, and the compiler's own, such as CPATH and LIBRARY_PATH.
set -uo pipefail
export LC_ALL=C
build=${1:?"usage: find_cuda.sh BUILD [--report]"}
nvcc=${NVCC:-}
cxx=${CXX:-g++}
parts="" flags=""

report() { printf '  %-9s%s\n' "$1" "$2"; }
first_error() { { grep -m1 -iE 'error|fatal|cannot|undefined' "$work/log" || head -n1 "$work/log"; } | sed -E 's/.*error:? (-- )?//'; }

# add_folder -I|-L FOLDER. Naming the system's folders would change their order, and stubs must not get into a run path.
add_folder() {
  local folder
  folder=$(realpath -qe "$2") || return 0
  case $folder in /usr/include|/usr/lib|/usr/lib64|/usr/lib/*-linux-gnu|*/stubs) return ;; esac
  [[ "$flags " = *" $1$folder "* ]] || flags+=" $1$folder"
}

add_prefix() {
  add_folder -I "$1/include"
  add_folder -L "$1/lib64"
  add_folder -L "$1/lib"
}

probe_cuda() {
  local release flag
  [ -n "$nvcc" ] || ! command -v nvcc >/dev/null || { report CUDA "left out: NVCC is empty"; return 1; }
  command -v "$nvcc" >/dev/null || { report CUDA "left out: there is no ${nvcc:-nvcc}; 'make deps CUDA=12.8' installs one"; return 1; }
  release=$("$nvcc" --version 2>&1 | sed -En 's/.*release ([0-9.]+).*/\1/p')
  if [ -n "$release" ] && [ "${release%%.*}" -lt 12 ]; then
    report CUDA "left out: $nvcc is CUDA $release, and 12.0 or later is needed"
    return 1
  fi
  printf '#include <span>\n__global__ void kernel() {}\nint main() { kernel<<<1, 1>>>(); }\n' >"$work/probe.cu"
  local command=("$nvcc" -std=c++20 -ccbin $cxx "$work/probe.cu")
  # Toolkits differ in their layout, so ask nvcc for its folders.
  for flag in $("${command[@]}" --dryrun 2>&1 | grep -E '^#\$ (INCLUDES|LIBRARIES)=' | tr '"=' '  '); do
    [[ $flag != -[IL]/* ]] || add_folder "${flag:0:2}" "${flag:2}"
  done
  if [[ $cached != cuda* ]] && ! "${command[@]}" --no-device-link -o "$work/probe" >"$work/log" 2>&1; then
    report CUDA "left out: $nvcc fails with $cxx: $(first_error)"
    return 1
  fi
  parts=cuda
  report CUDA "$release, $(command -v "$nvcc")"
}

# probe_library LABEL OLDEST CALL: the library has at least the major version OLDEST, and a program with CALL runs.
probe_library() {
  local name=${1,,} macro=${1^^} root=${1^^}_ROOT flags_before=$flags version
  if [ -n "${!root:-}" ]; then  # takes precedence over a copy in the toolkit
    flags=""
    add_prefix "${!root}"
    flags+=$flags_before
  fi
  cat >"$work/probe.cc" <<END
#include <$name.h>
#include <cstdio>
#if ${macro}_MAJOR < $2
#error version $2 or later is needed
#endif
int main() { int version; $3; std::printf("%d.%d", ${macro}_MAJOR, ${macro}_MINOR); }
END
  if $cxx "$work/probe.cc" ${DEPS:+-I"$DEPS/include"} $flags ${flags// -L/ -Wl,-rpath,} \
    ${DEPS:+-L"$DEPS/lib" -Wl,-rpath,"$DEPS/lib"} -l$name -o "$work/probe" >"$work/log" 2>&1 &&
    version=$("$work/probe" 2>"$work/log"); then
    parts+=" $name"
    report "$1" "$version"
  else
    flags=$flags_before
    report "$1" "left out: $(first_error); set $root=DIR"
  fi
}

probe_all() {
  probe_cuda || return 0
  probe_library cuDNN 8 'version = cudnnGetVersion()'
  probe_library NCCL 2 'ncclGetVersion(&version)'
}

toolchain() {
  command -v "$nvcc" && "$nvcc" --version && $cxx --version
  echo "${DEPS:-}:${CUDNN_ROOT:-}:${NCCL_ROOT:-}"
  printenv CPATH CPLUS_INCLUDE_PATH LIBRARY_PATH LD_LIBRARY_PATH NVCC_PREPEND_FLAGS NVCC_APPEND_FLAGS
}

cache=$build/cuda_found
key=$(toolchain 2>&1 | cksum)
cached=""
if [ "$(head -n1 "$cache" 2>/dev/null)" = "$key" ]; then
  cached=$(tail -n1 "$cache")
  [ $# != 1 ] || exec echo "$cached"
fi

work=$(mktemp -d "$build/probe.XXXXXX" 2>/dev/null || mktemp -d) || exit  # /tmp may forbid running programs
trap 'rm -rf "$work"' EXIT
probe_all >"$work/report"
printf '%s\n' "$key" "$parts$flags" >"$work/found"
[ ! -w "$build" ] || mv -f "$work/found" "$cache"
if [ $# = 1 ]; then echo "$parts$flags"; else cat "$work/report"; fi
