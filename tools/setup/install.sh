#!/usr/bin/env bash
# Makes a machine ready to build and run: install.sh BUILD [NAME...]
# The same without the Python environment: install.sh BUILD --system
# Only creates or updates the conda environment, for `make deps`: install.sh BUILD --conda
#
# CMake says which libraries are missing. They are installed with apt, as root or through sudo without a password, or else with conda.
# If the compiler is too old, conda provides one, and all libraries for it.
# Where neither helps, the script says how to get them, and stops. Then it prints what CMake found, and makes the Python environment
# BUILD/venv from requirements.txt and each NAME.txt.
#
# Environment: the variables in docs/install.md. OPTIONAL lists the parts that the caller can do without; `tools` stands for what only tests
# use, `all_but_python` for all others.
set -uo pipefail

build=${1:?"usage: install.sh BUILD"}
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
deps=${DEPS:-}
conda_prefix=${deps:-$root/.deps}
log=$build/setup.log
mkdir -p "$build/stamps" && : >>"$build/stamps/source_list" || exit 1  # it marks the folder as ours
export LC_ALL=C.UTF-8  # messages of apt are searched below
python_path=${PYTHONPATH:-}
unset PYTHONPATH PYTHONHOME PIP_TARGET PIP_PREFIX  # pip would count the packages there, or install there
export PIP_USER=0

say() { printf 'setup: %s\n' "$*"; }
stop() { printf 'setup: %s\n' "$*" >&2; exit 1; }
is_optional() { [[ " ${OPTIONAL:-} " = *" $1 "* || (${OPTIONAL:-} = all_but_python && $1 != python) ]]; }

[ -z "$deps" ] || [ -d "$deps" ] || [ "${2:-}" = --conda ] || stop "DEPS=$deps is not a folder; 'make deps' with the same DEPS makes it"

# Only root can make network namespaces and start Slurm's daemons for the tests. The daemons and Chromium are installed only in CI.
can_set_up_tools() { ! is_optional tools && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; }

packages() { sed -En "s/^$1 +([^#]*[^ #]) +#.*/\1/p" "$here/packages.debian"; }
label() { sed -En "s/^$1 .*# //p" "$here/packages.debian"; }

find_python() {
  local candidate candidates=(${deps:+"$deps/bin/python3"} /usr/bin/python3 python3 python3.{14..9})
  [ -z "${PYTHON3:-}" ] || candidates=("$PYTHON3")
  for candidate in "${candidates[@]}"; do
    if "$candidate" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 9))' >/dev/null 2>&1; then
      echo "$candidate"
      return 0
    fi
  done
  return 1
}

has() { PATH=$PATH:/usr/sbin:/sbin type -P "$@" >/dev/null; }

has_cmake() {
  hash -r
  has cmake ninja && printf '%s\n' 4.4 "$(cmake --version 2>/dev/null | grep -om1 '[0-9][0-9.]*')" | sort -VC
}

is_recent() { "$@" -E "$root/tools/cmake/compiler_probe.cc" >/dev/null 2>&1; }

# Tries the compilers that tools/cmake/settings.cmake chooses from.
has_compiler() {
  local candidate candidates=(g++ g++-16 "${MPICXX:-CC}" "${MPICXX:-mpicxx}")
  [ -z "${CXX:-}" ] || candidates=("$CXX")
  for candidate in "${candidates[@]}"; do
    is_recent $candidate && return
  done
  return 1
}

