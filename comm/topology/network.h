// The simulated network: the placement of workers on sites, and the latency and bandwidth between them.
// timing.h says how long messages take on them.
#pragma once

#include <string>
#include <vector>

#include "base/names.h"
#include "base/spread_values.h"

namespace skewbench::topology {

/// One direction between two workers.
struct Link {
  double latency = 0;    ///< seconds, one way
  double bandwidth = 0;  ///< bytes per second
};

/// A location that hosts workers. Each worker has its own uplink and downlink.
struct Site {
  std::string name;
  double uplink = 0, downlink = 0;  ///< bytes per second
  double slowdown = 1;              ///< multiplies the time of its computations
};

struct Sites {
  std::vector<Site> sites;
  std::vector<Link> links;  ///< [from * sites + to]; the diagonal joins two workers of one site
};

class Network {
 public:
  Network() = default;
  /// Places workers round-robin: worker i is at site i mod sites.
  explicit Network(Sites sites) : sites_(std::move(sites)) {}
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
  bool is_uniform() const { return sites_.sites.size() == 1; }

 private:
  bool has_sites() const { return !sites_.sites.empty(); }
  std::size_t site_index(int worker) const {
    return is_uniform() ? 0 : static_cast<std::size_t>(worker) % sites_.sites.size();
  }
  const Site& site(int worker) const { return sites_.sites[site_index(worker)]; }

  Sites sites_;
  SpreadValues latency_, bandwidth_;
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
/// Returns the number of sites if `network`, as make_network() takes it, is a file. Otherwise 0.
int sites_in_file(const std::string& network);
/// Returns a warning if that file has more sites than workers. Otherwise "".
std::string unused_sites_warning(const std::string& network, int workers);
/// Returns the site indices, sorted numerically if the names differ only in their numbers, and otherwise unsorted.
std::vector<int> site_order(const std::vector<Site>& sites);

/// Formats a network file in which every worker has its own site.
std::string links_text(const Network& network, int workers);

/// Parses "10Gbit/s" or "1.25GB/s" into bytes per second.
/// Throws an Error that names `what` unless it is positive and has a unit.
double parse_bandwidth(std::string_view text, std::string_view what);

}  // namespace skewbench::topology
