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
#include "kernels/base/hdf5_handles.h"
#include "kernels/base/names.h"

namespace skewbench::topology {

namespace {

using hdf5::Handle;

/// A comm_bench result file (results/comm_schema.md).
class BenchFile {
 public:
  explicit BenchFile(const std::string& path) : path_(path), file_(hdf5::open_input(path)) {}

  Link links() const { return {fact("latency_s"), fact("bandwidth_limit")}; }

  double fact(const char* name) const {
    const std::string text = hdf5::read_text(file_, name).value_or("");
    REQUIRE(!text.empty(), "{} has no {}: it is not a result of comm_bench on several ranks", path_, name);
    return parse_number(text, fmt::format("{} of {}", name, path_));
  }

  std::vector<double> numbers(const char* name) const { return column<double>(name, H5T_NATIVE_DOUBLE); }

  std::vector<std::string> texts(const char* name) const {
    const Handle type = hdf5::text_type();
    std::vector<std::string> texts;
    for (char* const text : column<char*>(name, type)) {
      texts.emplace_back(text == nullptr ? "" : text);
      H5free_memory(text);
    }
    return texts;
  }

 private:
  template <class T>
  std::vector<T> column(const char* name, hid_t type) const {
    const Handle set(H5Dopen2(file_, fmt::format("rows/{}", name).c_str(), H5P_DEFAULT), H5Dclose);
    REQUIRE(set.is_open(), "{} is not a result of comm_bench: its rows have no {}", path_, name);
    const Handle space = hdf5::take(H5Dget_space(set), H5Sclose, "column {} of {} cannot be read", name, path_);
    std::vector<T> values(static_cast<std::size_t>(H5Sget_simple_extent_npoints(space)));
    hdf5::check(H5Dread(set, type, H5S_ALL, H5S_ALL, H5P_DEFAULT, values.data()), "column {} of {} cannot be read", name, path_);
    return values;
  }

