#!/usr/bin/env bash
# Makes a machine ready to build and run: install.sh BUILD [NAME...]
# Only lists what is missing, for `pip install .`: install.sh BUILD --missing
# Only installs the system's packages: install.sh BUILD --system
# Only creates or updates the conda environment, for `make deps`: install.sh BUILD --conda
#
# Each part is probed by building and starting a tiny program. Missing parts are installed with apt, as root or through sudo without a
# password, or else with conda. Without either, the script says how to get them, and stops. Then it prints what it found, and makes the
# Python environment BUILD/venv from requirements.txt and each NAME.txt.
#
# Environment: the variables in docs/install.md. OPTIONAL lists the parts that the caller can do without; `tools` stands for what only tests
# use, `all_but_python` for all others.
set -uo pipefail
shopt -s extglob

build=${1:?"usage: install.sh BUILD"}
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
cxx=${CXX:-g++}
mpicxx=${MPICXX:-mpicxx}
deps=${DEPS:-}
conda_prefix=${deps:-$root/.deps}
log=$build/setup.log
mkdir -p "$build/stamps" || exit 1
export LC_ALL=C.UTF-8  # messages of compilers and of apt are searched below
python_path=${PYTHONPATH:-}
unset PYTHONPATH PYTHONHOME PIP_TARGET PIP_PREFIX  # pip would count the packages there, or install there
export PIP_USER=0

say() { printf 'setup: %s\n' "$*"; }
stop() { printf 'setup: %s\n' "$*" >&2; exit 1; }
is_optional() { [[ " ${OPTIONAL:-} " = *" $1 "* || (${OPTIONAL:-} = all_but_python && $1 != python) ]]; }

[ -z "$deps" ] || [ -d "$deps" ] || [ "${2:-}" = --conda ] || stop "DEPS=$deps is not a folder; 'make deps' with the same DEPS makes it"
case $mpicxx in
  *mpich*) mpi=mpich ;;
  *) mpi=mpi ;;
esac
is_clang() { [[ $($1 --version 2>/dev/null) = *clang* ]]; }
is_clang "$cxx" && compiler=clang || compiler=compiler
parts="$compiler $mpi hdf5 onednn gtest benchmark cli11 fmt zlib python"
[ -n "${DATA:-}" ] || parts+=" fashion_mnist"  # DATA may hold any dataset
[ "${OPTIONAL:-}" != all_but_python ] || parts=python
# Only root can make network namespaces and start Slurm's daemons for the tests. The daemons and Chromium are installed only in CI.
if ! is_optional tools && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
  [ "${APT:-}" = no ] || parts+=" hosts"
  [ "${CI:-}" != true ] || parts+=" slurm browser"
fi

label() {
  case $1 in
    compiler|clang) echo "C++20 compiler with OpenMP ($cxx)" ;;
    mpi|mpich) echo "MPI ($mpicxx)" ;;
    hdf5) echo HDF5 ;;
    onednn) echo oneDNN ;;
    gtest) echo GoogleTest ;;
    benchmark) echo "Google Benchmark" ;;
    cli11) echo CLI11 ;;
    fmt) echo fmt ;;
    zlib) echo zlib ;;
    fashion_mnist) echo Fashion-MNIST ;;
    python) echo "Python 3.9 or later with venv" ;;
    hosts) echo "ip and tc, for tests on several hosts" ;;
    slurm) echo "Slurm's daemons" ;;
    browser) echo "Chromium, for tests of the site" ;;
  esac
}

packages() { awk -v part="$1" '$1 == part {sub(/ *#.*/, ""); $1 = ""; print substr($0, 2)}' "$here/packages.debian"; }

