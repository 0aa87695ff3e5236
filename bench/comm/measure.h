// Times and verifies one case.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "bench/comm/operation.h"
#include "bench/comm/row.h"

namespace skewbench::bench_comm {

using MakeOperation = std::function<std::unique_ptr<Operation>(CaseFixture&)>;

/// How long a case is sampled.
struct Budget {
  double seconds = 0.5;  ///< for all samples, including inputs and checks; at least 7 samples are taken
  int iterations = 0;    ///< if positive, exactly this many samples instead, each of one period of the topology
};

/// Returns why the times of a row are unreliable, or an empty string.
std::string why_noisy(const Row& row);

/// Collective over the case's ranks, which all get the row. `hosts` has the host name of each rank.
/// An exception on all ranks becomes the row's verdict. Throws if only some of them fail.
Row measure(const Case& config, const exchange::Communicator& communicator, const std::vector<std::string>& hosts,
            Memory memory, Budget budget, const MakeOperation& make = make_operation);

}  // namespace skewbench::bench_comm
