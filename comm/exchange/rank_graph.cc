#include "comm/exchange/rank_graph.h"

#include <algorithm>
#include <map>

namespace skewbench::exchange {

namespace {

/// Lists each neighbouring rank once for every message of the busier direction. Both ranks of a pair arrive at the same count.
std::vector<int> mirrored_neighbours(const ChannelPlan& plan, const std::vector<int>& left_out) {
  struct Counts {
    std::size_t sent = 0, received = 0;
  };
  std::map<int, Counts> messages;
  for (const Crossing& crossing : plan.outgoing) ++messages[crossing.remote_rank].sent;
  for (const Crossing& crossing : plan.incoming) ++messages[crossing.remote_rank].received;
  for (const int rank : left_out) messages.erase(rank);
  std::vector<int> neighbours;
  for (const auto& [rank, counts] : messages) neighbours.insert(neighbours.end(), std::max(counts.sent, counts.received), rank);
  return neighbours;
}

}  // namespace

RankGraph::RankGraph(const Communicator& communicator, const ChannelPlan& plan, const std::vector<int>& left_out)
    : neighbours_(mirrored_neighbours(plan, left_out)), types_(neighbours_.size() + 1, MPI_BYTE) {
  const auto degree = static_cast<int>(neighbours_.size());
  neighbours_.reserve(types_.size());  // here and below: some libraries reject null arrays, even of a rank without neighbours
  MPI_CALL(MPI_Dist_graph_create_adjacent(communicator.handle(), degree, neighbours_.data(), MPI_UNWEIGHTED, degree, neighbours_.data(),
                                          MPI_UNWEIGHTED, MPI_INFO_NULL, /*reorder=*/0, &handle_));
  const bool keeps_order = keeps_order_of_parallel_edges();
  agree(communicator,
        [&] { REQUIRE(keeps_order, "this MPI library's neighbour collectives mix up the messages between two ranks; use transport mpi"); });
}

RankGraph::~RankGraph() { MPI_Comm_free(&handle_); }

/// Sends each edge's number among its parallel edges. A library that matched them in another order would swap the workers' vectors.
bool RankGraph::keeps_order_of_parallel_edges() const {
  std::vector<int> numbers(neighbours_.size(), 0), arrived(neighbours_.size(), -1);
  std::vector<Message> sends, receives;
  for (std::size_t edge = 0; edge < neighbours_.size(); ++edge) {
    if (edge > 0 && neighbours_[edge] == neighbours_[edge - 1]) numbers[edge] = numbers[edge - 1] + 1;
    sends.push_back({neighbours_[edge], &numbers[edge], sizeof(int), {}});
    receives.push_back({neighbours_[edge], &arrived[edge], sizeof(int), {}});
  }
  Arguments arguments;
  MPI_Request request = start(sends, receives, arguments);
  MPI_CALL(MPI_Wait(&request, MPI_STATUS_IGNORE));
  return arrived == numbers;
}

/// Gives the k-th message of a rank the k-th edge to that rank.
void RankGraph::assign_edges(const std::vector<Message>& messages, Arguments::Direction& direction) const {
  direction.bytes.assign(types_.size(), 0);
  direction.addresses.assign(types_.size(), 0);
  std::size_t edge = 0;
  for (const Message& message : messages) {
    while (edge < neighbours_.size() && neighbours_[edge] != message.rank) ++edge;
    REQUIRE(edge < neighbours_.size(), "the graph of ranks has no edge for the message {} -> {}", message.edge.from, message.edge.to);
    direction.bytes[edge] = static_cast<int>(message.bytes);
    MPI_CALL(MPI_Get_address(message.data, &direction.addresses[edge]));
    ++edge;
  }
}

MPI_Request RankGraph::start(const std::vector<Message>& sends, const std::vector<Message>& receives, Arguments& arguments) const {
  auto& [sent, received] = arguments;
  assign_edges(sends, sent);
  assign_edges(receives, received);
  MPI_Request request = MPI_REQUEST_NULL;
  MPI_CALL(MPI_Ineighbor_alltoallw(MPI_BOTTOM, sent.bytes.data(), sent.addresses.data(), types_.data(), MPI_BOTTOM, received.bytes.data(),
                                   received.addresses.data(), types_.data(), handle_, &request));
  return request;
}

}  // namespace skewbench::exchange
