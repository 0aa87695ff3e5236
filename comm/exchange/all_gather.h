// Gathers one small record per worker on every rank, in worker order: losses, votes, push-sum weights.
// Decisions based on these records are therefore the same on every rank, for any placement.
#pragma once

#include <type_traits>
#include <vector>

#include "comm/exchange/meter.h"
#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"

namespace skewbench::exchange {

/// Collective. Takes the records of the local workers and returns those of all workers, both in worker order.
/// Each record counts as payload to every other worker, and as wire bytes once per remote rank.
std::vector<std::byte> all_gather_bytes(const Communicator& communicator, const Placement& placement, Meter& meter,
                                        const std::vector<std::byte>& local, int64_t record_bytes);

/// `local`: one record per worker of this rank, ascending. Returns one per worker of the topology.
template <class Record>
std::vector<Record> all_gather(const Communicator& communicator, const Placement& placement, Meter& meter,
                               const std::vector<Record>& local) {
  static_assert(std::is_trivially_copyable_v<Record>);
  const auto* first = reinterpret_cast<const std::byte*>(local.data());
  const auto bytes =
      all_gather_bytes(communicator, placement, meter, {first, first + local.size() * sizeof(Record)}, sizeof(Record));
  const auto* records = reinterpret_cast<const Record*>(bytes.data());
  return {records, records + placement.workers()};
}

}  // namespace skewbench::exchange
