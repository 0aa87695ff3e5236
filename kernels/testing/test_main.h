// main() for tests without MPI. tools/setup/build.mk adds it to their program.
#pragma once

#include "kernels/testing/test_selection.h"

int main(int argc, char** argv) {
  skewbench::initialise_tests(&argc, argv);
  return RUN_ALL_TESTS();
}
