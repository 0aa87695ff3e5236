// The graph of ranks along which a channel's messages travel, as an MPI distributed graph communicator.
//
// The graph has an edge for every message between two ranks, so one MPI_Ineighbor_alltoallw moves them all from
// the workers' own vectors, without packing and without derived datatypes. Every edge exists in both directions,
// and an unused one carries 0 bytes: MPICH 4.0 loses data where a rank's in-degree and out-degree differ.
//
// Libraries disagree on which of two ranks' parallel edges belong together. Open MPI and MPICH 4.0 pair the first with
// the first, but MPICH 4.2 and 4.3 pair it with the last. A first collective finds out.
#pragma once

#include <vector>

#include "comm/exchange/forwarding.h"
#include "comm/exchange/transport.h"

namespace skewbench::exchange {

class RankGraph {
 public:
  /// Collective. Has the messages that are not forwarded.
  /// Omits the `excluded_ranks`, each of which must exclude this rank too.
  /// Throws on every rank if the MPI library does not deliver the first collective.
  RankGraph(const Communicator& communicator, const Forwarding& plan, const std::vector<int>& excluded_ranks);
  ~RankGraph();
  RankGraph(const RankGraph&) = delete;
  RankGraph& operator=(const RankGraph&) = delete;

  /// The arrays of one call, with an element for each edge. MPI may read them until the call has completed.
  struct Arguments {
    struct Direction {
      std::vector<int> bytes;
      std::vector<MPI_Aint> addresses;
    } sent, received;
  };

  /// Starts a neighbour collective; all ranks must do so in the same order. The lists hold some of the plan's messages,
  /// in the plan's order and each below 2 GiB. Fills `arguments`, which must outlive the returned request.
  MPI_Request start(const std::vector<Message>& sends, const std::vector<Message>& receives,
                    Arguments& arguments) const;

 private:
  void assign_edges(const std::vector<Message>& messages, const std::vector<std::size_t>& order,
                    Arguments::Direction& direction) const;
  std::vector<std::size_t> probe_receiving_order() const;

  std::vector<int> neighbours_;      // [edge]: ascending, with a rank repeated for its parallel edges
  std::vector<MPI_Datatype> types_;  // [edge]: MPI_BYTE
  // [k]: the edge of the k-th entry of neighbours_, if each rank's entries stand for its messages in their order
  std::vector<std::size_t> sending_order_, receiving_order_;
  MPI_Comm handle_ = MPI_COMM_NULL;
};

}  // namespace skewbench::exchange
