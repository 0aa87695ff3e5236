// Compares the host or CUDA versions with the reference, bit for bit. Included by tests only.
#pragma once

#include <cfloat>

#include "kernels/device/queue.h"
#include "kernels/quantize/low_precision.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::low_precision {

template <class Vector>
auto uploaded(Memory memory, const Vector& values) {
  Buffer<typename Vector::value_type> buffer(memory, std::ssize(values));
  memory.upload(buffer.data(), values.data(), 4 * buffer.size());
  return buffer;
}

template <class T>
std::vector<T> downloaded(Memory memory, const Buffer<T>& buffer) {
  std::vector<T> values(buffer.size());
  memory.download(values.data(), buffer.data(), 4 * buffer.size());
  return values;
}

/// Encodes x, and sums that many copies of its message, with and without a base.
inline void expect_reference(Memory memory, const Encoding& encoding, const AlignedVector<float>& x, int stride,
                             int copies) {
  SCOPED_TRACE(fmt::format("{} of {} elements in {} words, stride {}", encoding.rounded(), encoding.count(),
                           encoding.words(), stride));
  std::vector<uint32_t> words(encoding.words() + 1, 0xDEADBEEF);  // the last is a guard
  Buffer<uint32_t> message = uploaded(memory, words);
  const Buffer<float> input = uploaded(memory, x);
  run_ref(Encode{encoding, x.data(), words.data(), stride});
  device::run(memory, Encode{encoding, input.data(), message.data(), stride});
  ASSERT_EQ(downloaded(memory, message), words);
  ASSERT_EQ(words.back(), 0xDEADBEEF);
  ASSERT_NE(words[words.size() - 2], 0xDEADBEEF);

  std::vector<WeightedMessage<float>> of_reference, messages;
  for (const float weight : test_arrays::normals<float>(copies, 3)) {
    of_reference.push_back({words.data(), weight});
    messages.push_back({message.data(), weight});
  }
  for (const bool has_base : {false, true}) {
    AlignedVector<float> want = test_arrays::normals<float>(std::ssize(x) + 1, 2);
    Buffer<float> out = uploaded(memory, want);
    run_ref(DecodeSum{encoding, of_reference, has_base ? x.data() : nullptr, want.data(), stride});
    device::run(memory, DecodeSum{encoding, messages, has_base ? input.data() : nullptr, out.data(), stride});
    const std::vector<float> got = downloaded(memory, out);
    for (std::size_t i = 0; i < got.size(); ++i) {
      if (std::isnan(got[i]) && std::isnan(want[i])) continue;
      ASSERT_EQ(std::bit_cast<uint32_t>(got[i]), std::bit_cast<uint32_t>(want[i])) << "element " << i;
    }
  }
}

inline void expect_reference_in_all_cases(Memory memory) {
  for (const NumberType type : {NumberType::bf16, NumberType::int8, NumberType::int4}) {
    for (const Encoding& encoding : std::vector<Encoding>{{type, 1, 1},
                                                          {type, 255, 255},
                                                          {type, 256, 256},
                                                          {type, 258, 257},
                                                          {type, 7, 0},
                                                          {type, 100, 90, 16},
                                                          {type, 1500, 1202, 528}})
      for (const int stride : {1, 2, 3})
        expect_reference(memory, encoding, test_arrays::normals<float>(encoding.count() * stride, 1), stride, stride);
    expect_reference(memory, {type, 9, 5}, test_arrays::normals<float>(9, 1), 1, /*copies=*/130);
    const float nan_with_low_bits = std::bit_cast<float>(0xFF800001u);
    for (const float special :
         {0.f, -0.f, 1e-40f, 1e-37f, kSmallestMagnitude, FLT_MAX, -INFINITY, NAN, nan_with_low_bits}) {
      AlignedVector<float> x(300);
      x[77] = special;
      x[299] = special;
      expect_reference(memory, {type, 300, 300}, x, 1, 1);
    }
    expect_reference(memory, {type, 6, 6}, {127, 0.5, 1.5, -2.5, 0x1.01p0, 0x1.03p0}, 1, 1);  // ties
    expect_reference(memory, {type, 4, 4}, {-7, 0.5, 1.5, -2.5}, 1, 1);
  }
}

}  // namespace skewbench::low_precision
