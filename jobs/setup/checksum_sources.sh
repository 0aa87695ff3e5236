#!/bin/sh
# Prints one checksum of all sources of the compiled programs, without their tests.
# Linking a program records it as .NAME.sources beside it. If the two differ later, the program is out of date.
cd "$(dirname "$0")/../.." || exit
find kernels comm partitions bench jobs/setup/build.mk \( -name '.*' -o -name testing -o -name '*_test.cc' -o -name '*_cases.h' \) -prune -o \
  -type f \( -name '*.cc' -o -name '*.h' -o -name '*.cu' -o -name '*.cuh' -o -name '*.mk' \) -print0 |
  LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum | cut -d' ' -f1
