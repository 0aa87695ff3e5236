// Tests QSGD: hand-computed messages, the error bound, the paper's unbiasedness and variance, adversarial vectors,
// and host against reference.
#include "kernels/quantize/bits_host.h"
#include "kernels/quantize/quantize_cases.h"

namespace skewbench::quantize::qsgd_test {

const Draws kDraws(1234, 3, 17, Purpose::codec);

Message encoded(By by, const Qsgd& problem, const Values& x, const Draws& draws = kDraws) {
  return called(by, encoding(problem, draws, x)).written<uint32_t>();
}
std::vector<float> decoded_by(By by, const Qsgd& problem, const Message& message, const Values& start = {}) {
  return called(by, decoding<QsgdDecode>(problem, message, start)).written<float>();
}
std::vector<float> round_trip(By by, const Qsgd& problem, const Values& x, const Draws& draws = kDraws) {
  return decoded_by(by, problem, encoded(by, problem, x, draws));
}

using QsgdVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, QsgdVersions, kBoth, name_of);

// The coordinates are exactly on levels, so the random numbers do not matter.
TEST_P(QsgdVersions, MessageByHand) {
  Values x(33);
  x[0] = 2;
  x[1] = -1;
  x[31] = -0.5f;
  x[32] = 4;
  // 1 + 3 bits; levels of the first bucket: 4, 2, 0 ..., 1; of the second: 4.
  const Qsgd problem{33, 32, 4, Norm::maximum};
  const Message message = encoded(GetParam(), problem, x);
  EXPECT_TRUE(same_words(message, Message{std::bit_cast<uint32_t>(2.0f), std::bit_cast<uint32_t>(4.0f),  //
                                          0x80000002, 0x80000000, 0x00000002, 0x00000001,                //
                                          0, 0, 0, 1}));
  EXPECT_TRUE(same_floats(decoded_by(GetParam(), problem, message), x));
  // The 2-norm becomes 5.
  x[1] = 0;
  x[31] = 0;
  x[0] = -3;
  x[5] = 4;
  const Qsgd two{33, 32, 5, Norm::two};
  EXPECT_TRUE(
      same_words(encoded(GetParam(), two, x), Message{std::bit_cast<uint32_t>(5.0f), std::bit_cast<uint32_t>(4.0f),  //
                                                      1, 1, 1, 1u << 5, 0, 1, 0, 1}));
}

TEST(Qsgd, SizeOfAMessage) {
  EXPECT_EQ((Qsgd{1, 32, 1, Norm::two}.bits()), 2);
  EXPECT_EQ((Qsgd{1, 32, 3, Norm::two}.bits()), 3);
  EXPECT_EQ((Qsgd{1, 32, 4, Norm::two}.bits()), 4);
  EXPECT_EQ((Qsgd{1, 32, 65535, Norm::two}.bits()), 17);
  EXPECT_EQ((Qsgd{1, 32, 1, Norm::two}.message_words()), 1 + 2);
  // n (1 + ceil(log2(s + 1))) + 32 per bucket, in bits.
  EXPECT_EQ((Qsgd{1024, 512, 7, Norm::two}.message_words()), 2 + 32 * 4);
  EXPECT_EQ((Qsgd{1025, 512, 7, Norm::two}.message_words()), 3 + 33 * 4);
  EXPECT_EQ((Qsgd{100, INT64_MAX / 32 * 32, 1, Norm::two}.message_words()), 1 + 4 * 2);  // the whole tensor
}

TEST_P(QsgdVersions, ErrorIsBelowALevel) {
  for (const Norm norm : {Norm::two, Norm::maximum})
    for (const int32_t levels : {1, 2, 7, 255, 65535})
      for (const auto& [name, x] : finite_values(700)) {
        const Qsgd problem{700, 256, levels, norm};
        const Message message = encoded(GetParam(), problem, x);
        if (message[0] == 0x7FC00000) continue;  // the 2-norm overflows for the largest floats
        const auto out = decoded_by(GetParam(), problem, message);
        for (std::size_t i = 0; i < x.size(); ++i) {
          const double scale = std::bit_cast<float>(message[i / 256]);
          ASSERT_LE(std::fabs(double(out[i]) - double(x[i])), scale / levels + 4e-7 * scale + FLT_TRUE_MIN)
              << name << ", " << levels << " levels, coordinate " << i;
          ASSERT_TRUE(x[i] != 0 || (out[i] == 0 && !std::signbit(out[i]))) << name << ": a zero stays a zero";
        }
      }
}

