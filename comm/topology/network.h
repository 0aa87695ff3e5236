// The simulated network: the placement of workers on sites, and the latency and bandwidth between them.
// timing.h says how long messages take on them.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/names.h"
#include "base/spread_values.h"
#include "comm/topology/rank_placement.h"
#include "comm/topology/traffic.h"

namespace skewbench::topology {

/// One direction between two workers.
struct Link {
  double latency = 0;    ///< seconds, one way
  double bandwidth = 0;  ///< bytes per second
};

/// A location that hosts workers. The workers of a node share its uplink and downlink, and use them only to reach
/// other nodes. At any other site, each worker has its own.
struct Site {
  std::string name;
  double uplink = 0, downlink = 0;  ///< bytes per second
  double slowdown = 1;              ///< multiplies the time of its computations
  int ranks = 0;                    ///< that fit on a node; 0 if the site is none
};

/// Either all sites are nodes, or none.
struct Sites {
  std::vector<Site> sites;
  std::vector<Link> links;  ///< [from * sites + to]; the diagonal joins two workers of one site
  /// If set, the only site is a node that repeats as often as the workers need, and this link joins its copies.
  std::optional<Link> between_copies{};
};

/// Returns the ranks that a job starts on each node, as `sweep submit` does: one per worker if they fit, spread over
/// the fewest first nodes that hold them. Nodes without a rank are left out. `capacities` are the nodes' Site::ranks.
std::vector<int> ranks_on_nodes(std::vector<int> capacities, int workers);

class Network {
 public:
  Network() = default;
  /// Nodes get consecutive workers, by ranks_on_nodes() and RankPlacement.
  /// Other sites get them round-robin: worker i is at site i mod sites.
  Network(Sites sites, int workers);
  /// The links of --latency and --bandwidth. A worker's uplink and downlink have the bandwidth from it to itself.
  Network(SpreadValues latency, SpreadValues bandwidth)
      : latency_(std::move(latency)), bandwidth_(std::move(bandwidth)) {}
  /// A homogeneous network: all links, uplinks and downlinks are identical.
  explicit Network(Link link) : sites_{{{"site", link.bandwidth, link.bandwidth}}, {link}} {}

  Link link(int from, int to) const;
  double uplink(int worker) const { return has_sites() ? site(worker).uplink : bandwidth_(worker, worker); }
  double downlink(int worker) const { return has_sites() ? site(worker).downlink : bandwidth_(worker, worker); }
  double slowdown(int worker) const { return has_sites() ? site(worker).slowdown : 1; }
  std::string site_name(int worker) const { return has_sites() ? site(worker).name : "worker"; }
  /// Whether the network is known to be homogeneous.
  bool is_uniform() const { return sites_.sites.size() == 1 && !has_nodes(); }

  bool has_nodes() const { return nodes_ > 0; }
  int nodes() const { return nodes_; }  ///< that have workers
  int node_capacity(int worker) const { return site(worker).ranks; }
  const std::vector<int>& node_of_workers() const { return node_of_workers_; }
  const std::vector<int>& node_of_ranks() const { return node_of_ranks_; }
  RankPlacement rank_placement() const;  ///< needs nodes
  /// Returns this network with neighbours on the same node, as choose_rank_order() puts them in a real job.
  /// Call it on a network whose nodes have consecutive workers. Without nodes, nothing changes.
  Network placed_for(const Topology& topology, Copies copies) const;

  /// A port is what limits all bytes that a worker sends or receives. Port i is worker i's own, and those of the nodes
  /// follow. Returns the one through which `worker` reaches `peer`.
  int port(int worker, int peer) const {
    return has_nodes() && !share_a_node(worker, peer)
               ? static_cast<int>(node_of_workers_.size()) + node_of_workers_[worker]
               : worker;
  }
  /// The bandwidths of the two ports of a message. Within a node, they are that of the link.
  double sending_port(int from, int to) const {
    return share_a_node(from, to) ? link(from, to).bandwidth : uplink(from);
  }
  double receiving_port(int from, int to) const {
    return share_a_node(from, to) ? link(from, to).bandwidth : downlink(to);
  }

 private:
  bool has_sites() const { return !sites_.sites.empty(); }
  std::size_t site_index(int worker) const {
    return sites_.sites.size() == 1
               ? 0
               : static_cast<std::size_t>(has_nodes() ? node_of_workers_[worker] : worker) % sites_.sites.size();
  }
  bool share_a_node(int a, int b) const { return has_nodes() && node_of_workers_[a] == node_of_workers_[b]; }
  void place(std::vector<int> node_of_ranks, int workers);
  const Site& site(int worker) const { return sites_.sites[site_index(worker)]; }

  Sites sites_;
  SpreadValues latency_, bandwidth_;
  int nodes_ = 0;
  std::vector<int> node_of_ranks_, node_of_workers_;
};

/// Returns a network of list_networks(), or that of "file:PATH" or "PATH.csv".
/// Throws if it lacks a link between two of the workers.
Network make_network(const std::string& name, int workers);
std::vector<Named> list_networks();

/// Returns "file:PATH.csv" for "PATH.csv", and any other name as it is.
std::string with_file_prefix(const std::string& name);

/// Reads a file of links, as docs/networks.md describes it. Throws with the line number for a wrong entry,
/// and for a missing pair of the sites that the workers occupy.
Sites read_sites(const std::string& path, int workers);
/// The workers that fill a file's sites: one per site, or one per rank of its nodes.
struct FileSize {
  int workers = 0;
  bool has_nodes = false;
};
/// Returns no workers unless `network`, as make_network() takes it, is a file.
FileSize size_of_file(const std::string& network);
/// Returns a warning if a site of that file gets no worker. Otherwise "".
std::string unused_sites_warning(const std::string& network, int workers);
/// Returns the site indices, sorted numerically if the names differ only in their numbers, and otherwise unsorted.
std::vector<int> site_order(const std::vector<Site>& sites);

/// Formats a network file with a site for each node, or else for each worker. A site's name ends in "/" and its first
/// worker. Nodes must have consecutive workers.
std::string links_text(const Network& network, int workers);

/// Parses "10Gbit/s" or "1.25GB/s" into bytes per second.
/// Throws an Error that names `what` unless it is positive and has a unit.
double parse_bandwidth(std::string_view text, std::string_view what);

}  // namespace skewbench::topology
