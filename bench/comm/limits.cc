#include "bench/comm/limits.h"

#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <limits>
#include <map>
#include <numeric>
#include <set>
#include <tuple>

namespace skewbench::bench_comm {

void start_in_chunks(const exchange::Communicator& communicator, int other, bool is_sender, std::span<char> message,
                     std::vector<MPI_Request>& requests) {
  for (int64_t begin = 0; begin < std::ssize(message); begin += exchange::kDefaultChunkBytes) {
    char* const chunk = message.data() + begin;
    const int bytes = static_cast<int>(std::min<int64_t>(exchange::kDefaultChunkBytes, std::ssize(message) - begin));
    MPI_Request& request = requests.emplace_back();
    if (is_sender)
      MPI_CALL(MPI_Isend(chunk, bytes, MPI_BYTE, other, 0, communicator.handle(), &request));
    else
      MPI_CALL(MPI_Irecv(chunk, bytes, MPI_BYTE, other, 0, communicator.handle(), &request));
  }
}

BulkTransfer::BulkTransfer(const exchange::Communicator& communicator, std::vector<int64_t> sent)
    : communicator_(communicator) {
  constexpr double kMaxBytesPerRank = 128 << 20;
  std::vector<int64_t> received(sent.size());
  MPI_CALL(MPI_Alltoall(sent.data(), 1, MPI_INT64_T, received.data(), 1, MPI_INT64_T, communicator.handle()));
  double most = std::reduce(sent.begin(), sent.end(), 0.0) + std::reduce(received.begin(), received.end(), 0.0);
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &most, 1, MPI_DOUBLE, MPI_MAX, communicator.handle()));
  if (most > kMaxBytesPerRank) fraction_ = kMaxBytesPerRank / most;
  for (const bool is_sent : {false, true}) {
    for (int rank = 0; rank < communicator.size(); ++rank) {
      const auto bytes = static_cast<double>((is_sent ? sent : received)[static_cast<std::size_t>(rank)]);
      if (bytes == 0) continue;
      parts_.push_back({rank, is_sent, std::vector<char>(static_cast<std::size_t>(std::ceil(fraction_ * bytes)))});
    }
  }
}

void BulkTransfer::run() {
  std::vector<MPI_Request> requests;
  for (Part& part : parts_) start_in_chunks(communicator_, part.rank, part.is_sent, part.bytes, requests);
  MPI_CALL(MPI_Waitall(static_cast<int>(requests.size()), requests.data(), MPI_STATUSES_IGNORE));
}

void run_in_groups(const exchange::Communicator& all, int group,
                   const std::function<void(const exchange::Communicator&)>& action) {
  MPI_Comm some = MPI_COMM_NULL;
  MPI_CALL(MPI_Comm_split(all.handle(), group, all.rank(), &some));
  if (some != MPI_COMM_NULL) {
    action(exchange::Communicator(some));
    MPI_CALL(MPI_Comm_free(&some));
  }
  MPI_Request done = MPI_REQUEST_NULL;
  MPI_CALL(MPI_Ibarrier(all.handle(), &done));
  const auto are_all_done = [&] {
    int is_done = 0;
    MPI_CALL(MPI_Test(&done, &is_done, MPI_STATUS_IGNORE));
    if (!is_done) usleep(1000);
    return is_done != 0;
  };
  exchange::wait_until(are_all_done, [] { return std::vector<exchange::PendingMessage>(); });
}

void NeighbourAlltoallv::require_sizes(const exchange::Placement& placement, const topology::Graph& graph,
                                       int64_t count, Edges edges) {
  constexpr int64_t kMax = std::numeric_limits<int>::max();
  for (const bool sent : {true, false}) {
    std::map<int, int64_t> with_rank;
    int64_t messages = 0;
    for (const auto& [from, to] : graph.edges()) {
      const int own = sent ? from : to, other = sent ? to : from;
      if (!placement.hosts(own) || (edges == Edges::between_ranks && placement.hosts(other))) continue;
      ++with_rank[placement.rank_of(other)];
      ++messages;
    }
    REQUIRE(messages <= kMax / count, "{} messages of {} floats from one rank overflow MPI_Neighbor_alltoallv",
            messages, count);
    for (const auto& [rank, part] : with_rank)
      REQUIRE(part * count <= kMax / 4, "{} floats from one rank to another in one message: it must be below 2 GiB",
              part * count);
  }
}

NeighbourAlltoallv::NeighbourAlltoallv(const exchange::Communicator& communicator, const exchange::Placement& placement,
                                       const topology::Graph& graph, int64_t count, Edges edges)
    : count_(count) {
  const auto peer_rank = [&](const topology::Edge& edge, bool sent) {
    return placement.rank_of(sent ? edge.to : edge.from);
  };
  std::set<int> neighbours;  // in both directions, because MPICH 4.0 loses messages if in-degree and out-degree differ
  for (const topology::Edge& edge : graph.edges()) {
    if (edges == Edges::between_ranks && placement.rank_of(edge.from) == placement.rank_of(edge.to)) continue;
    for (const bool sent : {true, false}) {
      if (!placement.hosts(sent ? edge.from : edge.to)) continue;
      Direction& direction = sent ? out_ : in_;
      direction.edges.push_back(edge);
      neighbours.insert(peer_rank(edge, sent));
    }
  }
  exchange::agree(communicator, [&] {
    require_sizes(placement, graph, count, edges);
    for (const bool sent : {true, false}) {
      Direction& direction = sent ? out_ : in_;
      // The sender orders by the receiver's rank, the receiver by the sender's: between two ranks both see (from, to).
      std::ranges::sort(direction.edges, {},
                        [&](const topology::Edge& edge) { return std::tuple(peer_rank(edge, sent), edge); });
      int64_t before = 0;
      for (const int rank : neighbours) {
        const int64_t part = count * std::ranges::count(direction.edges, rank, [&](const topology::Edge& edge) {
                               return peer_rank(edge, sent);
                             });
        direction.counts.push_back(static_cast<int>(part));
        direction.displacements.push_back(static_cast<int>(before));
        before += part;
      }
      direction.packed.resize(static_cast<std::size_t>(before));
    }
  });
  const std::vector<int> ranks(neighbours.begin(), neighbours.end());
  const int degree = static_cast<int>(ranks.size());
  MPI_CALL(MPI_Dist_graph_create_adjacent(communicator.handle(), degree, ranks.data(), MPI_UNWEIGHTED, degree,
                                          ranks.data(), MPI_UNWEIGHTED, MPI_INFO_NULL, 0, &graph_));
  MPI_CALL(MPI_Comm_set_errhandler(graph_, MPI_ERRORS_RETURN));
}

NeighbourAlltoallv::~NeighbourAlltoallv() {
  if (graph_ != MPI_COMM_NULL) MPI_Comm_free(&graph_);
}

void NeighbourAlltoallv::round() {
  MPI_CALL(MPI_Neighbor_alltoallv(out_.packed.data(), out_.counts.data(), out_.displacements.data(), MPI_FLOAT,
                                  in_.packed.data(), in_.counts.data(), in_.displacements.data(), MPI_FLOAT, graph_));
}

const float* NeighbourAlltoallv::received(int from, int to) const {
  const auto at = std::ranges::find(in_.edges, topology::Edge{from, to});
  REQUIRE(at != in_.edges.end(), "no message from worker {} to {} comes to this rank", from, to);
  return in_.packed.data() + (at - in_.edges.begin()) * count_;
}

}  // namespace skewbench::bench_comm
