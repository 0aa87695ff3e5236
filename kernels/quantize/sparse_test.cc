// Tests top-k, random-k and significance selection, exact gather and scatter, validation of received indices,
// and host against reference.

#include "kernels/quantize/quantize_cases.h"

namespace skewbench::quantize::sparse_test {

const Draws kDraws(5, 0, 9, Purpose::codec);

Indices top(By by, const Values& x, int64_t k) { return called(by, choosing(x, k)).written<int32_t>(); }
Indices drawn(By by, int64_t count, int64_t k, const Draws& draws = kDraws) {
  return called(by, drawing({count, k}, draws)).written<int32_t>();
}

using TopKVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, TopKVersions, kBoth, name_of);

TEST_P(TopKVersions, ByHand) {
  const Values x{1, -5, 0.5f, 5, -0.0f, 3, 0, -3};
  EXPECT_EQ(top(GetParam(), x, 1), (Indices{1})) << "-5 and 5 tie";
  EXPECT_EQ(top(GetParam(), x, 2), (Indices{1, 3}));
  EXPECT_EQ(top(GetParam(), x, 3), (Indices{1, 3, 5})) << "3 and -3 tie";
  EXPECT_EQ(top(GetParam(), x, 7), (Indices{0, 1, 2, 3, 4, 5, 7})) << "-0 and 0 tie";
  EXPECT_EQ(top(GetParam(), x, 8), (Indices{0, 1, 2, 3, 4, 5, 6, 7}));
  EXPECT_EQ(top(GetParam(), Values{7}, 1), (Indices{0}));
}

TEST_P(TopKVersions, NonFiniteValuesAreSelectedFirst) {
  EXPECT_EQ(top(GetParam(), Values{1, -INFINITY, 2, NAN, 3}, 1), (Indices{3}));
  EXPECT_EQ(top(GetParam(), Values{1, -INFINITY, 2, -NAN, 3}, 2), (Indices{1, 3}));
  EXPECT_EQ(top(GetParam(), Values{FLT_TRUE_MIN, 0, -2 * FLT_TRUE_MIN}, 2), (Indices{0, 2}))
      << "denormals are not flushed";
}

// The residual is at most 1 - k / n of the tensor, with equality if all magnitudes are equal.
TEST_P(TopKVersions, IsAContraction) {
  const Values x = test_arrays::normals<float>(1000, 1);
  for (const int64_t k : {1, 100, 999}) {
    Values kept = x, sent(static_cast<std::size_t>(k));
    run_ref(Take<float>{{1000, k}, top(GetParam(), x, k).data(), kept.data(), sent.data()});
    EXPECT_LE(test_arrays::dot(kept, kept), (1 - double(k) / 1000) * test_arrays::dot(x, x));
    const auto less = [](float a, float b) { return std::fabs(a) < std::fabs(b); };
    EXPECT_LE(std::fabs(*std::max_element(kept.begin(), kept.end(), less)),
              std::fabs(*std::min_element(sent.begin(), sent.end(), less)));
  }
}

TEST(TopK, HostMatchesReferenceIndices) {
  for (const int64_t count : {1, 2, 31, 257, 2048, 5000}) {
    auto cases = all_values(count);
    cases.push_back({"seven values", test_arrays::small_integers<float>(count, 3, 2)});
    Values sampled = test_arrays::normals<float>(count, 4);  // large at the sampled indices, to mislead the estimate
    for (std::size_t i = 0; i < sampled.size(); i += 17) sampled[i] += 100;
    cases.push_back({"large in every 17th place", std::move(sampled)});
    for (const auto& [name, x] : cases)
      for (const int64_t k : {int64_t{1}, count / 100, count / 3, count / 2 + 1, count - 1, count})
        if (k > 0) {
          ASSERT_TRUE(same_as_reference(kHost, choosing(x, k))) << k << " of " << count << ", " << name;
        }
  }
}

TEST_P(TopKVersions, RejectsInvalidArguments) {
  EXPECT_EQ(rejection_message(GetParam(), TopK{{0, 1}, nullptr, nullptr}), "0 coordinates: expected 1 to 2147483647");
  EXPECT_EQ(rejection_message(GetParam(), TopK{{3, 4}, nullptr, nullptr}),
            "4 of 3 coordinates: k must be between 1 and the coordinate count");
}

using RandomKVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, RandomKVersions, kBoth, name_of);

TEST_P(RandomKVersions, SubsetsAscend) {
  for (const int64_t k : {1, 7, 499, 500}) {
    const Indices indices = drawn(GetParam(), 500, k);
    EXPECT_TRUE(std::is_sorted(indices.begin(), indices.end()));
    EXPECT_EQ(std::adjacent_find(indices.begin(), indices.end()), indices.end());
    EXPECT_GE(indices.front(), 0);
    EXPECT_LT(indices.back(), 500);
  }
}

