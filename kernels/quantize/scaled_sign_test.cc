// Tests scaled sign: hand-computed messages, the contraction formula, sent + residual = input, adversarial vectors,
// and host against reference.
#include "kernels/quantize/quantize_cases.h"

namespace skewbench::quantize::scaled_sign_test {

struct Sent {
  Message message;
  std::vector<float> kept;
};

Sent encoded(By by, const Values& x, const Values& memory) {
  const Arrays arrays = called(by, encoding(ScaledSign{std::ssize(x)}, x, memory));
  return {arrays.written<uint32_t>(0), memory.empty() ? std::vector<float>() : arrays.written<float>(1)};
}
std::vector<float> decoded_by(By by, int64_t count, const Message& message, const Values& start = {}) {
  return called(by, decoding<ScaledSignDecode>(ScaledSign{count}, message, start)).written<float>();
}

using ScaledSignVersions = HostTest;
INSTANTIATE_TEST_SUITE_P(Versions, ScaledSignVersions, kBoth, name_of);

TEST_P(ScaledSignVersions, MessageByHand) {
  Values x(33), memory(33);
  x[0] = 60;
  x[1] = -60;
  x[2] = -0.0f;
  x[32] = -5;
  memory[0] = 1;
  memory[1] = -1;
  memory[31] = -2;
  memory[32] = -3;
  const auto [message, kept] = encoded(GetParam(), x, memory);  // ||p||_1 = 61 + 61 + 2 + 8 = 132 = 33 * 4
  EXPECT_TRUE(same_words(message, Message{std::bit_cast<uint32_t>(4.0f), 0x80000002, 1}));
  Values want(33, -4);
  want[0] = 57;
  want[1] = -57;
  want[31] = 2;
  want[32] = -4;
  EXPECT_TRUE(same_floats(kept, want));
  Values sent(33, 4);
  sent[1] = -4;
  sent[31] = -4;
  sent[32] = -4;
  EXPECT_TRUE(same_floats(decoded_by(GetParam(), 33, message), sent));
  EXPECT_EQ(encoded(GetParam(), Values{0.0f}, {}).message, (Message{0, 0}));  // sign(0) is +1
}

TEST(ScaledSign, SizeOfAMessage) {
  EXPECT_EQ(ScaledSign{1}.message_words(), 2);
  EXPECT_EQ(ScaledSign{32}.message_words(), 2);
  EXPECT_EQ(ScaledSign{33}.message_words(), 3);
}

// With these values the residual is rounded, by at most half an ulp.
TEST_P(ScaledSignVersions, SentPlusResidualEqualsInput) {
  for (const auto& [name, x] : finite_values(777)) {
    const Values memory = test_arrays::normals<float>(777, 3);
    const auto [message, kept] = encoded(GetParam(), x, memory);
    const auto sent = decoded_by(GetParam(), 777, message);
    for (std::size_t i = 0; i < x.size(); ++i) {
      const double p = x[i] + memory[i];
      ASSERT_LE(std::fabs(double(sent[i]) + double(kept[i]) - p), std::fabs(double(kept[i])) * 0x1p-24 + FLT_TRUE_MIN)
          << name << ", coordinate " << i;
    }
  }
  // Small integers whose mean is a power of two stay exact over many steps.
  Values memory(64), given(64), sent(64);
  for (uint32_t step = 0; step < 20; ++step) {
    Values x(64);
    for (std::size_t i = 0; i < 64; ++i) x[i] = (i % 2 ? 8.0f : -8.0f) - memory[i] + (i % 4 < 2 ? 1.0f : -1.0f);
    const auto [message, kept] = encoded(GetParam(), x, memory);
    EXPECT_EQ(message[0], std::bit_cast<uint32_t>(8.0f));
    const auto now = decoded_by(GetParam(), 64, message);
    for (std::size_t i = 0; i < 64; ++i) {
      given[i] += x[i];
      sent[i] += now[i];
      memory[i] = kept[i];
    }
  }
  for (std::size_t i = 0; i < 64; ++i) ASSERT_EQ(sent[i] + memory[i], given[i]);
}

// ||p - C(p)||^2 = ||p||^2 - ||p||_1^2 / n
TEST_P(ScaledSignVersions, IsAContraction) {
  const Values x = test_arrays::normals<float>(5000, 4);
  const auto [message, kept] = encoded(GetParam(), x, Values(5000));
  const Values left(kept.begin(), kept.end());
  double sum = 0;
  for (const float v : x) sum += std::fabs(double(v));
  const double squares = test_arrays::dot(x, x), want = squares - sum * sum / 5000;
  EXPECT_NEAR(test_arrays::dot(left, left), want, 1e-5 * squares);
  EXPECT_LT(want, 0.4 * squares);  // 1 - 2 / pi for normals
}

TEST_P(ScaledSignVersions, NonFiniteInputMakesEverythingNan) {
  for (const auto& [name, x] : not_finite_values(70)) {
    const auto [message, kept] = encoded(GetParam(), x, Values(70));
    EXPECT_EQ(message[0], 0x7FC00000) << name;
    for (const float v : decoded_by(GetParam(), 70, message)) EXPECT_TRUE(std::isnan(v)) << name;
    for (const float v : kept) EXPECT_EQ(std::bit_cast<uint32_t>(v), 0x7FC00000) << name;
  }
}

TEST_P(ScaledSignVersions, NullMemoryEqualsZeroMemory) {
  const Values x = test_arrays::normals<float>(100, 5);
  EXPECT_EQ(encoded(GetParam(), x, {}).message, encoded(GetParam(), x, Values(100)).message);
}

TEST_P(ScaledSignVersions, DecodeAdds) {
  const Values x = test_arrays::normals<float>(77, 6), start = test_arrays::normals<float>(77, 7);
  const Message message = encoded(GetParam(), x, {}).message;
  auto want = decoded_by(kReference, 77, message);
  for (std::size_t i = 0; i < want.size(); ++i) want[i] = start[i] + want[i];
  EXPECT_TRUE(same_floats(decoded_by(GetParam(), 77, message, start), want));
}

TEST(ScaledSign, HostMatchesReferenceBytes) {
  for (const int64_t count : {1, 31, 32, 33, 127, 255, 256, 257, 2047, 2048, 2049, 9001})
    for (const auto& [name, x] : all_values(count))
      for (const Values& memory : {Values(), test_arrays::normals<float>(count, 8)}) {
        SCOPED_TRACE(fmt::format("{} coordinates, {}{}", count, name, memory.empty() ? "" : ", with a memory"));
        ASSERT_TRUE(same_as_reference(kHost, encoding(ScaledSign{count}, x, memory)));
        ASSERT_TRUE(same_as_reference(
            kHost, decoding<ScaledSignDecode>(ScaledSign{count}, encoded(kReference, x, memory).message), true));
      }
}

TEST_P(ScaledSignVersions, RejectsInvalidArguments) {
  EXPECT_EQ(rejection_message(GetParam(), ScaledSignEncode{{0}, nullptr, nullptr, nullptr}),
            "0 coordinates: expected 1 to 17179869184");
  EXPECT_EQ(rejection_message(GetParam(), ScaledSignDecode{{-1}, nullptr, nullptr, false}),
            "-1 coordinates: expected 1 to 17179869184");
}

}  // namespace skewbench::quantize::scaled_sign_test
