#include "bench/train/settings/defaults.h"

#include <cmath>
#include <limits>
#include <optional>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/participation.h"
#include "bench/train/models/models.h"
#include "bench/train/settings/case_string.h"
#include "bench/train/settings/settings.h"
#include "bench/train/tasks/pca.h"
#include "bench/train/tasks/quadratics.h"
#include "comm/topology/topology.h"
#include "kernels/base/error.h"
#include "kernels/base/hdf5_handles.h"
#include "partitions/dataset_info.h"
#include "partitions/dataset_name.h"
#include "partitions/partition_file.h"
#include "partitions/value_name.h"

namespace skewbench::train {
namespace {

struct FittingValue {
  std::string value;
  std::string reason;  // completes "Chosen: --OPTION VALUE, "
};
using Fit = std::optional<FittingValue>;  // empty if the default fits

/// The options that the user has named, with the choices that have been made so far.
struct Wishes {
  const Options& options;
  const std::set<std::string>& named;
  const std::string& data;  // the folder
  int ranks;

  /// A PyTorch task may make other samples, labels and groups of its dataset.
  bool has_task() const { return parse_python_file(options.text("model")).has_value(); }
  bool is_file(const char* name) const { return options.text(name).starts_with("file:"); }
  std::string path(const char* name) const { return partitions::path_of_file(options.text(name), data); }
  /// Returns an option's value, with the whole path if it names a file.
  std::string located(const char* name) const { return is_file(name) ? "file:" + path(name) : options.text(name); }
  /// Returns --topology without "spanning_tree:".
  std::string whole_graph() const { return topology::split_spanning_tree(options.text("topology")).graph; }
  /// Returns --topology, with the whole path if its graph is a file.
  std::string located_topology() const {
    const auto [prefix, graph] = topology::split_spanning_tree(options.text("topology"));
    if (!graph.starts_with("file:")) return prefix + graph;
    return prefix + "file:" + partitions::path_of_file(graph, data);
  }
};

std::string option_text(const Options& options, const char* name) {
  return fmt::format("--{} {}", name, options.text(name));
}

bool is_accepted(const std::function<void()>& attempt) {
  try {
    attempt();
    return true;
  } catch (const Error&) {
    return false;
  }
}

// --- Device, data and model ---

Fit fit_device(const Wishes& wishes) {
  const Options& options = wishes.options;
  const std::string kernels = split_argument(options.text("kernels")).name;
  if (kernels == "hand" || kernels == "vendor") return {{"cuda", "for --kernels " + kernels}};
  if (options.text("precision").ends_with("tf32")) return {{"cuda", "for " + option_text(options, "precision")}};
  if (options.text("exchange") == "nccl") return {{"cuda", "for " + option_text(options, "exchange")}};
  for (const std::string name : {"cuda-graph", "cuda-streams"})
    if (wishes.named.contains(name)) return {{"cuda", "for --" + name}};
  return {};
}

bool is_collaboration(const Options& options) { return options.text("dataset").starts_with("collaboration:"); }

/// Throws for quadratics, and for a task's own data.
partitions::DatasetInfo dataset_info(const Wishes& wishes) {
  const std::string dataset = partitions::without_dataset_checksum(wishes.options.text("dataset"));
  const NameWithArgument parts = split_argument(dataset);
  REQUIRE(wishes.options.text("model") != "quadratics", "quadratics have no samples");
  if (parts.name == "pca" || wishes.options.text("model") == "pca")
    return {.dims = {}, .samples = Parameters("pca", pca_parameters(), parts.argument).count("samples")};
  return partitions::dataset_info(is_collaboration(wishes.options) ? parts.argument : dataset, wishes.data);
}

int64_t samples_for_training(const Wishes& wishes) {
  return dataset_info(wishes).samples - std::max<int64_t>(wishes.options.integer("holdout"), 0);
}

Fit fit_dataset(const Wishes& wishes) {
  const Options& options = wishes.options;
  if (!options.is_default("dataset")) return {};
  if (wishes.is_file("skew"))
    return {{partitions::read_partition_file(wishes.path("skew")).dataset, "as in the file of --skew"}};
  if (options.text("pixels") == "imagenet" || options.text("pixels") == "relaysum")
    return {{"cifar10", "which has the colours for " + option_text(options, "pixels")}};
  return {};
}

/// Returns the value with which the built-in model of --init was trained.
Fit as_in_saved_model(const Wishes& wishes, const char* option) {
  if (!wishes.is_file("init") || wishes.has_task()) return {};
  const hdf5::Handle file = hdf5::open_input(wishes.path("init"));
  const hdf5::Handle config = hdf5::take(H5Gopen2(file, "config", H5P_DEFAULT), H5Gclose, "--init is not a result");
  const std::optional<std::string> saved = hdf5::read_text(config, option);
  if (!saved || hdf5::read_text(config, "task")) return {};
  return {{*saved, "as in the file of --init"}};
}

Fit fit_norm(const Wishes& wishes) { return as_in_saved_model(wishes, "norm"); }
Fit fit_pixels(const Wishes& wishes) { return as_in_saved_model(wishes, "pixels"); }

Fit fit_model(const Wishes& wishes) {
  const Options& options = wishes.options;
  if (const Fit saved = as_in_saved_model(wishes, "model")) return saved;
  if (options.text("dataset").starts_with("ag_news") || is_collaboration(options))
    return {{"mlp", "because these samples are no images"}};
  const std::vector<int64_t> dims = dataset_info(wishes).dims;
  if (dims.empty()) return {};
  if (is_accepted([&] { make_architecture(options.text("model"), {.input = {dims[0], dims[1], dims[2]}}); })) return {};
  const bool wants_norm = wishes.named.contains("norm") && options.text("norm") != "none";
  return {{wants_norm ? "resnet20" : "mlp", "because these images are too small for " + options.text("model")}};
}

// --- Workers ---

topology::Topology graph_of(const Wishes& wishes, int64_t workers) {
  const auto size = static_cast<int>(std::clamp<int64_t>(workers, 1, topology::kMaxWorkers));
  return topology::make_topology(wishes.located_topology(), size);
}

Fit fitting_count(int64_t count, const std::string& reason) { return {{std::to_string(count), reason}}; }

int64_t count_of_values(const Options& options, const std::string& name) {
  return std::ranges::count(options.text(name), ',') + 1;
}

/// Links have one value for all, one for each worker, or one for each pair.
bool links_fit(const Options& options, int64_t workers) {
  for (const char* name : {"latency", "bandwidth"}) {
    const int64_t values = count_of_values(options, name);
    if (values != 1 && values != workers && values != workers * workers) return false;
  }
  return true;
}

/// Returns the number of workers, if an option gives it. A square number of values for links counts as a matrix.
Fit exact_workers(const Wishes& wishes) {
  const Options& options = wishes.options;
  if (const auto workers = topology::fixed_size(wishes.located_topology()))
    return fitting_count(*workers, "the size of the graph");
  if (wishes.is_file("skew"))
    return fitting_count(std::ssize(partitions::read_partition_file(wishes.path("skew")).partition),
                         "as in the file of --skew");
  if (options.text("model") == "quadratics" && wishes.is_file("dataset"))
    return fitting_count(load_quadratics(wishes.path("dataset")).workers, "as in the file of --dataset");
  for (const std::string name : {"sample-time", "stream"}) {
    const int64_t values = count_of_values(options, name);
    if (values > 1) return fitting_count(values, "one for each value of --" + name);
  }
  if (links_fit(options, options.integer("workers"))) return {};
  for (const std::string name : {"latency", "bandwidth"}) {
    const int64_t values = count_of_values(options, name);
    const int64_t side = std::lround(std::sqrt(values));
    if (links_fit(options, side)) return fitting_count(side, "one for each row of the matrix in --" + name);
    if (links_fit(options, values)) return fitting_count(values, "one for each value of --" + name);
  }
  return {};
}

/// Returns the number behind `prefix` in a value such as "hub:3" or "random_regular:4:1", or 0 for another value.
int64_t number_behind(const std::string& prefix, const std::string& value) {
  if (!value.starts_with(prefix)) return 0;
  const int64_t number = parse_integer(split_argument(value.substr(prefix.size())).name, value);
  return std::clamp<int64_t>(number, 0, topology::kMaxWorkers);
}

/// Returns how many workers train at a time, or 0 if the algorithm does not limit that.
int64_t busy_workers(const Options& options) {
  const Parameters parameters = find_algorithm(options.text("algorithm")).parameters;
  return parameters.has("busy") ? std::min<int64_t>(parameters.count("busy"), topology::kMaxWorkers) : 0;
}

/// Returns the highest worker that the file names, plus one.
int workers_in_absence_file(const Wishes& wishes) {
  const Absence absence(wishes.located("absence"), topology::kMaxWorkers, /*seed=*/0);
  int workers = topology::kMaxWorkers;
  while (workers > 0 && !absence.misses_any(workers - 1, 0, std::numeric_limits<int64_t>::max())) --workers;
  return workers;
}

/// Returns the number of sites, if the file lacks the links that workers need to share one. Otherwise returns 0.
int sites_that_cannot_be_shared(const Wishes& wishes, int workers) {
  if (is_accepted([&] { topology::read_sites(wishes.path("network"), workers); })) return 0;
  return topology::count_sites(wishes.path("network"));
}

/// Goes from `workers` in a direction, 1 or -1, to a size that the graph can have. A torus has gaps, for example.
int64_t next_size_of_graph(const Wishes& wishes, int64_t workers, int direction) {
  constexpr int kWidestGap = 8;
  for (int distance = 0; distance <= kWidestGap; ++distance) {
    const int64_t size = workers + direction * distance;
    if (size >= 1 && is_accepted([&] { graph_of(wishes, size); })) return size;
  }
  return workers;
}

Fit more_workers(const Wishes& wishes) {
  const Options& options = wishes.options;
  int64_t workers = options.integer("workers");
  std::string reason;
  if (wishes.ranks > workers) {
    workers = wishes.ranks;
    reason = "enough for the ranks";
  }
  const auto need = [&](int64_t least, const char* option) {
    if (least <= workers) return;
    workers = least;
    reason = "enough for " + option_text(options, option);
  };
  const int64_t degree = number_behind("random_regular:", wishes.whole_graph());
  if (degree >= workers) need(2 * degree, "topology");  // degree + 1 would give the complete graph
  need(number_behind("hub:", options.text("mean-route")) + 1, "mean-route");
  need(busy_workers(options), "algorithm");
  if (wishes.is_file("absence")) need(workers_in_absence_file(wishes), "absence");
  const int64_t classes_each = number_behind("classes:", options.text("skew"));
  if (classes_each > 0 && !wishes.has_task()) need(ceil_div(dataset_info(wishes).classes, classes_each), "skew");
  if (reason.empty()) return {};
  return fitting_count(next_size_of_graph(wishes, workers, 1), reason);
}

Fit fewer_workers(const Wishes& wishes) {
  const Options& options = wishes.options;
  if (number_behind("random_regular:", wishes.whole_graph()) == 1) return fitting_count(2, "the size of the graph");
  int64_t workers = options.integer("workers");
  std::string reason;
  const auto allow = [&](int64_t most, const char* what) {
    if (most < 1 || most >= workers) return;
    workers = most;
    reason = fmt::format("at most one for each {}", what);
  };
  if (wishes.is_file("network")) allow(sites_that_cannot_be_shared(wishes, static_cast<int>(workers)), "site");
  if (options.text("skew") == "label-mod") allow(dataset_info(wishes).classes, "class");
  if (options.text("skew") == "groups" && !wishes.has_task()) allow(dataset_info(wishes).groups, "group");
  const bool has_samples = !wishes.has_task() && is_accepted([&] { dataset_info(wishes); });
  if (has_samples) allow(samples_for_training(wishes), "sample");
  if (reason.empty()) return {};
  return fitting_count(next_size_of_graph(wishes, workers, -1), reason);
}

Fit fit_workers(const Wishes& wishes) {
  if (const Fit exact = exact_workers(wishes)) return exact;
  if (const Fit more = more_workers(wishes)) return more;
  return fewer_workers(wishes);
}

// --- Algorithm, graph and batch ---

bool runs_on_graph(const std::string& algorithm, const Wishes& wishes) {
  return is_accepted(
      [&] { find_algorithm(algorithm).entry.runs_on(graph_of(wishes, wishes.options.integer("workers"))); });
}

std::string algorithm_for_codec(const codec::Choice& codec, const Wishes& wishes) {
  const bool suits_gossip = codec.warning().empty() && codec.parameters().word("feedback") != "on";
  if (suits_gossip) return "choco";
  if (wishes.options.text("topology") == "star") return "central_sgd";
  if (!wishes.named.contains("topology") || runs_on_graph("all_reduce_sgd", wishes)) return "all_reduce_sgd";
  if (runs_on_graph("central_sgd", wishes)) return "central_sgd";
  return "choco";  // no other algorithm compresses on every graph
}

Fit fit_algorithm(const Wishes& wishes) {
  const Options& options = wishes.options;
  if (options.text("topology") == "none") return {{"no_communication", "because the workers have no links"}};
  for (const char* name : {"all-reduce", "mean-route"})
    if (!options.is_default(name)) return {{"all_reduce_sgd", "for " + option_text(options, name)}};
  const codec::Choice codec(options.text("codec"));
  if (!codec.is_none() && !codec.is_low_precision())
    return {{algorithm_for_codec(codec, wishes), "which supports " + option_text(options, "codec")}};
  if (wishes.is_file("topology") && !graph_of(wishes, options.integer("workers")).has_weights())
    return {{"sgp", "because this graph has no mixing weights"}};
  return {};
}

Fit fit_topology(const Wishes& wishes) {
  const Options& options = wishes.options;
  const AlgorithmEntry& algorithm = find_algorithm(options.text("algorithm")).entry;
  // For trees, the normal form takes the ring's spanning tree.
  const bool runs_on_ring = algorithm.runs_on == trees || runs_on_graph(options.text("algorithm"), wishes);
  if (!runs_on_ring) return {{algorithm.own_topology, "the graph of " + algorithm.name}};
  if (is_collaboration(options) && options.integer("workers") > 3)
    return {{"star", "because worker 0 aligns the data of all"}};
  return {};
}

/// Returns how many workers draw a batch in the first step, or 0 if only the run can tell.
int64_t workers_in_first_step(const Settings& settings) {
  if (settings.hyper.has_partial_rounds) {
    const Parameters& rounds = settings.hyper.algorithm;
    if (settings.hyper.absence.any() || rounds.count("epochs") > 0) return 0;
    return wanted_members(rounds.number("fraction"), settings.workers);
  }
  if (const int64_t busy = busy_workers(settings.options); busy > 0) return busy;
  if (!settings.hyper.absence.any()) return settings.workers;
  int64_t present = 0;
  for (int i = 0; i < settings.workers; ++i)
    if (!settings.hyper.absence.is_absent(i, 0)) ++present;
  return present;
}

/// A partition file may omit or repeat samples. It is taken to lose its proportion of those that are held out.
int64_t samples_per_epoch(const Wishes& wishes) {
  partitions::Partition shards;
  const auto read_shards = [&] { shards = partitions::read_partition_file(wishes.path("skew")).partition; };
  const int64_t samples = samples_for_training(wishes);
  if (samples < 1 || !wishes.is_file("skew") || !is_accepted(read_shards)) return samples;
  return partitions::total_shard_size(shards) * samples / dataset_info(wishes).samples;
}

/// A step may draw the training set at most once, and the run's length must round to at least one step.
Fit fit_batch(const Wishes& wishes) {
  if (wishes.has_task()) return {};
  const Options& options = wishes.options;
  const auto in_data = static_cast<double>(samples_per_epoch(wishes));
  const Duration epochs = parse_duration(options.text("epochs"), "--epochs");
  const double in_run = epochs.is_steps ? in_data : epochs.count * in_data;
  const double max_workers = std::min(in_data, 2 * in_run) / options.number("batch");
  if (options.number("workers") <= max_workers) return {};
  const Settings settings = check_options(options, wishes.data);
  const auto drawing = static_cast<double>(workers_in_first_step(settings));
  const bool rounds_to_a_step = epochs.is_steps || drawing * options.number("batch") <= 2 * in_run;
  if (settings.hyper.has_partial_rounds && rounds_to_a_step) return {};  // such rounds may repeat samples
  if (drawing == 0 || drawing <= max_workers) return {};
  const double shared = std::min(in_data, in_run);
  const int64_t batch = std::max<int64_t>(1, static_cast<int64_t>(shared / drawing));
  return fitting_count(batch, fmt::format("because {:.0f} workers share {:.0f} samples", drawing, shared));
}

// --- Parameters within a value, such as `every` in "diloco:every=5" ---

bool names_parameter(const std::string& value, const std::string& name) {
  return value.find(":" + name + "=") != value.npos || value.find("," + name + "=") != value.npos;
}

std::string with_parameter(const std::string& value, const std::string& assignment) {
  return value + (split_argument(value).has_argument ? "," : ":") + assignment;
}

/// The fragments must divide `every`, and lie more than `delay` steps apart.
Fit fit_fragments(const Wishes& wishes) {
  std::string value = wishes.options.text("algorithm");
  const Parameters given = find_algorithm(value).parameters;
  if (!given.has("fragments")) return {};
  int64_t every = given.count("every"), fragments = given.count("fragments"), delay = given.count("delay");
  if (std::max(fragments, delay) > 1'000'000'000) return {};  // their product might overflow
  const auto fits = [&] { return every % fragments == 0 && delay < every / fragments; };
  if (!names_parameter(value, "every")) every = fragments * std::max(ceil_div(every, fragments), delay + 1);
  if (!names_parameter(value, "fragments"))
    while (fragments > 1 && !fits()) --fragments;
  if (!names_parameter(value, "delay") && !fits()) delay = 0;
  if (!fits()) return {};
  for (const auto& [name, count] : {std::pair{"every", every}, {"fragments", fragments}, {"delay", delay}})
    if (count != given.count(name)) value = with_parameter(value, fmt::format("{}={}", name, count));
  return {{value, "so that the fragments can take turns"}};
}

Fit fit_estimate(const Wishes& wishes) {
  const Options& options = wishes.options;
  const std::string& value = options.text("codec");
  const codec::Choice codec(value);
  if (!codec.parameters().has("estimate") || names_parameter(value, "estimate")) return {};
  const std::string warning = check_codec_of(find_algorithm(options.text("algorithm")).entry, codec);
  if (warning.empty() || options.flag("as-published")) return {};
  return {{with_parameter(value, "estimate=contractive"), "because error feedback can diverge otherwise"}};
}

Fit fit_heterogeneity(const Wishes& wishes) {
  const Options& options = wishes.options;
  const bool is_implied = options.text("model") == "quadratics" && options.is_default("dataset");
  const std::string value = is_implied ? "quadratics" : options.text("dataset");
  if (split_argument(value).name != "quadratics" || names_parameter(value, "zeta2")) return {};
  if (options.integer("workers") != 1) return {};
  return {{with_parameter(value, "zeta2=0"), "because there is only one worker"}};
}

// --- Methods from the literature ---

const Alias* find_method(const std::string& name) {
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const Alias& alias : entry.known_as)
      if (bare_name(alias.name) == bare_name(name)) return &alias;
  return nullptr;
}

/// Sets the options that give a method from the literature, and counts them as named.
/// Does nothing, and returns false, if the user has named one of them with another value.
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
  Fit (*fit)(const Wishes& wishes);
  bool only_adds_parameters = false;  // so it also applies to an option that is named
};
constexpr bool kAddsParameters = true;
// A rule sees what those before it have chosen.
constexpr FittingRule kFittingRules[] = {
    {"device", fit_device},
    {"dataset", fit_dataset},
    {"model", fit_model},
    {"norm", fit_norm},
    {"pixels", fit_pixels},
    {"workers", fit_workers},
    {"dataset", fit_heterogeneity, kAddsParameters},
    {"algorithm", fit_algorithm},
    {"algorithm", fit_fragments, kAddsParameters},
    {"codec", fit_estimate, kAddsParameters},
    {"topology", fit_topology},
    {"batch", fit_batch},
};

}  // namespace

std::vector<std::string> fit_defaults(Options& options, std::set<std::string> named, const std::string& data,
                                      int ranks) {
  std::vector<std::string> sentences;
  const Alias* method = find_method(options.text("algorithm"));
  if (method && choose_method(*method, options, named))
    sentences.push_back(fmt::format("Chosen for {}: {}.", method->name, method->advice()));
  for (const auto& [option, fit, only_adds_parameters] : kFittingRules) {
    if (named.contains(option) && !only_adds_parameters) continue;
    try {
      const Fit chosen = fit({options, named, data, ranks});
      if (!chosen || chosen->value == options.text(option)) continue;
      options.set(option, chosen->value);
      sentences.push_back(fmt::format("Chosen: {}, {}.", option_text(options, option), chosen->reason));
    } catch (const Error&) {
      // The default stays. A fault in the options comes up again later, when all ranks can agree on it.
    }
  }
  return sentences;
}

}  // namespace skewbench::train