TEST_P(RandomKVersions, SubsetDependsOnTheKey) {
  const Indices one = drawn(GetParam(), 500, 50);
  EXPECT_EQ(one, drawn(GetParam(), 500, 50));
  EXPECT_NE(one, drawn(GetParam(), 500, 50, Draws(5, 0, 10, Purpose::codec)));
  EXPECT_NE(one, drawn(GetParam(), 500, 50, Draws(6, 0, 9, Purpose::codec)));
  EXPECT_NE(one, drawn(GetParam(), 500, 50, Draws(5, 0, 9, Purpose::codec, 500)));
}

// In 20000 draws of 3 from 7, each coordinate has frequency 3/7 and each pair 1/7, within 4.5 standard deviations.
TEST_P(RandomKVersions, CoordinatesAndPairsAreEquallyLikely) {
  constexpr uint32_t kSteps = 20000;
  int together[7][7] = {};
  for (uint32_t step = 0; step < kSteps; ++step)
    for (const Indices indices = drawn(GetParam(), 7, 3, Draws(11, 0, step, Purpose::codec)); const int32_t i : indices)
      for (const int32_t j : indices) ++together[i][j];
  for (int i = 0; i < 7; ++i)
    for (int j = 0; j < 7; ++j) {
      const double p = i == j ? 3.0 / 7 : 1.0 / 7;
      EXPECT_NEAR(together[i][j], kSteps * p, 4.5 * std::sqrt(kSteps * p * (1 - p))) << i << ", " << j;
    }
}

TEST(RandomK, HostMatchesReferenceIndices) {
  for (const int64_t count : {1, 3, 63, 64, 65, 1000, 5003})
    for (const int64_t k : {int64_t{1}, count / 3, count - 1, count})
      if (k > 0) {
        ASSERT_TRUE(same_as_reference(kHost, drawing({count, k}, kDraws))) << k << " of " << count;
      }
}

TEST_P(RandomKVersions, RejectsInvalidArguments) {
  EXPECT_EQ(rejection_message(GetParam(), RandomK{{3, 4}, kDraws, nullptr}),
            "4 of 3 coordinates: k must be between 1 and the coordinate count");
  EXPECT_EQ(rejection_message(GetParam(), RandomK{{3, 2}, Draws(1, 0, 0, Purpose::codec, 2), nullptr}),
            "random stream offset 2 must be a multiple of 4");
}

using SignificantVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, SignificantVersions, kBoth, name_of);

template <class T>
void significant_by_hand(By by) {
  const auto found = [&](const AlignedVector<T>& v, const AlignedVector<T>& w, double threshold) {
    return significant(by, v, w, threshold);
  };
  EXPECT_EQ(found({1, -1, 1, 0, 0, -3, 2}, {3, -1.5, 2, 1, 0, 0, -8}, 0.5), (Indices{1, 5}))
      << "the comparison is strict, and 0 is never significant";
  EXPECT_EQ(found({1, 0, -1}, {INFINITY, 5, 1}, 0), (Indices{0, 2}));
  EXPECT_EQ(found({NAN, 1, INFINITY, 0, -INFINITY}, {1, NAN, 1, NAN, INFINITY}, 0.5), (Indices{0, 1, 2}));
  EXPECT_EQ(found({1, 2, 3}, {1, 1, 1}, 0.5), (Indices{0, 1, 2}));
}
TEST_P(SignificantVersions, ByHandInFloat) { significant_by_hand<float>(GetParam()); }
TEST_P(SignificantVersions, ByHandInDouble) { significant_by_hand<double>(GetParam()); }

// The ratio of adjacent floats would round to 1 in float. The comparison must use the exact values.
TEST_P(SignificantVersions, OneUlpAboveTheThresholdIsSignificant) {
  const float w = 1.7f, above = std::nextafter(w, 2.0f);
  EXPECT_EQ(significant(GetParam(), Values{w, above}, Values{w, w}, 1), (Indices{1}));
}

TEST(Significant, HostMatchesReferenceIndices) {
  for (const int64_t count : {1, 2, 1000}) {
    const Values w = test_arrays::normals<float>(count, 3);
    for (const auto& [name, v] : all_values(count))
      for (const double threshold : {0.0, 0.1, 3.0}) {
        ASSERT_EQ(significant(kHost, v, w, threshold), significant(kReference, v, w, threshold))
            << name << ", " << threshold;
        ASSERT_EQ(significant(kHost, w, v, threshold), significant(kReference, w, v, threshold))
            << name << ", " << threshold;
      }
  }
}

TEST_P(SignificantVersions, RejectsInvalidArguments) {
  const auto said = [](int64_t count, double threshold) {
    return rejection_message(GetParam(), Significant<float>{{count, threshold}, nullptr, nullptr, nullptr, nullptr});
  };
  EXPECT_EQ(said(0, 1), "0 coordinates: expected 1 to 2147483647");
  EXPECT_EQ(said(1, -0.5), "a threshold of -0.5: it must be finite and not negative");
  EXPECT_EQ(said(1, NAN), "a threshold of nan: it must be finite and not negative");
  EXPECT_EQ(said(1, INFINITY), "a threshold of inf: it must be finite and not negative");
}

using SparseVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, SparseVersions, kBoth, name_of);

TEST_P(SparseVersions, ByHand) {
  const Sparse problem{6, 3};
  const Indices indices{0, 2, 5};
  const Values x{1, 2, 3, 4, 5, 6};
  const auto scattered = [&](const Values& values, const Values& start) {
    const auto scatter = [&](Arrays& at) {
      return Scatter<float>{problem, at.in(indices), at.in(values), start.empty() ? at.out<float>(6) : at.in_out(start),
                            !start.empty()};
    };
    return called(GetParam(), scatter).written<float>();
  };
  const Arrays gathered =
      called(GetParam(), [&](Arrays& at) { return Gather{problem, at.in(indices), at.in(x), 2, at.out<float>(3)}; });
  EXPECT_TRUE(same_floats(gathered.written<float>(), Values{2, 6, 12}));
  const Arrays taken = called(
      GetParam(), [&](Arrays& at) { return Take<float>{problem, at.in(indices), at.in_out(x), at.out<float>(3)}; });
  EXPECT_TRUE(same_floats(taken.written<float>(0), Values{0, 2, 0, 4, 5, 0}));
  EXPECT_TRUE(same_floats(taken.written<float>(1), Values{1, 3, 6}));
  EXPECT_TRUE(same_floats(scattered({1, 3, 6}, {}), Values{1, 0, 3, 0, 0, 6}));
  EXPECT_TRUE(same_floats(scattered({1, 3, 6}, {1, 0, 3, 0, 0, 6}), Values{2, 0, 6, 0, 0, 12}));
}

// Each input's bits, including NaN payloads and signed zeros, end up in either the message or the residual.
TEST_P(SparseVersions, SentPlusResidualEqualsInput) {
  for (const auto& [name, given] : all_values(100)) {
    Values kept = given, sent(34), out(100);
    Indices indices;
    for (int32_t i = 0; i < 100; i += 3) indices.push_back(i);
    const Sparse problem{100, 34};
    run(GetParam(), Take<float>{problem, indices.data(), kept.data(), sent.data()});
    run(GetParam(), Scatter<float>{problem, indices.data(), sent.data(), out.data(), false});
    for (std::size_t i = 0; i < given.size(); ++i) {
      const float& whole = i % 3 == 0 ? out[i] : kept[i];
      const float& nothing = i % 3 == 0 ? kept[i] : out[i];
      ASSERT_EQ(std::memcmp(&whole, &given[i], 4), 0) << name << ", coordinate " << i;
      ASSERT_TRUE(nothing == 0 && !std::signbit(nothing)) << name << ", coordinate " << i;
    }
  }
}

TEST_P(SparseVersions, GatherWithFactorOnePreservesBits) {
  const Values x{NAN, -0.0f, FLT_TRUE_MIN, -INFINITY};
  const Indices indices{0, 1, 2, 3};
  Values values(4);
  run(GetParam(), Gather{{4, 4}, indices.data(), x.data(), 1, values.data()});
  EXPECT_EQ(std::memcmp(values.data(), x.data(), 16), 0);
}

TEST_P(SparseVersions, RejectsInvalidArguments) {
  const auto of = [](Sparse problem, Indices indices) {
    Values values(8), x(8);
    return rejection_message(GetParam(), Gather{problem, indices.data(), x.data(), 1, values.data()});
  };
  EXPECT_EQ(of({0, 1}, {0}), "0 coordinates: expected 1 to 2147483647");
  EXPECT_EQ(of({int64_t{1} << 31, 1}, {0}), "2147483648 coordinates: expected 1 to 2147483647");
  EXPECT_EQ(of({4, 0}, {0}), "0 of 4 coordinates: k must be between 1 and the coordinate count");
  EXPECT_EQ(of({4, 5}, {0}), "5 of 4 coordinates: k must be between 1 and the coordinate count");
  EXPECT_EQ(of({4, 2}, {0, 4}), "index 1 of 2 is 4 after 0: indices must ascend within [0, 4)");
  EXPECT_EQ(of({4, 2}, {1, 1}), "index 1 of 2 is 1 after 1: indices must ascend within [0, 4)");
  EXPECT_EQ(of({4, 2}, {-1, 1}), "index 0 of 2 is -1 after -1: indices must ascend within [0, 4)");
  const Indices descending{3, 2};
  Values values(2), x(4);
  EXPECT_NE(rejection_message(GetParam(), Take<float>{{4, 2}, descending.data(), x.data(), values.data()}), "");
  EXPECT_NE(rejection_message(GetParam(), Scatter<float>{{4, 2}, descending.data(), values.data(), x.data(), true}),
            "");
}

}  // namespace skewbench::quantize::sparse_test
