// Reads and writes a network as a CSV file:
//
//   from,to,latency,bandwidth,slowdown
//   paris,lima,95ms,300Mbit/s    a link; it serves both directions unless the other one has a row too
//   lima,*,,1Gbit/s,2.5          optional: lima's uplink, and how much slower it computes
//   *,lima,,2Gbit/s              optional: its downlink. The default of both is its fastest link to another site.
//
// The optional column `ranks` marks the sites as nodes, in the row of a site's uplink or in the row *,* for all sites.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <cmath>
#include <filesystem>
#include <limits>
#include <map>
#include <numeric>

#include "base/error.h"
#include "base/table_file.h"
#include "comm/topology/network.h"

namespace skewbench::topology {
namespace {

constexpr Unit kLinkSpeeds[] = {{"bit/s", 1. / 8},    {"kbit/s", 1e3 / 8}, {"Mbit/s", 1e6 / 8}, {"Gbit/s", 1e9 / 8},
                                {"Tbit/s", 1e12 / 8}, {"B/s", 1},          {"KB/s", 1e3},       {"MB/s", 1e6},
                                {"GB/s", 1e9},        {"TB/s", 1e12}};
constexpr const char* kAnySite = "*";
const std::vector<TableColumn> kLinkColumns = {{.name = "from", .is_number = false},
                                               {.name = "to", .is_number = false},
                                               {.name = "latency"},
                                               {.name = "bandwidth"},
                                               {.name = "slowdown", .is_optional = true},
                                               {.name = "ranks", .is_optional = true}};
/// Joins the workers of one rank, which read each other's memory.
constexpr Link kSharedMemory{0, std::numeric_limits<double>::infinity()};

/// A site's name, split into text and numbers. In a name such as "lima/3", only the number counts.
struct NumberedName {
  std::string pattern;  // with a # for each number
  std::vector<double> numbers;

  explicit NumberedName(std::string name) {
    const std::size_t last_letter = name.find_last_not_of("0123456789");
    if (last_letter != name.npos && name[last_letter] == '/') name.erase(0, last_letter + 1);
    bool is_in_number = false;
    for (const char letter : name) {
      const bool is_digit = letter >= '0' && letter <= '9';
      if (!is_digit) {
        pattern += letter;
      } else if (is_in_number) {
        numbers.back() = 10 * numbers.back() + (letter - '0');
      } else {
        pattern += '#';
        numbers.push_back(letter - '0');
      }
      is_in_number = is_digit;
    }
  }
};

/// The rows of a file. Here, sites are numbered as they first appear.
class LinkRows {
 public:
  void add(const Cells& fields) {
    const std::string &from = fields[0], &to = fields[1], &latency = fields[2], &slowdown = fields[4];
    if (!fields[5].empty()) {
      REQUIRE(to == kAnySite && !from.empty(),
              "the ranks of a node belong in the row '{},*', or in '*,*' for all nodes", from);
      mark_as_node(from, fields[5]);
      if (latency.empty() && fields[3].empty() && (slowdown.empty() || from != kAnySite))
        return set_slowdown(from, slowdown);
      REQUIRE(from != kAnySite, "the row *,* gives only the ranks of each node");
    }
    REQUIRE(!from.empty() && !to.empty() && (from != kAnySite || to != kAnySite),
            "it must name two sites, or one and a *");
    REQUIRE(slowdown.empty() || to == kAnySite, "a slowdown belongs in the row '{},*'", from);
    const double bandwidth = parse_bandwidth(fields[3], "the bandwidth");
    const int sender = site_index(from), receiver = site_index(to);
    const bool is_link = sender != kAny && receiver != kAny;
    REQUIRE(is_link || latency.empty(), "only a link between two sites has a latency, so omit '{}'", latency);
    const Link link{is_link ? parse_quantity(latency, "the latency", kTimes) : 0, bandwidth};
    REQUIRE(rows_.emplace(std::pair{sender, receiver}, link).second, "{},{} has a row already", from, to);
    set_slowdown(from, slowdown);
  }

  /// Call it after the last row. Throws if only some sites are nodes.
  void finish(const std::string& path) {
    for (Site& site : sites_)
      if (site.ranks == 0) site.ranks = ranks_of_all_;
    const auto unmarked = std::ranges::find(sites_, 0, &Site::ranks);
    has_nodes_ = std::ranges::any_of(sites_, [](const Site& site) { return site.ranks > 0; });
    REQUIRE(!has_nodes_ || unmarked == sites_.end(),
            "{0} has nodes, but gives no ranks for {1}; add them in a row '{1},*', or in '*,*' for all other nodes",
            path, unmarked->name);
  }

  int site_count() const { return static_cast<int>(sites_.size()); }

  FileSize size() const {
    int workers = 0;
    for (const Site& site : sites_) workers = std::min(workers + site.ranks, kMaxWorkers);
    return {has_nodes_ ? workers : site_count(), has_nodes_};
  }

