// Predicts the time of each method. Times are given as the bytes that a host's link carries meanwhile,
// so no link speed is needed.
#include "comm/topology/all_reduce_traffic.h"

#include <algorithm>
#include <map>

#include "base/integers.h"

namespace skewbench::topology {
namespace {

constexpr int64_t kLine = 16;  // elements

// The fixed cost of a round of messages. The host's is 130 us at 1 Gbit/s and 1.3 us at 100 Gbit/s.
// The device's allows for launches and copies, and is not measured.
constexpr double kRoundOnHost = 16 << 10, kRoundOnDevice = 256 << 10;
constexpr double kMargin = 1.25;  // a smaller predicted gain was a loss on some links

/// The traffic that each host sends and receives.
struct LinkLoads {
  explicit LinkLoads(std::size_t hosts) : sent(hosts), received(hosts) {}
  double busiest() const { return std::max(std::ranges::max(sent), std::ranges::max(received)); }
  std::vector<double> sent, received;
};

struct DirectLoads {
  LinkLoads scatter, gather;
};

DirectLoads direct_loads(const RankPlacement& placement, const std::vector<int>& hosts, int64_t count,
                         int64_t element_bytes) {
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
  return {scatter, gather};
}

/// Returns the first rank of each run of consecutive ranks on one host.
std::vector<int> groups_by_host(const std::vector<int>& hosts) {
  std::vector<int> groups = {0};
  for (int rank = 1; rank < std::ssize(hosts); ++rank)
    if (hosts[rank] != hosts[rank - 1]) groups.push_back(rank);
  return groups;
}

/// G groups cut the vector into G chunks. They need 2 (G - 1) rounds of one chunk for the sum, and one of G - 1 chunks
/// to spread it. Two more rounds stay within the hosts. A host with several groups carries the chunks of each.
double pipelined_cost(const std::vector<int>& groups, const std::vector<int>& hosts, double bytes, double round) {
  std::map<int, int> groups_on;  // by host
  int max_groups = 0;
  for (const int rank : groups) {
    ++groups_on[hosts[rank]];
    max_groups = std::max(max_groups, groups_on[hosts[rank]]);
  }
  const auto count = static_cast<double>(groups.size());
  return max_groups * 3 * (count - 1) / count * bytes + (2 * count + 1) * round;
}

}  // namespace

int64_t slice_length(int parts, int64_t count) { return round_up(ceil_div(count, parts), kLine); }

int64_t slice_begin(int part, int parts, int64_t count) { return std::min(part * slice_length(parts, count), count); }

std::vector<int> all_reduce_groups(const RankPlacement& placement, const std::vector<int>& hosts, int64_t count,
                                   int64_t element_bytes, bool on_device) {
  std::vector<int> groups = groups_by_host(hosts);
  const double round = on_device ? kRoundOnDevice : kRoundOnHost;
  const double by_host = pipelined_cost(groups, hosts, static_cast<double>(count * element_bytes), round);
  const auto [scatter, gather] = direct_loads(placement, hosts, count, element_bytes);
  if (kMargin * by_host < scatter.busiest() + gather.busiest() + 2 * round) return groups;
  return {0};
}

double plain_host_bytes(const RankPlacement& placement, const std::vector<int>& hosts, int64_t count,
                        int64_t element_bytes, bool on_device) {
  const std::vector<int> groups = all_reduce_groups(placement, hosts, count, element_bytes, on_device);
  std::vector<double> sent(hosts.size());
  if (groups.size() == 1) {
    const auto [scatter, gather] = direct_loads(placement, hosts, count, element_bytes);
    for (std::size_t host = 0; host < sent.size(); ++host) sent[host] = scatter.sent[host] + gather.sent[host];
    return std::ranges::max(sent);
  }
  const auto vector = static_cast<double>(count * element_bytes);
  for (const int rank : groups) {
    const auto remote = std::ranges::count_if(groups, [&](int other) { return hosts[other] != hosts[rank]; });
    const double spread = vector * static_cast<double>(remote) / static_cast<double>(groups.size());
    const double running_sum = rank == groups.back() ? spread : vector;
    sent[hosts[rank]] += running_sum + spread;
  }
  return std::ranges::max(sent);
}

}  // namespace skewbench::topology
