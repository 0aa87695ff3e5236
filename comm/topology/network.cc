// The built-in networks. Their parameters are assumed, not measured; docs/networks.md gives the sources.
#include "comm/topology/network.h"

#include <algorithm>
#include <cmath>
#include <filesystem>
#include <numbers>
#include <numeric>

#include "comm/topology/rank_order.h"

namespace skewbench::topology {
namespace {

constexpr double kMillisecond = 1e-3, kMbit = 1e6 / 8, kGbit = 1e9 / 8;

struct City {
  const char* name;
  double latitude, longitude;  // degrees
};

constexpr City kBahrain{"bahrain", 26.23, 50.59}, kCalifornia{"california", 37.77, -122.42},
    kCapeTown{"cape_town", -33.92, 18.42}, kDublin{"dublin", 53.35, -6.26}, kFrankfurt{"frankfurt", 50.11, 8.68},
    kHongKong{"hong_kong", 22.32, 114.17}, kMontreal{"montreal", 45.50, -73.57}, kMumbai{"mumbai", 19.08, 72.88},
    kOregon{"oregon", 45.84, -119.70}, kSaoPaulo{"sao_paulo", -23.55, -46.63}, kSeoul{"seoul", 37.57, 126.98},
    kSingapore{"singapore", 1.35, 103.82}, kStockholm{"stockholm", 59.33, 18.07}, kSydney{"sydney", -33.87, 151.21},
    kTokyo{"tokyo", 35.68, 139.69}, kVirginia{"virginia", 39.04, -77.49};

double great_circle_km(const City& a, const City& b) {
  constexpr double kEarthRadiusKm = 6371, kRadians = std::numbers::pi / 180;
  const double north = std::sin((b.latitude - a.latitude) * kRadians / 2),
               east = std::sin((b.longitude - a.longitude) * kRadians / 2);
  const double haversine =
      north * north + std::cos(a.latitude * kRadians) * std::cos(b.latitude * kRadians) * east * east;
  return 2 * kEarthRadiusKm * std::asin(std::sqrt(haversine));
}

/// The latency is that of Marfoq et al., "Throughput-optimal topology design for cross-silo federated learning",
/// NeurIPS 2020.
Sites in_cities(const std::vector<City>& cities, double link_bandwidth, double site_bandwidth) {
  Sites network;
  for (const City& from : cities) {
    network.sites.push_back({from.name, site_bandwidth, site_bandwidth});
    for (const City& to : cities)
      network.links.push_back({(0.0085 * great_circle_km(from, to) + 4) * kMillisecond, link_bandwidth});
  }
  return network;
}

Sites one_switch(const char* name, Link link) { return {{{name, link.bandwidth, link.bandwidth}}, {link}}; }

Sites data_centre() { return one_switch("node", {0.01 * kMillisecond, 100 * kGbit}); }
Sites ethernet() { return one_switch("host", {0.1 * kMillisecond, 1 * kGbit}); }

Sites gpu_nodes() {
  constexpr Link kWithin{0.005 * kMillisecond, 2400 * kGbit}, kBetween{0.01 * kMillisecond, 200 * kGbit};
  return {{{.name = "node", .uplink = kBetween.bandwidth, .downlink = kBetween.bandwidth, .ranks = 4}},
          {kWithin},
          kBetween};
}

Sites gaia() {
  return in_cities(
      {kVirginia, kCalifornia, kOregon, kDublin, kFrankfurt, kTokyo, kSeoul, kSingapore, kSydney, kMumbai, kSaoPaulo},
      1 * kGbit, 10 * kGbit);
}

/// In alphabetical order, so that neighbouring workers are not neighbours on the globe unless a graph makes them so.
Sites regions() {
  return in_cities({kBahrain, kCalifornia, kCapeTown, kDublin, kFrankfurt, kHongKong, kMontreal, kMumbai, kOregon,
                    kSaoPaulo, kSeoul, kSingapore, kStockholm, kSydney, kTokyo, kVirginia},
                   1 * kGbit, 5 * kGbit);
}

/// Every kind of phone on every kind of connection. A message crosses the last mile of both ends.
Sites edge() {
  struct Connection {
    const char* name;
    double uplink, downlink, last_mile;
  };
  constexpr Connection kConnections[] = {{"fibre", 50 * kMbit, 100 * kMbit, 5 * kMillisecond},
                                         {"cable", 10 * kMbit, 50 * kMbit, 15 * kMillisecond},
                                         {"mobile", 5 * kMbit, 20 * kMbit, 30 * kMillisecond}};
  constexpr std::pair<const char*, double> kPhones[] = {{"quick", 1}, {"middle", 3.3}, {"slow", 9.2}};
  Sites network;
  std::vector<Connection> connections;
  for (const Connection& connection : kConnections)
    for (const auto& [phone, slowdown] : kPhones) {
      network.sites.push_back(
          {std::string(phone) + "_" + connection.name, connection.uplink, connection.downlink, slowdown});
      connections.push_back(connection);
    }
  for (const Connection& from : connections)
    for (const Connection& to : connections)
      network.links.push_back({from.last_mile + to.last_mile, std::min(from.uplink, to.downlink)});
  return network;
}

struct NamedNetwork {
  const char *name, *description;
  Sites (*make)();
};

constexpr NamedNetwork kNetworks[] = {
    {"data_centre", "one switch, 10 us and 100 Gbit/s", data_centre},
    {"ethernet", "one switch, 100 us and 1 Gbit/s", ethernet},
    {"gpu_nodes", "nodes of 4 GPUs: 5 us and 2400 Gbit/s within a node, 10 us and a shared 200 Gbit/s between nodes",
     gpu_nodes},
    {"gaia", "Gaia's 11 cloud regions, up to 162 ms apart; links of 1 Gbit/s, sites of 10 (Hsieh et al. 2017)", gaia},
    {"regions", "16 cloud regions on six continents, up to 162 ms apart; links of 1 Gbit/s, sites of 5", regions},
    {"edge", "phones that differ 9-fold in speed, with uplinks of 5 to 50 Mbit/s, 10 to 60 ms apart", edge}};

}  // namespace

std::vector<int> ranks_on_nodes(std::vector<int> capacities, int workers) {
  int ranks = 0;
  std::size_t nodes = 0;
  while (nodes < capacities.size() && ranks < workers) ranks = std::min(ranks + capacities[nodes++], workers);
  capacities.resize(nodes);
  const auto held_with = [&](int limit) {
    return std::accumulate(capacities.begin(), capacities.end(), 0,
                           [&](int sum, int capacity) { return sum + std::min(capacity, limit); });
  };
  int limit = 1;
  while (held_with(limit) < ranks) ++limit;
  for (int& on_node : capacities) {
    on_node = std::min({on_node, limit, ranks});
    ranks -= on_node;
  }
  return capacities;
}

Network::Network(Sites sites, int workers) : sites_(std::move(sites)) {
  if (!has_sites() || sites_.sites.front().ranks == 0) return;
  REQUIRE(workers >= 1 && workers <= kMaxWorkers, "nodes hold 1 to {} workers, not {}", kMaxWorkers, workers);
  std::vector<int> capacities, node_of_ranks;
  for (const Site& node : sites_.sites) capacities.push_back(node.ranks);
  if (sites_.between_copies) capacities.assign(workers, sites_.sites.front().ranks);
  for (const int ranks : ranks_on_nodes(capacities, workers))
    node_of_ranks.insert(node_of_ranks.end(), ranks, nodes_++);
  place(std::move(node_of_ranks), workers);
}

void Network::place(std::vector<int> node_of_ranks, int workers) {
  node_of_ranks_ = std::move(node_of_ranks);
  node_of_workers_.resize(workers);
  const RankPlacement placement = rank_placement();
  for (int i = 0; i < workers; ++i) node_of_workers_[i] = node_of_ranks_[placement.rank_of(i)];
}

RankPlacement Network::rank_placement() const {
  return {static_cast<int>(node_of_workers_.size()), static_cast<int>(node_of_ranks_.size()), /*rank=*/0};
}

Network Network::placed_for(const Topology& topology, Copies copies) const {
  Network placed = *this;
  if (!has_nodes()) return placed;
  std::vector<int> nodes;
  for (const int rank :
       choose_rank_order(topology, {rank_placement().ranks_of_workers(), copies}, node_of_ranks_).ranks)
    nodes.push_back(node_of_ranks_[rank]);
  if (!nodes.empty()) placed.place(std::move(nodes), topology.workers);
  return placed;
}

Link Network::link(int from, int to) const {
  if (!has_sites()) return {latency_(from, to), bandwidth_(from, to)};
  if (sites_.between_copies && !share_a_node(from, to)) return *sites_.between_copies;
  return sites_.links[site_index(from) * sites_.sites.size() + site_index(to)];
}

std::string with_file_prefix(const std::string& name) {
  return name.ends_with(".csv") && !name.starts_with("file:") ? "file:" + name : name;
}

Network make_network(const std::string& name, int workers) {
  const NameWithArgument typed = split_argument(with_file_prefix(name));
  if (typed.name == "file") return {read_sites(typed.argument, workers), workers};
  std::vector<std::string> known;
  for (const NamedNetwork& network : kNetworks) {
    if (name == network.name) return {network.make(), workers};
    known.emplace_back(network.name);
  }
  std::error_code ignored;
  REQUIRE(!std::filesystem::is_regular_file(name, ignored),
          "the network {0} is not a .csv file; try `skewbench convert network {0}`", name);
  known.emplace_back("FILE.csv");
  fail_unknown("network", name, known);
}

std::vector<Named> list_networks() {
  std::vector<Named> table;
  for (const NamedNetwork& network : kNetworks) table.push_back({network.name, network.description});
  table.push_back({"FILE.csv", "your own links, as rows of from,to,latency,bandwidth"});
  return table;
}

}  // namespace skewbench::topology
