// Describes a topology: `topology NAME WORKERS [--weights RULE] [--edges]`, `topology --list`. Also predicts the cost
// of all topologies: `topology --compare --workers 1000000 --latency 25us --bandwidth 10GB/s --model 40MB`.
#include <CLI/CLI.hpp>
#include <fmt/ranges.h>

#include <cctype>
#include <cmath>
#include <cstdio>
#include <iostream>
#include <iterator>
#include <optional>
#include <sstream>

#include "base/error.h"
#include "base/program_help.h"
#include "comm/topology/comm_trace.h"
#include "comm/topology/families.h"
#include "comm/topology/network.h"
#include "comm/topology/plan_table.h"
#include "comm/topology/topology.h"

namespace {

using namespace skewbench;
using namespace skewbench::topology;

/// Formats four significant digits, because large graphs have small gaps.
/// Prints rounding noise as 0 and unresolved values as "?".
std::string number(double value) {
  return std::isnan(value) ? "?" : fmt::format("{:.4g}", std::fabs(value) < 1e-12 ? 0.0 : value);
}

std::string degrees(const Graph& graph) {
  if (graph.min_degree() == graph.max_degree()) return std::to_string(graph.max_degree());
  return fmt::format("{}..{}", graph.min_degree(), graph.max_degree());
}

void print_graph(const Topology& topology, int phase, int lane) {
  const Graph& graph = topology.graph(phase, lane);
  const bool is_symmetric = graph.is_symmetric();
  const std::optional<int> diameter = graph.diameter();
  std::string gap = "-", second = "-", smallest = "-";
  if (topology.has_weights()) {
    const Spectrum values = spectrum(topology.mixing(phase, lane));
    gap = number(values.gap());
    second = number(values.second);
    if (values.is_symmetric) smallest = number(values.smallest);
  }
  fmt::print("{:>7}{:>5}{:>9} {:<8}{:>10}{:>9}{:>10}{:>10}{:>11}\n", phase, lane,
             graph.edges().size() / (is_symmetric ? 2 : 1), is_symmetric ? "pairs" : "directed", degrees(graph),
             !diameter       ? "?"
             : *diameter < 0 ? "-"
                             : std::to_string(*diameter),
             gap, second, smallest);
}

void print_topology(const Topology& topology, const std::string& weights) {
  fmt::print("# {}: {}\n", topology.name, topology.description);
  fmt::print("# workers {}, lanes {}, period {}\n", topology.workers, topology.lanes, topology.period);
  fmt::print("# {} weights; if not symmetric, lambda_2 is the second singular value\n", weights);
  fmt::print("# phase lane    edges             degree diameter       gap  lambda_2 lambda_min\n");
  for (int phase = 0; phase < topology.period; ++phase) {
    for (int lane = 0; lane < topology.lanes; ++lane) print_graph(topology, phase, lane);
  }
  if (topology.period > 1 && topology.has_weights())
    fmt::print("# gap of a whole period: {}\n", number(spectrum(topology).gap()));
}

/// Describes a topology with a single graph. Missing or unresolved values are null.
void print_json(const std::string& name, const PlanOptions& options, bool with_step) {
  const Topology topology = make_topology(name, options.workers, options.weights);
  REQUIRE(topology.graphs.size() == 1, "--json describes a single graph, but {} has {}", name, topology.graphs.size());
  const Graph& graph = topology.graphs.front();
  const int diameter = graph.diameter().value_or(-1);
  const std::string gap = topology.has_weights() ? number(spectrum(topology.mixing(0, 0)).gap()) : "?";
  fmt::print(
      R"({{"edges": {}, "symmetric": {}, "min_degree": {}, "max_degree": {}, "diameter": {}, "gap": {}, "step_s": {}}})"
      "\n",
      graph.edges().size(), graph.is_symmetric(), graph.min_degree(), graph.max_degree(),
      diameter < 0 ? "null" : std::to_string(diameter), gap == "?" ? "null" : gap,
      with_step ? fmt::to_string(predicted_step(name, options)) : "null");
}

/// Prints the edges in the format of edge-list files.
void print_edges(const Graph& graph, int phase, int lane) {
  const bool is_symmetric = graph.is_symmetric();
  fmt::print("# edges of phase {}, lane {}\n{}", phase, lane, is_symmetric ? "" : "directed\n");
  for (const auto [from, to] : graph.edges()) {
    if (!is_symmetric || from < to) fmt::print("{} {}\n", from, to);
  }
}

/// Prints a graph with its weights in that format.
void print_weighted_edges(const MixingMatrix& matrix, int phase, int lane) {
  fmt::print("# edges of phase {}, lane {}\ndirected\nweighted\n", phase, lane);
  for (int to = 0; const MixingRow& row : matrix.rows) {
    for (size_t k = 0; k < row.worker.size(); ++k) {
      if (row.worker[k] != to) fmt::print("{} {} {}\n", row.worker[k], to, row.weight[k]);
    }
    ++to;
  }
}

void run(const std::string& name, int workers, const std::string& weights, bool with_edges) {
  const Topology topology = make_topology(name, workers, weights);
  const bool has_own_weights = !make_compact_topology(name, workers).own_weights.empty();
  if (!with_edges) return print_topology(topology, has_own_weights ? "its own" : weights);
  for (int phase = 0; phase < topology.period; ++phase) {
    for (int lane = 0; lane < topology.lanes; ++lane) {
      if (has_own_weights)
        print_weighted_edges(topology.mixing(phase, lane), phase, lane);
      else
        print_edges(topology.graph(phase, lane), phase, lane);
    }
  }
}

void warn_about_unused_sites(const PlanOptions& options) {
  const std::string warning = unused_sites_warning(options.network, options.workers);
  if (!warning.empty()) fmt::print(stderr, "WARNING: {}\n", warning);
}

/// Reads a line of integers. Throws an Error that names `what` if it is empty or holds anything else.
template <typename Integer>
std::vector<Integer> read_integers(std::istream& input, const char* what) {
  std::string line;
  std::getline(input, line);
  std::istringstream words(line);
  const std::vector<Integer> integers(std::istream_iterator<Integer>(words), {});
  REQUIRE(words.eof() && !integers.empty(), "{} must be a line of integers, not '{}'", what, line);
  return integers;
}

/// Returns the network of a value of --uniform.
Network uniform_network(const std::string& text) {
  const std::size_t comma = text.find(',');
  REQUIRE(comma != text.npos, "--uniform takes a latency and a bandwidth, as in 25us,10GB/s, not '{}'", text);
  return Network(Link{parse_quantity(text.substr(0, comma), "the latency", kTimes),
                      parse_bandwidth(text.substr(comma + 1), "the bandwidth")});
}

/// Reads traces. Each is followed by a line of steps, and optionally by a line for each placement.
/// Without a placement, nodes get neighbouring workers.
/// Prints a line for each trace, network and placement: the seconds of one all-reduce of the model, and then the
/// seconds after each of those steps.
void replay(std::istream& input, const PlanOptions& options, const std::vector<std::string>& uniform,
            const std::string& mean_route) {
  REQUIRE(!options.network.empty() || !uniform.empty(), "--replay needs --network or --uniform");
  const Route route = mean_route == "best" ? Route{Route::Kind::best} : parse_route(mean_route, options.workers);
  std::vector<RoutedNetwork> networks;
  if (uniform.empty()) networks.emplace_back(make_network(options.network, options.workers), route, options.workers);
  for (const std::string& text : uniform) networks.emplace_back(uniform_network(text), route, options.workers);
  while (!(input >> std::ws).eof()) {
    const CommTrace comm_trace(input);
    REQUIRE(comm_trace.workers() == options.workers, "a communication trace of {} workers does not fit --workers {}",
            comm_trace.workers(), options.workers);
    const std::vector<int64_t> steps = read_integers<int64_t>(input, "the steps after a communication trace");
    std::vector<Placement> placements;
    while (std::isdigit(input.peek())) placements.push_back(read_integers<int>(input, "a placement"));
    const bool is_placed = !placements.empty();
    if (!is_placed) placements.push_back(identity_placement(options.workers));
    for (RoutedNetwork& network : networks) {
      const double all_reduce = network.collective_seconds(Collective::mean, comm_trace.model_bytes());
      std::optional<RoutedNetwork> as_in_a_job;
      if (!is_placed && network.network().has_nodes())
        as_in_a_job.emplace(comm_trace.place_on(network.network()), route, options.workers);
      for (const Placement& placement : placements)
        fmt::print("{} {}\n", all_reduce,
                   fmt::join(comm_trace.fast_replay(as_in_a_job ? *as_in_a_job : network, placement, steps), " "));
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  CLI::App app("Prints edges, degrees, diameter, spectral gap and period of a topology.");
  skewbench::set_help_and_version(app);
  app.option_defaults()->ignore_case();
  std::string name, mean_route = "fastest";
  PlanOptions options;
  std::vector<std::string> uniform;
  bool with_edges = false, with_list = false, with_all = false, with_links = false, with_replay = false;
  bool as_json = false;
  const auto* name_option = app.add_option("name", name, "Topology; see --list");
  const auto* workers_option = app.add_option("workers,--workers", options.workers, "Number of workers");
  app.add_option("--weights", options.weights, "Rule for the mixing weights; see --list");
  app.add_flag("--edges", with_edges, "Print the edges in the format of file:PATH");
  app.add_flag("--list", with_list, "List topologies, mixing weights and networks");
  app.add_flag("--compare", with_all, "Predict exchange and consensus time per topology");
  app.add_option("--latency", options.latency, "Message latency, such as 25us");
  app.add_option("--bandwidth", options.bandwidth, "Link bandwidth, such as 10GB/s");
  app.add_option("--network", options.network, "A name from --list, or FILE.csv")->excludes("--latency", "--bandwidth");
  app.add_flag("--links", with_links, "Print the network's links between the workers,\nin the format of FILE.csv")
      ->needs("--network");
  app.add_flag("--replay", with_replay,
               "Replay communication traces from standard input,\neach followed by a line of steps, and\n"
               "optionally by lines of placements");
  app.add_option("--uniform", uniform, "Replay on several networks with equal links,\nsuch as 25us,10GB/s 1ms,1GB/s")
      ->needs("--replay")
      ->excludes("--network");
  app.add_option("--mean-route", mean_route, "All-reduce route: as in training, or best")->needs("--replay");
  app.add_option("--compute", options.compute, "Computation in a step, such as 25ms");
  app.add_option_function<int>(
      "--hub", [&](int hub) { options.route = fmt::format("hub:{}", hub); },
      "Hub of the all-reduce (default: the best worker)");
  app.add_option("--model", options.model, "Model size, such as 40MB");
  app.add_option("--accuracy", options.accuracy,
                 "Consensus threshold, relative to the initial\ndistance from the mean (default: 0.01)");
  for (const char* option : {"--latency", "--bandwidth", "--model", "--accuracy", "--compute", "--hub"})
    app.get_option(option)->needs("--compare");
  app.get_option("--compare")->excludes("--edges", "--links", "--replay");
  app.add_flag("--json", as_json, "Describe one graph as JSON; --compare adds\nthe time of its step")
      ->excludes("--edges", "--links", "--replay", "--list");
  app.get_option("--links")->excludes("--edges", "--replay");
  app.get_option("--replay")->excludes("--edges");
  CLI11_PARSE(app, argc, argv);
  try {
    name = listed_name(name);
    options.weights = as_listed(options.weights, list_weights());
    options.network = as_listed(options.network, list_networks());
    const std::optional<int> size = fixed_size(name);
    if (size && !*workers_option) options.workers = *size;
    if (with_list) {
      for (const Named& each : list_topologies()) fmt::print("{}", two_columns(each.name, each.description, 28));
      for (const Named& each : list_weights())
        fmt::print("{}", two_columns("--weights " + each.name, each.description, 28));
      for (const Named& each : list_networks())
        fmt::print("{}", two_columns("--network " + each.name, each.description, 28));
      return 0;
    }
    if (with_links) {
      REQUIRE(options.workers >= 1 && options.workers <= 2048, "--links needs --workers from 1 to 2048, not {}",
              options.workers);
      fmt::print("{}", links_text(make_network(options.network, options.workers), options.workers));
      warn_about_unused_sites(options);
      return 0;
    }
    if (with_replay) {
      replay(std::cin, options, uniform, mean_route);
      return 0;
    }
    if (with_all && !as_json) {
      print_plans(name, options);
      warn_about_unused_sites(options);
      return 0;
    }
    REQUIRE(options.network.empty() || with_all, "--network {} needs --compare, --links or --replay", options.network);
    REQUIRE(*name_option && (*workers_option || size), "give a topology and a number of workers, or --list");
    if (as_json)
      print_json(name, options, with_all);
    else
      run(name, options.workers, options.weights, with_edges);
    return 0;
  } catch (const Error& error) {
    fmt::print(stderr, "topology: {}\n", error.what());
    return 1;
  }
}
