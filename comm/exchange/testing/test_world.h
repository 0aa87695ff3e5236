// Test fixture: an exchange over all ranks of an MPI test, with the objects that it refers to.
#pragma once

#include "comm/exchange/exchange.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::exchange {

struct TestTopology {
  const char* name;
  int workers;
  operator topology::Topology() const { return topology::make_topology(name, workers); }
};

struct TestWorld {
  explicit TestWorld(topology::Topology graphs, const std::string& transport = "mpi", Memory memory = Memory())
      : topology(std::move(graphs)),
        placement(topology.workers, test_communicator()->size(), test_communicator()->rank()),
        arena(make_arena(*test_communicator(), transport)),
        state(placement.first(), placement.last(), arena ? Memory(*arena) : memory),
        exchange(make_transport(*test_communicator(), state.memory(), transport), placement, topology, meter, state) {}
  /// Forwards messages as if the ranks were on these `hosts`. Those on a device are staged.
  TestWorld(topology::Topology graphs, const std::vector<int>& hosts, Memory memory)
      : topology(std::move(graphs)),
        placement(topology.workers, test_communicator()->size(), test_communicator()->rank()),
        state(placement.first(), placement.last(), memory),
        exchange(make_neighbours_transport(*test_communicator(), memory, memory.on_device(), hosts), placement,
                 topology, meter, state) {}

  topology::Topology topology;
  Placement placement;
  std::unique_ptr<Arena> arena;
  Meter meter;
  StateTable state;
  Exchange exchange;
};

}  // namespace skewbench::exchange
