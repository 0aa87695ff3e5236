// main() for tests without MPI.
#include "kernels/testing/test_selection.h"

int main(int argc, char** argv) {
  skewbench::initialise_tests(&argc, argv);
  return RUN_ALL_TESTS();
}
