#include "bench/comm/links.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <limits>
#include <set>
#include <span>

#include "base/partial_file.h"
#include "bench/comm/limits.h"

namespace skewbench::bench_comm {
namespace {

constexpr int kFewTries = 3, kManyTries = 11;

/// Sends a short message from the first rank to the last and back. Other ranks do nothing.
void ping_pong(const exchange::Communicator& communicator) {
  const int rank = communicator.rank(), last = communicator.size() - 1, other = last - rank;
  if (rank != 0 && rank != last) return;
  int message = 0;
  const auto send = [&] { MPI_CALL(MPI_Send(&message, 1, MPI_INT, other, 0, communicator.handle())); };
  if (rank == 0) send();
  MPI_CALL(MPI_Recv(&message, 1, MPI_INT, other, 0, communicator.handle(), MPI_STATUS_IGNORE));
  if (rank == last) send();
}

/// Collective. Returns the minimum one-way time of a short message between the first and the last rank.
/// A sample has `rounds` round trips.
double min_latency(const exchange::Communicator& communicator, int rounds, int samples) {
  double minimum = std::numeric_limits<double>::infinity();
  for (int sample = 0; sample < samples; ++sample) {
    MPI_CALL(MPI_Barrier(communicator.handle()));
    const double start = MPI_Wtime();
    for (int k = 0; k < rounds; ++k) ping_pong(communicator);
    minimum = std::min(minimum, (MPI_Wtime() - start) / (2 * rounds));
  }
  MPI_CALL(MPI_Bcast(&minimum, 1, MPI_DOUBLE, 0, communicator.handle()));  // only the first rank sees whole round trips
  return minimum;
}

void transfer_in_chunks(const exchange::Communicator& communicator, int other, bool is_sender,
                        std::span<char> message) {
  std::vector<MPI_Request> requests;
  start_in_chunks(communicator, other, is_sender, message, requests);
  MPI_CALL(MPI_Waitall(static_cast<int>(requests.size()), requests.data(), MPI_STATUSES_IGNORE));
}

/// Collective. Returns the seconds to send `bytes` from the first rank to the last and receive an empty reply.
double round_trip_seconds(const exchange::Communicator& communicator, int64_t bytes, std::vector<char>& buffer) {
  const int rank = communicator.rank(), last = communicator.size() - 1;
  if (rank == 0 || rank == last) buffer.resize(static_cast<std::size_t>(bytes));
  MPI_CALL(MPI_Barrier(communicator.handle()));
  const double start = MPI_Wtime();
  if (rank == 0) {
    transfer_in_chunks(communicator, last, /*is_sender=*/true, buffer);
    MPI_CALL(MPI_Recv(nullptr, 0, MPI_BYTE, last, 0, communicator.handle(), MPI_STATUS_IGNORE));
  } else if (rank == last) {
    transfer_in_chunks(communicator, 0, /*is_sender=*/false, buffer);
    MPI_CALL(MPI_Send(nullptr, 0, MPI_BYTE, 0, 0, communicator.handle()));
  }
  double seconds = MPI_Wtime() - start;
  MPI_CALL(MPI_Bcast(&seconds, 1, MPI_DOUBLE, 0, communicator.handle()));
  return seconds;
}

/// Returns each rank's site. Hosts such as node3 and node1, in that order, become node3/0 and node1/1.
std::vector<std::string> site_names(std::vector<std::string> hosts) {
  const std::vector<std::vector<int>> ranks = ranks_by_host(hosts);
  std::vector<topology::Site> sites;
  for (const std::vector<int>& host_ranks : ranks)
    sites.push_back({hosts[static_cast<std::size_t>(host_ranks.front())]});
  if (std::ranges::is_sorted(topology::site_order(sites))) return hosts;
  for (std::size_t site = 0; site < ranks.size(); ++site)
    for (const int rank : ranks[site]) hosts[static_cast<std::size_t>(rank)] += fmt::format("/{}", site);
  return hosts;
}

/// Collective. Measures the pairs of each round at the same time. Returns rows with the `names` of their ranks.
std::string measure_rounds(const exchange::Communicator& all, const std::vector<std::vector<RankPair>>& rounds,
                           const std::vector<std::string>& names, const char* end_of_row) {
  std::vector<std::pair<RankPair, topology::Link>> links;
  for (const std::vector<RankPair>& pairs : rounds) {
    if (pairs.empty()) continue;
    int own = MPI_UNDEFINED;
    for (std::size_t k = 0; k < pairs.size(); ++k)
      if (pairs[k].first == all.rank() || pairs[k].second == all.rank()) own = static_cast<int>(k);
    std::vector<double> measurements(2 * pairs.size());  // [pair][latency, bandwidth]
    run_in_groups(all, own, [&](const exchange::Communicator& pair) {
      const topology::Link link = measure_link(pair);
      measurements[2 * static_cast<std::size_t>(own)] = link.latency;
      measurements[2 * static_cast<std::size_t>(own) + 1] = link.bandwidth;
    });
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, measurements.data(), static_cast<int>(measurements.size()), MPI_DOUBLE,
                           MPI_MAX, all.handle()));
    for (std::size_t k = 0; k < pairs.size(); ++k)
      links.push_back({pairs[k], {measurements[2 * k], measurements[2 * k + 1]}});
  }
  // The row order determines the site order, unless the site names are numbered.
  std::ranges::sort(links, {}, [](const auto& each) { return each.first; });