# Searches the same folders as partitions/datasets/data_folder.h. DATA may hold any dataset.
has_dataset() {
  local places=("$build/share" "${XDG_DATA_HOME:-${HOME:-}/.local/share}/skewbench" /usr/local/share /usr/share)
  [ -n "${DATA:-}$(find -L "${places[@]/%//datasets}" -maxdepth 3 -ipath '*fashion*/train-images*' -print -quit 2>/dev/null)" ]
}

# Sets `missing` to the parts that are not there. Fails if one of them is needed, except the dataset, which can be downloaded later.
find_missing() {
  local part
  missing=()
  [ "${PIP:-}" = no ] || [ -e "$build/venv/requirements" ] || find_python >/dev/null || missing+=(python)
  if [ "${OPTIONAL:-}" != all_but_python ]; then
    has_dataset || missing+=(fashion_mnist)
    if can_set_up_tools; then
      [ "${APT:-}" = no ] || has ip tc || missing+=(hosts)
      [ "${CI:-}" != true ] || has munged slurmctld slurmd || missing+=(slurm)
      [ "${CI:-}" != true ] || has chromium-headless-shell || has google-chrome || has chromium || missing+=(browser)
    fi
    has_cmake || missing+=(cmake)
    has_compiler || missing+=(compiler)
    is_missing cmake || is_missing compiler || ask_cmake
  fi
  for part in "${missing[@]}"; do
    is_optional $part || [ $part = fashion_mnist ] || return 1
  done
}

is_missing() { [[ " ${missing[*]} " = *" $1 "* ]]; }

ask_cmake() {
  "$here/configure.sh" "$build" || grep -q 'skewbench needs' "$build/configure.log" ||
    stop "CMake failed (log: $build/configure.log): $(sed -n '/^CMake Error/,$p' "$build/configure.log" | head -n 20)"
  missing+=($(cat "$build/stamps/missing"))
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
    echo "  $(label "$part")"
    names+=" $(packages "$part")"
  done
  is_missing compiler && has g++ || printf 'With root, on Debian or Ubuntu:\n  sudo apt-get install%s\n' "$names"
  echo "Without root:"
  echo "  make deps    # uses conda-forge; or load your site's modules"
  echo "Then repeat your command."
  exit 1
} >&2

# Installs the missing parts. Fails if it installs nothing. Sets `install_error` to the reason why some may still be missing.
install_with_apt() {
  local part wanted become="" apt="apt-get -o DPkg::Lock::Timeout=300"
  [ "${APT:-}" != no ] || { install_error="APT=no forbids installing packages"; return 1; }
  command -v apt-get >/dev/null || { install_error="there is no apt-get to install packages"; return 1; }
  install_error="some packages are installed but too old, or CMake does not find them (log: $build/configure.log)"
  wanted=$(echo $(for part in "${missing[@]}"; do not_installed $(packages "$part"); done))
  [ -n "$wanted" ] || return 1
  [ "$(id -u)" = 0 ] || become="sudo -n"
  $become true 2>/dev/null || { install_error="installing packages needs root, or sudo without a password"; return 1; }
  say "installing $wanted (log: $log)" | fold -s
  [ -n "${is_updated:-}" ] || $become $apt update >"$log" 2>&1  # a third-party source may fail without harm
  is_updated=yes
  $become env DEBIAN_FRONTEND=noninteractive $apt install -y --no-install-recommends $wanted >>"$log" 2>&1 && return
  install_error="apt-get failed: $(grep -E '^(E|Err)' "$log" | tail -n1) (log: $log)"
  return 1
}

# PyPI has a recent CMake for every system. The Makefile has its folders on the PATH.
install_with_pip() {
  is_missing cmake && ! is_missing compiler && ! is_missing python && [ "${PIP:-}" != no ] || return 1
  make_bare_environment
  say "installing CMake and Ninja into $build/cmake"
  pip_install --upgrade --target "$build/cmake" -r "$here/cmake.txt" && return
  install_error="pip could not install CMake (log: $log)"
  return 1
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
has_site_mpi() {
  local wrapper
  [ ! -e "$conda_prefix/bin/mpicxx" ] || return 1
  for wrapper in "${MPICXX:-CC}" "${MPICXX:-mpicxx}"; do
    $wrapper -E -include mpi.h -x c++ /dev/null >/dev/null 2>&1 && return
  done
  return 1
}

# Prints the packages to install, one per line. Those of PACKAGES replace others of the same name.
conda_packages() {
  local left_out='^$'
  ! has_site_mpi || left_out='^(gxx|binutils|openmpi)\b'
  {
    tr ' ' '\n' <<<"${PACKAGES:-}"
    awk 'is_list {print $2} /^dependencies:/ {is_list = 1}' "$here/environment.yml" | grep -vE "$left_out"
    [ -z "${CUDA:-}" ] || printf '%s\n' "cuda-version=$CUDA" cuda-nvcc cuda-cudart-static cudnn nccl
  } | awk -F '[=<>[]' 'NF && !seen[$1]++'
}

# Without a conda client, PyPI has a library that does its work.
can_use_conda() {
  find_conda || { [ "${PIP:-}" != no ] && "$(find_python)" -c 'import sys; sys.exit(sys.version_info < (3, 10))'; }
} >/dev/null 2>&1

# install_into PREFIX PACKAGE...: creates or updates a conda environment.
install_into() {
  local conda command action=install
  environment=$1
  if [ ! -d "$environment/conda-meta" ]; then
    [ ! -e "$environment" ] || rmdir "$environment" 2>/dev/null || stop "$environment is not a conda environment; move it away"
    action=create
    trap 'rm -rf "$environment"' EXIT  # leave no half-made environment
  fi
  if conda=$(find_conda); then
    command=("$conda" $action --yes --prefix "$environment" --override-channels --channel conda-forge)
  else
    make_bare_environment
    add "$here/conda_client.txt"
    conda=conda_client.py command=("$build/venv/bin/python" -I "$here/conda_client.py" "$environment")
  fi
  say "installing ${*:2} from conda-forge into ${environment#"$root"/} (log: $log)" | fold -s
  if ! "${command[@]}" "${@:2}" >>"$log" 2>&1; then
    tail "$log" >&2
    stop "${conda##*/} failed (log: $log)"
  fi
  trap - EXIT
}

# CUDA gets an environment of its own, because nvcc needs an older g++.
install_with_conda() {
  local wanted of_cuda='^(cuda|cudnn|nccl)\b'
  can_use_conda || stop "there is no conda, mamba or micromamba on the PATH, nor Python 3.10 or later with venv and pip"
  [[ $conda_prefix != *" "* ]] || stop "conda's compilers fail in '$conda_prefix'; choose a path without blanks: make deps DEPS=DIR"
  mapfile -t wanted < <(conda_packages | grep -vE "$of_cuda")
  install_into "$conda_prefix" "${wanted[@]}"
  mapfile -t wanted < <(conda_packages | grep -E "$of_cuda")
  [ ${#wanted[@]} = 0 ] || install_into "$conda_prefix/envs/cuda" "${wanted[@]}"
  deps=$conda_prefix
  export DEPS=$deps PATH=$deps/bin:$PATH
}

# Only `make deps` changes an existing environment. Conda has neither the dataset nor the tools of root's tests.
can_conda_help() {
  [ "${CONDA:-}" != no ] && [ ! -e "$conda_prefix" ] && can_use_conda &&
    printf '%s\n' "${missing[@]}" | grep -qvxE 'fashion_mnist|hosts|slurm|browser'
}

# The first round of apt may bring only the compiler and CMake, which then name the libraries.
install_missing() {
  local installer
  for installer in apt pip apt; do
    install_with_$installer && find_missing && return
    [[ $install_error != pip* ]] || break
  done
  find_missing && return
  if [ -n "${CXX:-}" ] && is_missing compiler; then
    has "${CXX%% *}" || stop "there is no CXX=$CXX"
    stop "CXX=$CXX is not g++ 16 or later, nor clang++ 22 or later with the libstdc++ of g++ 16"
  fi
  if has_site_mpi && { is_missing compiler || is_missing mpi || is_missing openmp; }; then
    stop "cannot build with this MPI and its compiler (missing: ${missing[*]}).
Load a module with g++ 16 or later, or name such a compiler with CXX.
To use conda's g++ and Open MPI instead, run: make deps MPICXX=none"
  fi
  can_conda_help || give_up "$install_error"
  say "missing: ${missing[*]}; $install_error" | fold -s
  CUDA="" PACKAGES="" install_with_conda
  find_missing || give_up "the conda environment $deps does not provide everything"
}

needs_dataset() { is_missing fashion_mnist && ! is_optional fashion_mnist; }

fetch_dataset() {
  make_environment
  say "downloading Fashion-MNIST (31 MB)"
  "$build/venv/bin/python" -I -m skewbench data fetch fashion_mnist >>"$log" ||
    stop "Fashion-MNIST is missing; DATA=DIR names a folder that has it"
}

pip_install() {
  "$build/venv/bin/python" -m pip install -q --disable-pip-version-check --no-input --no-compile --prefer-binary "$@" >>"$log" 2>&1
}

# add FILE: installs the packages that FILE lists. A copy of FILE in the environment marks them as complete.
add() {
  local stamp=$build/venv/$(basename "$1" .txt)
  [ "${PIP:-}" != no ] && [ -e "$build/venv/bin/pip" ] && ! cmp -s "$1" "$stamp" || return 0
  say "installing ${1#"$root"/} into $build/venv"
  pip_install --upgrade -r "$1" ||
    stop "pip failed: $(grep -E '^ERROR' "$log" | tail -n1) (log: $log); without a network, PIP=no uses the packages of PYTHON3=PATH"
  cp "$1" "$stamp"
}

site_packages() { echo "$build"/venv/lib/python*/site-packages; }

# With PIP=no the environment has no packages of its own. It sees those of a Python from modules, conda or Spack.
use_external_packages() {
  local python lines
  python=$(command -v "${PYTHON3:-python3}") || stop "there is no ${PYTHON3:-python3}"
  lines=$(PYTHONPATH=$python_path "$python" -c '
import os, sys, click, h5py, jinja2, matplotlib, numpy, PIL, psutil, rich, scipy
for folder in filter(None, sys.path):
    print(f"import site; site.addsitedir({os.path.abspath(folder)!a})")' 2>>"$log") || stop "$python: $(tail -n1 "$log")"
  "$python" -m venv --without-pip "$build/venv" >>"$log" 2>&1 || stop "$python -m venv failed: $(tail -n1 "$log")"
  printf '%s\n' "$lines" >"$(site_packages)/their_packages.pth"
  touch "$build/venv/requirements"
}

# A complete environment is kept.
make_bare_environment() {
  local python
  [ -e "$build/venv/requirements" ] && "$build/venv/bin/python" -c '' 2>/dev/null && return
  rm -rf "$build/venv" "$build/bin/python"
  [ "${PIP:-}" != no ] || { use_external_packages; return; }
  python=$(find_python) || stop "there is no $(label python)"
  "$python" -m venv "$build/venv" >>"$log" 2>&1 || stop "$python -m venv failed: $(tail -n1 "$log")"
}

# skewbench.pth lets the environment import this clone; Python reads such files in the order of their names.
make_environment() {
  make_bare_environment
  grep -qsxF "$root/python" "$(site_packages)/skewbench.pth" || echo "$root/python" >"$(site_packages)/skewbench.pth"
  add "$here/requirements.txt"
  cmp -s "$here/start.sh" "$build/bin/skewbench" || install -D "$here/start.sh" "$build/bin/skewbench"
}

# Checks whether the CUDA toolkit has the tools that read machine code. PyPI has them for Linux on x86-64 and Arm.
has_cuda_tools() {
  local name
  for name in cuobjdump nvdisasm; do
    [ -x "$(dirname "$1")/$name" ] || command -v $name >/dev/null || return 1
  done
}

if [ "${2:-}" = --conda ]; then
  install_with_conda
  [ "$deps" -ef "$root/.deps" ] && say "done; every make here uses it" || say "done; now give DEPS=$deps to every make"
  exit 0
fi
# Another compiler would not help, because the programs would load the old libstdc++ beside it.
[ -z "$deps" ] || [ ! -d "$deps/conda-meta" ] || [ ! -e "$deps/bin/g++" ] || [ -n "${CXX:-}" ] || is_recent "$deps/bin/g++" ||
  stop "the g++ of the conda environment $deps is older than 16; move the environment away, or update it with: make deps"
if ! find_missing || needs_dataset; then install_missing; fi
[ "${OPTIONAL:-}" = all_but_python ] || { say found; expand -t 11 "$build/stamps/found" | sed 's/^/  /' | fold -s; }
! needs_dataset || fetch_dataset
[ "${2:-}" != --system ] || exit 0
(make_environment) || is_optional python || exit 1
if ! is_optional tools; then
  [ ! -s "$build/stamps/cuda" ] || has_cuda_tools "$(cat "$build/stamps/cuda")" || add "$here/cuda_tools.txt"
  [ "${CI:-}" != true ] || add "$here/reframe.txt"  # its test is skipped elsewhere, and says how to get it
fi
for name in "${@:2}"; do add "$here/$name.txt"; done
