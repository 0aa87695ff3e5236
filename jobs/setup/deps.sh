#!/usr/bin/env bash
# Builds the libraries without root: deps.sh DEPS
#
# The libraries that sources.txt pins become static libraries and headers in DEPS. Fashion-MNIST goes to DEPS/share/datasets.
# Needs a C and a C++ compiler, make, tar, and curl or wget. oneDNN needs cmake, which pip installs where it is missing.
#
# Environment: CXX; MIRROR (a Debian mirror) or TARBALLS (a folder with the files, for machines without internet);
# ONLY (names from sources.txt, for example to skip oneDNN when a module provides it).
set -euo pipefail

deps=${1:?"usage: deps.sh DEPS"}
here=$(cd "$(dirname "$0")" && pwd)
cxx=${CXX:-g++}
tarballs=${TARBALLS:-}
mirror=${MIRROR:-https://deb.debian.org/debian}

say() { printf 'deps: %s\n' "$*"; }
stop() { printf 'deps: %s\n' "$*" >&2; exit 1; }

names=$(awk '!/^#/ {printf " %s", $1}' "$here/sources.txt")
for name in ${ONLY:-}; do [[ "$names " = *" $name "* ]] || stop "ONLY names '$name', but the libraries are:$names"; done
mkdir -p "$deps"/{include,lib}
deps=$(cd "$deps" && pwd)
# Configure scripts fail on paths with spaces, so they run in a temporary folder and install through a link.
[[ ${TMPDIR:-} != *" "* ]] || unset TMPDIR
work=$(mktemp -d)
prefix=$work/prefix
ln -s "$deps" "$prefix"
trap 'rm -rf "$work"' EXIT

# fetch FILE PATH SHA256: puts FILE into $work. Stops if its checksum differs.
fetch() {
  local file=$work/$1 sum
  if [ -n "$tarballs" ]; then
    [ -r "$tarballs/$1" ] || stop "$tarballs has no $1; Debian mirrors have it as $2"
    cp "$tarballs/$1" "$file"
  else
    if command -v curl >/dev/null; then
      curl -fsSL --retry 2 -o "$file" "${mirror%/}/$2"
    elif command -v wget >/dev/null; then
      wget -q -O "$file" "${mirror%/}/$2"
    else
      stop "neither curl nor wget is here; get $2 of a Debian mirror elsewhere and give TARBALLS=DIR"
    fi || stop "${mirror%/}/$2 cannot be downloaded; get it elsewhere and give TARBALLS=DIR"
  fi
  sum=$(sha256sum <"$file")
  if [ "${sum%% *}" != "$3" ]; then
    stop "$1 has the SHA-256 ${sum%% *}, not the pinned $3"
  fi
}

# unpack FILE DIR. tar needs the programs xz and bzip2, so Python is the fallback.
unpack() {
  local file=$1
  [[ $1 != *.deb ]] || { ar p "$1" data.tar.xz >"$work/data.tar.xz"; file=$work/data.tar.xz; }
  tar -xf "$file" -C "$2" 2>/dev/null || python3 -m tarfile -e "$file" "$2" 2>/dev/null
}

# archive NAME SOURCE...: compiles the sources with $flags into lib/libNAME.a.
archive() {
  local name=$1 source objects=()
  shift
  for source; do
    $cxx -std=c++17 -O2 -fPIC $flags -c "$source" -o "$name-$(basename "$source" .cc).o"
    objects+=("$name-$(basename "$source" .cc).o")
  done
  rm -f "$prefix/lib/lib$name.a"
  ar rcs "$prefix/lib/lib$name.a" "${objects[@]}"
}

build_fmt() {
  cp -r include/fmt "$prefix/include/"
  flags=-Iinclude archive fmt src/format.cc src/os.cc
}

build_cli11() {
  cp -r include/CLI "$prefix/include/"
}

build_gtest() {
  cd googletest
  cp -r include/gtest "$prefix/include/"
  flags="-Iinclude -I." archive gtest src/gtest-all.cc
  flags="-Iinclude -I." archive gtest_main src/gtest_main.cc
}

build_benchmark() {
  cp -r include/benchmark "$prefix/include/"
  local sources=() source
  for source in src/*.cc; do [ "$source" = src/benchmark_main.cc ] || sources+=("$source"); done
  flags="-Iinclude -Isrc -DNDEBUG -DHAVE_STD_REGEX -DHAVE_STEADY_CLOCK" archive benchmark "${sources[@]}"
}

build_zlib() {
  CFLAGS="-O2 -fPIC" ./configure --static --prefix="$prefix" >configure.log
  make libz.a install >make.log 2>&1
}

# Builds only the serial C library. Images that h5py compressed need zlib. GCC 14 rejects HDF5's implicit int by default.
build_hdf5() {
  export CFLAGS="${CFLAGS:-} -Wno-implicit-int"
  ./configure --prefix="$prefix" --with-zlib="$prefix" --disable-shared --with-pic --disable-hl --disable-tests --disable-tools \
    --enable-build-mode=production >configure.log 2>&1
  make -C src -j"$(nproc)" install >make.log 2>&1
}

find_cmake() {
  cmake=cmake
  command -v cmake >/dev/null && return
  cmake=$work/cmake/bin/cmake
  [ -x "$cmake" ] || { python3 -m venv "$work/cmake" && "$work/cmake/bin/pip" install -q cmake; } ||
    stop "$name needs cmake: load its module, or let pip reach its index"
}

# Builds only the primitives that the suite calls. oneDNN generates its inner loops at run time, so optimising its own code costs
# minutes and gains nothing.
build_onednn() {
  find_cmake
  "$cmake" -S . -B build -DCMAKE_BUILD_TYPE=Release -DCMAKE_CXX_FLAGS_RELEASE="-O1 -DNDEBUG" -DCMAKE_CXX_COMPILER="$cxx" \
    -DCMAKE_INSTALL_PREFIX="$prefix" -DCMAKE_INSTALL_LIBDIR=lib -DONEDNN_LIBRARY_TYPE=STATIC -DONEDNN_ARCH_OPT_FLAGS= \
    -DONEDNN_ENABLE_PRIMITIVE="CONVOLUTION;REORDER;BATCH_NORMALIZATION;BINARY;ELTWISE;LRN;SUM" \
    -DONEDNN_BUILD_GRAPH=OFF -DONEDNN_BUILD_TESTS=OFF -DONEDNN_BUILD_EXAMPLES=OFF >configure.log 2>&1
  "$cmake" --build build --target install -j"$(nproc)" >make.log 2>&1
}

build_fashion_mnist() {
  mkdir -p "$prefix/share/datasets"
  cp -r share/datasets/fashion-mnist "$prefix/share/datasets/"
}

# Not `build_... || stop`: the shell ignores -e on the left of ||.
trap 'trap - EXIT; stop "$name $version does not build; the logs are in $work/$name"' ERR
while read -r name version sum path; do
  [[ " ${ONLY:-$name} " = *" $name "* ]] || continue
  file=${path##*/}
  fetch "$file" "$path" "$sum"
  mkdir "$work/$name"
  unpack "$work/$file" "$work/$name" || stop "$file cannot be unpacked; are xz and bzip2 there?"
  (cd "$work/$name"/*/; "build_$name")
  say "✓ $name $version"
done < <(grep -v '^#' "$here/sources.txt")
trap - ERR
rm -rf "$deps/lib/pkgconfig/zlib.pc"  # names the link
[ "$deps" -ef .deps ] && say "done; every make here finds them" || say "done; now give DEPS=$(printf %q "$deps") to every make"
