// Times and verifies one case.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "bench/comm/operation.h"
#include "bench/comm/row.h"

namespace skewbench::bench_comm {

using MakeOperation = std::function<std::unique_ptr<Operation>(CaseFixture&)>;

/// Collective over the case's ranks, which all get the row. `hosts` has the host name of each rank.
/// `budget` is the time in seconds for all samples, including inputs and checks. At least 7 samples are taken.
Row measure(const Case& each, const exchange::Communicator& communicator, const std::vector<std::string>& hosts,
            Memory memory, double budget, const MakeOperation& make = make_operation);

}  // namespace skewbench::bench_comm
