// Tests TernGrad: hand-computed messages and scales, unbiasedness, clipping, adversarial vectors,
// and host against reference.
#include "kernels/quantize/quantize_cases.h"

namespace skewbench::quantize::ternary_test {

const Draws kDraws(77, 1, 2, Purpose::codec);

float scale_by(By by, const Ternary& problem, const Values& x) {
  return called(by, scaling(problem, x)).written<float>()[0];
}

Message encoded(By by, const Ternary& problem, const Values& x, float limit, float scale, const Draws& draws = kDraws) {
  return called(by, encoding(problem, draws, x, limit, scale)).written<uint32_t>();
}

// Encodes with the worker's own scale.
Message encoded(By by, const Ternary& problem, const Values& x) {
  const float scale = scale_by(by, problem, x);
  return encoded(by, problem, x, scale, scale);
}

std::vector<float> decoded(int64_t count, const Message& message) {
  return called(kReference, decoding<QsgdDecode>(Ternary{count, 0}.message(), message)).written<float>();
}

using TernaryVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, TernaryVersions, kBoth, name_of);

// 0 and +-s need no random number.
TEST_P(TernaryVersions, MessageByHand) {
  Values x(34);
  x[0] = 2;
  x[1] = -2;
  x[33] = -2;
  const Ternary problem{34, 0};
  EXPECT_EQ(scale_by(GetParam(), problem, x), 2.0f);
  EXPECT_TRUE(same_words(encoded(GetParam(), problem, x), Message{std::bit_cast<uint32_t>(2.0f), 2, 3, 2, 2}));
  EXPECT_TRUE(same_floats(decoded(34, encoded(GetParam(), problem, x)), x));
  EXPECT_EQ(encoded(GetParam(), problem, Values(34)), (Message{0, 0, 0, 0, 0}));
  EXPECT_EQ(encoded(GetParam(), problem, x, 0.0f, 2.0f), (Message{std::bit_cast<uint32_t>(2.0f), 0, 0, 0, 0}))
      << "clipped to 0";
}

TEST(Ternary, SizeOfAMessage) {
  EXPECT_EQ((Ternary{1, 0}.message_words()), 3);
  EXPECT_EQ((Ternary{32, 0}.message_words()), 3);
  EXPECT_EQ((Ternary{33, 0}.message_words()), 5);
}

TEST_P(TernaryVersions, ScaleByHand) {
  Values x{1, 2, 3, 4, 5, 6, 7, 8};  // variance 5.25
  EXPECT_FLOAT_EQ(scale_by(GetParam(), {8, 2.5f}, x), 2.5f * std::sqrt(5.25f));
  EXPECT_EQ(scale_by(GetParam(), {8, 0}, x), 8.0f);
  EXPECT_EQ(scale_by(GetParam(), {1, 2.5f}, x), 1.0f) << "one coordinate is not clipped";
  const Values equal(5000, 0.1f);
  EXPECT_EQ(scale_by(GetParam(), {5000, 2.5f}, equal), 0.0f);
}

// The mean is 10^4 standard deviations and the first coordinate is an outlier.
// Compares with a two-pass variance in long double.
TEST_P(TernaryVersions, VarianceSurvivesALargeMean) {
  for (const float first : {0.0f, 1e6f}) {
    Values x = test_arrays::normals<float>(5000, 3);
    for (float& v : x) v += 1e4f;
    x[0] += first;
    long double sum = 0, squares = 0;
    for (const float v : x) sum += v;
    for (const float v : x) squares += (v - sum / 5000) * (v - sum / 5000);
    const double want = std::sqrt(double(squares / 5000));
    EXPECT_NEAR(scale_by(GetParam(), {5000, 1}, x), want, 1e-7 * want);
  }
}

// 10^5 draws of one coordinate each; |z| < 4.5 fails by chance once in 150 000 tries, and the draws are fixed.
TEST_P(TernaryVersions, RoundingIsUnbiased) {
  constexpr int64_t kCount = 100000;
  for (const float v : {0.3f, -0.3f, 0.999f, 1e-3f}) {
    const Message message = encoded(GetParam(), {kCount, 0}, Values(kCount, v), 1.0f, 1.0f);
    EXPECT_LT(std::fabs(z_score(decoded(kCount, message), v, std::fabs(v) * (1 - std::fabs(v)))), 4.5) << v;
  }
  // Clipped to 1/2, with the scale of another worker.
  const Message message = encoded(GetParam(), {kCount, 2.5f}, Values(kCount, -3.0f), 0.5f, 2.0f);
  EXPECT_LT(std::fabs(z_score(decoded(kCount, message), -0.5, 2 * 0.5 - 0.25)), 4.5);
}

