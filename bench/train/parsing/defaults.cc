#include "bench/train/parsing/defaults.h"

#include <algorithm>
#include <optional>

#include "base/error.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/architecture.h"
#include "bench/train/parsing/normal_form.h"
#include "comm/topology/network.h"
#include "comm/topology/topology.h"
#include "partitions/datasets/value_name.h"
#include "partitions/partition.h"

namespace skewbench::train {
namespace {

/// Replaces the default in the option table.
struct Default {
  std::string value;   // empty if none is safe, so that the user must choose
  std::string reason;  // completes "Chosen: --OPTION VALUE, ", or is the error message
};

struct UserOptions {
  const Options& options;              // with the defaults that have been applied so far
  const std::set<std::string>& given;  // the option names on the command line
  const std::string& data_folder;
  int ranks;
};

std::optional<Default> default_device(const UserOptions& user) {
  const std::string kernels = split_argument(user.options.text("kernels")).name;
  const std::string& precision = user.options.text("precision");
  if (kernels == "hand" || kernels == "vendor") return Default{"cuda", "for --kernels " + kernels};
  if (precision.ends_with("tf32")) return Default{"cuda", "for --precision " + precision};
  if (user.options.text("exchange") == "nccl") return Default{"cuda", "for --exchange nccl"};
  for (const std::string name : {"cuda-graph", "cuda-streams"})
    if (user.given.contains(name)) return Default{"cuda", "for --" + name};
  return {};
}

/// Returns the topology, with the path at which its file is found.
std::string located_topology(const UserOptions& user) {
  auto [prefix, graph] = topology::split_spanning_tree(user.options.text("topology"));
  if (graph.starts_with("file:")) graph = "file:" + partitions::path_of_file(graph, user.data_folder);
  return prefix + graph;
}

int worker_count(const UserOptions& user) {
  return static_cast<int>(std::clamp<int64_t>(user.options.integer("workers"), 1, topology::kMaxWorkers));
}

std::optional<Default> default_workers(const UserOptions& user) {
  if (const auto size = topology::fixed_size(located_topology(user))) {
    const int64_t group_size = group_size_of(find_algorithm(user.options.text("algorithm")).parameters);
    if (group_size == 1) return Default{std::to_string(*size), "the size of the graph"};
    if (group_size > topology::kMaxWorkers / *size) return {};
    return Default{std::to_string(*size * group_size), "a group for each node of the graph"};
  }
  if (const std::string& network = user.options.text("network"); network.starts_with("file:")) {
    const auto [workers, has_nodes] =
        topology::size_of_file("file:" + partitions::path_of_file(network, user.data_folder));
    if (workers > std::max(worker_count(user), user.ranks))
      return Default{std::to_string(workers), has_nodes ? "one per rank of the nodes" : "one per site"};
  }
  if (user.ranks > user.options.integer("workers")) return Default{std::to_string(user.ranks), "one per rank"};
  return {};
}

std::optional<Default> default_topology(const UserOptions& user) {
  const AlgorithmEntry& algorithm = find_algorithm(user.options.text("algorithm")).entry;
  if (algorithm.runs_on == trees) return {};  // the normal form takes the ring's spanning tree
  try {
    algorithm.runs_on(topology::make_topology(user.options.text("topology"), worker_count(user)));
    return {};
  } catch (const Error&) {
    return Default{algorithm.default_topology, "the graph of " + algorithm.name};
  }
}

std::optional<Default> default_weights(const UserOptions& user) {
  const ChosenAlgorithm algorithm = find_algorithm(user.options.text("algorithm"));
  if (!algorithm.entry.eigenvalues_above) return {};
  const auto instability = [&](const char* weights) {
    topology::Topology graph = topology::make_topology(located_topology(user), worker_count(user), weights);
    graph.name = user.options.text("topology");
    return check_topology_support(algorithm, graph);
  };
  const std::string reason = instability("metropolis");
  if (reason.empty()) return {};
  try {
    if (instability("lazy").empty()) return Default{"lazy", "with which " + algorithm.entry.name + " is stable"};
  } catch (const Error&) {
    // This graph has weights of its own.
  }
  return Default{"",
                 reason + "; choose a fixed, undirected --topology, or state --weights metropolis to run it anyway"};
}

/// Returns whether some workers may train on far fewer batches than others.
bool some_train_rarely(const UserOptions& user) {
  const Options& options = user.options;
  const ChosenAlgorithm algorithm = find_algorithm(options.text("algorithm"));
  const auto parameter = [&](const char* name, double absent) {
    return algorithm.parameters.has(name) ? algorithm.parameters.number(name) : absent;
  };
  if (!options.is_default("absence") || parameter("fraction", 1) < 1) return true;
  if (parameter("busy", 0) > 0 && parameter("busy", 0) < worker_count(user)) return true;
  const std::set<std::string> unequal_shards = {"file", "groups", "quantity", "similar"};
  if (parameter("epochs", 0) > 0 && unequal_shards.contains(split_argument(options.text("skew")).name)) return true;
  const bool speeds_differ = options.text("sample-time").find_first_of(",:") != std::string::npos;
  return algorithm.entry.is_asynchronous && (speeds_differ || !options.is_default("network"));
}

/// A worker that trains rarely would be evaluated with running statistics that do not fit the model.
std::optional<Default> default_running_stats(const UserOptions& user) {
  const bool may_have_statistics = parse_python_file(user.options.text("model")) ||
                                   find_norm(split_argument(user.options.text("norm")).name).has_running_statistics;
  if (!may_have_statistics || !some_train_rarely(user)) return {};
  if (!reason_to_reject(find_algorithm(user.options.text("algorithm")), "running-stats", "mixed").empty()) return {};
  return Default{"mixed", "because some workers train rarely"};
}

std::optional<Default> default_shard_order(const UserOptions& user) {
  if (worker_count(user) == 1 || !partitions::sorts_workers_by_label(user.options.text("skew"))) return {};
  return Default{"random", "so that neighbours hold unrelated classes"};
}

std::optional<Default> default_class_split(const UserOptions&) {
  return Default{"exact", "for equally many classes each"};
}

std::optional<Default> default_last_round(const UserOptions&) {
  return Default{"average", "so that the run ends with an average"};
}

std::optional<Default> default_stop_on(const UserOptions& user) {
  if (user.options.integer("eval-full") == 0) return {};
  return Default{"full", "so that the target holds on the whole test set"};
}

struct DefaultRule {
  const char* option;
  std::optional<Default> (*choose)(const UserOptions& user);
};

// Applied in this order, because the topology depends on the number of workers, and the weights on both.
constexpr DefaultRule kDefaultRules[] = {
    {"device", default_device},
    {"workers", default_workers},
    {"topology", default_topology},
    {"weights", default_weights},
    {"running-stats", default_running_stats},
    {"shard-order", default_shard_order},
    {"class-split", default_class_split},
    {"last-round", default_last_round},
    {"stop-on", default_stop_on},
};

const Alias* find_alias(const std::string& name) {
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const Alias& alias : entry.aliases)
      if (bare_name(alias.name) == bare_name(name)) return &alias;
  return nullptr;
}

/// Sets the options that define a method from the literature, and counts them as given.
/// Does nothing, and returns false, if the user has set one of them to another value.
bool apply_alias(const Alias& method, Options& options, std::set<std::string>& given) {
  const std::vector<std::string> words = split_at(' ', "--algorithm " + method.options);
  std::map<std::string, std::string> values;
  for (std::size_t i = 0; i < words.size(); i += 2) values[words[i].substr(2)] = words.at(i + 1);
  for (const auto& [name, value] : values)
    if (name != "algorithm" && given.contains(name) && options.text(name) != value) return false;
  for (const auto& [name, value] : values) {
    set_option(options, name, value);
    given.insert(name);
  }
  return true;
}

}  // namespace

std::vector<std::string> apply_defaults(Options& options, std::set<std::string> given, const std::string& data_folder,
                                        int ranks) {
  std::vector<std::string> messages;
  const Alias* method = find_alias(options.text("algorithm"));
  if (method && apply_alias(*method, options, given))
    messages.push_back(fmt::format("Chosen for {}: {}.", method->name, method->advice()));
  for (const auto& [option, choose] : kDefaultRules) {
    if (given.contains(option)) continue;
    std::optional<Default> chosen;
    try {
      if (has_effect(options, option)) chosen = choose({options, given, data_folder, ranks});
    } catch (const Error&) {
      // Keep the default. check_options() reports the invalid value later, on all ranks together.
    }
    if (!chosen || chosen->value == options.text(option)) continue;
    REQUIRE(!chosen->value.empty(), "{}", chosen->reason);
    options.set(option, chosen->value);
    messages.push_back(fmt::format("Chosen: --{} {}, {}.", option, chosen->value, chosen->reason));
  }
  return messages;
}

}  // namespace skewbench::train