  std::string text;
  for (const auto& [pair, link] : links)
    text += fmt::format("{},{},{:.3f}us,{:.3f}Mbit/s{}", names[static_cast<std::size_t>(pair.first)],
                        names[static_cast<std::size_t>(pair.second)], link.latency * 1e6, link.bandwidth * 8e-6,
                        end_of_row);
  return text;
}

}  // namespace

std::vector<std::vector<int>> ranks_by_host(const std::vector<std::string>& hosts) {
  std::vector<std::string> names;
  std::vector<std::vector<int>> ranks;
  for (std::size_t rank = 0; rank < hosts.size(); ++rank) {
    const auto host = static_cast<std::size_t>(std::ranges::find(names, hosts[rank]) - names.begin());
    if (host == names.size()) {
      names.push_back(hosts[rank]);
      ranks.emplace_back();
    }
    ranks[host].push_back(static_cast<int>(rank));
  }
  return ranks;
}

double estimate_bandwidth(double latency, const std::function<double(int64_t bytes)>& time_message) {
  constexpr double kLongSeconds = 0.05, kRoundTripsInLongMessage = 10;
  constexpr int64_t kFirstBytes = 64 << 10, kLongBytes = 4 << 20, kMaxBytes = 256 << 20;
  double round_trip = 2 * latency;
  for (int64_t bytes = kFirstBytes;; bytes *= 4) {
    double seconds = time_message(bytes);
    const int tries = seconds >= kLongSeconds ? kFewTries : kManyTries;
    for (int k = 1; k < tries; ++k) seconds = std::min(seconds, time_message(bytes));
    const bool is_long = bytes >= kLongBytes || seconds >= kLongSeconds;
    if (bytes == kMaxBytes || (is_long && seconds >= kRoundTripsInLongMessage * round_trip))
      return static_cast<double>(bytes) / (seconds - round_trip);
    round_trip = std::min(round_trip, seconds);  // a busy host may have overstated the latency
  }
}

/// Long messages go one way only. In a ping-pong each direction is idle half of the time,
/// and TCP re-enters slow start after every idle period.
topology::Link measure_link(const exchange::Communicator& communicator) {
  constexpr double kBatchSeconds = 1e-3, kMaxPingPongs = 30;
  const double rough_latency = min_latency(communicator, /*rounds=*/1, kFewTries);
  const auto rounds = static_cast<int>(std::clamp(kBatchSeconds / rough_latency, 1.0, kMaxPingPongs));
  const double latency = min_latency(communicator, rounds, kManyTries);
  std::vector<char> message;
  const auto time_message = [&](int64_t bytes) { return round_trip_seconds(communicator, bytes, message); };
  return {latency, estimate_bandwidth(latency, time_message)};
}