  /// Returns the names of the sites that get no worker.
  std::vector<std::string> unused_sites(int workers) const {
    const int used = used_sites(workers);
    if (used == site_count()) return {};
    std::vector<std::string> names;
    for (const int site : site_order(sites_)) names.push_back(sites_[static_cast<std::size_t>(site)].name);
    names.erase(names.begin(), names.begin() + used);
    return names;
  }

  /// Returns the sites that the workers occupy.
  Sites for_workers(int workers, const std::string& path) const {
    REQUIRE(!sites_.empty(), "lists no link");
    const int all = site_count(), used = used_sites(workers);
    const std::vector<int> ranks = ranks_by_node(workers);
    Sites network;
    std::vector<int> order = site_order(sites_);
    order.resize(static_cast<std::size_t>(used));
    for (const int from : order) {
      const bool is_shared = has_nodes_ ? ranks[network.sites.size()] > 1 : std::ssize(network.sites) + all < workers;
      Site& site = network.sites.emplace_back(sites_[static_cast<std::size_t>(from)]);
      for (const int to : order) {
        const Link* link = find_link(from, to);
        const bool is_needed = from != to || is_shared;
        REQUIRE(link || !is_needed || !has_nodes_, "has no row for {},{}, which joins {}", site.name,
                sites_[static_cast<std::size_t>(to)].name, from == to ? "the ranks of that node" : "these two nodes");
        REQUIRE(link || !is_needed, "has no row for {},{}{}", site.name, sites_[static_cast<std::size_t>(to)].name,
                from == to
                    ? fmt::format(
                          ", which joins two of the {0} workers that share its {1} sites; add it, or try --workers {1}",
                          workers, all)
                    : fmt::format("; check the spelling of both, or derive missing links with `skewbench convert "
                                  "network {} --unit ms --one-way --column latency --shortest-paths`",
                                  path));
        network.links.push_back(link ? *link : has_nodes_ ? kSharedMemory : Link{});
      }
      site.uplink = own_bandwidth(from, /*is_uplink=*/true);
      site.downlink = own_bandwidth(from, /*is_uplink=*/false);
    }
    return network;
  }

 private:
  static constexpr int kAny = -1;

  void set_slowdown(const std::string& name, const std::string& slowdown) {
    if (slowdown.empty()) return;
    double& factor = sites_[static_cast<std::size_t>(site_index(name))].slowdown;
    factor = parse_number(slowdown, "the slowdown");
    REQUIRE(factor > 0, "the slowdown must be positive, not {}", slowdown);
  }

  void mark_as_node(const std::string& name, const std::string& text) {
    const double count = parse_number(text, "the ranks");
    REQUIRE(count >= 1 && count <= kMaxWorkers && count == std::floor(count),
            "the ranks must be a whole number from 1 to {}, not {}", kMaxWorkers, text);
    const int site = site_index(name);
    int& ranks = site == kAny ? ranks_of_all_ : sites_[static_cast<std::size_t>(site)].ranks;
    REQUIRE(ranks == 0, "{},* has a row already", name);
    ranks = static_cast<int>(count);
  }

  /// Returns ranks_on_nodes(), or nothing if the sites are no nodes.
  std::vector<int> ranks_by_node(int workers) const {
    if (!has_nodes_) return {};
    std::vector<int> capacities;
    for (const int site : site_order(sites_)) capacities.push_back(sites_[static_cast<std::size_t>(site)].ranks);
    return ranks_on_nodes(capacities, workers);
  }

  int used_sites(int workers) const {
    return has_nodes_ ? static_cast<int>(ranks_by_node(workers).size()) : std::min(site_count(), workers);
  }

  /// Blanks are no part of a name.
  int site_index(std::string name) {
    if (name == kAnySite) return kAny;
    std::erase_if(name, [](unsigned char letter) { return std::isspace(letter); });
    std::string key;
    for (const unsigned char letter : name) key += static_cast<char>(std::tolower(letter));
    const auto [at, is_first] = numbers_.emplace(key, static_cast<int>(sites_.size()));
    if (is_first) sites_.push_back({name});
    const std::string& first = sites_[static_cast<std::size_t>(at->second)].name;
    REQUIRE(name == first, "the sites '{}' and '{}' differ only in letter case; use one spelling, or rename one", first,
            name);
    return at->second;
  }

  const Link* find_link(int from, int to) const {
    for (const std::pair<int, int>& key : {std::pair{from, to}, std::pair{to, from}})
      if (const auto at = rows_.find(key); at != rows_.end()) return &at->second;
    return nullptr;
  }