TEST_P(TernaryVersions, EveryNumberIsZeroOrTheScale) {
  for (const float clip : {0.0f, 2.5f})
    for (const auto& [name, x] : finite_values(333)) {
      const Ternary problem{333, clip};
      const float scale = scale_by(GetParam(), problem, x);
      if (std::isnan(scale)) continue;  // 2.5 standard deviations overflow for the largest floats
      const auto out = decoded(333, encoded(GetParam(), problem, x));
      for (std::size_t i = 0; i < x.size(); ++i) {
        ASSERT_TRUE(out[i] == 0 || (std::fabs(out[i]) == scale && std::signbit(out[i]) == std::signbit(x[i])))
            << name << ", coordinate " << i;
        ASSERT_TRUE(x[i] != 0 || (out[i] == 0 && !std::signbit(out[i]))) << name << ": a zero stays a zero";
      }
    }
}

TEST_P(TernaryVersions, NonFiniteInputMakesEverythingNan) {
  const Message nothing{0x7FC00000, 0, 0, 0, 0, 0, 0};
  for (const float clip : {0.0f, 2.5f})
    for (const auto& [name, x] : not_finite_values(70)) {
      EXPECT_EQ(std::bit_cast<uint32_t>(scale_by(GetParam(), {70, clip}, x)), 0x7FC00000) << name;
      EXPECT_EQ(encoded(GetParam(), {70, clip}, x), nothing) << name;
    }
  EXPECT_TRUE(std::isnan(scale_by(GetParam(), {2, 2.5f}, Values{FLT_MAX, -FLT_MAX}))) << "2.5 deviations overflow";
  const Values x(70, 1.0f);
  for (const float bad : {NAN, INFINITY, -1.0f}) {
    EXPECT_EQ(encoded(GetParam(), {70, 0}, x, bad, 1), nothing) << bad;
    EXPECT_EQ(encoded(GetParam(), {70, 0}, x, 1, bad), nothing) << bad;
  }
  for (const float v : decoded(70, nothing)) EXPECT_TRUE(std::isnan(v));
}

TEST_P(TernaryVersions, DrawsAreIndexedByCoordinate) {
  const Values x(256, 0.3f);
  const Message whole = encoded(GetParam(), {256, 0}, x, 1, 1);
  const Message half = encoded(GetParam(), {128, 0}, Values(128, 0.3f), 1, 1, Draws(77, 1, 2, Purpose::codec, 128));
  EXPECT_TRUE(same_words(std::span(half).subspan(1), std::span(whole).subspan(1 + 8)));
}

TEST(Ternary, HostMatchesReferenceBytes) {
  for (const int64_t count : {1, 2, 31, 32, 33, 255, 257, 2047, 2048, 2049, 9001})
    for (const float clip : {0.0f, 1.0f, 2.5f}) {
      const Ternary problem{count, clip};
      for (const auto& [name, x] : all_values(count)) {
        SCOPED_TRACE(fmt::format("{} coordinates, clipped at {}, {}", count, clip, name));
        ASSERT_TRUE(same_as_reference(kHost, scaling(problem, x)));
        const float scale = scale_by(kReference, problem, x);
        for (const float of_others : {1.0f, 1.5f, 0.5f})
          ASSERT_TRUE(same_as_reference(kHost, encoding(problem, kDraws, x, scale, of_others * scale)));
      }
    }
}

TEST_P(TernaryVersions, RejectsInvalidArguments) {
  const auto of = [](Ternary problem, int64_t first = 0) {
    return rejection_message(
        GetParam(), TernaryEncode{problem, Draws(1, 0, 0, Purpose::codec, first), nullptr, nullptr, nullptr, nullptr});
  };
  EXPECT_EQ(of({0, 0}), "0 coordinates: expected 1 to 17179869184");
  EXPECT_EQ(of({4, -1}), "clipping at -1 standard deviations: it must be positive, or 0 for none");
  EXPECT_EQ(of({4, NAN}), "clipping at nan standard deviations: it must be positive, or 0 for none");
  EXPECT_EQ(of({4, 0}, 1), "random stream offset 1 must be a multiple of 4");
  EXPECT_EQ(rejection_message(GetParam(), TernaryScale{{4, INFINITY}, nullptr, nullptr}),
            "clipping at inf standard deviations: it must be positive, or 0 for none");
}

}  // namespace skewbench::quantize::ternary_test
