#include "comm/topology/plan_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <numeric>
#include <optional>
#include <vector>

#include "base/error.h"
#include "base/names.h"
#include "comm/topology/node_timing.h"
#include "comm/topology/plan.h"
#include "comm/topology/timing.h"

namespace skewbench::topology {

namespace {

struct StepCost {
  double seconds;
  std::optional<double> node_bytes{};  ///< that the busiest node sends to others, if there are nodes
};

struct Row {
  std::string name;
  std::vector<double> sent;  ///< bytes per worker, or one entry for all
  StepCost step;
  double steps;  ///< to consensus
  std::string reason;
};

void print_rows(const std::string& scheme, const char* reason, const std::vector<Row>& rows) {
  if (rows.empty()) return;
  fmt::print("#\n# {:<19}{:>8}{:>9}{:>10}{:>21}\n", "", "mean", rows.front().step.node_bytes ? "node" : "max", "step",
             "until consensus");
  fmt::print("# {:<19}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", scheme, "sent", "sent", "time", "steps", "time", reason);
  for (const auto& [name, sent, step, steps, why] : rows) {
    const double seconds = step.seconds;
    const double mean = std::reduce(sent.begin(), sent.end()) / static_cast<double>(sent.size()),
                 max_sent = step.node_bytes.value_or(std::ranges::max(sent));
    const std::string placeholder = std::isnan(steps) ? "?" : std::isinf(steps) ? "never" : "";
    fmt::print("{:<21}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", name, quantity_text(mean, kSizes),
               quantity_text(max_sent, kSizes), quantity_text(seconds, kTimes),
               placeholder.empty() ? fmt::format("{:.{}g}", steps, steps < 1e6 ? 6 : 3) : placeholder,
               placeholder.empty() ? quantity_text(steps * seconds, kTimes) : placeholder, why);
  }
}

/// Returns nothing if the topology does not exist at this size.
std::optional<CompactTopology> try_compact_topology(const std::string& name, int workers) {
  try {
    return make_compact_topology(name, workers);
  } catch (const Error&) {
    return {};
  }
}

/// The network and the workload that --compare evaluates.
struct Scenario {
  Network network;
  int workers;
  double bytes, compute;
  std::string links;  ///< for the heading

  /// Trees carry RelaySum, which has a message for each edge. Other graphs carry gossip.
  StepCost step(const std::string& name, const CompactTopology& topology) const {
    if (has_uniform_links()) return {compute * network.slowdown(0) + exchange_seconds(topology, bytes, uniform_link())};
    return step(make_topology(name, workers), tree_diameter(topology) ? Copies::per_edge : Copies::per_host);
  }

  StepCost step(const Topology& topology, Copies copies) const {
    const Network placed = network.placed_for(topology, copies);
    const double seconds = step_seconds(placed, topology, bytes, compute, copies);
    if (!placed.has_nodes()) return {seconds};
    const Traffic traffic{placed.rank_placement().ranks_of_workers(), copies};
    return {seconds, bytes * busiest_host_vectors(topology, traffic, placed.node_of_ranks())};
  }

  /// Returns the workers of a node if there are several nodes, and all have the same number. Otherwise 1.
  int group_size() const {
    if (network.nodes() < 2 || workers % network.nodes() != 0) return 1;
    const int size = workers / network.nodes();
    for (int i = 0; i < workers; ++i)
      if (network.node_of_workers()[i] != i / size) return 1;
    return size;
  }

  /// Returns the row of gossip between the nodes, if the topology exists for them and is not a tree.
  std::optional<Row> row_with_groups(const std::string& family, const std::string& name,
                                     const PlanOptions& options) const {
    const std::optional<CompactTopology> of_groups =
        group_size() > 1 ? try_compact_topology(name, network.nodes()) : std::nullopt;
    if (!of_groups || (tree_diameter(*of_groups) && network.nodes() > 2)) return {};
    const Spectrum values = spectrum(*of_groups, options.weights);
    if (std::isnan(values.gap())) return {};
    const Topology topology = make_grouped_topology(name, workers, group_size(), options.weights);
    double edges = 0;
    for (const Graph& graph : topology.graphs) edges += static_cast<double>(graph.edge_count());
    const double sent = edges * bytes / workers / static_cast<double>(of_groups->graphs.size());
    return Row{family + "*",
               {sent},
               step(topology, Copies::per_host),
               gossip_steps(values, static_cast<int>(of_groups->graphs.size()), options.accuracy),
               fmt::format("{:.4g}", values.gap())};
  }

