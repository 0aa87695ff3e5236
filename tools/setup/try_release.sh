#!/usr/bin/env bash
# The check before a release: try_release.sh bookworm|trixie|forky [TARGET...]
#
# Makes a bare Debian in a temporary folder (git, make, g++ and ca-certificates, nothing else), clones HEAD into it and runs
# each `make TARGET` (default: run), as on a machine that has not seen the project. The TARGET `pip` instead follows
# the guide to `pip install .`, and trains from another folder. Prints the last lines (all, after a failure)
# and the time of each target, exits with its exit status and leaves nothing behind. Root only.
#
# The host's certificates and proxies are copied, and so is its configuration of pip and conda.
# Environment: CI, as for make; MIRROR, a Debian mirror; TMPDIR, a folder with 6 GB free;
# WITHOUT_ROOT=1 runs make as an ordinary user, with a copy of the host's micromamba.
set -uo pipefail

suite=${1:?"usage: try_release.sh bookworm|trixie|forky [TARGET...]"}
targets=${*:2}
root=$(cd "$(dirname "$0")/../.." && pwd)

say() { printf 'try_release: %s\n' "$*"; }
stop() { say "$*" >&2; exit 1; }

[ "$(id -u)" = 0 ] || stop "only root can make a system"
command -v debootstrap >/dev/null || stop "debootstrap is missing: apt-get install debootstrap"
[ "${WITHOUT_ROOT:-}" != 1 ] || command -v micromamba >/dev/null || stop "WITHOUT_ROOT needs micromamba on the PATH"
[[ ${WITHOUT_ROOT:-} != 1 || " $targets " != *" pip "* ]] || stop "the target pip installs Python with apt, so it needs root"
unshare --mount --pid --fork true || stop "no mount and process namespaces here, and nothing else cleans up surely"

# Runs as process 1 of private namespaces. When it exits, the kernel kills its children and removes its mounts.
# The mounts are invisible outside, so removing the folder cannot reach through them.
try() {
  local target code name settings=() user=root home=$HOME
  local files=(/etc/hosts /etc/ssl/certs /usr/local/share/ca-certificates /etc/pip.conf "$HOME"/.{config/pip,pip,condarc,mambarc})
  say "making a bare $suite in $system"
  # All releases use sid's script, but an older debootstrap has none under a later release's name.
  debootstrap --variant=minbase --include=git,make,g++,ca-certificates "$suite" "$system" "${MIRROR:-}" sid >"$log" 2>&1 ||
    { tail -n 5 "$log"; stop "debootstrap failed"; }
  # The root must be a mount point, or the tests of Slurm cannot create namespaces.
  mount --bind "$system" "$system" && mount -t proc proc "$system/proc" && mount -t sysfs sysfs "$system/sys" &&
    mount -t tmpfs shm "$system/dev/shm" &&
    mount -t devpts -o newinstance,ptmxmode=0666 pts "$system/dev/pts" || stop "cannot mount /proc, /sys and /dev"
  for name in $(compgen -e); do
    case $name in CI | PIP_* | *SSL* | *CERT* | *CA_BUNDLE | *[Pp][Rr][Oo][Xx][Yy]) settings+=("$name=${!name}") files+=("${!name}") ;; esac
  done
  for name in "${files[@]}"; do [[ $name = /* && -e $name ]] && printf '%s\0' "$name"; done |
    tar -chP --null -T - 2>/dev/null | chroot "$system" tar -xP
  mkdir -p "$system/$HOME"
  git clone -q "$root" "$system/skewbench" || stop "cannot clone $root"
  if [ "${WITHOUT_ROOT:-}" = 1 ]; then
    user=user home=/home/user
    install "$(command -v micromamba)" "$system/usr/local/bin" && chroot "$system" useradd --create-home --skel "$HOME" $user &&
      chroot "$system" chown -R $user: /skewbench || stop "cannot add a user"
  fi
  say "the system took $SECONDS s; the log is $log"

  for target in ${targets:-run}; do
    SECONDS=0
    env -i HOME="$home" PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin ${settings[@]+"${settings[@]}"} \
      chroot --userspec $user:$user "$system" sh -ec "$(commands "$target")" 2>&1 |
      while IFS= read -r line; do printf '%4d %s\n' $SECONDS "$line"; done >"$log"
    code=$?
    tail -n $([ $code = 0 ] && echo 40 || echo +1) "$log"
    say "$target on $suite ended with $code after $SECONDS s"
    [ $code = 0 ] || return $code
  done
}

# Prints the shell commands that try a target.
commands() {
  [ "$1" = pip ] || { echo "make --no-print-directory -C skewbench $1"; return; }
  cat <<'END'
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends python3-venv dataset-fashion-mnist >/dev/null
make --no-print-directory -C /skewbench deps MPICXX=none
python3 -m venv /environment
DEPS=/skewbench/.deps /environment/bin/pip install -v /skewbench
mkdir /elsewhere
cd /elsewhere
PATH=/environment/bin:$PATH
skewbench --version
skewbench sweep run jobs/sweeps/first.toml --jobs "$(nproc)"
skewbench report jobs/sweeps/first.toml
skewbench bench comm --quick
END
}

first="" system=$(mktemp -d) && log=$system/log && chmod 755 "$system" || exit 1  # system users must be able to read /
export suite targets root system log
export -f try commands say stop
set -m  # a separate process group, so that only this script gets Ctrl-C
trap 'exit 130' INT
trap 'exit 143' TERM HUP
trap '[ -z "$first" ] || pkill -KILL -P "$first"; wait; rm -rf --one-file-system "$system"' EXIT
unshare --mount --pid --fork --kill-child bash -uo pipefail -c 'try 2>&1' </dev/null 2>/dev/null &  # it complains when we kill its child
first=$!
wait $first