# links COMPILER HEADER [FLAG...]: HEADER exists, and a program with these flags links and starts.
links() {
  local compiler=$1 header=$2
  shift 2
  command -v "${compiler%% *}" >/dev/null || { echo "not found"; return 1; }
  printf '#if !__has_include(<%s>)\n#error the header %s is missing\n#endif\nint main() {}\n' "$header" "$header" |
    $compiler -std=c++20 ${deps:+-I"$deps/include" -L"$deps/lib" -Wl,-rpath,"$deps/lib"} -x c++ - -o "$build/probe$$" \
      -Wl,--no-as-needed "$@" 2>&1 && "$build/probe$$" 2>&1
}

# expand COMPILER TEXT [FLAG...]: prints TEXT with its macros expanded, and without blanks and quotes.
expand() { $1 -std=c++20 ${deps:+-I"$deps/include"} "${@:3}" -E -P -x c++ - <<<"$2" 2>/dev/null | tail -n1 | tr -d ' "'; }
fmt_version() { expand "$cxx" FMT_VERSION -include fmt/core.h; }  # 80101 is 8.1.1

is_recent_compiler() {
  [ $compiler = clang ] || [[ $(expand "$1" __GNUC__) -ge 11 ]] || { echo "g++ 11 or later is needed"; return 1; }
}

is_recent_fmt() { [[ $(fmt_version) -ge 80000 ]] || { echo "version 8 or later is needed"; return 1; }; }

find_python() {
  local candidate candidates=(${deps:+"$deps/bin/python3"} /usr/bin/python3 python3 python3.{14..9})
  [ -z "${PYTHON3:-}" ] || candidates=("$PYTHON3")
  for candidate in "${candidates[@]}"; do
    if "$candidate" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 9))' >/dev/null 2>&1; then
      echo "$candidate"
      return 0
    fi
  done
  echo "no python3 of version 3.9 or later with the modules venv and ensurepip"
  return 1
}

# probe PART: succeeds if PART is there; otherwise prints why it is not.
probe() {
  case $1 in
    compiler|clang) links "$cxx" span -fopenmp && is_recent_compiler "$cxx" ;;
    mpi|mpich) links "$mpicxx" mpi.h && is_recent_compiler "$mpicxx" ;;
    hdf5) eval 'links "$cxx" hdf5.h' "$("$here/hdf5_flags.sh" --cflags) $("$here/hdf5_flags.sh" --libs)" ;;
    onednn) links "$cxx" oneapi/dnnl/dnnl.hpp -ldnnl ;;
    gtest) links "$cxx" gtest/gtest.h -lgtest -lgtest_main -lpthread ;;
    benchmark) links "$cxx" benchmark/benchmark.h -lbenchmark -lpthread ;;
    cli11) links "$cxx" CLI/CLI.hpp ;;
    fmt) links "$cxx" fmt/format.h -lfmt && is_recent_fmt ;;
    zlib) links "$cxx" zlib.h -lz ;;
    fashion_mnist) images ;;
    python) [ "${PIP:-}" = no ] || [ -e "$build/venv/requirements" ] || find_python ;;
    hosts) commands ip tc ;;
    slurm) commands munged slurmctld slurmd ;;
    browser) commands chromium-headless-shell || commands google-chrome || commands chromium ;;
  esac
}

commands() {
  local name
  for name; do
    PATH=$PATH:/usr/sbin:/sbin command -v $name >/dev/null || { echo "no $name"; return 1; }
  done
}

