#!/bin/sh
# Prints one checksum of all sources of the compiled programs, without their tests. With --list, it prints that of each file.
# Linking a program records the checksum as .NAME.sources beside it. If the two differ later, the program is out of date.
PATH=$PATH:/usr/bin:/bin
cd "$(dirname "$0")/../.." || exit
# Of the Python package, only what serves a PyTorch task counts.
server="python/skewbench/file_checksum.py python/skewbench/hdf5_file.py python/skewbench/user_sources.py python/skewbench/worker.py python/skewbench/pytorch"
list=$(find base kernels comm partitions bench tools/emulator CMakeLists.txt tools/cmake $server \
  \( -name '.*' -o -name testing -o -name '*_test.cc' -o -name '*_cases.h' -o -name __init__.py \) -prune -o \
  -type f -regextype egrep -regex '.*\.(cc|h|cu|cuh|py|cmake|sh)|CMakeLists.txt' -print0 | LC_ALL=C sort -z | xargs -0 sha256sum)
if [ "$1" = --list ]; then echo "$list"; else echo "$list" | sha256sum | cut -d' ' -f1; fi
