// Compares every CUDA version of selection, gather and scatter with the reference bit for bit.
// Covers counts near quad, word, row, chunk and histogram block sizes, k from 1 to n, ties, adversarial vectors,
// and more chunks than a block has threads.
#include "kernels/quantize/quantize_cases.h"

namespace skewbench::quantize::sparse_cuda_test {

class TopKCuda : public CudaTest<TopK> {
 protected:
  void check(const Values& x, int64_t k, const char* name, int64_t shift = 0) {
    SCOPED_TRACE(fmt::format("{} of {}, {}", k, x.size(), name));
    expect_reference_if_supported(choosing(x, k, shift));
  }
};
INSTANTIATE_VERSIONS(TopKCuda, TopK);

TEST_P(TopKCuda, MatchesReferenceIndices) {
  for (const int64_t count : {1, 2, 3, 5, 31, 255, 257, 2047, 2048, 2049, 6000}) {
    const Values x = test_arrays::normals<float>(count, 1);
    for (const int64_t k : {int64_t{1}, count / 7, count - 1, count})
      if (k > 0) check(x, k, "normals", k % 2);
  }
}

TEST_P(TopKCuda, Ties) {
  for (const int64_t count : {7, 2500}) {
    const Values few = test_arrays::small_integers<float>(count, 3, 2), equal(static_cast<std::size_t>(count), -1.0f),
                 zeros(static_cast<std::size_t>(count));
    for (const int64_t k : {int64_t{1}, count / 3, count - 1, count}) {
      check(few, k, "seven values");
      check(equal, k, "all equal");
      check(zeros, k, "zeros");
    }
  }
}

// Magnitudes one ulp apart, so that every threshold has immediate neighbours.
TEST_P(TopKCuda, NeighbouringMagnitudes) {
  Values x(2102);
  for (std::size_t i = 0; i < x.size(); ++i)
    x[i] = std::bit_cast<float>(static_cast<uint32_t>(0x3F8007FE + i * 11 % 7));
  for (const int64_t k : {1, 300, 301, 302, 901, 1202, 1801, 1802, 1803}) check(x, k, "neighbouring magnitudes");
}

// Each value of the middle eleven-bit digit occurs once, so k determines which thread finds the digit.
TEST_P(TopKCuda, ADigitInEveryThread) {
  Values x(2048);
  for (std::size_t i = 0; i < x.size(); ++i)
    x[i] = std::bit_cast<float>(0x3F800000u + (static_cast<uint32_t>(i * 1237 % 2048) << 10));
  for (int64_t thread = 0; thread < 256; thread += 9) check(x, 8 * thread + 3, "a digit in every thread");
}

// The last value is the largest, at every position within a thread's two quads. Nothing past it may be read.
TEST_P(TopKCuda, TheLastIsTheLargest) {
  for (int64_t count = 2497; count <= 2505; ++count) {
    Values x = test_arrays::normals<float>(count, 4);
    x.back() = 100;
    check(x, 3, "the last is the largest");
  }
}

TEST_P(TopKCuda, AdversarialVectors) {
  for (const auto& [name, x] : finite_values(2100)) check(x, 700, name);
  for (const auto& [name, x] : not_finite_values(300)) check(x, 2, name);
}

// More keys than one histogram block (16384).
TEST_P(TopKCuda, SeveralHistograms) { check(test_arrays::normals<float>(16384 * 2 + 5, 3), 5000, "normals"); }

// More chunks than a block has threads, all with larger and equal keys.
TEST_P(TopKCuda, ManyChunks) {
  Values x(257 * 2048 - 1);
  for (std::size_t i = 0; i < x.size(); i += 500) x[i] = i % 1000 == 0 ? 2 : 1;
  check(x, std::ssize(x) / 500 - 3, "zeros, ones and twos");
}

TEST_P(TopKCuda, RandomProblems) {
  for (int64_t i = 0; i < test_arrays::random_case_count(3, 100); ++i) {
    test_arrays::Draw draw(i);
    const int64_t count = draw.from(1, 9000);
    check(test_arrays::normals<float>(count, static_cast<uint32_t>(i)), draw.from(1, count), "drawn");
  }
}

using RandomKCuda = CudaTest<RandomK>;
INSTANTIATE_VERSIONS(RandomKCuda, RandomK);

TEST_P(RandomKCuda, MatchesReferenceIndices) {
  for (const int64_t count : {1, 3, 4, 5, 1023, 1024, 1025, 5003})
    for (const int64_t k : {int64_t{1}, count / 5, count - 1, count})
      if (k > 0) {
        EXPECT_TRUE(same_as_reference(GetParam(), drawing({count, k}, Draws(5, 0, 9, Purpose::codec, 128))))
            << k << " of " << count;
      }
}

TEST(TopKCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  const test_arrays::DeviceArray<float> x(8);
  const auto top_k = [&](std::size_t version, Sparse problem, int64_t shift) {
    return rejection_message(version, TopK{problem, x.data() + shift, nullptr});
  };
  EXPECT_EQ(top_k(1, {4, 5}, 0),
            "top_k v1 byte_digits: 5 of 4 coordinates: k must be between 1 and the coordinate count");
  EXPECT_EQ(top_k(1, {int64_t{1} << 31, 5}, 0),
            "top_k v1 byte_digits: 2147483648 coordinates: expected 1 to 2147483647");
  EXPECT_TRUE(is_unaligned(top_k(2, {4, 2}, 1)));
  EXPECT_EQ(rejection_message(1, RandomK{{4, 2}, Draws(1, 0, 0, Purpose::codec, 2), nullptr}),
            "random_k v1 byte_digits: random stream offset 2 must be a multiple of 4");
}

class SignificantCuda : public CudaTest<Significant<float>> {
 protected:
  void check(const Values& v, const Values& w, float threshold, const char* name) {
    EXPECT_EQ(significant(GetParam(), v, w, threshold), significant(kReference, v, w, threshold))
        << name << ", " << v.size() << " coordinates";
  }
};
INSTANTIATE_VERSIONS(SignificantCuda, Significant<float>);

TEST_P(SignificantCuda, MatchesReferenceIndices) {
  for (const int64_t count : {1, 2, 31, 32, 33, 65, 97, 255, 256, 257, 8191, 8192, 8193, 20000}) {
    const Values v = test_arrays::normals<float>(count, 1), w = test_arrays::normals<float>(count, 2);
    for (const float threshold : {0.0f, 0.7f, 100.0f}) check(v, w, threshold, "normals");
  }
}

TEST_P(SignificantCuda, AdversarialVectors) {
  const Values w = test_arrays::normals<float>(300, 3);
  for (const auto& [name, x] : all_values(300)) {
    check(x, w, 0.1f, name);
    check(w, x, 0.1f, name);
  }
}

// The ratio of adjacent floats would round to 1 in float.
TEST_P(SignificantCuda, OneUlpAboveTheThresholdIsSignificant) {
  check({1.7f, std::nextafter(1.7f, 2.0f)}, {1.7f, 1.7f}, 1, "neighbours");
}

// The 256 chunk counts plus the leading zero exceed the block size by one. The counts vary between chunks.
TEST_P(SignificantCuda, ManyChunks) {
  Values v(256 * 8192), w(v.size(), 1.0f);
  for (std::size_t chunk = 0; chunk < 256; ++chunk)
    for (std::size_t k = 0; k <= (chunk * chunk + 3 * chunk) % 19 + chunk / 32; ++k) v[chunk * 8192 + 300 * k] = 2;
  check(v, w, 1, "up to 26 of 8192");
}

// Selects k out of 3 k or k coordinates, always including the last.
struct Case {
  Sparse problem;
  Indices indices;
};
std::vector<Case> cases() {
  std::vector<Case> result;
  for (const int64_t k : {1, 2, 255, 256, 257, 700})
    for (const int64_t step : {1, 3}) {
      Indices indices;
      for (int64_t j = 1; j <= k; ++j) indices.push_back(static_cast<int32_t>(j * step - 1));
      result.push_back({{k * step, k}, indices});
    }
  return result;
}

Values values_of(int64_t count, uint32_t stream) {
  Values values = test_arrays::normals<float>(count, stream);
  for (std::size_t i = 0; i < values.size(); i += 5) values[i] = i % 2 ? -0.0f : INFINITY;
  return values;
}

using GatherCuda = CudaTest<Gather>;
INSTANTIATE_VERSIONS(GatherCuda, Gather);

TEST_P(GatherCuda, MatchesReferenceBits) {
  for (const auto& [problem, indices] : cases())
    for (const float factor : {1.0f, 2.5f}) {
      const Values x = values_of(problem.count, 1);
      const auto gather = [&, &p = problem, &i = indices](Arrays& at) {
        return Gather{p, at.in(i), at.in(x), factor, at.out<float>(p.k)};
      };
      ASSERT_TRUE(same_as_reference(GetParam(), gather)) << problem.k << " of " << problem.count;
    }
}

// Multiplication would turn a signalling NaN into a quiet one.
TEST_P(GatherCuda, FactorOnePreservesBits) {
  const Values x{std::bit_cast<float>(0xFF800005u), FLT_TRUE_MIN};
  const Arrays gathered = called(
      GetParam(), [&](Arrays& at) { return Gather{{2, 2}, at.in(Indices{0, 1}), at.in(x), 1, at.out<float>(2)}; });
  EXPECT_EQ(gathered.written<uint32_t>(), (Message{0xFF800005u, 1}));
}

using TakeCuda = CudaTest<Take<float>>;
INSTANTIATE_VERSIONS(TakeCuda, Take<float>);

TEST_P(TakeCuda, MatchesReferenceBits) {
  for (const auto& [problem, indices] : cases()) {
    const auto take = [&p = problem, &i = indices](Arrays& at) {
      return Take<float>{p, at.in(i), at.in_out(values_of(p.count, 2)), at.out<float>(p.k)};
    };
    ASSERT_TRUE(same_as_reference(GetParam(), take)) << problem.k << " of " << problem.count;
  }
}

using ScatterCuda = CudaTest<Scatter<float>>;
INSTANTIATE_VERSIONS(ScatterCuda, Scatter<float>);

TEST_P(ScatterCuda, MatchesReferenceBits) {
  for (const auto& [problem, indices] : cases())
    for (const bool add : {false, true}) {
      const auto scatter = [&p = problem, &i = indices, add](Arrays& at) {
        return Scatter<float>{p, at.in(i), at.in(values_of(p.k, 3)),
                              add ? at.in_out(test_arrays::normals<float>(p.count, 4)) : at.out<float>(p.count), add};
      };
      ASSERT_TRUE(same_as_reference(GetParam(), scatter))
          << problem.k << " of " << problem.count << (add ? ", added" : "");
    }
}

TEST(SparseCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  EXPECT_EQ(rejection_message(1, Gather{{4, 5}, nullptr, nullptr, 1, nullptr}),
            "gather v1 value_per_thread: 5 of 4 coordinates: k must be between 1 and the coordinate count");
  EXPECT_EQ(rejection_message(1, Take<float>{{0, 0}, nullptr, nullptr, nullptr}),
            "take v1 value_per_thread: 0 coordinates: expected 1 to 2147483647");
  EXPECT_EQ(rejection_message(1, Scatter<float>{{4, 0}, nullptr, nullptr, nullptr, false}),
            "scatter v1 value_per_thread: 0 of 4 coordinates: k must be between 1 and the coordinate count");
  const auto significant = [](int64_t count, float threshold) {
    return rejection_message(1, Significant<float>{{count, threshold}, nullptr, nullptr, nullptr, nullptr});
  };
  EXPECT_EQ(significant(0, 1), "significant v1 ballots: 0 coordinates: expected 1 to 2147483647");
  EXPECT_EQ(significant(1, -1), "significant v1 ballots: a threshold of -1: it must be finite and not negative");
}

}  // namespace skewbench::quantize::sparse_cuda_test