  /// A link within a site counts only if there is no other: between two processes of one host it is much
  /// faster than the host's card.
  double own_bandwidth(int site, bool is_uplink) const {
    if (const auto at = rows_.find(is_uplink ? std::pair{site, kAny} : std::pair{kAny, site}); at != rows_.end())
      return at->second.bandwidth;
    double fastest = 0;
    for (int other = 0; other < std::ssize(sites_); ++other) {
      const Link* link = is_uplink ? find_link(site, other) : find_link(other, site);
      if (link && (other != site || sites_.size() == 1)) fastest = std::max(fastest, link->bandwidth);
    }
    return fastest;
  }

  std::vector<Site> sites_;
  std::map<std::string, int> numbers_;
  std::map<std::pair<int, int>, Link> rows_;
  int ranks_of_all_ = 0;  // from the row *,*
  bool has_nodes_ = false;
};

LinkRows read_link_rows(const std::string& path) {
  const std::string advice =
      fmt::format("; for a latency matrix or another table, run `skewbench convert network {}`", path);
  REQUIRE(!path.ends_with(".gz"), "the network {} is compressed{}", path, advice);
  LinkRows rows;
  read_table(path, "the network", kLinkColumns, [&](const Cells& cells) { rows.add(cells); }, advice);
  rows.finish(path);
  return rows;
}

}  // namespace

double parse_bandwidth(std::string_view text, std::string_view what) {
  const double bandwidth = parse_quantity(text, what, kLinkSpeeds);
  REQUIRE(bandwidth >= 1, "{} must be at least 1B/s, not {}", what, text);
  return bandwidth;
}

std::vector<int> site_order(const std::vector<Site>& sites) {
  std::vector<NumberedName> names;
  for (const Site& site : sites) names.emplace_back(site.name);
  std::vector<int> order(sites.size());
  std::iota(order.begin(), order.end(), 0);
  if (std::ranges::count(names, names.front().pattern, &NumberedName::pattern) == std::ssize(names))
    std::ranges::stable_sort(order, {}, [&](int site) { return names[static_cast<std::size_t>(site)].numbers; });
  return order;
}

FileSize size_of_file(const std::string& network) {
  const NameWithArgument typed = split_argument(with_file_prefix(network));
  std::error_code ignored;
  const bool can_be_read_again = std::filesystem::is_regular_file(typed.argument, ignored);  // unlike a pipe
  return typed.name == "file" && can_be_read_again ? read_link_rows(typed.argument).size() : FileSize{};
}

std::string unused_sites_warning(const std::string& network, int workers) {
  constexpr std::size_t kMaxNames = 3;
  if (size_of_file(network).workers <= workers) return "";
  const NameWithArgument typed = split_argument(with_file_prefix(network));
  const LinkRows rows = read_link_rows(typed.argument);
  std::vector<std::string> unused = rows.unused_sites(workers);
  if (unused.empty()) return "";
  const auto used = rows.site_count() - std::ssize(unused);
  const std::string more = unused.size() > kMaxNames ? fmt::format(" and {} more", unused.size() - kMaxNames) : "";
  unused.resize(std::min(unused.size(), kMaxNames));
  return fmt::format("only {} of the {} sites of {} have a worker (unused: {}{})", used, rows.site_count(),
                     std::filesystem::path(typed.argument).filename().string(), fmt::join(unused, ", "), more);
}

Sites read_sites(const std::string& path, int workers) {
  const LinkRows rows = read_link_rows(path);
  try {
    return rows.for_workers(workers, path);
  } catch (const Error& error) {
    fail("{} {}", path, error.what());
  }
}

std::string links_text(const Network& network, int workers) {
  const bool has_nodes = network.has_nodes();
  std::vector<int> firsts;  // the first worker of each site
  for (int i = 0; i < workers; ++i)
    if (!has_nodes || network.node_of_workers()[i] == std::ssize(firsts)) firsts.push_back(i);
  const auto name = [&](int i) { return csv_cell(fmt::format("{}/{}", network.site_name(i), i)); };
  const char* const no_ranks = has_nodes ? "," : "";
  std::string text = fmt::format("from,to,latency,bandwidth,slowdown{}\n", has_nodes ? ",ranks" : "");
  for (const int i : firsts) {
    const std::string ranks = has_nodes ? fmt::format(",{}", network.node_capacity(i)) : "";
    // A single node may have no uplink or downlink.
    const std::string uplink = has_nodes && network.uplink(i) == 0 ? "" : fmt::format("{}B/s", network.uplink(i));
    text += fmt::format("{},*,,{},{}{}\n", name(i), uplink, network.slowdown(i), ranks);
    if (!has_nodes || network.downlink(i) > 0)
      text += fmt::format("*,{},,{}B/s,{}\n", name(i), network.downlink(i), no_ranks);
  }
  for (const int from : firsts)
    for (const int to : firsts) {
      const Link link = network.link(from, to);
      if (from != to || (has_nodes && std::isfinite(link.bandwidth)))
        text += fmt::format("{},{},{}s,{}B/s,{}\n", name(from), name(to), link.latency, link.bandwidth, no_ranks);
    }
  return text;
}

}  // namespace skewbench::topology
