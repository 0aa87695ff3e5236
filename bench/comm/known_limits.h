// Limits of MPI and of the machine. A case beyond one is SKIPPED before it allocates its vectors.
#pragma once

#include <string>

#include "bench/comm/case.h"
#include "comm/exchange/transport.h"

namespace skewbench::bench_comm {

/// Collective. Returns the limit that a case exceeds, the same on every rank; empty if there is none.
std::string exceeded_limit(const Case& each, const exchange::Communicator& communicator, Memory memory);

}  // namespace skewbench::bench_comm
