#!/bin/sh
# Runs a benchmark, and prints its output with its circumstances. Run it from the top folder, after make build.
[ $# -gt 0 ] || { echo "usage: analysis/record.sh COMMAND... > results/timings/NAME.txt" >&2; exit 2; }
echo "command: $(python3 -c 'import shlex, sys; print(shlex.join(sys.argv[1:]))' "$@")"
echo "revision: $(git rev-parse --short HEAD)$(git diff --quiet HEAD -- '*.cc' '*.h' '*.cu' '*.cuh' || echo ', with changed sources')"
echo "date: $(date -u +%FT%TZ)"
echo "processor: $(sed -n 's/^model name.*: //p' /proc/cpuinfo | head -1), $(nproc) CPUs," $(grep -m1 -ow 'avx2\|avx512f' /proc/cpuinfo)
echo "load before: $(cut -d' ' -f1 /proc/loadavg)"
echo
start=$(date +%s)
PATH=$PWD/build/bin:$PATH "$@"
code=$?
printf '\nseconds: %s\nload after: %s\nexit code: %s\n' $(($(date +%s) - start)) "$(cut -d' ' -f1 /proc/loadavg)" $code
exit $code
