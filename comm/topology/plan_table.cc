#include "comm/topology/plan_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <numeric>
#include <optional>
#include <vector>

#include "comm/topology/plan.h"
#include "comm/topology/timing.h"
#include "kernels/base/error.h"
#include "kernels/base/names.h"

namespace skewbench::topology {

namespace {

struct Row {
  std::string name;
  std::vector<double> sent;  ///< bytes per worker, or one entry for all
  double seconds;            ///< of a step
  double steps;              ///< to consensus
  std::string reason;
};

void print_rows(const char* scheme, const char* reason, const std::vector<Row>& rows) {
  if (rows.empty()) return;
  fmt::print("#\n# {:<19}{:>8}{:>9}{:>10}{:>21}\n", "", "a worker", "busiest", "a step", "until consensus");
  fmt::print("# {:<19}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", scheme, "sends", "sends", "takes", "steps", "time",
             reason);
  for (const auto& [name, sent, seconds, steps, why] : rows) {
    const double mean = std::reduce(sent.begin(), sent.end()) / static_cast<double>(sent.size()),
                 most = std::ranges::max(sent);
    const std::string open = std::isnan(steps) ? "?" : std::isinf(steps) ? "never" : "";
    fmt::print("{:<21}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", name, quantity_text(mean, kSizes),
               quantity_text(most, kSizes), quantity_text(seconds, kTimes),
               open.empty() ? fmt::format("{:.{}g}", steps, steps < 1e6 ? 6 : 3) : open,
               open.empty() ? quantity_text(steps * seconds, kTimes) : open, why);
  }
}

/// Returns nothing if the topology does not exist at this size.
std::optional<Outline> outline_if_any(const std::string& name, int workers) {
  try {
    return outline(name, workers);
  } catch (const Error&) {
    return {};
  }
}

/// The network and the work of a step that --compare asks about.
struct Question {
  Network network;
  int workers;
  double bytes, compute;
  std::string links;  ///< for the heading

  double seconds_of(const std::string& name, const Outline& topology) const {
    if (has_alike_links()) return compute * network.slowdown(0) + exchange_seconds(topology, bytes, alike_links());
    return step_seconds(network, make_topology(name, workers), bytes, compute);
  }

  /// Whether one bandwidth limits all bytes of a worker, so that the time of a step needs no simulation.
  bool has_alike_links() const {
    return network.is_uniform() && network.link(0, 1).bandwidth >= std::min(network.uplink(0), network.downlink(0));
  }

  Link alike_links() const {
    const Link link = network.link(0, 1);
    return {link.latency, std::min({link.bandwidth, network.uplink(0), network.downlink(0)})};
  }

  Row mean_by(const Route& allowed) const {
    double slowdown = 0;
    for (int i = 0; i < workers; ++i) slowdown = std::max(slowdown, network.slowdown(i));
    const auto [route, seconds] = time_collective(network, workers, Collective::mean, bytes, allowed);
    const double others = workers - 1;
    std::vector<double> sent = {2 * others / workers * bytes};
    if (route.kind == Route::Kind::hub) {
      sent.assign(static_cast<size_t>(workers), bytes);
      sent[0] = others * bytes;
    }
    const double rounds = route.kind == Route::Kind::ring   ? others
                          : route.kind == Route::Kind::tree ? std::ceil(std::log2(workers))
                                                            : 1;
    return {"by " + route.name(), sent, compute * slowdown + seconds, 1, fmt::format("{}", 2 * rounds)};
  }
};

Question read_question(const PlanOptions& options) {
  constexpr int kMax = 10'000'000;  // the edges of such a tree take 2 GB
  constexpr int kMaxOnSites = 512;  // their steps are simulated one by one
  const int workers = options.workers;
  const bool has_links = !options.network.empty();
  std::string needed;
  if (workers == 0) needed += " --workers 16";
  if (options.latency.empty() && !has_links) needed += " --latency 25us";
  if (options.bandwidth.empty() && !has_links) needed += " --bandwidth 10GB/s";
  if (options.model.empty()) needed += " --model 40MB";
  REQUIRE(needed.empty(), "--compare is missing options; add, for example,{}", needed);
  REQUIRE(workers >= 1 && workers <= kMax, "topologies are compared for 1 to {} workers, not {}", kMax, workers);
  const double bytes = parse_quantity(options.model, "--model", kSizes),
               compute = parse_quantity(options.compute, "--compute", kTimes);
  Question question{{}, workers, bytes, compute, ""};
  if (!options.network.empty()) {
    question.network = make_network(options.network, workers);
    question.links = "on " + options.network;
    REQUIRE(question.has_alike_links() || workers <= kMaxOnSites,
            "topologies on {} are compared for at most {} workers, not {}", options.network, kMaxOnSites, workers);
    return question;
  }
  const Link link{parse_quantity(options.latency, "--latency", kTimes),
                  parse_bandwidth(options.bandwidth, "--bandwidth")};
  question.network = Network(link);
  question.links =
      fmt::format("links of {} and {}", quantity_text(link.latency, kTimes), quantity_text(link.bandwidth, kSpeeds));
  return question;
}

}  // namespace

void print_plans(const std::string& name, const PlanOptions& options) {
  const Question question = read_question(options);
  const int workers = options.workers;
  const double bytes = question.bytes;
  REQUIRE(options.accuracy > 0 && options.accuracy < 1, "the accuracy of consensus must be between 0 and 1, not {}",
          options.accuracy);
  const Route hub = parse_route(options.route, workers);
  if (!name.empty()) static_cast<void>(outline(name, workers));  // throws if the named topology is invalid

  std::vector<Row> gossip, relay_sum;
  std::string notes, missing;
  for (const Named& each : list_topologies()) {
    const std::string family = each.name.substr(0, each.name.find_first_of("[:"));
    const bool is_named = split_argument(name).name == family;
    const bool needs_argument = each.name.starts_with(family + ":");
    if ((needs_argument && !is_named) || family == "none") continue;
    const std::optional<Outline> topology = outline_if_any(is_named ? name : family, workers);
    if (!topology) {
      missing += (missing.empty() ? "" : ", ") + family;
      continue;
    }
    const double seconds = question.seconds_of(is_named ? name : family, *topology);
    if (const auto diameter = tree_diameter(*topology)) {
      relay_sum.push_back(
          {family, bytes_sent(*topology, bytes), seconds, static_cast<double>(*diameter), std::to_string(*diameter)});
      continue;
    }
    const Spectrum values = spectrum(*topology, options.weights);
    const double steps = gossip_steps(values, static_cast<int>(topology->graphs.size()), options.accuracy);
    gossip.push_back({family, bytes_sent(*topology, bytes), seconds, steps,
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
      workers, quantity_text(bytes, kSizes), question.links,
      question.compute > 0 ? quantity_text(question.compute, kTimes) + " of computation and " : "", options.weights,
      options.accuracy);
  print_rows("gossip", "gap", gossip);
  print_rows("relay sum", "diameter", relay_sum);
  print_rows("exact mean", "rounds",
             {question.mean_by({Route::Kind::ring}), question.mean_by({Route::Kind::tree}),
              question.mean_by({Route::Kind::direct}), question.mean_by(hub)});
  if (!missing.empty()) notes += fmt::format("# unavailable for {} workers: {}\n", workers, missing);
  fmt::print("{}{}", notes.empty() ? "" : "#\n", notes);
}

}  // namespace skewbench::topology
