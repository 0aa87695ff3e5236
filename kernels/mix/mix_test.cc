// Tests mix: hand-computed values, bitwise agreement of host and reference, in-place sums,
// strides and invalid arguments.
#include "kernels/mix/mix.h"

#include <gtest/gtest.h>

#include <cmath>
#include <limits>
#include <vector>

#include "base/compare.h"
#include "base/error.h"
#include "base/random.h"

namespace skewbench::mix::mix_test {

template <class T>
std::vector<T> draw(int64_t count, uint32_t stream) {
  Random random(7, stream, 0, Purpose::probe);
  std::vector<T> values(static_cast<std::size_t>(count));
  for (T& value : values) value = static_cast<T>(random.normal());
  return values;
}

TEST(Mix, HandComputed) {
  const double a[] = {1, 2, 3}, b[] = {10, 20, 30}, c[] = {0.5, 0.25, 0};
  const Input<double> inputs[] = {{a, 1, 2}, {b, 1, -1}, {c, 1, 4}};
  double out[3];
  run_ref(Mix<double>{inputs, 3, out, 1});
  EXPECT_EQ(out[0], -6);
  EXPECT_EQ(out[1], -15);
  EXPECT_EQ(out[2], -24);
}

TEST(Mix, KeepsTheStatedOrderAndFusesTheMultiplication) {
  // (big - big) + small keeps small; any other order of the additions loses it.
  const float big = 1e8f, small = 1;
  const std::vector<Input<float>> inputs = {{&big, 1, 1}, {&big, 1, -1}, {&small, 1, 1}};
  // 1 + 2^-12 squared needs 25 bits: the product is exact only inside an fma.
  const float x = 1.0f + 0x1p-12f, minus = -(1.0f + 0x1p-11f);
  const std::vector<Input<float>> fused = {{&minus, 1, 1}, {&x, 1, x}};
  for (auto* version : {&run_ref<float>, &run_host<float>}) {
    float out = 0;
    version({inputs, 1, &out, 1});
    EXPECT_EQ(out, 1);
    version({fused, 1, &out, 1});
    EXPECT_EQ(out, 0x1p-24f);
  }
}

template <class T>
void expect_equal_bits(int64_t count, const std::vector<int64_t>& strides, int64_t out_stride) {
  const T poison = std::numeric_limits<T>::quiet_NaN();
  const T guard = 12345;
  std::vector<std::vector<T>> data;
  std::vector<Input<T>> inputs;
  for (std::size_t k = 0; k < strides.size(); ++k) {
    data.push_back(draw<T>(count * strides[k], static_cast<uint32_t>(k)));
    inputs.push_back({data[k].data(), strides[k], static_cast<T>(0.3 + 0.11 * static_cast<double>(k))});
  }
  const std::size_t size = static_cast<std::size_t>(count * out_stride);
  std::vector<T> want(size + 1, poison), got(size + 1, poison);
  for (std::size_t i = 0; i <= size; ++i) {  // elements between the strides and past the end must not change
    if (i % static_cast<std::size_t>(out_stride) != 0 || i == size) {
      want[i] = guard;
      got[i] = guard;
    }
  }
  run_ref(Mix<T>{inputs, count, want.data(), out_stride});
  run_host(Mix<T>{inputs, count, got.data(), out_stride});
  const Comparison comparison = compare_bits(got, want);
  EXPECT_TRUE(comparison.ok) << comparison.summary << " count " << count << " inputs " << strides.size();
  EXPECT_EQ(got[size], guard);
  for (std::size_t i = 0; i < size; ++i)
    if (i % static_cast<std::size_t>(out_stride) != 0) {
      ASSERT_EQ(got[i], guard);
    }
}

TEST(Mix, HostEqualsReferenceToTheBit) {
  const std::vector<std::vector<int64_t>> strides = {{1},
                                                     {2},
                                                     {1, 1},
                                                     {1, 1, 1},
                                                     {2, 1, 2, 1, 1},
                                                     {3, 2, 1},
                                                     {1, 1, 1, 1},
                                                     {1, 1, 1, 1, 1},
                                                     {1, 1, 1, 1, 1, 1, 1, 1, 1, 1}};
  for (int64_t count : {0, 1, 15, 16, 17, 1023, 1024, 2047, 2048, 2049, 5003})
    for (const auto& s : strides)
      for (int64_t out_stride : {1, 2, 3}) {
        expect_equal_bits<float>(count, s, out_stride);
        expect_equal_bits<double>(count, s, out_stride);
      }
}

TEST(Mix, TheOutputMayBeAnyInput) {
  const int64_t count = 3001;
  for (std::size_t target : {0, 1, 2}) {
    std::vector<std::vector<float>> data;
    std::vector<Input<float>> inputs;
    for (uint32_t k = 0; k < 3; ++k) data.push_back(draw<float>(count, k));
    for (auto& values : data) inputs.push_back({values.data(), 1, 1.0f / 3});
    std::vector<float> want(static_cast<std::size_t>(count));
    run_ref(Mix<float>{inputs, count, want.data(), 1});
    run_host(Mix<float>{inputs, count, data[target].data(), 1});
    EXPECT_TRUE(compare_bits(data[target], want).ok) << "target " << target;
  }
}

// A ring of five. Each vector is in three sums, and the sums have different input counts.
TEST(Mix, BatchedSumsEqualSeparateSums) {
  const int64_t count = 5003;
  std::vector<std::vector<float>> data;
  for (uint32_t k = 0; k < 5; ++k) data.push_back(draw<float>(2 * count, k));
  for (const int64_t out_stride : {1, 2}) {
    std::vector<std::vector<float>> want(5, std::vector<float>(static_cast<std::size_t>(2 * count))), got = want;
    Sums<float> sums{Memory()};
    for (std::size_t i = 0; i < 5; ++i) {
      std::vector<Input<float>> inputs;
      for (std::size_t k = 0; k <= i; ++k)
        inputs.push_back(
            {data[(i + k) % 5].data(), 1 + static_cast<int64_t>(k % 2), 0.1f * static_cast<float>(i + k + 1)});
      run_ref(Mix<float>{inputs, count, want[i].data(), out_stride});
      sums.add({inputs, count, got[i].data(), out_stride});
    }
    sums.flush();
    for (std::size_t i = 0; i < 5; ++i)
      EXPECT_TRUE(compare_bits(got[i], want[i]).ok) << "sum " << i << ", stride " << out_stride;
  }
}

// Outputs too large for the cache use non-temporal stores. Covers all alignments and in-place sums.
TEST(Mix, LargeBatchedSumsMatchReference) {
  constexpr int64_t kCount = 1003;
  constexpr std::size_t kSums = 300;
  const std::vector<double> a = draw<double>(kCount, 0), b = draw<double>(kCount, 1);
  std::vector<double> want = draw<double>(kCount * kSums, 2), got = want;  // adjacent outputs differ in alignment
  Sums<double> sums{Memory()};
  for (std::size_t i = 0; i < kSums; ++i) {
    const auto at = static_cast<std::ptrdiff_t>(i) * kCount;
    const auto inputs = [&](double* out) {
      return std::vector<Input<double>>{{a.data(), 1, 0.1 * static_cast<double>(i)}, {out, 1, 0.3}, {b.data(), 1, 0.7}};
    };
    run_ref(Mix<double>{inputs(want.data() + at), kCount, want.data() + at, 1});
    sums.add({inputs(got.data() + at), kCount, got.data() + at, 1});
  }
  sums.flush();
  EXPECT_TRUE(compare_bits(got, want).ok);
}

/// RelaySum on two lanes in small: each worker forms a message for each lane, and the next worker's average reads it.
/// The average is also updated in place.
template <class T>
void expect_chained_sums(std::size_t workers, int64_t count) {
  // Worker i's vector starts at element i.
  const std::vector<T> values = draw<T>(count + static_cast<int64_t>(workers), 0);
  const auto run = [&](auto add, std::vector<std::vector<T>>& out) {
    const auto message = [&](std::size_t i, int lane) {
      return out[workers + 2 * (i % workers) + static_cast<std::size_t>(lane)].data();
    };
    for (std::size_t i = 0; i < workers; ++i)
      for (const int lane : {0, 1}) {
        const Input<T> inputs[] = {{values.data() + i + lane, 2, T(0.7)}, {values.data(), 1, T(0.1)}};
        add(Mix<T>{inputs, (count + 1 - lane) / 2, message(i, lane), 1}, true);
      }
    for (std::size_t i = 0; i < workers; ++i)
      for (const int lane : {0, 1}) {
        T* const average = out[i].data() + lane;
        const Input<T> inputs[] = {
            {values.data() + i + lane, 2, T(0.3)}, {message(i + 1, lane), 1, T(0.6)}, {average, 2, T(0.2)}};
        add(Mix<T>{inputs, (count + 1 - lane) / 2, average, 2}, false);
      }
  };
  // Averages, then messages; the last element is a guard.
  std::vector<std::vector<T>> want(3 * workers, draw<T>(count + 1, 1)), got = want;
  Sums<T> sums{Memory()};
  run([](const Mix<T>& sum, bool) { run_ref(sum); }, want);
  run([&](const Mix<T>& sum, bool is_read_again) { sums.add(sum, is_read_again); }, got);
  sums.flush();
  for (std::size_t i = 0; i < got.size(); ++i)
    ASSERT_TRUE(compare_bits(got[i], want[i]).ok) << "vector " << i << " of " << count;
}

TEST(Mix, SumsMayFillLanesAndReadEarlierSums) {
  for (const int64_t count : {1, 2, 33, 2048, 2049, 4101, 9001}) {
    expect_chained_sums<float>(3, count);
    expect_chained_sums<double>(3, count);
  }
  expect_chained_sums<float>(4, 2048 * 70 + 1);  // larger than the cache, so values pass through buffers
  expect_chained_sums<double>(4, 70002);
  expect_chained_sums<float>(20, 30001);  // more values than buffers
}

TEST(Mix, RejectsInvalidArguments) {
  float x = 1;
  const Input<float> input{&x, 1, 1}, flat{&x, 0, 1};
  for (auto* version : {&run_ref<float>, &run_host<float>}) {
    EXPECT_THROW(version({{}, 1, &x, 1}), Error);
    EXPECT_THROW(version({{&input, 1}, -1, &x, 1}), Error);
    EXPECT_THROW(version({{&input, 1}, 1, &x, 0}), Error);
    EXPECT_THROW(version({{&flat, 1}, 1, &x, 1}), Error);
  }
  const Sum<float> strided{{{&input, 1}, 1, &x, 2}, /*is_read_again=*/true};
  EXPECT_THROW(mix_host<float>({&strided, 1}), Error);
}

}  // namespace skewbench::mix::mix_test
