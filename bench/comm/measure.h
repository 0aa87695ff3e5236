// Times and verifies one case.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "bench/comm/codec_check.h"
#include "bench/comm/operation.h"
#include "bench/comm/row.h"

namespace skewbench::bench_comm {

/// Where measure() gets an operation and its codec's reference. Tests replace them with faulty ones.
struct Implementations {
  std::function<std::unique_ptr<Operation>(CaseFixture&)> operation = make_operation;
  std::function<CodecReference(const codec::Choice&)> codec_reference = find_codec_reference;
};

/// How long a case is sampled.
struct Budget {
  double seconds = 0.4;  ///< for all samples, with their inputs, checks and limits; at least 7 samples are taken
  int iterations = 0;    ///< if positive, exactly this many samples instead, each of one period of the topology
};

/// Returns why the times of a row are unreliable, or an empty string.
std::string why_noisy(const Row& row);

/// Collective over the case's ranks, which all get the row. `hosts` has the host name of each rank.
/// They are reordered as in training, if the case allows it.
/// An exception on all ranks becomes the row's status. Throws if only some of them fail.
Row measure(const Case& config, const exchange::Communicator& communicator, const std::vector<std::string>& hosts,
            Memory memory, Budget budget, const Implementations& implementations = {});

}  // namespace skewbench::bench_comm