  /// Whether one bandwidth limits all bytes of a worker, so that the time of a step needs no simulation.
  bool has_uniform_links() const {
    return network.is_uniform() && network.link(0, 1).bandwidth >= std::min(network.uplink(0), network.downlink(0));
  }

  Link uniform_link() const {
    const Link link = network.link(0, 1);
    return {link.latency, std::min({link.bandwidth, network.uplink(0), network.downlink(0)})};
  }

  Row all_reduce_row(const Route& allowed) const {
    double slowdown = 0;
    for (int i = 0; i < workers; ++i) slowdown = std::max(slowdown, network.slowdown(i));
    const auto [route, seconds] = time_collective(network, workers, Collective::mean, bytes, allowed);
    const double others = workers - 1;
    std::vector<double> sent = {2 * others / workers * bytes};
    if (route.kind == Route::Kind::hub) {
      sent.assign(static_cast<size_t>(workers), bytes);
      sent[0] = others * bytes;
    }
    const std::string name = "by " + route.name();
    if (network.has_nodes() && workers > 1) {
      const NodeCost cost = cost_on_nodes(network, Collective::mean, bytes, route);
      return {name, sent, {compute * slowdown + seconds, cost.busiest_node_bytes}, 1, std::to_string(cost.rounds)};
    }
    const double rounds = route.kind == Route::Kind::ring   ? others
                          : route.kind == Route::Kind::tree ? std::ceil(std::log2(workers))
                                                            : 1;
    return {name, sent, {compute * slowdown + seconds}, 1, fmt::format("{}", 2 * rounds)};
  }
};

Scenario parse_scenario(const PlanOptions& options) {
  constexpr int kMaxComparedWorkers = 10'000'000;  // the edges of such a tree take 2 GB
  constexpr int kMaxOnSites = 512;                 // their steps are simulated one by one
  const int workers = options.workers;
  const bool has_links = !options.network.empty();
  std::string needed;
  if (workers == 0) needed += " --workers 16";
  if (options.latency.empty() && !has_links) needed += " --latency 25us";
  if (options.bandwidth.empty() && !has_links) needed += " --bandwidth 10GB/s";
  if (options.model.empty()) needed += " --model 40MB";
  REQUIRE(needed.empty(), "--compare is missing options; add, for example,{}", needed);
  REQUIRE(workers >= 1 && workers <= kMaxComparedWorkers, "topologies are compared for 1 to {} workers, not {}",
          kMaxComparedWorkers, workers);
  const double bytes = parse_quantity(options.model, "--model", kSizes),
               compute = parse_quantity(options.compute, "--compute", kTimes);
  Scenario scenario{{}, workers, bytes, compute, ""};
  if (!options.network.empty()) {
    scenario.network = make_network(options.network, workers);
    scenario.links = "on " + options.network;
    if (const int nodes = scenario.network.nodes())
      scenario.links += fmt::format(" ({} node{})", nodes, nodes == 1 ? "" : "s");
    REQUIRE(scenario.has_uniform_links() || workers <= kMaxOnSites,
            "topologies on {} are compared for at most {} workers, not {}", options.network, kMaxOnSites, workers);
    return scenario;
  }
  const Link link{parse_quantity(options.latency, "--latency", kTimes),
                  parse_bandwidth(options.bandwidth, "--bandwidth")};
  scenario.network = Network(link);
  scenario.links =
      fmt::format("links of {} and {}", quantity_text(link.latency, kTimes), quantity_text(link.bandwidth, kSpeeds));
  return scenario;
}

}  // namespace

void print_plans(const std::string& name, const PlanOptions& options) {
  const Scenario scenario = parse_scenario(options);
  const int workers = options.workers;
  const double bytes = scenario.bytes;
  REQUIRE(options.accuracy > 0 && options.accuracy < 1, "the accuracy of consensus must be between 0 and 1, not {}",
          options.accuracy);
  const Route hub = parse_route(options.route, workers);
  if (!name.empty())
    static_cast<void>(make_compact_topology(name, workers));  // throws if the named topology is invalid

  std::vector<Row> gossip, between_groups, relay_sum;
  std::string notes, missing;
  for (const Named& each : list_topologies()) {
    const std::string family = each.name.substr(0, each.name.find_first_of("[:"));
    const bool is_named = split_argument(name).name == family;
    const bool needs_argument = each.name.starts_with(family + ":");
    if ((needs_argument && !is_named) || family == "none") continue;
    if (const auto row = scenario.row_with_groups(family, is_named ? name : family, options))
      between_groups.push_back(*row);
    const std::optional<CompactTopology> topology = try_compact_topology(is_named ? name : family, workers);
    if (!topology) {
      missing += (missing.empty() ? "" : ", ") + family;
      continue;
    }
    const StepCost step = scenario.step(is_named ? name : family, *topology);
    if (const auto diameter = tree_diameter(*topology)) {
      relay_sum.push_back(
          {family, bytes_sent(*topology, bytes), step, static_cast<double>(*diameter), std::to_string(*diameter)});
      continue;
    }
    const Spectrum values = spectrum(*topology, options.weights);
    const double steps = gossip_steps(values, static_cast<int>(topology->graphs.size()), options.accuracy);
    gossip.push_back({family, bytes_sent(*topology, bytes), step, steps,
                      std::isnan(values.gap()) ? "?" : fmt::format("{:.4g}", values.gap())});
    if (!topology->own_weights.empty())
      notes += fmt::format("# {}: with its own weights\n", is_named ? name : family);
    else if (values.multiplications > 0)
      notes += fmt::format("# {}: the gap is {}resolved by Lanczos's method, its residual is {:.1g}\n", family,
                           std::isnan(steps) ? "not " : "", values.residual);
  }

  fmt::print(
      "# {} workers with {} each, {}\n"
      "# A step is {}one exchange; 1 MB is 10^6 bytes.\n"
      "# Consensus: gossip ({} weights) shrinks the distance from the mean\n"
      "# to {} of its initial value (--accuracy). The other schemes are exact.\n",
      workers, quantity_text(bytes, kSizes), scenario.links,
      scenario.compute > 0 ? quantity_text(scenario.compute, kTimes) + " of computation and " : "", options.weights,
      options.accuracy);
  if (scenario.network.has_nodes()) fmt::print("# Node sent: what the busiest node sends to other nodes in a step.\n");
  print_rows("gossip", "gap", gossip);
  print_rows(fmt::format("gossip, group={}", scenario.group_size()), "gap", between_groups);
  print_rows("relay sum", "diameter", relay_sum);
  print_rows("all-reduce", "rounds",
             {scenario.all_reduce_row({Route::Kind::ring}), scenario.all_reduce_row({Route::Kind::tree}),
              scenario.all_reduce_row({Route::Kind::direct}), scenario.all_reduce_row(hub)});
  if (!between_groups.empty())
    notes += fmt::format("# * links the {} nodes, as with --algorithm d_psgd:group={}\n", scenario.network.nodes(),
                         scenario.group_size());
  if (!missing.empty()) notes += fmt::format("# unavailable for {} workers: {}\n", workers, missing);
  fmt::print("{}{}", notes.empty() ? "" : "#\n", notes);
}

double predicted_step(const std::string& name, const PlanOptions& options) {
  return parse_scenario(options).step(name, make_compact_topology(name, options.workers)).seconds;
}

}  // namespace skewbench::topology
