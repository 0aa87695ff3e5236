#include "bench/train/parsing/checks.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <limits>

#include "base/error.h"
#include "base/names.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/tasks/make_task.h"
#include "comm/codec/codec.h"
#include "partitions/datasets/dataset_name.h"

namespace skewbench::train {
namespace {

// --- Options before normalisation ---

void check_choice(const Options& options, const std::string& name, const std::vector<std::string>& known) {
  if (!std::ranges::contains(known, options.text(name))) fail_unknown("--" + name, options.text(name), known);
}

void check_named(const char* kind, const std::string& name, const std::vector<Named>& table) {
  std::vector<std::string> known;
  for (const Named& entry : table) known.push_back(split_argument(entry.name).name);
  if (!std::ranges::contains(known, split_argument(name).name)) fail_unknown(kind, name, known);
}

void check_names(const Options& options) {
  for (const char* name : {"dataset", "skew", "init"})
    if (!options.text(name).starts_with("file:")) require_no_slash(name, options.text(name));
  if (!parse_python_file(options.text("model"))) check_named("model", options.text("model"), list_all_models());
  check_named("dataset", partitions::without_dataset_checksum(options.text("dataset")), list_all_datasets());
  check_named("mixing weights", options.text("weights"), topology::list_weights());
  partitions::check_partition_spec(options.text("skew"));
  check_choice(options, "shard-order", {"sequential", "random"});
  check_choice(options, "class-split", {"exact", "fitted"});
  check_choice(options, "last-round", {"average", "open"});
  check_choice(options, "stop-on", {"full", "subset"});
  check_choice(options, "optimizer", {"sgd", "adam", "adamw"});
  check_choice(options, "momentum-kind", {"nesterov", "heavy_ball"});
  check_choice(options, "device", {"host", "cuda", "cpu", "gpu"});  // the last two are only for the message
  check_choice(options, "precision", {"fp32", "3xtf32", "tf32"});
  if (!options.text("init").starts_with("file:"))
    check_choice(options, "init", {"published", "fan-in", "pytorch", "file:PATH"});
  check_choice(options, "pixels", {"standard", "-1..1", "0..1", "0..255-mean", "relaysum", "imagenet"});
  check_choice(options, "running-stats", {"local", "mixed", "sparse", "frozen"});
  check_choice(options, "eval-point", {"after_mixing", "before_mixing"});
  check_choice(options, "all-reduce", {"fixed_order", "library"});
}

void check_count(const Options& options, const std::string& name, int64_t maximum) {
  const int64_t value = options.integer(name);
  REQUIRE(value >= 1 && value <= maximum, "--{} must be from 1 to {}, not {}", name, maximum, value);
}

void check_ranges(const Options& options) {
  check_count(options, "workers", topology::kMaxWorkers);
  check_count(options, "batch", 1 << 20);
  check_count(options, "eval-samples", int64_t{1} << 40);
  check_count(options, "eval-workers", std::numeric_limits<int>::max());
  if (options.integer("eval-gossip") != 0) check_count(options, "eval-gossip", 1'000'000);
  for (const char* name : {"seed", "eval-full", "holdout"})
    REQUIRE(options.integer(name) >= 0, "--{} must be at least 0, not {}", name, options.text(name));
  for (const char* name : {"momentum", "drop"})
    REQUIRE(options.number(name) >= 0 && options.number(name) < 1, "--{} must be in [0, 1), not {}", name,
            options.text(name));
  REQUIRE(options.number("weight-decay") >= 0, "--weight-decay must be at least 0, not {}",
          options.text("weight-decay"));
  REQUIRE(options.text("clip-norm") == "none" || options.number("clip-norm") > 0,
          "--clip-norm must be positive or none, not {}", options.text("clip-norm"));
}

/// Rejects the options that a PyTorch task defines itself.
void check_task(const PythonFile& task, const Options& options) {
  const std::string dataset = split_argument(options.text("dataset")).name;
  const auto require = [&](bool is_valid, const char* name, const char* reason) {
    REQUIRE(is_valid, "--{} {} does not apply to --task {}, {}", name, options.text(name), task.file, reason);
  };
  require(options.text("norm") == kOwn, "norm", "which defines its own layers");
  require(options.is_default("init") || options.text("init").starts_with("file:"), "init",
          "which initialises its own parameters");
  require(options.is_default("kernels"), "kernels", "which uses PyTorch's kernels");
  require(options.text("running-stats") != "frozen", "running-stats", "whose module decides how it normalises");
  require(options.text("running-stats") != "sparse", "running-stats", "whose module sets the weight of a batch");
  require(options.is_default("pixels") || dataset != kOwn, "pixels", "which has no --dataset");
  require(dataset != "quadratics" && dataset != "pca" && dataset != "collaboration", "dataset",
          "which can only be given images");
  const ChosenAlgorithm algorithm = find_algorithm(options.text("algorithm"));
  const char* const sharing = algorithm.entry.shares_samples;
  require(!algorithm.entry.sends_samples && !(sharing && algorithm.parameters.number(sharing) > 0), "algorithm",
          "whose samples and activations cannot be sent");
}

// --- Combinations ---

/// Lists the algorithms whose entry sets this field, separated by commas.
template <class Field>
std::string algorithms_with(Field AlgorithmEntry::* field) {
  std::vector<std::string> names;
  for (const AlgorithmEntry& entry : algorithm_table())
    if (entry.*field) names.push_back(entry.name);
  return fmt::format("{}", fmt::join(names, ", "));
}

void check_model_and_dataset(const Settings& settings) {
  const Options& options = settings.options;
  const std::string dataset = split_argument(options.text("dataset")).name;
  const bool is_pca = options.text("model") == "pca";
  const bool has_functions = dataset == "quadratics" || (settings.is_quadratics && dataset == "file");
  REQUIRE(settings.is_quadratics == has_functions,
          "--model {} does not match --dataset {}: quadratics must be both or neither", options.text("model"),
          options.text("dataset"));
  REQUIRE(is_pca == (dataset == "pca"), "--model {} does not match --dataset {}: pca must be both or neither",
          options.text("model"), options.text("dataset"));
  if (options.text("dataset") == kOwn) {
    const std::string option = option_that_needs_images(settings);
    REQUIRE(option.empty(), "{} needs the suite's images, but --task {} has no --dataset", option, settings.task->file);
  }
}

/// Throws if an option has a value that the algorithm's registration rejects.
void check_rejections(const Options& options, const ChosenAlgorithm& algorithm) {
  REQUIRE(options.text("running-stats") != "sparse" || algorithm.entry.sparsifies_statistics,
          "--running-stats sparse needs one of {}, not {}", algorithms_with(&AlgorithmEntry::sparsifies_statistics),
          algorithm.entry.name);
  for (const AlgorithmEntry* entry : {&algorithm.entry, algorithm.wrapped}) {
    if (!entry) continue;
    for (const Rejection& rejection : entry->rejects) {
      const std::string name = rejection.option.substr(0, rejection.option.find('=')), value = options.text(name);
      const std::string reason = options.is_default(name) ? "" : reason_to_reject(algorithm, name, value);
      REQUIRE(reason.empty(), "{} does not support --{} {}: {}", algorithm.parameters.canonical_name(), name, value,
              reason);
    }
  }
}

/// Returns a warning if training may diverge with the codec.
std::string check_codec(const Settings& settings, const AlgorithmEntry& algorithm) {
  const std::string warning = check_codec_support(algorithm, settings.hyper.codec);
  REQUIRE(warning.empty() || settings.options.flag("as-published"), "{}. Pass --as-published to run it anyway",
          warning);
  if (settings.hyper.codec.needs_differences() && !allows_differences(settings.topology, settings.hyper)) {
    const char* const option = settings.hyper.absence.any() ? "absence" : "topology";
    fail("--codec {} sends differences, so it needs fixed neighbours, but they change with --{} {}; use int8",
         settings.options.text("codec"), option, settings.options.text(option));
  }
  return warning;
}

/// Returns a warning if training may diverge with the mixing weights.
std::string check_graph(const Settings& settings, const ChosenAlgorithm& algorithm) {
  const Options& options = settings.options;
  REQUIRE(options.is_default("weights") || !algorithm.entry.has_own_weights,
          "--weights {}: {} does not use the topology's mixing weights", options.text("weights"), algorithm.entry.name);
  if (settings.located.at("topology").empty()) return "";  // its file is only named
  return check_topology_support(algorithm, settings.topology);
}

void check_groups(const Settings& settings, const ChosenAlgorithm& algorithm) {
  if (group_size_of(algorithm.parameters) == 1) return;
  const Options& options = settings.options;
  REQUIRE(options.text("absence") == "none", "{} needs all workers in every round, so omit its group or --absence",
          algorithm.parameters.canonical_name());
  REQUIRE(split_argument(options.text("dataset")).name != "collaboration",
          "--dataset {} needs an edge between worker 0 and every other worker, so omit the group of {}",
          options.text("dataset"), algorithm.parameters.canonical_name());
}

void check_device(const Settings& settings) {
  if (!settings.on_device) return;
  REQUIRE(!settings.algorithm_file, "--device cuda: an algorithm in Python runs on the host only");
  REQUIRE(!settings.is_quadratics, "--device cuda computes in float32; quadratics are in double and stay on the host");
}

/// Throws if the run's products would not have the precision of --precision.
void check_precision(const Settings& settings) {
  const Options& options = settings.options;
  const std::string &precision = options.text("precision"), &kernels = options.text("kernels");
  if (precision == "fp32") return;
  REQUIRE(settings.on_device, "--precision {} requires --device cuda; the host supports fp32", precision);
  REQUIRE(settings.has_images, "--precision {} applies to layers; {} has none", precision, options.text("model"));
  REQUIRE(kernels != "ref", "--precision {} does not apply to --kernels ref, which computes on the host", precision);
  REQUIRE(precision == "tf32" || !(settings.task || settings.kernels.vendor),
          "--precision {} is not available in {}; use fp32 or tf32", precision, settings.task ? "PyTorch" : "cuDNN");
  for (const auto& pinned : settings.kernels.names) {
    const std::vector<std::string>& variants = device::operations().at(pinned.first).names;
    REQUIRE(!std::ranges::contains(variants, precision),
            "--precision {} and --kernels {} both choose the version of {}", precision, kernels, pinned.first);
  }
}

/// Rejects the options that need images or layers.
void check_without_images(const Settings& settings, const AlgorithmEntry& algorithm) {
  const Options& options = settings.options;
  const std::string& model = options.text("model");
  REQUIRE(options.text("init") != "pytorch", "--init pytorch initialises layers; {} has none", model);
  REQUIRE(options.text("norm") == "none", "--norm {} normalises layers; {} has none", options.text("norm"), model);
  REQUIRE(options.text("pixels") == "standard", "--pixels {} scales images; {} has none", options.text("pixels"),
          model);
  REQUIRE(!algorithm.sends_samples, "{} works on images; {} has none", algorithm.name, model);
  REQUIRE(!settings.augmentation.any(), "--augment {} changes images; {} has none", options.text("augment"), model);
  REQUIRE(options.text("skew") == "iid", "--skew {} splits images; {} has none", options.text("skew"), model);
}

void check_quadratics(const Settings& settings) {
  const Options& options = settings.options;
  REQUIRE(options.is_default("shard-order"), "quadratics are not split into shards, so omit --shard-order {}",
          options.text("shard-order"));
  REQUIRE(options.is_default("batch"), "each worker of quadratics has one function, so omit --batch {}",
          options.text("batch"));
  REQUIRE(options.is_default("eval-samples") || options.integer("eval-samples") >= settings.workers,
          "quadratics are evaluated on all {} functions, so omit --eval-samples {}", settings.workers,
          options.text("eval-samples"));
  REQUIRE(settings.holdout == 0, "--holdout {} takes samples from training; every function of quadratics is needed",
          settings.holdout);
}

/// Throws where neither groups nor labels can assign test samples to workers.
void check_own_test_samples(const Options& options, const Settings& settings) {
  const std::string &skew = options.text("skew"), &dataset = options.text("dataset");
  REQUIRE(settings.has_images, "--eval-own assigns test samples by group or label; {} has neither",
          options.text("model"));
  REQUIRE(!skew.starts_with("similar"),
          "--eval-own adds nothing to --skew {}, which scores each worker on its own samples", skew);
  REQUIRE(!dataset.starts_with("collaboration"),
          "--eval-own adds nothing to --dataset {}, which scores each worker on its own samples", dataset);
  REQUIRE(!partitions::FeatureSkew(skew, settings.workers, 0).any(),
          "--eval-own does not apply to --skew {}, which changes no test image", skew);
}

void check_gossip_after_training(const Settings& settings, const AlgorithmEntry& algorithm) {
  const Options& options = settings.options;
  REQUIRE(settings.has_images, "--eval-gossip {} records an accuracy; {} has none", settings.eval_gossip,
          options.text("model"));
  REQUIRE(algorithm.runs_on != no_edges, "--eval-gossip {} needs links; {} has none", settings.eval_gossip,
          algorithm.name);
  REQUIRE(settings.topology.has_weights(), "--eval-gossip {} needs mixing weights; {} has none", settings.eval_gossip,
          options.text("topology"));
  const int64_t edges = settings.topology.graph(0).edge_count();
  REQUIRE(edges <= topology::kMaxEdges, "--eval-gossip {} needs a graph of at most {} edges; {} of {} workers has {}",
          settings.eval_gossip, topology::kMaxEdges, options.text("topology"), settings.workers, edges);
}

void check_evaluation(const Settings& settings, const AlgorithmEntry& algorithm) {
  const Options& options = settings.options;
  REQUIRE(!settings.eval_seconds || settings.eval_full <= 1,
          "--eval-full {} needs to know the last evaluations in advance, which --eval-every {} does not; use 0 or 1",
          settings.eval_full, options.text("eval-every"));
  REQUIRE(options.text("eval-point") != "before_mixing" || algorithm.before_mixing,
          "--eval-point before_mixing: {} keeps no model between a local step and mixing; {} do", algorithm.name,
          algorithms_with(&AlgorithmEntry::before_mixing));
  if (settings.eval_gossip > 0) check_gossip_after_training(settings, algorithm);
  if (settings.eval_own) check_own_test_samples(options, settings);
  REQUIRE(!settings.stop_at_loss || *settings.stop_at_loss > 0, "--stop-at must be positive, not {}",
          options.text("stop-at"));
  REQUIRE(options.is_default("stop-at") || settings.eval_gossip == 0,
          "--eval-gossip {} needs to know the last step in advance, which --stop-at {} does not", settings.eval_gossip,
          options.text("stop-at"));
}

void check_message_loss(const Settings& settings, const ChosenAlgorithm& algorithm) {
  const Options& options = settings.options;
  REQUIRE(settings.drop == 0 || algorithm.entry.tolerates_message_loss,
          "--drop {}: {} has no rule for lost messages; these algorithms have one: {}", options.text("drop"),
          algorithm.entry.name, algorithms_with(&AlgorithmEntry::tolerates_message_loss));
  REQUIRE(settings.drop == 0 || settings.hyper.codec.is_none(),
          "--drop {}: --codec {} has no rule for lost messages; omit one of the two", options.text("drop"),
          options.text("codec"));
}

/// Whether every edge has its reverse, with the same mixing weight.
bool is_undirected(const topology::Topology& topology) {
  if (topology.name == "complete") return true;  // without building its edges
  if (!std::ranges::all_of(topology.graphs, &topology::Graph::is_symmetric)) return false;
  if (!topology.has_weights()) return true;
  for (int phase = 0; phase < topology.period; ++phase)
    for (int lane = 0; lane < topology.lanes; ++lane)
      if (!topology::has_symmetric_weights(topology.mixing(phase, lane))) return false;
  return true;
}

/// Checks partial participation: --absence, and the `fraction` of a federated algorithm.
void check_participation(const Settings& settings, const ChosenAlgorithm& algorithm) {
  const std::string& absence = settings.options.text("absence");
  const bool samples = algorithm.parameters.has("fraction") && algorithm.parameters.number("fraction") < 1;
  REQUIRE(!samples || !algorithm.wrapped, "{} probes all workers, so omit fraction from {}", algorithm.entry.name,
          algorithm.parameters.canonical_name());
  REQUIRE(!settings.hyper.partial_participation || settings.options.text("all-reduce") != "library",
          "--all-reduce library needs all workers in every round, so omit {}", samples ? "fraction" : "--absence");
  REQUIRE(!settings.hyper.partial_participation || settings.hyper.codec.group_size() == 1,
          "--codec {} needs all workers in every round, so omit its group or {}", settings.options.text("codec"),
          samples ? "fraction" : "--absence");
  if (absence == "none") return;
  REQUIRE(algorithm.entry.tolerates_absence,
          "--absence {}: {} has no rule for absent workers; these algorithms have one: {}", absence,
          algorithm.entry.name, algorithms_with(&AlgorithmEntry::tolerates_absence));
  REQUIRE(is_undirected(settings.topology),
          "--absence {} keeps the mean model only on undirected graphs with symmetric weights, which {} is not",
          absence, settings.topology.name);
}

void check_mean_route(const Settings& settings, const ChosenAlgorithm& algorithm) {
  const Options& options = settings.options;
  REQUIRE(options.is_default("mean-route") || uses_all_reduce(settings),
          "--mean-route {} has no effect on {}{}; it is for --algorithm {}", options.text("mean-route"),
          algorithm.entry.name, settings.hyper.codec.is_none() ? "" : " with a codec",
          algorithms_with(&AlgorithmEntry::uses_all_reduce));
  REQUIRE(!settings.hyper.partial_participation || settings.speeds.route.kind == topology::Route::Kind::hub,
          "--mean-route {} needs all workers in every round; partial participation uses a hub",
          options.text("mean-route"));
  const bool is_encoded = settings.hyper.codec.is_low_precision() && uses_all_reduce(settings);
  REQUIRE(!is_encoded || settings.hyper.partial_participation ||
              settings.speeds.route.kind == topology::Route::Kind::direct,
          "--mean-route {}: an all-reduce with --codec {} always takes the direct route", options.text("mean-route"),
          options.text("codec"));
}

void check_network(const Options& options) {
  const std::string& name = options.text("network");
  if (name == "none") return;
  for (const char* option : {"latency", "bandwidth"})
    REQUIRE(options.is_default(option), "--{} {} does not apply to --network {}, which has its own", option,
            options.text(option), name);
}

/// Returns a warning if the result depends on the rank count.
std::string check_all_reduce(const Options& options, const ChosenAlgorithm& algorithm) {
  if (options.text("all-reduce") != "library") return "";
  const AlgorithmEntry& averaging = algorithm.wrapped ? *algorithm.wrapped : algorithm.entry;
  REQUIRE(averaging.uses_all_reduce, "--all-reduce library: {} does not average by all-reduce; {} do", averaging.name,
          algorithms_with(&AlgorithmEntry::uses_all_reduce));
  REQUIRE(options.text("codec") == "none", "--all-reduce library cannot sum the messages of --codec {}",
          options.text("codec"));
  return "--all-reduce library is not bit-identical across rank counts";
}

}  // namespace

std::string message_size_warning(const Settings& settings, const Layout& layout, int64_t exchanged) {
  const codec::Choice& choice = settings.hyper.codec;
  if (choice.is_none() || choice.is_low_precision() || settings.workers == 1) return "";
  const auto words = [&](const codec::Choice& format) {
    return static_cast<double>(codec::Codec<float>(format, layout, exchanged, Memory(), /*seed=*/0).words());
  };
  double ratio = words(choice) / words(codec::Choice("none"));
  // n - 1 messages take the place of 2 (n - 1) / n vectors.
  const bool is_gathered = find_algorithm(settings.options.text("algorithm")).entry.uses_all_reduce;
  if (is_gathered) ratio = settings.workers * words(choice) / (2 * static_cast<double>(exchanged));
  if (ratio <= 1) return "";
  return fmt::format("--codec {} sends {:.2f} times the bytes of float32{}; bf16 and int8 send fewer",
                     choice.canonical_name(), ratio,
                     is_gathered ? ", because each worker sends its message to all others" : "");
}

void check_raw_options(const Options& options, const std::string& data) {
  const std::optional<PythonFile> task = parse_python_file(options.text("model"));
  REQUIRE(task || options.text("dataset") != kOwn, "--dataset {} requires --task", kOwn);
  if (task) check_task(*task, options);
  REQUIRE(!std::filesystem::is_regular_file(data),
          "--data {} is a file, not a folder; pass a file to its option as file:PATH", data);
  check_names(options);
  check_ranges(options);
  REQUIRE(options.text("optimizer") == "sgd" || options.is_default("momentum-kind"),
          "--momentum-kind {} requires --optimizer sgd", options.text("momentum-kind"));
}

std::string check_combinations(const Settings& settings) {
  const Options& options = settings.options;
  const ChosenAlgorithm algorithm = find_algorithm(options.text("algorithm"));
  check_model_and_dataset(settings);
  check_rejections(options, algorithm);
  const std::string codec_warning = check_codec(settings, algorithm.entry);
  const std::string graph_warning = check_graph(settings, algorithm);
  check_groups(settings, algorithm);
  check_device(settings);
  check_precision(settings);
  exchange::require_transport(options.text("exchange"), settings.on_device);
  if (!settings.has_images) check_without_images(settings, algorithm.entry);
  if (settings.is_quadratics) check_quadratics(settings);
  check_evaluation(settings, algorithm.entry);
  check_message_loss(settings, algorithm);
  check_participation(settings, algorithm);
  check_mean_route(settings, algorithm);
  check_network(options);
  const std::string all_reduce_warning = check_all_reduce(options, algorithm);
  const std::string sites_warning = topology::unused_sites_warning(settings.located.at("network"), settings.workers);

  std::vector<std::string> warnings = {graph_warning, codec_warning, all_reduce_warning, sites_warning};
  std::erase(warnings, "");
  return fmt::format("{}", fmt::join(warnings, "; "));
}

}  // namespace skewbench::train
