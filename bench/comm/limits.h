// What the machine can do at most, as rounds: the benchmark times them between those that it measures, so that a share is of one run.
// Seconds of the slowest rank count, as everywhere.
#pragma once

#include <cstdint>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"
#include "comm/topology/topology.h"
#include "kernels/base/aligned.h"

namespace skewbench::bench_comm {

/// The link between ranks `a` and `b`: a message there and back, so one way takes half of a round. Other ranks do nothing.
class PingPong {
 public:
  /// Refuses messages of 2 GiB and more.
  PingPong(const exchange::Communicator& communicator, int a, int b, int64_t bytes);
  void round();

 private:
  const exchange::Communicator& communicator_;
  int a_, b_;
  std::vector<char> message_;
};

/// MPI: one MPI_Neighbor_alltoallv that carries a vector over each directed edge, from and into packed memory. With count = 1 it is
/// the latency that an exchange of 4 B is compared with.
class NeighbourAlltoallv {
 public:
  enum class Edges { between_ranks, all };  ///< all: also those whose two workers are on one rank, which then sends to itself

  /// Collective. `count` floats an edge. Refuses 2 GiB and more from one rank to another, where Open MPI 4.1 crashes, and 2^31 floats in
  /// all.
  NeighbourAlltoallv(const exchange::Communicator& communicator, const exchange::Placement& placement, const topology::Graph& graph,
                     int64_t count, Edges edges = Edges::between_ranks);
  /// Throws if the constructor would refuse these sizes on this rank. Allocates no messages.
  static void require_sizes(const exchange::Placement& placement, const topology::Graph& graph, int64_t count, Edges edges);
  ~NeighbourAlltoallv();
  NeighbourAlltoallv(const NeighbourAlltoallv&) = delete;
  NeighbourAlltoallv& operator=(const NeighbourAlltoallv&) = delete;
  void round();

  const std::vector<topology::Edge>& outgoing() const { return out_.edges; }  ///< in the order of their messages
  float* message(std::size_t outgoing) { return out_.packed.data() + static_cast<int64_t>(outgoing) * count_; }
  const float* received(int from, int to) const;  ///< fails where no such message comes

 private:
  struct Direction {
    std::vector<topology::Edge> edges;
    std::vector<int> counts, displacements;  // [neighbour], in floats
    AlignedVector<float> packed;             // [edge][count]
  };
  int64_t count_;
  Direction out_, in_;
  MPI_Comm graph_ = MPI_COMM_NULL;
};

}  // namespace skewbench::bench_comm