# Searches the same folders as partitions/datasets/data_folder.h.
images() {
  local places=("$build/share" "${XDG_DATA_HOME:-${HOME:-}/.local/share}/skewbench" /usr/local/share /usr/share)
  [ -n "$(find -L "${places[@]/%//datasets}" -maxdepth 3 -ipath '*fashion*/train-images*' -print -quit 2>/dev/null)" ] ||
    { echo "not found; DATA=DIR names its folder"; return 1; }
}

first_error() {
  local line
  line=$(grep -m1 -i -E 'error|missing|not found|cannot|no ' <<<"$1" || head -n1 <<<"$1")
  echo "${line##*error?(:) }"
}

# Sets `missing` to the parts that are not there, with `reasons`. Fails if one of them is needed, except the dataset, which
# can be downloaded later.
find_missing() {
  local part why status=0
  missing=()
  for part in $parts; do
    why=$(probe "$part") && continue
    missing+=("$part")
    reasons[$part]=$(first_error "$why")
    is_optional "$part" || [ $part = fashion_mnist ] || status=1
  done
  rm -f "$build/probe$$"
  return $status
}

not_installed() {
  local package
  for package; do
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || echo "$package"
  done
}

# give_up WHY: says what is missing and how to get it, with and without root, and stops.
give_up() {
  local part names=""
  say "$1. Missing:"
  for part in "${missing[@]}"; do
    printf '  %s: %s\n' "$(label "$part")" "${reasons[$part]}"
    names+=" $(packages "$part")"
  done
  [ -z "${CONDA_PREFIX:-}" ] || echo "The conda environment $CONDA_PREFIX is active and may hide them: try 'conda deactivate'."
  printf 'With root, on Debian or Ubuntu:\n  sudo apt-get install%s\nWithout root:\n' "$names"
  echo "  make deps    # needs conda, mamba or micromamba; or load your site's modules"
  echo "Then repeat your command."
  exit 1
} >&2

# Installs the missing parts. Sets `install_error` to the reason why some may still be missing.
install_with_apt() {
  local part wanted become="" apt="apt-get -o DPkg::Lock::Timeout=300"
  [ "${APT:-}" != no ] || { install_error="APT=no forbids installing packages"; return; }
  command -v apt-get >/dev/null || { install_error="there is no apt-get to install packages"; return; }
  install_error="some packages are installed but do not work"
  wanted=$(echo $(for part in "${missing[@]}"; do not_installed $(packages "$part"); done))
  [ -n "$wanted" ] || return
  [ "$(id -u)" = 0 ] || become="sudo -n"
  $become true 2>/dev/null || { install_error="installing packages needs root, or sudo without a password"; return; }
  say "installing $wanted (log: $log)" | fold -s
  $become $apt update >"$log" 2>&1  # a third-party source may fail without harm
  $become env DEBIAN_FRONTEND=noninteractive $apt install -y --no-install-recommends $wanted >>"$log" 2>&1 ||
    install_error="apt-get failed: $(grep -E '^(E|Err)' "$log" | tail -n1) (log: $log)"
}

# In a user's shell these commands may be functions, which leave their program in a variable.
find_conda() {
  local name
  for name in "${MAMBA_EXE:-}" micromamba mamba "${CONDA_EXE:-}" conda; do
    command -v "$name" && return 0
  done
  return 1
}

# A site's MPI knows its network, so it is never replaced, and neither is its compiler.
has_site_mpi() { [ ! -e "$conda_prefix/bin/mpicxx" ] && $mpicxx -E -include mpi.h -x c++ /dev/null >/dev/null 2>&1; }

require_usable_site_mpi() {
  local why status
  why=$(deps="" && probe $compiler && probe $mpi)
  status=$?
  rm -f "$build/probe$$"
  [ $status = 0 ] || stop "cannot build with $(command -v $mpicxx) and CXX=$cxx:
  $(first_error "$why")
Load a module with g++ 11 or clang++ 14 or later, and name it with CXX.
To use conda's Open MPI instead of this MPI, run: make deps MPICXX=none"
}

# Prints the packages to install, one per line. Those of PACKAGES replace others of the same name.
conda_packages() {
  local left_out='^$'
  ! has_site_mpi || left_out='^(gxx|binutils|openmpi)\b'
  {
    tr ' ' '\n' <<<"${PACKAGES:-}"
    awk 'is_list {print $2} /^dependencies:/ {is_list = 1}' "$here/environment.yml" | grep -vE "$left_out"
    [ -z "${CUDA:-}" ] || printf '%s\n' "cuda-version=$CUDA" cuda-nvcc cuda-cudart-static cudnn nccl
  } | awk -F '[=<>]' 'NF && !seen[$1]++'
}

install_with_conda() {
  local conda wanted action=install
  conda=$(find_conda) || stop "there is no conda, mamba or micromamba on the PATH"
  [[ $conda_prefix != *" "* ]] || stop "conda's compilers fail in '$conda_prefix'; choose a path without blanks: make deps DEPS=DIR"
  ! has_site_mpi || require_usable_site_mpi
  if [ ! -d "$conda_prefix/conda-meta" ]; then
    [ ! -e "$conda_prefix" ] || rmdir "$conda_prefix" 2>/dev/null || stop "$conda_prefix is not a conda environment; move it away"
    action=create
    trap 'rm -rf "$conda_prefix"' EXIT  # leave no half-made environment
  fi
  mapfile -t wanted < <(conda_packages)
  say "installing ${wanted[*]} from conda-forge into ${conda_prefix#"$root"/} (log: $log)" | fold -s
  if ! "$conda" $action --yes --prefix "$conda_prefix" --override-channels --channel conda-forge "${wanted[@]}" >>"$log" 2>&1; then
    tail "$log" >&2
    stop "${conda##*/} failed (log: $log)"
  fi
  trap - EXIT
  deps=$conda_prefix
  export DEPS=$deps PATH=$deps/bin:$PATH
}

# Only `make deps` changes an existing environment. Conda has neither the dataset nor the tools of root's tests.
can_conda_help() {
  [ "${CONDA:-}" != no ] && [ ! -e "$conda_prefix" ] && find_conda >/dev/null &&
    printf '%s\n' "${missing[@]}" | grep -qvxE 'fashion_mnist|hosts|slurm|browser'
}

install_missing() {
  install_with_apt
  find_missing && return
  can_conda_help || give_up "$install_error"
  say "missing: ${missing[*]}; $install_error" | fold -s
  CUDA="" PACKAGES="" install_with_conda
  find_missing || give_up "the conda environment $deps does not provide everything"
}

needs_dataset() { [[ " ${missing[*]} " = *" fashion_mnist "* ]] && ! is_optional fashion_mnist; }

fetch_dataset() {
  make_environment
  say "downloading Fashion-MNIST (31 MB)"
  "$build/venv/bin/python" -I -m skewbench data fetch fashion_mnist >>"$log" ||
    stop "Fashion-MNIST is missing; DATA=DIR names a folder that has it"
}

report_toolchain() {
  local fmt hdf5 onednn
  fmt=$(fmt_version)
  hdf5=$(eval 'expand "$cxx" H5_VERSION -include H5pubconf.h' "$("$here/hdf5_flags.sh" --cflags)")
  onednn=$(expand "$cxx" 'DNNL_VERSION_MAJOR . DNNL_VERSION_MINOR' -include oneapi/dnnl/dnnl_version.h)
  say "found HDF5 $hdf5, oneDNN $onednn, fmt $((fmt / 10000)).$((fmt / 100 % 100)) and"
  printf '  %-9s%s\n' C++ "$($cxx --version | head -n1)" MPI "$(command -v $mpicxx)"
  "$here/find_cuda.sh" "$build" --report | fold -s
}

# add FILE: installs the packages that FILE pins. A copy of FILE in the environment marks them as complete.
add() {
  local stamp=$build/venv/$(basename "$1" .txt)
  [ "${PIP:-}" != no ] && [ -e "$build/venv/bin/pip" ] && ! cmp -s "$1" "$stamp" || return 0
  say "installing ${1#"$root"/} into $build/venv"
  "$build/venv/bin/python" -m pip install -q --disable-pip-version-check --no-input --no-compile --prefer-binary -r "$1" >>"$log" 2>&1 ||
    stop "pip failed: $(grep -E '^ERROR' "$log" | tail -n1) (log: $log); without a network, PIP=no uses the packages of PYTHON3=PATH"
  cp "$1" "$stamp"
}

site_packages() { echo "$build"/venv/lib/python*/site-packages; }

# With PIP=no the environment has no packages of its own. It sees those of a Python from modules, conda or Spack.
use_external_packages() {
  local python lines
  python=$(command -v "${PYTHON3:-python3}") || stop "there is no ${PYTHON3:-python3}"
  lines=$(PYTHONPATH=$python_path "$python" -c '
import os, sys, click, h5py, jinja2, matplotlib, numpy, PIL, rich, scipy
for folder in filter(None, sys.path):
    print(f"import site; site.addsitedir({os.path.abspath(folder)!a})")' 2>>"$log") || stop "$python: $(tail -n1 "$log")"
  "$python" -m venv --without-pip "$build/venv" >>"$log" 2>&1 || stop "$python -m venv failed: $(tail -n1 "$log")"
  printf '%s\n' "$lines" >"$(site_packages)/their_packages.pth"
  touch "$build/venv/requirements"
}

# A complete environment is kept. skewbench.pth lets it import this clone; Python reads such files in the order of their names.
make_environment() {
  local python
  if [ ! -e "$build/venv/requirements" ] || ! "$build/venv/bin/python" -c '' 2>/dev/null; then
    rm -rf "$build/venv" "$build/bin/python"
    if [ "${PIP:-}" = no ]; then
      use_external_packages
    else
      python=$(find_python) || stop "$python"
      "$python" -m venv "$build/venv" >>"$log" 2>&1 || stop "$python -m venv failed: $(tail -n1 "$log")"
    fi
  fi
  grep -qsxF "$root/python" "$(site_packages)/skewbench.pth" || echo "$root/python" >"$(site_packages)/skewbench.pth"
  add "$here/requirements.txt"
}

# Checks whether the CUDA toolkit has the tools that read machine code. PyPI has them for Linux on x86-64 and Arm.
has_cuda_tools() {
  local name
  for name in cuobjdump nvdisasm; do
    [ -x "$(dirname "$1")/$name" ] || command -v $name >/dev/null || return 1
  done
}

# rsync -a and tar can give a changed file an old timestamp. Make would then link the old object, and record it as current.
touch_changed_sources() {
  local list=$build/stamps/source_list file
  for file in $(sha256sum --check --quiet "$list" 2>/dev/null | sed -n 's/: FAILED$//p'); do
    [ "$file" -nt "$list" ] || touch "$file"
  done
  "$here/checksum_sources.sh" --list >"$list" 2>/dev/null  # a container's image is built without them
}

if [ "$parts" != python ] && ! is_clang "$cxx" && is_clang "$mpicxx"; then  # it could not read the precompiled headers
  stop "$mpicxx calls clang, but CXX=$cxx does not; pass CXX=$mpicxx"
fi
touch_changed_sources
declare -A reasons
if [ "${2:-}" = --missing ]; then
  parts="$compiler $mpi hdf5 onednn benchmark cli11 fmt zlib"
  find_missing
  for part in "${missing[@]}"; do printf '%s\t%s\t%s\n' "$part" "$(label "$part")" "$(packages "$part")"; done
  exit 0
fi
if [ "${2:-}" = --conda ]; then
  install_with_conda
  [ "$deps" -ef "$root/.deps" ] && say "done; every make here uses it" || say "done; now give DEPS=$deps to every make"
  exit 0
fi
if ! find_missing || needs_dataset; then install_missing; fi
[ "${OPTIONAL:-}" = all_but_python ] || report_toolchain
! needs_dataset || fetch_dataset
[ "${2:-}" != --system ] || exit 0
(make_environment) || is_optional python || exit 1
if ! is_optional tools; then
  [[ $("$here/find_cuda.sh" "$build") != cuda* ]] || has_cuda_tools "$(command -v "$NVCC")" || add "$here/cuda_tools.txt"
  [ "${CI:-}" != true ] || add "$here/reframe.txt"  # its test is skipped elsewhere, and says how to get it
fi
for name in "${@:2}"; do add "$here/$name.txt"; done
