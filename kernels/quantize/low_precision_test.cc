#include "kernels/quantize/low_precision_cases.h"

namespace skewbench::low_precision::low_precision_test {

std::vector<uint32_t> message_of(const Encoding& encoding, const std::vector<float>& x) {
  std::vector<uint32_t> words(encoding.words());
  run_ref(Encode{encoding, x.data(), words.data()});
  return words;
}

TEST(LowPrecision, MessagesAreAsWrittenByHand) {
  EXPECT_EQ(message_of({NumberType::bf16, 4, 3}, {0x1.01p0, 0x1.03p0, -2, 0x1.01p0}),
            (std::vector<uint32_t>{0x3F823F80, 0x0000C000, 0x3F808000}));
  EXPECT_EQ(message_of({NumberType::int8, 6, 5}, {-254, 1, 3, 5, 20.9f, 1}),
            (std::vector<uint32_t>{0x40000000, 0x02020081, 0x0000000A, 0x3F800000}));
  EXPECT_EQ(message_of({NumberType::int4, 10, 9}, {-14, 1, 3, 5, 8.9f, 14, -2, 0, 6, 1}),
            (std::vector<uint32_t>{0x40000000, 0x0F742209, 0x00000003, 0x3F800000}));
}

TEST(LowPrecision, NanAndInfinityDoNotBecomeFinite) {
  for (const NumberType type : {NumberType::bf16, NumberType::int8, NumberType::int4})
    for (const float special : {INFINITY, -INFINITY, NAN, std::bit_cast<float>(0xFFFFFFFFu)}) {
      std::vector<float> x(300, 14);
      x[5] = special;
      round_ref({type, 300, 300}, x.data());
      EXPECT_FALSE(std::isfinite(x[5]));
      EXPECT_EQ(x[256], 14);
    }
}

TEST(LowPrecision, TheHostMatchesTheReference) { expect_reference_in_all_cases(Memory()); }

}  // namespace skewbench::low_precision::low_precision_test
