#!/bin/sh
# Replaces results/timings/comm.txt, comm.h5 and their network file by a run of `skewbench bench comm OPTIONS...`.
# Run it from the top folder of an idle machine, after make build. A run that fails replaces nothing.
set -e
mkdir -p results/bench
log=results/bench/comm.txt
analysis/record.sh skewbench bench comm "$@" >$log || { cat $log; exit 1; }
stem=$(sed -n 's/^result: \(.*\)\.h5$/\1/p' $log)
cp "$stem.h5" results/timings/comm.h5
rm -f results/timings/comm-*.network.csv
cp "$stem.network.csv" $log results/timings/
sed -n '/rows were timed/,$p' $log