  std::string path_;
  Handle file_;
};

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
  fmt::print("# {:<19}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", scheme, "sends", "sends", "takes", "steps", "time", reason);
  for (const auto& [name, sent, seconds, steps, why] : rows) {
    const double mean = std::reduce(sent.begin(), sent.end()) / static_cast<double>(sent.size()), most = std::ranges::max(sent);
    const std::string open = std::isnan(steps) ? "?" : std::isinf(steps) ? "never" : "";
    fmt::print("{:<21}{:>8}{:>9}{:>10}{:>10}{:>11}{:>11}\n", name, quantity_text(mean, kSizes), quantity_text(most, kSizes),
               quantity_text(seconds, kTimes), open.empty() ? fmt::format("{:.{}g}", steps, steps < 1e6 ? 6 : 3) : open,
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

/// Returns the bytes of the busiest rank, whose workers share its link.
double busiest_rank(const std::vector<double>& sent, int workers, int ranks) {
  double most = 0;
  for (int rank = 0, worker = 0; rank < ranks; ++rank) {
    const int last = worker + workers / ranks + (rank < workers % ranks);
    double bytes = 0;
    for (; worker < last; ++worker) bytes += sent.size() == 1 ? sent[0] : sent[static_cast<size_t>(worker)];
    most = std::max(most, bytes);
  }
  return most;
}

/// The network and the work of a step that --compare asks about.
struct Question {
  Network network;
  int workers;
  double bytes, compute;
  std::string links;  ///< for the heading

  double seconds_of(const std::string& name, const Outline& topology) const {
    if (network.is_uniform()) return compute * network.slowdown(0) + exchange_seconds(topology, bytes, alike_links());
    return step_seconds(network, make_topology(name, workers), bytes, compute);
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
    if (route.kind == Route::Kind::hub) sent.assign(static_cast<size_t>(workers), bytes), sent[0] = others * bytes;
    const double rounds = route.kind == Route::Kind::ring ? others : route.kind == Route::Kind::tree ? std::ceil(std::log2(workers)) : 1;
    return {"by " + route.name(), sent, compute * slowdown + seconds, 1, fmt::format("{}", 2 * rounds)};
  }
};

Question read_question(const PlanOptions& options) {
  constexpr int kMost = 10'000'000;  // the edges of such a tree take 2 GB
  constexpr int kMostOnSites = 512;  // their steps are simulated one by one
  const int workers = options.workers;
  const bool has_links = !options.from.empty() || !options.network.empty();
  std::string needed;
  if (workers == 0) needed += " --workers 16";
  if (options.latency.empty() && !has_links) needed += " --latency 25us";
  if (options.bandwidth.empty() && !has_links) needed += " --bandwidth 10GB/s";
  if (options.model.empty()) needed += " --model 40MB";
  REQUIRE(needed.empty(), "--compare is missing options; add, for example,{}", needed);
  REQUIRE(workers >= 1 && workers <= kMost, "topologies are compared for 1 to {} workers, not {}", kMost, workers);
  Question question{
      {}, workers, parse_quantity(options.model, "--model", kSizes), parse_quantity(options.compute, "--compute", kTimes), ""};
  if (!options.network.empty()) {
    question.network = make_network(options.network, workers);
    question.links = "on " + options.network;
    REQUIRE(question.network.is_uniform() || workers <= kMostOnSites, "topologies on {} are compared for at most {} workers, not {}",
            options.network, kMostOnSites, workers);
    return question;
  }
  Link link;
  if (!options.from.empty()) link = BenchFile(options.from).links();
  if (options.from.empty() || !options.latency.empty()) link.latency = parse_quantity(options.latency, "--latency", kTimes);
  if (options.from.empty() || !options.bandwidth.empty()) link.bandwidth = parse_bandwidth(options.bandwidth, "--bandwidth");
  REQUIRE(link.latency >= 0 && link.bandwidth > 0, "invalid link: latency {} s, bandwidth {} bytes/s", link.latency, link.bandwidth);
  question.network = Network(link);
  question.links = fmt::format("links of {} and {}", quantity_text(link.latency, kTimes), quantity_text(link.bandwidth, kSpeeds));
  return question;
}

}  // namespace

void print_plans(const std::string& name, const PlanOptions& options) {
  const Question question = read_question(options);
  const int workers = options.workers;
  const double bytes = question.bytes;
  REQUIRE(options.accuracy > 0 && options.accuracy < 1, "the accuracy of consensus must be between 0 and 1, not {}", options.accuracy);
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
      relay_sum.push_back({family, bytes_sent(*topology, bytes), seconds, static_cast<double>(*diameter), std::to_string(*diameter)});
      continue;
    }
    const Spectrum values = spectrum(*topology, options.weights);
    const double steps = gossip_steps(values, static_cast<int>(topology->graphs.size()), options.accuracy);
    gossip.push_back(
        {family, bytes_sent(*topology, bytes), seconds, steps, std::isnan(values.gap()) ? "?" : fmt::format("{:.4g}", values.gap())});
    if (!topology->own_weights.empty()) notes += fmt::format("# {}: with its own weights\n", is_named ? name : family);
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
      question.compute > 0 ? quantity_text(question.compute, kTimes) + " of computation and " : "", options.weights, options.accuracy);
  print_rows("gossip", "gap", gossip);
  print_rows("relay sum", "diameter", relay_sum);
  print_rows("exact mean", "rounds", {question.mean_by({Route::Kind::ring}), question.mean_by({Route::Kind::tree}), question.mean_by(hub)});
  if (!missing.empty()) notes += fmt::format("# unavailable for {} workers: {}\n", workers, missing);
  fmt::print("{}{}", notes.empty() ? "" : "#\n", notes);
}

void print_measured(const std::string& path) {
  const BenchFile file(path);
  const Link links = file.links();
  const auto verdict = file.texts("verdict"), name = file.texts("case"), memory = file.texts("memory"), topologies = file.texts("topology"),
             operations = file.texts("operation");
  const auto worker_counts = file.numbers("workers"), ranks = file.numbers("ranks"), bytes = file.numbers("bytes"),
             seconds = file.numbers("t_p50_s"), oversubscribed = file.numbers("oversubscribed");
  fmt::print(
      "# Links of {} and {}, measured between two ranks. Predicted: the\n"
      "# latency, plus the bytes of the busiest rank's workers over the bandwidth.\n#\n"
      "# {:<50}{:>9}{:>10}{:>7}\n",
      quantity_text(links.latency, kTimes), quantity_text(links.bandwidth, kSpeeds), "case", "measured", "predicted", "ratio");
  std::vector<double> ratios;
  for (std::size_t k = 0; k < verdict.size(); ++k) {
    const std::string &operation = operations.at(k), &topology = topologies.at(k);
    const int workers = static_cast<int>(worker_counts.at(k));
    if (verdict[k] != "PASSED" || memory.at(k) != "host" || workers < 2 || workers > 16) continue;
    // The model does not cover codecs, the baseline, or a bare exchange, which moves no bytes within a rank.
    if (operation == "exchange" || operation == "overlap") continue;
    if (operation.find(':') != std::string::npos || name.at(k).find("/host/baseline/") != std::string::npos) continue;
    const int rank_count = static_cast<int>(ranks.at(k));
    double predicted = 0;
    if (operation.starts_with("all_reduce")) {
      predicted = time_collective(Network(links), rank_count, Collective::mean, bytes.at(k)).seconds;
    } else {
      const auto sent = bytes_sent(outline(topology.substr(0, topology.rfind('@')), workers), bytes.at(k));
      predicted = message_seconds(Network(links), 0, 1, /*bytes=*/0, busiest_rank(sent, workers, rank_count), /*received=*/0);
    }
    if (predicted == 0) continue;  // one rank
    ratios.push_back(seconds.at(k) / predicted);
    fmt::print("{:<52}{:>9}{:>10}{:>7.2f}{}\n", name[k], quantity_text(seconds[k], kTimes), quantity_text(predicted, kTimes), ratios.back(),
               oversubscribed.at(k) > 0 ? "*" : "");
  }
  REQUIRE(!ratios.empty(), "{} has no case of 2 to 16 workers that passed", path);
  std::ranges::sort(ratios);
  fmt::print("#\n# measured / predicted: from {:.2f} to {:.2f}, median {:.2f}\n", ratios.front(), ratios.back(), ratios[ratios.size() / 2]);
}

}  // namespace skewbench::topology
