#include "bench/train/settings/defaults.h"

#include <cmath>
#include <optional>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/settings/case_string.h"
#include "bench/train/tasks/quadratics.h"
#include "comm/topology/topology.h"
#include "kernels/base/error.h"
#include "partitions/dataset.h"
#include "partitions/partition_file.h"
#include "partitions/value_name.h"

namespace skewbench::train {
namespace {

struct FittingValue {
  std::string value;
  std::string reason;  // completes "Chosen: --OPTION VALUE, "
};
using Fit = std::optional<FittingValue>;  // empty if the default fits

bool has_default(const Options& options, const char* name) { return options.text(name) == Options().text(name); }

std::string option_text(const Options& options, const char* name) {
  return fmt::format("--{} {}", name, options.text(name));
}

/// Returns an option's value, with the whole path if it names a file.
std::string with_path(const Options& options, const char* name, const std::string& data) {
  return partitions::name_by_content(options.text(name), data).located;
}

Fit fit_device(const Options& options, const std::string&) {
  const std::string kernels = split_argument(options.text("kernels")).name;
  if (kernels == "hand" || kernels == "vendor") return {{"cuda", "for --kernels " + kernels}};
  if (options.text("precision").ends_with("tf32")) return {{"cuda", "for " + option_text(options, "precision")}};
  if (options.text("exchange") == "nccl") return {{"cuda", "for " + option_text(options, "exchange")}};
  return {};
}

bool is_collaboration(const Options& options) { return options.text("dataset").starts_with("collaboration:"); }

Fit fit_model(const Options& options, const std::string&) {
  if (options.text("dataset") == "ag_news" || is_collaboration(options))
    return {{"mlp", "because these samples are no images"}};
  return {};
}

Fit fit_algorithm(const Options& options, const std::string&) {
  if (options.text("topology") == "none") return {{"no_communication", "because the workers have no links"}};
  for (const char* name : {"all-reduce", "mean-route"})
    if (!has_default(options, name)) return {{"all_reduce_sgd", "for " + option_text(options, name)}};
  const codec::Choice codec(options.text("codec"));
  if (codec.is_none()) return {};
  const std::string reason = "which supports " + option_text(options, "codec");
  const bool suits_gossip = codec.objection().empty() && codec.parameters().word("feedback") != "on";
  if (suits_gossip) return {{"choco", reason}};
  return {{options.text("topology") == "star" ? "central_sgd" : "all_reduce_sgd", reason}};
}

Fit fit_workers(const Options& options, const std::string& data) {
  const auto count = [](auto workers, const std::string& reason) {
    return FittingValue{fmt::format("{}", workers), reason};
  };
  if (const auto workers = topology::fixed_size(with_path(options, "topology", data)))
    return count(*workers, "the size of the graph");
  if (options.text("skew").starts_with("file:")) {
    const std::string path = split_argument(with_path(options, "skew", data)).argument;
    return count(partitions::read_partition_file(path).partition.size(), "as in the file of --skew");
  }
  if (options.text("model") == "quadratics" && options.text("dataset").starts_with("file:"))
    return count(load_quadratics(split_argument(with_path(options, "dataset", data)).argument).workers,
                 "as in the file of --dataset");
  for (const std::string name : {"sample-time", "stream", "latency", "bandwidth"}) {
    const auto values = std::ranges::count(options.text(name), ',') + 1;
    const auto side = std::lround(std::sqrt(values));
    const bool may_be_matrix = (name == "latency" || name == "bandwidth") && side * side == values;
    if (values > 1 && !may_be_matrix) return count(values, "one for each value of --" + name);
  }
  if (options.text("skew") == "label-mod") {
    const int classes = partitions::load_dataset(with_path(options, "dataset", data), data, /*seed=*/1).classes;
    if (classes < options.integer("workers")) return count(classes, "one for each class");
  }
  return {};
}

bool runs_on_default_graph(const AlgorithmEntry& algorithm, const Options& options) {
  if (algorithm.runs_on == trees) return true;  // check_options() takes the ring's spanning tree
  const int64_t workers = std::clamp<int64_t>(options.integer("workers"), 1, topology::kMostWorkers);
  try {
    algorithm.runs_on(topology::make_topology(options.text("topology"), static_cast<int>(workers)));
    return true;
  } catch (const Error&) {
    return false;
  }
}

Fit fit_topology(const Options& options, const std::string&) {
  const AlgorithmEntry& algorithm = find_algorithm(options.text("algorithm")).entry;
  if (!runs_on_default_graph(algorithm, options)) return {{algorithm.own_topology, "the graph of " + algorithm.name}};
  if (is_collaboration(options) && options.integer("workers") > 3)
    return {{"star", "because worker 0 aligns the data of all"}};
  return {};
}

const Alias* find_method(const std::string& name) {
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const Alias& alias : entry.known_as)
      if (bare_name(alias.name) == bare_name(name)) return &alias;
  return nullptr;
}

/// Sets the options that give a method from the literature, and counts them as named. Does nothing, and returns false, if the user has
/// named one of them with another value.
bool choose_method(const Alias& method, Options& options, std::set<std::string>& named) {
  const std::vector<std::string> words = split_at(' ', "--algorithm " + method.options);
  std::map<std::string, std::string> values;
  for (std::size_t i = 0; i < words.size(); i += 2) values[words[i].substr(2)] = words.at(i + 1);
  for (const auto& [name, value] : values)
    if (name != "algorithm" && named.contains(name) && options.text(name) != value) return false;
  for (const auto& [name, value] : values) {
    options.set(name, value);
    named.insert(name);
  }
  return true;
}

struct FittingRule {
  const char* option;
  Fit (*fit)(const Options& options, const std::string& data);
};
// A rule sees what those before it have chosen.
constexpr FittingRule kFittingRules[] = {{"device", fit_device},
                                         {"model", fit_model},
                                         {"algorithm", fit_algorithm},
                                         {"workers", fit_workers},
                                         {"topology", fit_topology}};

}  // namespace

std::vector<std::string> fit_defaults(Options& options, std::set<std::string> named, const std::string& data) {
  std::vector<std::string> sentences;
  const Alias* method = find_method(options.text("algorithm"));
  if (method && choose_method(*method, options, named))
    sentences.push_back(fmt::format("Chosen for {}: {}.", method->name, method->advice()));
  for (const auto& [option, fit] : kFittingRules) {
    if (named.contains(option)) continue;
    try {
      const Fit chosen = fit(options, data);
      if (!chosen || chosen->value == options.text(option)) continue;
      options.set(option, chosen->value);
      sentences.push_back(fmt::format("Chosen: {}, {}.", option_text(options, option), chosen->reason));
    } catch (const Error&) {
      // The default stays. check_options() meets the same fault later, when all ranks can agree on it.
    }
  }
  return sentences;
}

}  // namespace skewbench::train
