// Tests image quantisation: hand-computed values, error bounds, unbiasedness, exactness at 8 bits,
// and host against reference.
#include "kernels/quantize/quantize_cases.h"

namespace skewbench::quantize::image_levels_test {

const Draws kDraws(3, 1, 4, Purpose::codec);

Message encoded(By by, const ImageLevels& problem, const Bytes& images, const Draws& draws = kDraws) {
  return called(by, encoding(problem, draws, images)).written<uint32_t>();
}
Bytes bytes_of(By by, const ImageLevels& problem, const Message& message) {
  return called(by, decoding<uint8_t>(problem, message)).written<uint8_t>();
}
std::vector<float> floats_of(By by, const ImageLevels& problem, const Message& message) {
  return called(by, decoding<float>(problem, message)).written<float>();
}

Bytes every_byte(int64_t count = 256) {
  Bytes images(static_cast<std::size_t>(count));
  for (std::size_t i = 0; i < images.size(); ++i) images[i] = static_cast<uint8_t>(i * 89);
  return images;
}

using ImageLevelsVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, ImageLevelsVersions, kBoth, name_of);

TEST_P(ImageLevelsVersions, ByHand) {
  const ImageLevels problem{34, 2, 10, 40, Rounding::nearest};  // levels 10, 20, 30, 40
  Bytes images(34, 0);
  images[1] = 14;
  images[2] = 15;
  images[3] = 24;
  images[4] = 34;
  images[5] = 35;
  images[6] = 255;
  images[33] = 40;
  const Message message = encoded(GetParam(), problem, images);  // 0 0 1 1 2 3 3 0 ... | 0 3
  EXPECT_TRUE(same_words(message, Message{0b1101100, 0b1110000, 2, 2}));
  Bytes want(34, 10);
  want[2] = 20;
  want[3] = 20;
  want[4] = 30;
  want[5] = 40;
  want[6] = 40;
  want[33] = 40;
  EXPECT_EQ(bytes_of(GetParam(), problem, message), want);
  EXPECT_TRUE(same_floats(floats_of(GetParam(), problem, message), Values(want.begin(), want.end())));
  const ImageLevels thirds{1, 2, 0, 4, Rounding::nearest};  // levels 0, 4/3, 8/3, 4
  EXPECT_EQ(bytes_of(GetParam(), thirds, {1, 0}), (Bytes{1}));
  EXPECT_EQ(bytes_of(GetParam(), thirds, {0, 1}), (Bytes{3}));
  EXPECT_TRUE(same_floats(floats_of(GetParam(), thirds, {0, 1}), Values{8.0f / 3}));
}

TEST(ImageLevels, SizeOfAMessage) {
  EXPECT_EQ((ImageLevels{1, 3, 0, 255, Rounding::nearest}.message_words()), 3);
  EXPECT_EQ((ImageLevels{64, 5, 0, 255, Rounding::nearest}.message_words()), 10);
}

TEST_P(ImageLevelsVersions, EveryByteIsWithinTheBound) {
  const Bytes images = every_byte();
  for (int32_t bits = 1; bits <= 8; ++bits)
    for (const auto& [lo, hi] : {std::pair{0, 255}, std::pair{16, 235}, std::pair{7, 8}, std::pair{100, 140}})
      for (const Rounding rounding : {Rounding::nearest, Rounding::stochastic}) {
        const ImageLevels problem{256, bits, lo, hi, rounding};
        const Message message = encoded(GetParam(), problem, images);
        const Bytes bytes = bytes_of(GetParam(), problem, message);
        const auto floats = floats_of(GetParam(), problem, message);
        const double step = double(hi - lo) / ((1 << bits) - 1),
                     bound = rounding == Rounding::nearest ? step / 2 : step;
        for (std::size_t i = 0; i < 256; ++i) {
          const double x = std::clamp<int>(images[i], lo, hi);
          ASSERT_LE(std::fabs(double(floats[i]) - x), bound + 1e-5)
              << bits << " bits on [" << lo << ", " << hi << "], byte " << x;
          ASSERT_LE(std::fabs(double(bytes[i]) - double(floats[i])), 0.5 + 1e-4);
        }
      }
}

TEST_P(ImageLevelsVersions, EightBitsAreExact) {
  const Bytes images = every_byte();
  for (const Rounding rounding : {Rounding::nearest, Rounding::stochastic}) {
    const ImageLevels problem{256, 8, 0, 255, rounding};
    const Message message = encoded(GetParam(), problem, images);
    EXPECT_EQ(bytes_of(GetParam(), problem, message), images);
    EXPECT_TRUE(same_floats(floats_of(GetParam(), problem, message), Values(images.begin(), images.end())));
  }
}

