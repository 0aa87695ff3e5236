#include "comm/all_reduce/encoded_plan.h"

#include <numeric>

#include "comm/all_reduce/method.h"
#include "comm/topology/node_timing.h"

namespace skewbench::all_reduce {

low_precision::Encoding with_slices(const low_precision::Encoding& encoding, int workers) {
  REQUIRE(encoding.count() > 0, "an all-reduce needs at least one element, not {}", encoding.count());
  return {encoding.type(), encoding.count(), encoding.rounded(), slice_length(workers, encoding.count())};
}

EncodedPlan::EncodedPlan(const low_precision::Encoding& encoding, int workers, int64_t group_size,
                         int64_t element_bytes)
    : encoding_(with_slices(encoding, workers)), workers_(workers),
      group_size_(static_cast<int>(std::min<int64_t>(group_size, workers))), element_bytes_(element_bytes) {
  REQUIRE(group_size >= 1, "a group needs at least one worker, not {}", group_size);
  for (int i = 0; i <= workers; ++i) {
    elements_.push_back(slice_begin(i, workers, encoding.count()));
    words_.push_back(encoding_.words_before(elements_.back()));
  }
  for (int i = 0; i < workers; ++i) max_slice_bytes_ = std::max(max_slice_bytes_, 4 * words({i, i + 1}));
}

Interval EncodedPlan::summed_by(Interval workers, int group) const {
  const Interval everyone = members(group), some = workers.within(everyone);
  const auto first_slice = [&](int64_t worker) {
    return static_cast<int>((worker - everyone.first) * workers_ / everyone.size());
  };
  return {first_slice(some.first), first_slice(some.last)};
}

/// Returns what some workers give to some workers before the all-gather, including what each keeps for itself.
int64_t EncodedPlan::scattered_bytes(Interval from, Interval to) const {
  int64_t bytes = 0;
  for (int group = group_of(from.first); group <= group_of(from.last - 1); ++group) {
    bytes += from.within(members(group)).size() * elements(summed_by(to, group)) * element_bytes_;
    bytes += 4 * words(summed_by(from, group).within(to));
  }
  return bytes;
}

int64_t EncodedPlan::payload(int worker) const {
  const Interval own{worker, worker + 1};
  return scattered_bytes(own, all()) - scattered_bytes(own, own) + (workers_ - 1) * 4 * words(own);
}

double EncodedPlan::grouped_seconds(const topology::Network& network) const {
  const auto plain = static_cast<double>(elements({0, 1}) * element_bytes_);
  const auto encoded = static_cast<double>(max_slice_bytes_);
  const auto summed = [&](int i) { return summed_by({i, i + 1}, group_of(i)); };
  const double within_groups = topology::round_seconds(network, workers_, [&](const topology::AddMessage& add) {
    for (int from = 0; from < workers_; ++from) {
      const Interval group = members(group_of(from));
      for (int to = group.first; to < group.last; ++to) add(from, to, summed(to).size() * plain);
    }
  });
  const double to_owners = topology::round_seconds(network, workers_, [&](const topology::AddMessage& add) {
    for (int from = 0; from < workers_; ++from)
      for (int to = summed(from).first; to < summed(from).last; ++to) add(from, to, encoded);
  });
  const topology::Route direct{topology::Route::Kind::direct};
  const double all_gather =
      topology::time_collective(network, workers_, topology::Collective::gather, encoded, direct).seconds;
  return within_groups + to_owners + all_gather;
}

int64_t EncodedPlan::busiest_host_bytes(const exchange::Placement& placement, const std::vector<int>& hosts) const {
  const std::vector<std::vector<int>> by_host = ranks_of_each_host(hosts);
  int64_t busiest = 0;
  for (const std::vector<int>& ranks : by_host) {
    int64_t sent = 0;
    for (const int rank : ranks) {
      const Interval own = workers_on(placement, rank);
      sent += scattered_bytes(own, all()) + (std::ssize(by_host) - 1) * 4 * words(own);
      for (const int neighbour : ranks) sent -= scattered_bytes(own, workers_on(placement, neighbour));
    }
    busiest = std::max(busiest, sent);
  }
  return busiest;
}

std::vector<std::vector<int>> ranks_of_each_host(const std::vector<int>& hosts) {
  std::vector<std::vector<int>> by_host(hosts.size());
  for (int rank = 0; rank < std::ssize(hosts); ++rank) by_host[hosts[rank]].push_back(rank);
  std::erase(by_host, std::vector<int>());
  return by_host;
}

std::string host_traffic_warning(const low_precision::Encoding& encoding, int64_t group_size, int64_t element_bytes,
                                 const exchange::Placement& placement, const std::vector<int>& hosts, bool on_device,
                                 const std::string& option) {
  const auto bytes_with = [&](int64_t size) {
    return static_cast<double>(
        EncodedPlan(encoding, placement.workers(), size, element_bytes).busiest_host_bytes(placement, hosts));
  };
  const double plain = plain_host_bytes(placement, hosts, encoding.count(), element_bytes, on_device);
  const double encoded = bytes_with(group_size);
  if (encoded <= plain) return "";

  int fitting = 0;  // the largest size at which no group spans two hosts
  for (int rank = 1; rank < placement.ranks(); ++rank)
    if (hosts[rank] != hosts[rank - 1]) fitting = std::gcd(fitting, placement.first_of(rank));
  const std::string finding =
      fmt::format("the all-reduce sends {:.2f} times as much between hosts as without a codec", encoded / plain);
  if (const double better = bytes_with(fitting); better < plain)
    return fmt::format("{}; {}{} would send {:.2f} times as much", finding, option, fitting, better / plain);
  return fmt::format("{}; give each host N consecutive workers, and use {}N", finding, option);
}

}  // namespace skewbench::all_reduce
