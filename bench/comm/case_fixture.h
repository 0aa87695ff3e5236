// The set-up of a case on one rank: its workers, their vectors and the exchange.
//
// Each input vector is a window into one integer sequence with the prime period 1021.
// The offset depends on the worker and the round. A stale or misplaced message therefore differs in nearly every
// element, and one period determines the whole expected result.
//
// Short rounds are timed in batches and verified afterwards.
// Each round of a batch has its own set of vectors, called a slot.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "bench/comm/case.h"
#include "comm/exchange/worker_group.h"
#include "comm/exchange/worker_vectors.h"
#include "kernels/base/layout.h"
#include "kernels/mix/mix.h"

namespace skewbench::bench_comm {

inline constexpr uint64_t kSeed = 1;  ///< of the codecs

/// Codecs see a vector as one tensor.
Layout single_tensor_layout(int64_t count);

/// Describes the first element of `got` whose bits differ from `want`, which repeats. Empty if there is none.
/// `begin` is the position of `got` in its vector.
std::string first_difference(std::span<const float> got, std::span<const float> want, int64_t begin = 0);

class CaseFixture : public exchange::WorkerGroup {
 public:
  /// Collective over the case's ranks. Allocates the vectors in `location`. Without `may_batch` there is one slot.
  CaseFixture(const Case& given, const exchange::Communicator& ranks, Memory location, bool may_batch);

  const Case config;
  const int slots;
  const int64_t count;         ///< elements of a vector
  double compute_seconds = 0;  ///< duration of the computation that overlaps an exchange
  /// [rank]: the wire bytes that this rank has sent in all-reduces. The meter does not name their receivers.
  std::vector<int64_t> all_reduce_bytes;

  exchange::VectorOf<float> sources(int slot) { return vectors_in(sources_, slot); }
  exchange::VectorOf<float> results(int slot) { return vectors_in(results_, slot); }

  static constexpr int64_t kPeriod = 1021;
  /// A worker's input from element `begin` on. Up to 256 periods are readable, but no more than a vector.
  const float* input(int worker, int64_t round, int64_t begin = 0) const {
    return sequence_.data() + (worker + 509 * round + begin) % kPeriod;
  }
  /// Writes a worker's whole input to a vector in `location`.
  void write_input(int worker, int64_t round, Memory location, float* vector) const;
  /// `length` elements of all workers' inputs.
  std::vector<std::vector<float>> inputs(int64_t round, int64_t length, int64_t begin = 0) const;
  /// The period of the inputs over all lanes, at most the vector's length.
  int64_t period() const { return std::min<int64_t>(count, kPeriod * topology.lanes); }

  int64_t local_bytes() const { return placement.local() * config.bytes; }  ///< one vector of each local worker
  /// The bytes of other ranks' vectors that the transport copies to this rank in an average round.
  /// Those read in place do not count.
  int64_t copied_bytes();
  /// Counts one vector from a local worker. Only an operation that bypasses `exchange` needs to.
  void count_message(int from, int to);

  /// Copies the first `floats` of all slots' sources to their results.
  void copy(int64_t floats) { memory().copy(results_.data(), sources_.data(), 4 * floats); }
  /// Copies with a one-input mix. Unlike memcpy, this avoids reading the destination even where caches are large.
  void copy_non_temporal(int64_t floats) {
    const mix::Input<float> input{sources_.data(), 1, 1};
    mix::mix<float>(memory(), {&input, 1}, floats, results_.data(), 1);
  }
  /// Adds the sources of each slot, in place of its first one.
  void sum_in_place();

  /// Compares `count` elements of `got`, in memory(), with the periodic `want`.
  /// Describes the first difference, if there is one.
  std::string compare(const float* got, const float* want, int64_t period) const;

  /// Returns a vector of memory() as the host can read it. That of a device is downloaded to `copy`.
  std::span<const float> on_host(const float* vector, std::vector<float>& copy) const;

 private:
  static constexpr int64_t kReadable = 256 * kPeriod;
  exchange::VectorOf<float> vectors_in(Buffer<float>& buffer, int slot);

  int64_t stride_;  // elements from one vector to the next
  std::vector<float> sequence_;
  Buffer<float> sources_, results_;  // [slot][local worker]
};

}  // namespace skewbench::bench_comm