// 10^5 draws of one byte; |z| < 4.5 fails by chance once in 150 000 tries, and the draws are fixed.
TEST_P(ImageLevelsVersions, RoundingIsUnbiased) {
  for (const int32_t bits : {1, 3, 4})
    for (const uint8_t byte : {1, 100, 200, 254}) {
      const ImageLevels problem{100000, bits, 0, 255, Rounding::stochastic};
      const auto out = floats_of(GetParam(), problem, encoded(GetParam(), problem, Bytes(100000, byte)));
      const double step = 255.0 / ((1 << bits) - 1), rest = byte / step - std::floor(byte / step);
      EXPECT_LT(std::fabs(z_score(out, byte, rest * (1 - rest) * step * step)), 4.5)
          << bits << " bits, byte " << int(byte);
    }
}

TEST_P(ImageLevelsVersions, RoundingThresholdIsExact) {
  for (const DrawAtByte& hit : kDrawsAtBytes) {
    const int64_t at = hit.element % 4;
    const Draws draws = hit.for_segment(at);
    ASSERT_EQ(draws.of(at), hit.threshold() - (hit.is_up ? 1 : 0));
    const ImageLevels problem{4, 1, 0, hit.range, Rounding::stochastic};
    const Message message = encoded(GetParam(), problem, Bytes(4, static_cast<uint8_t>(hit.byte)), draws);
    EXPECT_EQ(message[0] >> at & 1, hit.is_up ? 1u : 0u) << "byte " << hit.byte << " on [0, " << hit.range << "]";
  }
}

TEST_P(ImageLevelsVersions, DrawsAreIndexedByByte) {
  const Bytes images(128, 100);
  const ImageLevels whole{128, 2, 0, 255, Rounding::stochastic}, half{64, 2, 0, 255, Rounding::stochastic};
  const Message all = encoded(GetParam(), whole, images);
  EXPECT_TRUE(
      same_words(encoded(GetParam(), half, images, Draws(3, 1, 4, Purpose::codec, 64)), std::span(all).subspan(4)));
  EXPECT_NE(all, encoded(GetParam(), whole, images, Draws(3, 1, 5, Purpose::codec)));
}

TEST(ImageLevels, HostMatchesReferenceBytes) {
  for (const int64_t count : {1, 31, 32, 33, 3 * 32 * 32})
    for (int32_t bits = 1; bits <= 8; ++bits)
      for (const auto& [lo, hi] : {std::pair{0, 255}, std::pair{20, 213}})
        for (const Rounding rounding : {Rounding::nearest, Rounding::stochastic}) {
          const ImageLevels problem{count, bits, lo, hi, rounding};
          ASSERT_TRUE(same_as_reference(kHost, encoding(problem, kDraws, every_byte(count))));
          const Message message = encoded(kReference, problem, every_byte(count));
          ASSERT_TRUE(same_as_reference(kHost, decoding<uint8_t>(problem, message)));
          ASSERT_TRUE(same_as_reference(kHost, decoding<float>(problem, message)));
        }
}

TEST_P(ImageLevelsVersions, RejectsInvalidArguments) {
  const auto of = [](ImageLevels problem, int64_t first = 0) {
    return rejection_message(GetParam(),
                             ImageLevelsEncode{problem, Draws(1, 0, 0, Purpose::codec, first), nullptr, nullptr});
  };
  EXPECT_EQ(of({0, 4, 0, 255, Rounding::nearest}), "0 coordinates: expected 1 to 17179869184");
  EXPECT_EQ(of({4, 0, 0, 255, Rounding::nearest}), "0 bits per level: expected 1 to 8");
  EXPECT_EQ(of({4, 9, 0, 255, Rounding::nearest}), "9 bits per level: expected 1 to 8");
  EXPECT_EQ(of({4, 4, 7, 7, Rounding::nearest}), "levels on [7, 7]: expected 0 <= lo < hi <= 255");
  EXPECT_EQ(of({4, 4, -1, 7, Rounding::nearest}), "levels on [-1, 7]: expected 0 <= lo < hi <= 255");
  EXPECT_EQ(of({4, 4, 0, 256, Rounding::nearest}), "levels on [0, 256]: expected 0 <= lo < hi <= 255");
  EXPECT_EQ(of({4, 4, 0, 255, Rounding::stochastic}, 2), "random stream offset 2 must be a multiple of 4");
  EXPECT_EQ(rejection_message(GetParam(), ImageLevelsToFloats{{4, 9, 0, 255, Rounding::nearest}, nullptr, nullptr}),
            "9 bits per level: expected 1 to 8");
}

}  // namespace skewbench::quantize::image_levels_test
