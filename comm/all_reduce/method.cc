// Predicts the time of each method. Times are given as the bytes that a host's link carries meanwhile,
// so no link speed is needed.
#include "comm/all_reduce/method.h"

#include <algorithm>
#include <cmath>

#include "kernels/base/integers.h"

namespace skewbench::all_reduce {
namespace {

constexpr int64_t kLine = 16;  // elements

// The fixed cost of a round of messages. The host's is 130 us at 1 Gbit/s and 1.3 us at 100 Gbit/s.
// The device's allows for launches and copies, and is not measured.
constexpr double kRoundOnHost = 16 << 10, kRoundOnDevice = 256 << 10;
// In rounds. On the host that is below 64 KiB, above which Open MPI's TCP waits for the receiver.
constexpr double kLongestPiece = 3;
constexpr double kShortestPiece = 0.25;   // in rounds
constexpr double kSumsPerLinkByte = 4.0;  // bytes that a rank adds up while a link carries one
constexpr double kMargin = 1.25;          // a smaller predicted gain was a loss on some links

/// The traffic that each host sends and receives.
struct LinkLoads {
  explicit LinkLoads(std::size_t hosts) : sent(hosts), received(hosts) {}
  double busiest() const { return std::max(std::ranges::max(sent), std::ranges::max(received)); }
  std::vector<double> sent, received;
};

double time_of_slices(const exchange::Placement& placement, const std::vector<int>& hosts, int64_t count,
                      int64_t element_bytes, double round) {
  struct Host {
    double ranks = 0, workers = 0, owned = 0;  // `owned` are the bytes of its slices
  };
  std::vector<Host> all(hosts.size());
  const int n = placement.workers();
  for (int rank = 0; rank < placement.ranks(); ++rank) {
    const int first = placement.first_of(rank), last = placement.first_of(rank + 1);
    Host& host = all[hosts[rank]];
    host.ranks += 1;
    host.workers += last - first;
    host.owned += static_cast<double>((slice_begin(last, n, count) - slice_begin(first, n, count)) * element_bytes);
  }
  LinkLoads scatter(all.size()), gather(all.size());
  for (std::size_t k = 0; k < all.size(); ++k) {
    const Host& host = all[k];
    const double not_owned = static_cast<double>(count * element_bytes) - host.owned;
    scatter.sent[k] = host.workers * not_owned;
    scatter.received[k] = (n - host.workers) * host.owned;
    gather.sent[k] = (placement.ranks() - host.ranks) * host.owned;
    gather.received[k] = host.ranks * not_owned;
  }
  return scatter.busiest() + gather.busiest() + 2 * round;
}

/// Returns how often the busiest link carries the running sum or the result:
/// at most twice if a host's ranks are consecutive.
double passes_of_running_sum(const std::vector<int>& hosts) {
  LinkLoads passes(hosts.size());
  for (std::size_t hop = 0; hop < 2 * (hosts.size() - 1); ++hop) {
    const int from = hosts[hop % hosts.size()], to = hosts[(hop + 1) % hosts.size()];
    if (from == to) continue;
    passes.sent[from] += 1;
    passes.received[to] += 1;
  }
  return passes.busiest();
}

}  // namespace

int64_t slice_begin(int worker, int workers, int64_t count) {
  return std::min(worker * round_up(ceil_div(count, workers), kLine), count);
}

std::vector<int> hosts_of_ranks(const exchange::Communicator& communicator) {
  const exchange::Communicator host(communicator.handle(), exchange::Ranks::of_this_host);
  int lowest = communicator.rank();
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &lowest, 1, MPI_INT, MPI_MIN, host.handle()));
  std::vector<int> hosts(static_cast<std::size_t>(communicator.size()));
  MPI_CALL(MPI_Allgather(&lowest, 1, MPI_INT, hosts.data(), 1, MPI_INT, communicator.handle()));
  return hosts;
}

Method choose_method(const exchange::Placement& placement, const std::vector<int>& hosts, int64_t count,
                     int64_t element_bytes, bool on_device) {
  const double passes = passes_of_running_sum(hosts);
  if (passes == 0) return {Method::slices};  // one host

  const double round = on_device ? kRoundOnDevice : kRoundOnHost;
  const auto bytes = static_cast<double>(count * element_bytes);
  // Until the first piece has made all its hops and every worker has been added to it, some links are idle.
  // Short pieces shorten that time, but each costs a round. The square root minimises the sum of both.
  const double later_hops = 2 * placement.ranks() - 3;
  const double idle_per_byte = later_hops + placement.workers() / kSumsPerLinkByte;
  const double best =
      std::clamp(std::sqrt(bytes * round / idle_per_byte), kShortestPiece * round, kLongestPiece * round);
  const int64_t piece = std::min(count, round_up(static_cast<int64_t>(best) / element_bytes, kLine));

  const double rounds = static_cast<double>(ceil_div(count, piece)) + later_hops;
  const double time_of_running_sum =
      passes * bytes + rounds * round + idle_per_byte * static_cast<double>(piece * element_bytes);
  if (kMargin * time_of_running_sum < time_of_slices(placement, hosts, count, element_bytes, round))
    return {Method::running_sum, piece};
  return {Method::slices};
}

}  // namespace skewbench::all_reduce