std::vector<std::vector<RankPair>> schedule_pairs(const std::vector<std::string>& hosts) {
  const std::vector<std::vector<int>> ranks = ranks_by_host(hosts);
  std::vector<std::vector<RankPair>> rounds(ranks.size());  // hosts a and b meet in round (a + b) mod hosts
  for (std::size_t a = 0; a < ranks.size(); ++a) {
    if (ranks[a].size() > 1) rounds[2 * a % ranks.size()].emplace_back(ranks[a].front(), ranks[a].back());
    for (std::size_t b = a + 1; b < ranks.size(); ++b)
      rounds[(a + b) % ranks.size()].emplace_back(ranks[a].front(), ranks[b].front());
  }
  return rounds;
}

std::string measure_links(const exchange::Communicator& all, const std::vector<std::string>& hosts) {
  const std::vector<std::string> names = site_names(hosts);
  std::string text = "from,to,latency,bandwidth,ranks\n" + measure_rounds(all, schedule_pairs(hosts), names, ",\n");
  for (const std::vector<int>& ranks : ranks_by_host(hosts))
    text += fmt::format("{},*,,,{}\n", names[static_cast<std::size_t>(ranks.front())], ranks.size());
  return text;
}

std::vector<std::vector<RankPair>> schedule_rank_pairs(const std::vector<std::string>& hosts) {
  const std::vector<std::vector<int>> ranks = ranks_by_host(hosts);
  if (ranks.size() == 1 || ranks.size() == hosts.size()) return {};
  constexpr std::size_t kPhases = 3;  // even hosts start their pairs, then odd ones, then the last of an odd number
  std::vector<std::vector<RankPair>> rounds(kPhases * hosts.size());
  std::set<RankPair> scheduled;
  for (std::size_t host = 0; host < ranks.size(); ++host) {
    const std::vector<int>& own = ranks[host];
    const std::vector<int>& next = ranks[(host + 1) % ranks.size()];
    const std::size_t phase = host + 1 == ranks.size() && host % 2 == 0 ? 2 : host % 2;
    // Two hosts meet twice. The second peer is in the other half, since adjacent ranks may share an adapter.
    const std::size_t shift = ranks.size() == 2 && host == 1 ? next.size() / 2 : 0;
    for (std::size_t k = 0; k < std::max(own.size(), next.size()); ++k) {
      const RankPair pair = std::minmax(own[k % own.size()], next[(k + shift) % next.size()]);
      if (scheduled.insert(pair).second) rounds[kPhases * k + phase].push_back(pair);
    }
  }
  std::erase_if(rounds, [](const std::vector<RankPair>& pairs) { return pairs.empty(); });
  return rounds;
}

std::string measure_rank_links(const exchange::Communicator& all, const std::vector<std::string>& hosts) {
  const std::vector<std::vector<RankPair>> rounds = schedule_rank_pairs(hosts);
  if (rounds.empty()) return "";
  std::vector<std::string> names = hosts;
  for (const std::vector<int>& ranks : ranks_by_host(hosts))
    for (std::size_t local = 0; local < ranks.size(); ++local)
      names[static_cast<std::size_t>(ranks[local])] += fmt::format(":{}", local);
  return "from,to,latency,bandwidth\n" + measure_rounds(all, rounds, names, "\n");
}

std::string write_links(const std::string& stem, const std::string& kind, const std::string& text) {
  std::error_code ignored;  // writing the file fails then
  std::filesystem::create_directories(std::filesystem::absolute(stem).parent_path(), ignored);
  for (int number = 1;; ++number) {
    const std::string path = fmt::format("{}.{}{}.csv", stem, kind, number == 1 ? "" : fmt::format("-{}", number));
    if (write_new_file(path, text)) return std::filesystem::path(path).filename();
  }
}

}  // namespace skewbench::bench_comm
