// Bare MPI operations that show the limits of the machine.
// They are timed in the same run as the cases that they are compared with.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"
#include "comm/topology/topology.h"
#include "kernels/base/aligned.h"

namespace skewbench::bench_comm {

/// Starts to send or receive a message in chunks, and appends their requests.
/// All start at once, so their rendezvous handshakes overlap.
void start_in_chunks(const exchange::Communicator& communicator, int other, bool is_sender, std::span<char> message,
                     std::vector<MPI_Request>& requests);

/// Sends given numbers of bytes between ranks, all at once and in host memory. It uses every network adapter that
/// these ranks would, which a single pair of ranks does not.
class BulkTransfer {
 public:
  /// Collective. This rank sends sent[rank] bytes to each rank. All are scaled down alike if they need much memory.
  BulkTransfer(const exchange::Communicator& communicator, std::vector<int64_t> sent);
  void run();
  double fraction() const { return fraction_; }  ///< of the given bytes that run() sends

 private:
  struct Part {
    int rank;
    bool is_sent;
    std::vector<char> bytes;
  };
  const exchange::Communicator& communicator_;
  double fraction_ = 1;
  std::vector<Part> parts_;  // receives first
};

/// Collective. Ranks with the same `group` run `action` together.
/// Finished ranks, and those that pass MPI_UNDEFINED, sleep until all groups have finished.
void run_in_groups(const exchange::Communicator& all, int group,
                   const std::function<void(const exchange::Communicator&)>& action);

/// One MPI_Neighbor_alltoallv that sends a vector along each directed edge, between packed buffers.
class NeighbourAlltoallv {
 public:
  enum class Edges { between_ranks, all };  ///< `all` includes edges within a rank, which then sends to itself

  /// Collective. Sends `count` floats per edge. Rejects 2^31 floats in total, or 2 GiB between two ranks,
  /// which crashes Open MPI 4.1.
  NeighbourAlltoallv(const exchange::Communicator& communicator, const exchange::Placement& placement,
                     const topology::Graph& graph, int64_t count, Edges edges = Edges::between_ranks);
  /// Throws if the constructor would reject these sizes on this rank. Allocates no messages.
  static void require_sizes(const exchange::Placement& placement, const topology::Graph& graph, int64_t count,
                            Edges edges);
  ~NeighbourAlltoallv();
  NeighbourAlltoallv(const NeighbourAlltoallv&) = delete;
  NeighbourAlltoallv& operator=(const NeighbourAlltoallv&) = delete;
  void round();

  const std::vector<topology::Edge>& outgoing() const { return out_.edges; }  ///< in the order of their messages
  float* message(std::size_t outgoing) { return out_.packed.data() + static_cast<int64_t>(outgoing) * count_; }
  const float* received(int from, int to) const;  ///< throws if there is no such message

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
