// The workers of a topology on the ranks of a communicator: everything that gossip, RelaySum and the codecs need
// before their first round. docs/comm_cpp.md has an example.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "comm/exchange/exchange.h"

namespace skewbench::exchange {

/// Construction is collective, and throws Error for invalid arguments. Destroy the group before MPI_Finalize.
struct WorkerGroup {
  /// Puts one worker on each rank of `parent`, with vectors in host memory. The topology is named as in `train`.
  WorkerGroup(MPI_Comm parent, const std::string& topology_name, const std::string& transport = "auto")
      : WorkerGroup(parent, topology::make_topology(topology_name, size_of(parent)), transport, Memory()) {}

  /// Spreads the workers of `graphs` over the ranks. `location` is Memory() for the host, or a device's queue.
  WorkerGroup(MPI_Comm parent, topology::Topology graphs, const std::string& transport, Memory location)
      : communicator(parent), topology(std::move(graphs)),
        placement(topology.workers, communicator.size(), communicator.rank()),
        arena(location.on_device() ? nullptr : make_arena(communicator, transport)),
        state(placement.first(), placement.last(), arena ? Memory(*arena) : location),
        exchange(make_transport(communicator, state.memory(), transport), placement, topology, meter, state) {}

  /// Where to allocate vectors. Ranks that share host memory read these in place, and must copy any others.
  Memory memory() const { return state.memory(); }

  const Communicator communicator;  ///< a duplicate of `parent`
  const topology::Topology topology;
  const Placement placement;
  Meter meter;
  const std::unique_ptr<Arena> arena;  ///< null unless the ranks share memory
  StateTable state;
  Exchange exchange;

 private:
  static int size_of(MPI_Comm parent) {
    int size = 0;
    MPI_CALL(MPI_Comm_size(parent, &size));
    return size;
  }
};

}  // namespace skewbench::exchange