TEST_P(QsgdVersions, NonFiniteInputAffectsOnlyItsBucket) {
  for (const Norm norm : {Norm::two, Norm::maximum})
    for (const auto& [name, x] : not_finite_values(96)) {
      const Qsgd problem{96, 32, 3, norm};
      const Message message = encoded(GetParam(), problem, x);
      const auto out = decoded_by(GetParam(), problem, message);
      for (std::size_t b = 0; b < 3; ++b) {
        const bool is_finite =
            std::all_of(x.begin() + 32 * b, x.begin() + 32 * b + 32, [](float v) { return std::isfinite(v); });
        EXPECT_EQ(message[b] == 0x7FC00000, !is_finite) << name;
        for (std::size_t i = 32 * b; i < 32 * b + 32; ++i)
          ASSERT_EQ(std::isnan(out[i]), !is_finite) << name << ", coordinate " << i;
      }
    }
  const Qsgd problem{64, 64, 3, Norm::two};  // the norm overflows, though every coordinate is finite
  EXPECT_EQ(encoded(GetParam(), problem, Values(64, FLT_MAX)), (Message{0x7FC00000, 0, 0, 0, 0, 0, 0}));
}

TEST_P(QsgdVersions, RoundingThresholdIsExact) {
  const Values x = at_rounding_thresholds(4096, kDraws);
  const auto out = round_trip(GetParam(), {4096, 32, 1, Norm::maximum}, x);
  int64_t ups = 0, downs = 0;
  for (std::size_t i = 0; i < x.size(); ++i) {
    if (x[i] == 0 || x[i] == 1) continue;
    const bool is_up = double(kDraws.of(static_cast<int64_t>(i))) * 0x1p-32 < double(x[i]);
    ASSERT_EQ(out[i], is_up ? 1.0f : 0.0f) << i;
    ++(is_up ? ups : downs);
  }
  EXPECT_GT(std::min(ups, downs), 3) << "both sides of the threshold occur";
}

// 10^5 draws of one coordinate: |z| < 4.5 fails by chance once in 150 000 tries, and the draws are fixed.
TEST_P(QsgdVersions, RoundingIsUnbiased) {
  constexpr int64_t kCount = 100001;
  for (const int32_t levels : {1, 4, 255})
    for (const float v : {0.3f, -0.3f, 0.999f, 1e-3f}) {
      Values x(kCount, v);
      x[0] = 1;  // the maximum norm
      const auto out = round_trip(GetParam(), {kCount, kCount + 31, levels, Norm::maximum}, x);
      const double y = std::fabs(v) * levels, rest = y - std::floor(y);
      const double z = z_score(std::span(out).subspan(1), v, rest * (1 - rest) / (double(levels) * levels));
      EXPECT_LT(std::fabs(z), 4.5) << levels << " levels, " << v;
    }
}

// Section 3.1: E ||Q(v) - v||^2 <= min(n / s^2, sqrt(n) / s) ||v||^2, over 400 draws.
// The bound is nearly tight for one level.
TEST_P(QsgdVersions, VarianceIsBelowThePapersBound) {
  constexpr int64_t kCount = 128;
  const Values x = test_arrays::normals<float>(kCount, 5);
  const double squares = test_arrays::dot(x, x);
  for (const int32_t levels : {1, 4, 16}) {
    double sum = 0;
    for (uint32_t step = 0; step < 400; ++step) {
      const auto out =
          round_trip(GetParam(), {kCount, kCount, levels, Norm::two}, x, Draws(9, 0, step, Purpose::codec));
      for (std::size_t i = 0; i < x.size(); ++i)
        sum += (double(out[i]) - double(x[i])) * (double(out[i]) - double(x[i]));
    }
    const double s = levels, bound = std::min(kCount / (s * s), std::sqrt(double(kCount)) / s) * squares;
    EXPECT_LT(sum / 400, bound) << levels;
    if (levels == 1) {
      EXPECT_GT(sum / 400, bound / 2);
    }
  }
}

TEST_P(QsgdVersions, DrawsAreIndexedByCoordinate) {
  const Values x(256, 0.3f);
  const auto of = [&](const Draws& draws, int64_t bucket) {
    return encoded(GetParam(), {256, bucket, 1, Norm::two}, x, draws);
  };
  EXPECT_EQ(of(kDraws, 256), of(kDraws, 256));
  EXPECT_NE(of(kDraws, 256), of(Draws(1234, 4, 17, Purpose::codec), 256));
  EXPECT_NE(of(kDraws, 256), of(Draws(1234, 3, 18, Purpose::codec), 256));
  // Encode the second half as a separate tensor whose random numbers start at its offset.
  const Message whole = of(kDraws, 128);
  const Message half = encoded(GetParam(), {128, 128, 1, Norm::two}, Values(x.begin() + 128, x.end()),
                               Draws(1234, 3, 17, Purpose::codec, 128));
  EXPECT_TRUE(same_words(std::span(half).subspan(1), std::span(whole).subspan(2 + 8)));
}

