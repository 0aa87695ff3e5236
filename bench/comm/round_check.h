// Verifies rounds with a codec. These are not elementwise, so one period of the inputs does not determine them.
// No rank holds a whole vector of another rank's worker, so its memory does not grow with the number of ranks.
// Each check returns the first difference on this rank, or an empty string.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "bench/comm/operation.h"
#include "comm/codec/codec.h"
#include "kernels/quantize/low_precision.h"

namespace skewbench::bench_comm {

/// For gossip and RelaySum in bf16, int8 or int4. Their blocks of elements are independent, and repeat after a period
/// of blocks. Each rank runs the reference of all workers on its share of that period and of the incomplete last block.
/// The ranks then exchange checksums of their shares, which does not load the network.
class BlockCheck {
 public:
  explicit BlockCheck(const CaseFixture& fixture);

  int64_t length() const { return share_begin(rank_ + 1) - share_begin(rank_); }  ///< of this rank's share; may be 0
  Vectors inputs(int64_t round) const;                                            ///< [worker][length()]
  /// Collective. `want` is the reference's result for inputs().
  std::string compare(int64_t round, const Vectors& want, const exchange::VectorOf<const float>& result) const;

 private:
  int64_t share_begin(int rank) const;
  int64_t position(int64_t element) const;
  std::vector<uint64_t> exchange_checksums(const Vectors& want) const;
  std::string compare_worker(int worker, const float* result, const std::vector<uint64_t>& checksums) const;

  // The shares divide the first `period_` elements and the last `tail_`.
  const CaseFixture& fixture_;
  const int rank_;
  const int64_t block_, tail_, period_;
};

/// For an all-reduce in bf16 or int8, which has no state. Runs the reference on one block at a time.
std::string check_rounded_sum(const CaseFixture& fixture, int64_t round, const std::vector<double>& weights,
                              const float* result);

/// For gossip with any other codec. It calls the codec on the host, which check_codec() verifies.
/// A rank encodes the inputs of its own workers, and sends these messages to their receivers with plain MPI.
class CompressedCheck {
 public:
  explicit CompressedCheck(const CaseFixture& fixture);

  int64_t message_bytes() const { return 4 * codec_.words(); }
  /// Collective. Call it for every round, in order.
  std::string compare(int64_t round, const exchange::VectorOf<const float>& result);

 private:
  using Messages = std::map<int, std::vector<uint32_t>>;  // [sender]

  const float* input_with_residual(int worker, int64_t round);
  void agree_on_scales(int64_t round);
  Messages encode(int64_t round);
  void share(Messages& messages, const topology::Graph& graph) const;

  const CaseFixture& fixture_;
  codec::Codec<float> codec_;
  std::map<int, std::vector<float>> residuals_;  // [local worker]; empty without error feedback
  std::vector<float> sum_, decoded_;
};

}  // namespace skewbench::bench_comm
