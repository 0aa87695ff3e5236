#!/usr/bin/env bash
# Configures a build folder with CMake and Ninja, from the variables of docs/install.md: configure.sh BUILD
# CMake's output goes to BUILD/configure.log.
set -uo pipefail
build=${1:?"usage: configure.sh BUILD"}
root=$(cd "$(dirname "$0")/../.." && pwd)
stamp=$build/stamps/toolchain
case ${NVCC=nvcc} in 0 | [nN] | [nN][oO] | [fF]alse | FALSE | [oO]ff | OFF) NVCC="" ;; esac

# CMake remembers its compilers and libraries, but other modules, another machine or a moved clone need a fresh start.
describe_toolchain() {
  local wrapper
  echo "$root $(realpath "$build") ${DEPS:-} ${CUDAHOSTCXX:-} ${CMAKE_OPTIONS:-}"
  command -v "${NVCC:-nvcc}" && "${NVCC:-nvcc}" --version
  command -v ${CXX:-g++} && ${CXX:-g++} -march="${MARCH:-native}" -dM -E -x c++ /dev/null
  for wrapper in "${MPICXX:-CC}" "${MPICXX:-mpicxx}"; do  # Cray's has no -show, but the path of mpi.h names its MPI
    command -v $wrapper && { $wrapper -show || $wrapper -M -include mpi.h -x c++ /dev/null; }
  done
  printenv CPATH CPLUS_INCLUDE_PATH LIBRARY_PATH PKG_CONFIG_PATH CMAKE_PREFIX_PATH HDF5_ROOT
  LC_ALL=C ls "${DEPS:-/nowhere}"/{,envs/cuda/}conda-meta
}

mkdir -p "$build/stamps" || exit
rm -f "$build/stamps/missing"
toolchain=$(describe_toolchain 2>/dev/null | cksum)
options=(-G Ninja -DCMAKE_MAKE_PROGRAM="$(command -v ninja)" -DDEPS="${DEPS:-}" -DMPICXX="${MPICXX:-}" -DNVCC="$NVCC"
  -DMARCH="${MARCH:-native}" -DCUDA_ARCH="${CUDA_ARCH:-}" -DCUDNN_ROOT="${CUDNN_ROOT:-}" -DNCCL_ROOT="${NCCL_ROOT:-}"
  -DSANITIZE="${SANITIZE:-0}" -DUNITY="${UNITY:-1}" ${WERROR+-DWERROR="$WERROR"} ${CMAKE_OPTIONS:-})
[ "$(cat "$stamp" 2>/dev/null)" = "$toolchain" ] || { options+=(--fresh) && rm -f "$stamp"; }

# Conda and modules export flags for their own ends, such as another -march.
env -u CXXFLAGS -u CUDAFLAGS -u LDFLAGS cmake -S "$root" -B "$build" "${options[@]}" >"$build/configure.log" 2>&1 || exit
echo "$toolchain" >"$stamp"
sh "$root/tools/cmake/record_sources.sh" "$build" 2>/dev/null || true  # renews old timestamps before the build reads them