TEST_P(QsgdVersions, DecodeAdds) {
  const Values x = test_arrays::normals<float>(77, 6), start = test_arrays::normals<float>(77, 7);
  const Qsgd problem{77, 32, 15, Norm::maximum};
  const Message message = encoded(GetParam(), problem, x);
  auto want = decoded_by(kReference, problem, message);
  for (std::size_t i = 0; i < want.size(); ++i) want[i] = start[i] + want[i];
  EXPECT_TRUE(same_floats(decoded_by(GetParam(), problem, message, start), want));
}

TEST(Qsgd, HostMatchesReferenceBytes) {
  for (const int64_t count : {1, 31, 32, 33, 127, 128, 129, 511, 512, 513, 1025, 2048, 2049, 9000})
    for (const int64_t bucket : {32, 96, 512, 2048, 2080, 4096, 16384})
      for (const Norm norm : {Norm::two, Norm::maximum}) {
        const Qsgd problem{count, bucket, count % 2 ? 4 : 255, norm};
        for (const auto& [name, x] : all_values(count)) {
          SCOPED_TRACE(fmt::format("{} coordinates in buckets of {}, {}", count, bucket, name));
          ASSERT_TRUE(same_as_reference(kHost, encoding(problem, kDraws, x)));
          ASSERT_TRUE(same_as_reference(kHost, decoding<QsgdDecode>(problem, encoded(kReference, problem, x)), true));
        }
      }
}

// Uses terms whose rounded sum depends on the summation order.
TEST(OrderedSum, HostFollowsTheSpecifiedOrder) {
  for (const int64_t count : {1, 2, 3, 255, 256, 257, 2047, 2048, 2049, 12289}) {
    const Values x = test_arrays::normals<float>(count, 8);
    const auto term = [&](int64_t i) { return 1.0 / double(x[static_cast<std::size_t>(i)]); };
    EXPECT_EQ(ordered_sum(count, term), ordered_sum_ref(count, term)) << count;
  }
  // By hand: lanes 0 and 1 are added first, then the pair of lanes 2 and 3; term 256 belongs to lane 0.
  Values x(257);
  x[0] = 0x1p60f;
  x[1] = 1;
  x[2] = 1;
  x[3] = -0x1p60f;
  x[256] = -0x1p60f;
  EXPECT_EQ(ordered_sum_ref(257, [&](int64_t i) { return double(x[static_cast<std::size_t>(i)]); }), 1 + -0x1p60);
}

TEST_P(QsgdVersions, RejectsInvalidArguments) {
  const auto encode = [&](Qsgd problem, int64_t first = 0) {
    return rejection_message(GetParam(), QsgdEncode{problem, Draws(1, 0, 0, Purpose::codec, first), nullptr, nullptr});
  };
  EXPECT_EQ(encode({0, 32, 1, Norm::two}), "0 coordinates: expected 1 to 17179869184");
  EXPECT_EQ(encode({Draws::kStreamLength + 1, 32, 1, Norm::two}), "17179869185 coordinates: expected 1 to 17179869184");
  EXPECT_EQ(encode({8, 48, 1, Norm::two}), "buckets of 48 coordinates: the size must be a positive multiple of 32");
  EXPECT_EQ(encode({8, 0, 1, Norm::two}), "buckets of 0 coordinates: the size must be a positive multiple of 32");
  EXPECT_EQ(encode({8, 32, 0, Norm::two}), "0 levels: expected 1 to 65535");
  EXPECT_EQ(encode({8, 32, 65536, Norm::two}), "65536 levels: expected 1 to 65535");
  EXPECT_EQ(encode({8, 32, 1, Norm::two}, 6), "random stream offset 6 must be a multiple of 4");
  EXPECT_EQ(encode({8, 32, 1, Norm::two}, Draws::kStreamLength - 4),
            "random numbers 17179869180 to 17179869187: the stream length is 17179869184");
  EXPECT_EQ(rejection_message(GetParam(), QsgdDecode{{8, 33, 1, Norm::two}, nullptr, nullptr, false}),
            "buckets of 33 coordinates: the size must be a positive multiple of 32");
}

}  // namespace skewbench::quantize::qsgd_test
