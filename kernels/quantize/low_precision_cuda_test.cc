#include "kernels/quantize/low_precision_cases.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::low_precision::low_precision_cuda_test {

TEST(LowPrecisionCuda, MatchesTheReference) {
  NEEDS_DEVICE();
  device::Queue queue;
  expect_reference_in_all_cases(Memory(queue));
}

}  // namespace skewbench::low_precision::low_precision_cuda_test
