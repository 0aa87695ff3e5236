// Compares mma, ldmatrix and cp.async with plain loops.
#include <gtest/gtest.h>

#include <vector>

#include "tools/emulator/tests/instructions.h"
#include "tools/emulator/tests/reference.h"

namespace skewbench::cuda_on_cpu::matrix_cuda_test {

using namespace reference;

/// Small integers, so every sum of products is exact in float.
f64 small(size_t i, size_t step) { return static_cast<f64>(i * step % 61) - 30; }

TEST(Matrix, MultiplyAndAdd) {
  constexpr size_t k = 8;
  std::vector<u32> a, b;
  std::vector<f32> c;
  for (size_t i = 0; i < 16 * k; ++i) a.push_back(pattern(static_cast<f32>(small(i, 17))));
  for (size_t i = 0; i < k * 8; ++i) b.push_back(pattern(static_cast<f32>(small(i, 23) / 4)));
  for (size_t i = 0; i < 16 * 8; ++i) c.push_back(static_cast<f32>(small(i, 7) * 100 + 0.25));
  const Device<u32> of_a(a), of_b(b);
  const Device<f32> of_c(c), of_d(std::vector<f32>(128, NAN));
  launch(multiply_and_add, 1, 32, 0, of_a.get(), of_b.get(), of_c.get(), of_d.get());
  const std::vector<f32> d = of_d.read();
  for (size_t row = 0; row < 16; ++row)
    for (size_t column = 0; column < 8; ++column) {
      f64 sum = c[row * 8 + column];
      for (size_t i = 0; i < k; ++i) sum += small(row * k + i, 17) * (small(i * 8 + column, 23) / 4);
      EXPECT_EQ(d[row * 8 + column], static_cast<f32>(sum)) << row << "," << column;
    }
}

// A tensor core sees only the upper 19 bits of a tf32: kernels that forget to round must not get more accuracy than
// on a GPU.
TEST(Matrix, Tf32HasTenBitsOfMantissa) {
  const Device<u32> a(std::vector<u32>(16 * 8, pattern(1 + 0x1p-11f))), b(std::vector<u32>(8 * 8, pattern(1.0f)));
  const Device<f32> c(std::vector<f32>(128, 0)), d(std::vector<f32>(128, NAN));
  launch(multiply_and_add, 1, 32, 0, a.get(), b.get(), c.get(), d.get());
  for (const f32 value : d.read()) EXPECT_EQ(value, 8.0f);
}

TEST(Matrix, Ldmatrix) {
  std::vector<u16> matrices;
  for (size_t i = 0; i < 4 * 64; ++i) matrices.push_back(static_cast<u16>(i * 259 + 7));
  const Device<u16> of_matrices(matrices);
  const Device<u32> of_outputs(std::vector<u32>(7 * 32));
  launch(load_matrices, 1, 32, 0, of_matrices.get(), of_outputs.get());
  const std::vector<u32> outputs = of_outputs.read();
  size_t at = 0;
  for (const size_t count : {1, 2, 4})
    for (size_t matrix = 0; matrix < count; ++matrix, ++at)
      for (size_t lane = 0; lane < 32; ++lane) {
        const size_t first = matrix * 64 + 2 * lane;
        EXPECT_EQ(outputs[at * 32 + lane], u32{matrices[first]} | u32{matrices[first + 1]} << 16)
            << at << ", lane " << lane;
      }
}

TEST(Matrix, AsyncCopies) {
  std::vector<char> from;
  for (size_t i = 0; i < 512; ++i) from.push_back(static_cast<char>(i * 37 + 1));
  for (const u32 source_bytes : {0u, 1u, 6u, 8u, 13u, 16u}) {
    const Device<char> of_from(from), of_to(std::vector<char>(kAsyncForms * 512, 'x'));
    launch(copy_asynchronously, 1, 32, 0, of_from.get(), source_bytes, of_to.get());
    const std::vector<char> to = of_to.read();
    for (size_t form = 0; form < kAsyncForms; ++form) {
      const bool whole = form < 4;
      for (size_t i = 0; i < 512; ++i)
        EXPECT_EQ(int{to[form * 512 + i]}, whole || i % 16 < source_bytes ? int{from[i]} : 0)
            << "form " << form << ", byte " << i << " of " << source_bytes;
    }
  }
}

}  // namespace skewbench::cuda_on_cpu::matrix_cuda_test
