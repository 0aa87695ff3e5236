#include "comm/exchange/rank_graph.h"

#include <algorithm>
#include <cstdint>
#include <map>

namespace skewbench::exchange {

namespace {

constexpr std::size_t kNoEdge = SIZE_MAX;

/// Lists each neighbouring rank once for every message of the busier direction.
/// Both ranks of a pair arrive at the same count.
std::vector<int> mirrored_neighbours(const Forwarding& plan, const std::vector<int>& excluded_ranks) {
  struct Counts {
    std::size_t sent = 0, received = 0;
  };
  std::map<int, Counts> messages;
  for (const RemoteEdge& remote_edge : plan.direct_outgoing) ++messages[remote_edge.remote_rank].sent;
  for (const RemoteEdge& remote_edge : plan.direct_incoming) ++messages[remote_edge.remote_rank].received;
  for (const int rank : excluded_ranks) messages.erase(rank);
  std::vector<int> neighbours;
  for (const auto& [rank, counts] : messages)
    neighbours.insert(neighbours.end(), std::max(counts.sent, counts.received), rank);
  return neighbours;
}

}  // namespace

RankGraph::RankGraph(const Communicator& communicator, const Forwarding& plan, const std::vector<int>& excluded_ranks)
    : neighbours_(mirrored_neighbours(plan, excluded_ranks)), types_(neighbours_.size() + 1, MPI_BYTE) {
  const auto degree = static_cast<int>(neighbours_.size());
  // Here and below: some libraries reject null arrays, even of a rank without neighbours.
  neighbours_.reserve(types_.size());
  MPI_CALL(MPI_Dist_graph_create_adjacent(communicator.handle(), degree, neighbours_.data(), MPI_UNWEIGHTED, degree,
                                          neighbours_.data(), MPI_UNWEIGHTED, MPI_INFO_NULL, /*reorder=*/0, &handle_));
  for (std::size_t edge = 0; edge < neighbours_.size(); ++edge) sending_order_.push_back(edge);
  receiving_order_ = sending_order_;  // until the probe has answered
  receiving_order_ = probe_receiving_order();
  agree(communicator, [&] {
    REQUIRE(std::ranges::count(receiving_order_, kNoEdge) == 0,
            "this MPI library's neighbour collectives lose messages; use transport mpi");
  });
}

RankGraph::~RankGraph() { MPI_Comm_free(&handle_); }

/// Sends on each edge its index among its parallel edges, and returns the edge on which each index arrives.
/// A lost index gets kNoEdge.
std::vector<std::size_t> RankGraph::probe_receiving_order() const {
  const std::size_t degree = neighbours_.size();
  std::vector<std::size_t> numbers(degree, 0), arrived(degree, kNoEdge);
  std::vector<Message> sends, receives;
  for (std::size_t edge = 0; edge < degree; ++edge) {
    if (edge > 0 && neighbours_[edge] == neighbours_[edge - 1]) numbers[edge] = numbers[edge - 1] + 1;
    sends.push_back({neighbours_[edge], &numbers[edge], sizeof(std::size_t), {}});
    receives.push_back({neighbours_[edge], &arrived[edge], sizeof(std::size_t), {}});
  }
  Arguments arguments;
  MPI_Request request = start(sends, receives, arguments);
  MPI_CALL(MPI_Wait(&request, MPI_STATUS_IGNORE));

  std::vector<std::size_t> order(degree, kNoEdge);
  for (std::size_t edge = 0; edge < degree; ++edge) {
    const std::size_t first_parallel = edge - numbers[edge];
    if (arrived[edge] < degree - first_parallel) order[first_parallel + arrived[edge]] = edge;
  }
  return order;
}

void RankGraph::assign_edges(const std::vector<Message>& messages, const std::vector<std::size_t>& order,
                             Arguments::Direction& direction) const {
  direction.bytes.assign(types_.size(), 0);
  direction.addresses.assign(types_.size(), 0);
  std::size_t k = 0;
  for (const Message& message : messages) {
    while (k < neighbours_.size() && neighbours_[k] != message.rank) ++k;
    REQUIRE(k < neighbours_.size(), "the graph of ranks has no edge for the message {} -> {}", message.edge.from,
            message.edge.to);
    const std::size_t edge = order[k++];
    direction.bytes[edge] = static_cast<int>(message.bytes);
    MPI_CALL(MPI_Get_address(message.data, &direction.addresses[edge]));
  }
}

MPI_Request RankGraph::start(const std::vector<Message>& sends, const std::vector<Message>& receives,
                             Arguments& arguments) const {
  auto& [sent, received] = arguments;
  assign_edges(sends, sending_order_, sent);
  assign_edges(receives, receiving_order_, received);
  MPI_Request request = MPI_REQUEST_NULL;
  MPI_CALL(MPI_Ineighbor_alltoallw(MPI_BOTTOM, sent.bytes.data(), sent.addresses.data(), types_.data(), MPI_BOTTOM,
                                   received.bytes.data(), received.addresses.data(), types_.data(), handle_, &request));
  return request;
}

}  // namespace skewbench::exchange
