#include "bench/train/parsing/defaults.h"

#include <algorithm>
#include <optional>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/parsing/normal_form.h"
#include "comm/topology/topology.h"
#include "kernels/base/error.h"
#include "partitions/value_name.h"

namespace skewbench::train {
namespace {

/// Replaces the default in the option table.
struct Default {
  std::string value;
  std::string reason;  // completes "Chosen: --OPTION VALUE, "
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

std::optional<Default> default_workers(const UserOptions& user) {
  auto [prefix, graph] = topology::split_spanning_tree(user.options.text("topology"));
  if (graph.starts_with("file:")) graph = "file:" + partitions::path_of_file(graph, user.data_folder);
  if (const auto size = topology::fixed_size(prefix + graph))
    return Default{std::to_string(*size), "the size of the graph"};
  if (user.ranks > user.options.integer("workers")) return Default{std::to_string(user.ranks), "one per rank"};
  return {};
}

std::optional<Default> default_topology(const UserOptions& user) {
  const AlgorithmEntry& algorithm = find_algorithm(user.options.text("algorithm")).entry;
  if (algorithm.runs_on == trees) return {};  // the normal form takes the ring's spanning tree
  const auto workers = static_cast<int>(std::clamp<int64_t>(user.options.integer("workers"), 1, topology::kMaxWorkers));
  try {
    algorithm.runs_on(topology::make_topology(user.options.text("topology"), workers));
    return {};
  } catch (const Error&) {
    return Default{algorithm.default_topology, "the graph of " + algorithm.name};
  }
}

struct DefaultRule {
  const char* option;
  std::optional<Default> (*choose)(const UserOptions& user);
};

// Applied in this order, because the topology depends on the number of workers.
constexpr DefaultRule kDefaultRules[] = {
    {"device", default_device},
    {"workers", default_workers},
    {"topology", default_topology},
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
    try {
      const std::optional<Default> chosen = choose({options, given, data_folder, ranks});
      if (!chosen || chosen->value == options.text(option)) continue;
      options.set(option, chosen->value);
      messages.push_back(fmt::format("Chosen: --{} {}, {}.", option, chosen->value, chosen->reason));
    } catch (const Error&) {
      // Keep the default. check_options() reports the invalid value later, on all ranks together.
    }
  }
  return messages;
}

}  // namespace skewbench::train
