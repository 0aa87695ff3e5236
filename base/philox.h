// Philox4x32-10 (Salmon et al., "Parallel random numbers: as easy as 1, 2, 3", SC'11) for host and device,
// with random access by array element. random.h provides sequential streams.
//
// Cheap to include in .cu files. Uses only integers, so results are bit-identical on every device.
#pragma once

#include <cstdint>

#include "base/integers.h"

namespace skewbench {

/// The purpose of a random stream. Results depend on these values: append, never renumber.
enum class Purpose : uint32_t {
  initial_parameters = 1,
  partition = 2,
  sample_order = 3,
  augmentation = 4,
  evaluation_subset = 5,
  synthetic_data = 6,
  codec = 7,
  fault = 8,
  probe = 9,
  worker_sample = 10,
  gradient_noise = 11,
  sample_time = 12,
  latency = 13,
  bandwidth = 14,
  stream = 15,
  injection = 16,
  travelling = 17,
  control = 18,
  importance = 19,
  feature_noise = 20,
  dropout = 21,
  anchors = 22,
  absence = 23,
  participation = 24,
  partner = 25,
};

/// 128 bits as four words. The words are named members because a dynamically indexed array goes to local memory
/// on a GPU.
struct PhiloxBlock {
  uint32_t a, b, c, d;

  /// Word `index` of the four, in [0, 4).
  SKEWBENCH_HOST_DEVICE uint32_t word(uint32_t index) const {
    return index & 2 ? (index & 1 ? d : c) : (index & 1 ? b : a);
  }
};

/// One block: 128 random bits from a 128-bit counter and a 64-bit key (low word, high word).
SKEWBENCH_HOST_DEVICE inline PhiloxBlock philox(PhiloxBlock counter, uint32_t key_low, uint32_t key_high) {
  constexpr uint64_t kMultiplier0 = 0xD2511F53u, kMultiplier1 = 0xCD9E8D57u;
  constexpr uint32_t kWeyl0 = 0x9E3779B9u, kWeyl1 = 0xBB67AE85u;
  for (int round = 0; round < 10; ++round) {
    const uint64_t product0 = kMultiplier0 * counter.a, product1 = kMultiplier1 * counter.c;
    counter = {static_cast<uint32_t>(product1 >> 32) ^ counter.b ^ key_low, static_cast<uint32_t>(product1),
               static_cast<uint32_t>(product0 >> 32) ^ counter.d ^ key_high, static_cast<uint32_t>(product0)};
    key_low += kWeyl0;
    key_high += kWeyl1;
  }
  return counter;
}

/// One random number per array element, which any thread can compute independently. Stream element i is
/// the i-th bits() of Random(seed, worker, step, purpose). The array starts at stream element `first`.
/// With `first` set to each tensor's offset, the tensors of a flat vector use disjoint parts of one stream.
struct Draws {
  uint32_t key_low, key_high, purpose, worker, step;
  int64_t first;

  static constexpr int64_t kStreamLength = int64_t{1} << 34;  ///< elements of a stream: 2^32 blocks of four

  /// `first` must be a multiple of 4 in [0, kStreamLength), as all tensor offsets are. Operations check this.
  Draws(uint64_t seed, uint32_t worker_id, uint32_t step_index, Purpose stream_purpose, int64_t first_element = 0)
      : key_low(static_cast<uint32_t>(seed)), key_high(static_cast<uint32_t>(seed >> 32)),
        purpose(static_cast<uint32_t>(stream_purpose)), worker(worker_id), step(step_index), first(first_element) {}

  /// The numbers of elements 4 * index .. 4 * index + 3 of the array.
  SKEWBENCH_HOST_DEVICE PhiloxBlock quad(int64_t index) const {
    return philox({static_cast<uint32_t>((first >> 2) + index), purpose, worker, step}, key_low, key_high);
  }
  SKEWBENCH_HOST_DEVICE uint32_t of(int64_t element) const {
    return quad(element >> 2).word(static_cast<uint32_t>(element & 3));
  }
};

}  // namespace skewbench
