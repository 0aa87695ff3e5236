// Compares column_sums() bit for bit with host sums in the order documented in ordered_sums.h.
#include "kernels/products/ordered_sums.h"

#include "kernels/testing/device_arrays.h"

namespace skewbench::device::ordered_sums_cuda_test {

using namespace test_arrays;
using Array = AlignedVector<float>;

std::size_t at(int64_t i) { return static_cast<std::size_t>(i); }

void columns_are_summed(int64_t rows, int64_t columns) {
  SCOPED_TRACE(fmt::format("{} x {}", rows, columns));
  const Array values = normals<float>(rows * columns, 3);
  const int64_t run = std::max<int64_t>(64, (rows + 63) / 64);
  Array want(at(columns));
  for (int64_t c = 0; c < columns; ++c) {
    float total = 0;
    for (int64_t first = 0; first < rows; first += run) {
      float of_run = 0;
      for (int64_t y = 0; y < 8; ++y) {
        float sum = 0;
        for (int64_t row = first + y; row < std::min(first + run, rows); row += 8) sum += values[at(row * columns + c)];
        of_run = y == 0 ? sum : of_run + sum;
      }
      total = first == 0 ? of_run : total + of_run;
    }
    want[at(c)] = total;
  }
  const ExactInput<float> data(values);
  DeviceArray<float> out(columns);
  Array poison(at(column_sums_bytes(rows, columns) / 4), std::nanf(""));
  DeviceArray<float> workspace{std::span<const float>(poison)};
  column_sums(rows, columns, data.data(), out.data(), workspace.data(), nullptr);
  wait(nullptr);
  EXPECT_TRUE(same_bits(out.download(), want));
  EXPECT_TRUE(data.intact() && out.intact());
}

TEST(OrderedSumsCuda, ColumnsAreSummedInRunsOfRows) {
  NEEDS_DEVICE();
  for (const int64_t rows :
       {1, 7, 8, 9, 24, 25, 63, 64, 65, 129})  // 24, 25: three and four iterations of a loop unrolled by 4
    for (const int64_t columns : {1, 31, 33}) columns_are_summed(rows, columns);
  columns_are_summed(70, 68);
  columns_are_summed(64 * 64 + 1, 3);  // longer runs rather than more runs
  columns_are_summed(64 * 1024, 1);    // enough iterations to expose a wrong row increment
}

}  // namespace skewbench::device::ordered_sums_cuda_test
