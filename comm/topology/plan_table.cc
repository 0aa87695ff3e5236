#include "comm/topology/plan_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <optional>
#include <vector>

#include "comm/topology/measured.h"
#include "comm/topology/plan.h"
#include "kernels/base/error.h"
#include "kernels/base/names.h"

namespace skewbench::topology {

namespace {

struct Row {
  std::string name;
  std::vector<Traffic> sent;  ///< by each worker, or the same by all
  double steps;               ///< to consensus
  std::string reason;
};

void print_rows(const char* scheme, const char* reason, const std::vector<Row>& rows, const Links& links) {
  if (rows.empty()) return;
  fmt::print("#\n# {:<19}{:>8}{:>9}{:>10}{:>21}\n", "", "a worker", "busiest", "a step's", "until consensus");
  fmt::print("# {:<19}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", scheme, "sends", "sends", "exchange", "steps", "time", reason);
  for (const auto& [name, sent, steps, why] : rows) {
    double mean = 0, seconds = 0, most = 0;
    for (const Traffic& each : sent) {
      mean += each.bytes / static_cast<double>(sent.size());
      most = std::max(most, each.bytes);
      seconds = std::max(seconds, links.seconds(each));
    }
    const std::string open = std::isnan(steps) ? "?" : std::isinf(steps) ? "never" : "";
    fmt::print("{:<21}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", name, quantity_text(mean, kSizes), quantity_text(most, kSizes),
               quantity_text(seconds, kTimes), open.empty() ? fmt::format("{:.{}g}", steps, steps < 1e6 ? 6 : 3) : open,
               open.empty() ? quantity_text(steps * seconds, kTimes) : open, why);
  }
}

/// Nothing if there is no such graph of so many workers.
std::optional<Outline> outline_if_any(const std::string& name, int workers) {
  try {
    return outline(name, workers);
  } catch (const Error&) {
    return {};
  }
}

/// The sum over the workers of a rank, which do one thing after the other; of the rank that needs longest.
double slowest_rank(const std::vector<Traffic>& sent, int workers, int ranks, const Links& links) {
  double slowest = 0;
  for (int rank = 0, worker = 0; rank < ranks; ++rank) {
    const int last = worker + workers / ranks + (rank < workers % ranks);
    double seconds = 0;
    for (; worker < last; ++worker) seconds += links.seconds(sent.size() == 1 ? sent[0] : sent[static_cast<size_t>(worker)]);
    slowest = std::max(slowest, seconds);
  }
  return slowest;
}

}  // namespace

void print_plans(const std::string& name, const Wishes& wishes) {
  constexpr int kMost = 10'000'000;  // trees have their edges in memory: 2 GB
  const int workers = wishes.workers;
  std::string needed;
  if (workers == 0) needed += " --workers 16";
  if (wishes.latency.empty() && wishes.from.empty()) needed += " --latency 25us";
  if (wishes.bandwidth.empty() && wishes.from.empty()) needed += " --bandwidth 10GB/s";
  if (wishes.model.empty()) needed += " --model 40MB";
  REQUIRE(needed.empty(), "--compare is missing options; add, for example,{}", needed);
  REQUIRE(workers >= 1 && workers <= kMost, "topologies are compared for 1 to {} workers, not {}", kMost, workers);
  REQUIRE(wishes.accuracy > 0 && wishes.accuracy < 1, "the accuracy of consensus is between 0 and 1, not {}", wishes.accuracy);
  Links links{};
  if (!wishes.from.empty()) links = read_measured(wishes.from).links;
  if (wishes.from.empty() || !wishes.latency.empty()) links.latency = parse_quantity(wishes.latency, "--latency", kTimes);
  if (wishes.from.empty() || !wishes.bandwidth.empty()) links.bandwidth = parse_quantity(wishes.bandwidth, "--bandwidth", kSpeeds);
  const double bytes = parse_quantity(wishes.model, "--model", kSizes);
  REQUIRE(links.latency >= 0 && links.bandwidth > 0, "messages cannot take {} s and {} bytes/s", links.latency, links.bandwidth);

  if (!name.empty()) static_cast<void>(outline(name, workers));  // what is named must be there

  std::vector<Row> gossip, relay_sum;
  std::string notes, missing;
  for (const Named& each : list_topologies()) {
    const std::string family = each.name.substr(0, each.name.find_first_of("[:"));
    const bool is_named = split_argument(name).name == family;
    if (each.name.find(":PATH") != std::string::npos && !is_named) continue;
    const std::optional<Outline> topology = outline_if_any(is_named ? name : family, workers);
    if (!topology) {
      missing += (missing.empty() ? "" : ", ") + family;
      continue;
    }
    if (const auto diameter = tree_diameter(*topology)) {
      relay_sum.push_back({family, traffic(*topology, bytes), static_cast<double>(*diameter), std::to_string(*diameter)});
      continue;
    }
    const Spectrum values = spectrum(*topology, wishes.weights);
    const double steps = gossip_steps(values, static_cast<int>(topology->graphs.size()), wishes.accuracy);
    gossip.push_back({family, traffic(*topology, bytes), steps, std::isnan(values.gap()) ? "?" : fmt::format("{:.4g}", values.gap())});
    if (values.multiplications > 0)
      notes += fmt::format("# {}: the gap is {}resolved by Lanczos's method, its residual is {:.1g}\n", family,
                           std::isnan(steps) ? "not " : "", values.residual);
  }
  const Traffic ring = ring_all_reduce(workers, bytes), shortest = shortest_all_reduce(workers, bytes);

  fmt::print(
      "# {} workers with {} each, links of {} and {}; 1 MB is 10^6 bytes\n"
      "# A worker's messages leave one after the other, each takes latency + bytes /\n"
      "# bandwidth: the busiest worker's links decide how long a step's exchange takes.\n"
      "# Consensus: with gossip ({} weights) the distance from the mean is\n"
      "# {} of what it was (--accuracy), with the others it is 0.\n",
      workers, quantity_text(bytes, kSizes), quantity_text(links.latency, kTimes), quantity_text(links.bandwidth, kSpeeds), wishes.weights,
      wishes.accuracy);
  print_rows("gossip", "gap", gossip, links);
  print_rows("relay sum", "diameter", relay_sum, links);
  print_rows(
      "all-reduce", "messages",
      {{"round a ring", {ring}, 1, fmt::format("{}", ring.messages)}, {"by halving", {shortest}, 1, fmt::format("{}", shortest.messages)}},
      links);
  if (!missing.empty()) notes += fmt::format("# not of {} workers: {}\n", workers, missing);
  fmt::print("{}{}", notes.empty() ? "" : "#\n", notes);
}

void print_measured(const std::string& path) {
  const Measured measured = read_measured(path);
  fmt::print(
      "# Links of {} and {}, measured between two ranks. Predicted: the\n"
      "# workers of a rank send one after the other, a message takes latency + bytes /\n"
      "# bandwidth.\n#\n"
      "# {:<50}{:>9}{:>10}{:>7}\n",
      quantity_text(measured.links.latency, kTimes), quantity_text(measured.links.bandwidth, kSpeeds), "case", "measured", "predicted",
      "ratio");
  std::vector<double> ratios;
  for (const auto& [name, topology, operation, way, workers, ranks, bytes, seconds, is_oversubscribed] : measured.rows) {
    // Not compared: messages of fewer bits, and an exchange of which nothing is made, which within a rank moves no byte.
    if (workers < 2 || workers > 16 || operation.find(':') != std::string::npos || operation == "exchange" || way == "baseline") continue;
    const auto sent = operation == "all_reduce" ? std::vector{ring_all_reduce(workers, bytes)}
                                                : traffic(outline(topology.substr(0, topology.rfind('@')), workers), bytes);
    const double predicted = slowest_rank(sent, workers, ranks, measured.links);
    ratios.push_back(seconds / predicted);
    fmt::print("{:<52}{:>9}{:>10}{:>7.2f}{}\n", name, quantity_text(seconds, kTimes), quantity_text(predicted, kTimes), ratios.back(),
               is_oversubscribed ? "*" : "");
  }
  REQUIRE(!ratios.empty(), "{} has no case of 2 to 16 workers that passed", path);
  std::ranges::sort(ratios);
  fmt::print("#\n# measured / predicted: from {:.2f} to {:.2f}, median {:.2f}\n", ratios.front(), ratios.back(), ratios[ratios.size() / 2]);
}

}  // namespace skewbench::topology
