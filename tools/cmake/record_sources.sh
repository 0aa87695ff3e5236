#!/bin/sh
# Writes the checksums of the sources into BUILD/stamps, at each build: record_sources.sh BUILD
set -e
stamps=$(cd "$1/stamps" && pwd)
list=$stamps/source_list
cd "$(dirname "$0")/../.."

# rsync -a and tar can give a changed file an old timestamp. Its old object would then be recorded as current.
backdated=$(LC_ALL=C sha256sum --check --quiet "$list" 2>/dev/null | sed -n 's/: FAILED$//p' | while read -r file; do
  [ "$file" -nt "$list" ] || { touch "$file"; echo "$file"; }
done)
tools/setup/checksum_sources.sh --list >"$list"
if [ -n "$backdated" ]; then
  echo "These files had changed but kept an old timestamp, which is now renewed. Build again:" $backdated >&2
  exit 1
fi

# Replaces a file only if its text changes, so that nothing is built in vain.
update() {
  cat >"$1.new"
  if cmp -s "$1.new" "$1"; then rm "$1.new"; else mv "$1.new" "$1"; fi
}
sha256sum <"$list" | cut -d' ' -f1 | update "$stamps/sources"

# The sources of the driver alone identify the program behind a result (bench/train/io/build_hash.h).
{
  echo 'extern const char driver_sources[]; const char driver_sources[] ='
  {
    grep '  bench/train/train_main.cc$' "$list"
    grep -Ev '_main\.cc$|  (base/version\.h|bench/(comm|kernels|throughput)/|tools/emulator/)' "$list"
  } | sed 's/.*/"&\\n"/'
  echo ';'
} | update "$stamps/driver_sources.cc"
