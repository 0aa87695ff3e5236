#include "bench/train/settings/settings.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <limits>
#include <sstream>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/models.h"
#include "bench/train/settings/case_string.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/tasks/pca.h"
#include "bench/train/tasks/quadratics.h"
#include "comm/topology/families.h"
#include "kernels/base/error.h"
#include "kernels/base/names.h"
#include "partitions/value_name.h"

namespace skewbench::train {

namespace {

int64_t positive(const Options& options, const std::string& name, int64_t most) {
  const int64_t value = options.integer(name);
  REQUIRE(value >= 1 && value <= most, "--{} must be from 1 to {}, not {}", name, most, value);
  return value;
}

Duration positive_duration(const Options& options, const std::string& name) {
  const Duration value = parse_duration(options.text(name), "--" + name);
  const double most = value.is_steps ? 1e9 : 1e6;
  REQUIRE(value.count > 0 && value.count <= most, "--{} must be positive and at most {}, not {}", name, most,
          options.text(name));
  return value;
}

void one_of(const Options& options, const std::string& name, const std::vector<std::string>& known) {
  if (std::find(known.begin(), known.end(), options.text(name)) == known.end())
    fail_unknown("--" + name, options.text(name), known);
}

void check_named(const char* kind, const std::string& name, const std::vector<Named>& table) {
  std::vector<std::string> known;
  for (const Named& entry : table) known.push_back(split_argument(entry.name).name);
  if (std::find(known.begin(), known.end(), split_argument(name).name) == known.end()) fail_unknown(kind, name, known);
}

/// "group:8" has the groups behind the name; the other names are the network's.
std::string parse_norm_option(const std::string& text, int64_t& groups) {
  const auto [name, argument, has_argument] = split_argument(text);
  if (!has_argument) return find_norm(name).name;
  REQUIRE(name == "group", "--norm {}: only group takes a number", text);
  groups = parse_integer(argument, "the groups of --norm");
  REQUIRE(groups >= 1, "the groups of --norm must be at least 1, not {}", groups);
  return name;
}

/// "group_norm=two_pass" -> group_norm_forward and group_norm_backward.
void pin(const std::string& wanted, device::Choice& choice) {
  const auto equals = wanted.find('=');
  REQUIRE(equals != std::string::npos && equals > 0, "--kernels hand: '{}' does not have the form OPERATION=VERSION",
          wanted);
  const std::string name = wanted.substr(0, equals), idea = wanted.substr(equals + 1);
  std::vector<std::string> known;
  bool is_known = false;
  for (const auto& [full_name, operation] : device::operations()) {
    known.push_back(full_name);
    if (full_name != name && !full_name.starts_with(name + "_")) continue;
    is_known = true;
    if (std::find(operation.ideas.begin(), operation.ideas.end(), idea) == operation.ideas.end())
      fail_unknown("version of " + full_name, idea, operation.ideas);
    REQUIRE(choice.ideas.emplace(full_name, idea).second, "--kernels names {} twice", full_name);
  }
  if (!is_known) fail_unknown("operation of --kernels", name, known);
}

/// Parses "auto", "ref", and on a device "hand", "vendor" or "hand:conv2d_forward=register_tiles,group_norm=two_pass". A key is an
/// operation, or a prefix that selects several. Throws for unknown operations and versions, and lists the known ones.
device::Choice parse_kernels(const std::string& text, bool on_device) {
  const auto [name, versions, has_versions] = split_argument(text);
  const std::vector<std::string> of_host = {"auto", "ref"}, of_device = {"auto", "ref", "hand", "vendor"};
  if (std::find(of_device.begin(), of_device.end(), name) == of_device.end())
    fail_unknown("--kernels", name, on_device ? of_device : of_host);
  REQUIRE(on_device || std::find(of_host.begin(), of_host.end(), name) != of_host.end(),
          "--kernels {} requires --device cuda; the host supports auto and ref", name);
  REQUIRE(!has_versions || name == "hand", "--kernels {}: only hand takes versions", text);
  device::Choice choice{.vendor = name == "vendor", .ideas = {}};
  std::stringstream parts(versions);
  for (std::string part; std::getline(parts, part, ',');) pin(part, choice);
  REQUIRE(!has_versions || !choice.ideas.empty(),
          "--kernels {}: the versions are missing; expected OPERATION=VERSION,...", text);
  return choice;
}

/// Returns --precision. Throws if the run's products would not have that precision.
std::string read_precision(const Settings& settings) {
  const Options& options = settings.options;
  one_of(options, "precision", {"fp32", "3xtf32", "tf32"});
  const std::string &precision = options.text("precision"), &kernels = options.text("kernels");
  if (precision == "fp32") return precision;
  REQUIRE(settings.on_device, "--precision {} requires --device cuda; the host supports fp32", precision);
  REQUIRE(settings.has_images, "--precision {} applies to layers; {} has none", precision, options.text("model"));
  REQUIRE(kernels != "ref", "--precision {} does not apply to --kernels ref, which computes on the host", precision);
  REQUIRE(precision == "tf32" || !(settings.task || settings.kernels.vendor),
          "--precision {} is not available in {}; use fp32 or tf32", precision, settings.task ? "PyTorch" : "cuDNN");
  for (const auto& pinned : settings.kernels.ideas) {
    const std::vector<std::string>& ideas = device::operations().at(pinned.first).ideas;
    REQUIRE(std::find(ideas.begin(), ideas.end(), precision) == ideas.end(),
            "--precision {} and --kernels {} both choose the version of {}", precision, kernels, pinned.first);
  }
  return precision;
}

/// Lists the algorithms whose entry sets this field, separated by commas.
template <class Field>
std::string algorithms_with(Field AlgorithmEntry::* field) {
  std::vector<std::string> names;
  for (const AlgorithmEntry& entry : algorithm_table())
    if (entry.*field) names.push_back(entry.name);
  return fmt::format("{}", fmt::join(names, ", "));
}

/// Throws if an option has a value that the algorithm's registration rejects.
void check_rejections(const Options& options, const ChosenAlgorithm& algorithm) {
  const Options standard;
  for (const AlgorithmEntry* entry : {&algorithm.entry, algorithm.below}) {
    if (!entry) continue;
    for (const Rejection& rejection : entry->rejects) {
      const std::string name = rejection.option.substr(0, rejection.option.find('=')), value = options.text(name);
      const std::string reason = value == standard.text(name) ? "" : reason_to_reject(algorithm, name, value);
      REQUIRE(reason.empty(), "{} does not support --{} {}: {}", algorithm.parameters.spelling(), name, value, reason);
    }
  }
}

/// Returns whether --all-reduce is `library`. Throws if the run then has no all-reduce.
bool reduces_by_library(const Options& options, const ChosenAlgorithm& algorithm) {
  one_of(options, "all-reduce", {"fixed_order", "library"});
  if (options.text("all-reduce") != "library") return false;
  const AlgorithmEntry& averaging = algorithm.below ? *algorithm.below : algorithm.entry;
  REQUIRE(averaging.uses_all_reduce, "--all-reduce library: {} does not average by all-reduce; {} do", averaging.name,
          algorithms_with(&AlgorithmEntry::uses_all_reduce));
  REQUIRE(options.text("codec") == "none", "--all-reduce library cannot sum the messages of --codec {}",
          options.text("codec"));
  return true;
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

/// Checks and stores who takes part: --absence, and the `fraction` of a federated algorithm.
void read_participation(const ChosenAlgorithm& algorithm, Settings& settings) {
  const auto has_rounds = [](const AlgorithmEntry& entry) {
    return std::ranges::count(entry.parameters, "fraction", &Parameter::name) > 0;
  };
  const std::string &absence = settings.options.text("absence"), &located = settings.located.at("absence");
  const bool samples =
      has_rounds(algorithm.below ? *algorithm.below : algorithm.entry) && algorithm.parameters.number("fraction") < 1;
  REQUIRE(!samples || !algorithm.below, "{} probes all workers, so omit fraction from {}", algorithm.entry.name,
          algorithm.parameters.spelling());
  settings.hyper.has_partial_rounds = has_rounds(algorithm.entry) && (samples || absence != "none");
  REQUIRE(!settings.hyper.has_partial_rounds || settings.options.text("all-reduce") != "library",
          "--all-reduce library needs all workers in every round, so omit {}", samples ? "fraction" : "--absence");
  if (absence == "none") return;
  REQUIRE(algorithm.entry.tolerates_absence,
          "--absence {}: {} has no rule for absent workers; these algorithms have one: {}", absence,
          algorithm.entry.name, algorithms_with(&AlgorithmEntry::tolerates_absence));
  REQUIRE(is_undirected(settings.topology),
          "--absence {} keeps the mean model only on undirected graphs with symmetric weights, which {} is not",
          absence, settings.topology.name);
  if (!located.empty()) settings.hyper.absence = Absence(located, settings.workers, settings.hyper.seed);
}

/// Returns the machines and links of the virtual clock.
exchange::Speeds read_speeds(const Settings& settings, const ChosenAlgorithm& algorithm) {
  const Options &options = settings.options, standard;
  const auto spread = [&](const char* name, SpreadValues::Limits limits, Purpose purpose) {
    return SpreadValues(std::string("--") + name, options.text(name), limits, settings.workers, settings.hyper.seed,
                        purpose);
  };
  exchange::Speeds speeds;
  speeds.sample_time = spread("sample-time", {0, 1e6}, Purpose::sample_time);
  speeds.network = {spread("latency", {0, 1e6}, Purpose::latency), spread("bandwidth", {1, 1e15}, Purpose::bandwidth)};
  speeds.route = topology::parse_route(options.text("mean-route"), settings.workers);
  REQUIRE(options.text("mean-route") == standard.text("mean-route") || takes_exact_means(settings),
          "--mean-route {} has no effect on {}{}; it is for {}", options.text("mean-route"), algorithm.entry.name,
          settings.hyper.codec.is_none() ? "" : " with a codec", algorithms_with(&AlgorithmEntry::uses_all_reduce));
  if (settings.hyper.has_partial_rounds) {
    using Kind = topology::Route::Kind;
    REQUIRE(speeds.route.kind == Kind::fastest || speeds.route.kind == Kind::hub,
            "--mean-route {} needs all workers in every round; rounds of some go through a hub",
            options.text("mean-route"));
    speeds.route.kind = Kind::hub;
  }
  const std::string &name = options.text("network"), &located = settings.located.at("network");
  if (name == "none") return speeds;
  for (const char* option : {"latency", "bandwidth"})
    REQUIRE(options.text(option) == standard.text(option), "--{} {} does not apply to --network {}, which has its own",
            option, options.text(option), name);
  if (!located.empty()) speeds.network = topology::make_network(located, settings.workers);
  return speeds;
}

void add_warning(Settings& settings, const std::string& warning) {
  settings.warning += (settings.warning.empty() ? "" : "; ") + warning;
}

/// Throws where neither groups nor labels tell which test samples are like a worker's.
void check_own_test_samples(const Options& options, const Settings& settings) {
  const std::string &skew = options.text("skew"), &dataset = options.text("dataset");
  REQUIRE(settings.has_images, "--eval-own deals test samples by group or label; {} has neither",
          options.text("model"));
  REQUIRE(!skew.starts_with("similar"),
          "--eval-own adds nothing to --skew {}, which scores each worker on its own samples", skew);
  REQUIRE(!dataset.starts_with("collaboration"),
          "--eval-own adds nothing to --dataset {}, which scores each worker on its own samples", dataset);
  REQUIRE(!partitions::FeatureSkew(skew, settings.workers, 0).any(),
          "--eval-own does not apply to --skew {}, which changes no test image", skew);
}

/// Checks and stores the options that say when and how the models are evaluated.
void read_evaluation(const Options& options, const AlgorithmEntry& algorithm, Settings& settings) {
  if (const std::string& every = options.text("eval-every"); every.ends_with('s') && !every.ends_with("steps")) {
    settings.eval_seconds = parse_quantity(every, "--eval-every", std::array{Unit{"s", 1}});
    REQUIRE(*settings.eval_seconds > 0, "--eval-every must be positive, not {}", every);
    REQUIRE(options.integer("eval-full") <= 1,
            "--eval-full {} needs to know the last evaluations in advance, which --eval-every {} does not; use 0 or 1",
            options.text("eval-full"), every);
  } else {
    settings.eval_every = positive_duration(options, "eval-every");
  }
  settings.eval_samples = positive(options, "eval-samples", int64_t{1} << 40);
  if (settings.is_quadratics) {  // the known optimum is that of all functions together
    REQUIRE(settings.eval_samples >= settings.workers || options.text("eval-samples") == Options().text("eval-samples"),
            "quadratics are evaluated on all {} functions, so omit --eval-samples {}", settings.workers,
            settings.eval_samples);
    settings.eval_samples = std::max<int64_t>(settings.eval_samples, settings.workers);
  }
  settings.eval_full = options.integer("eval-full");
  REQUIRE(settings.eval_full >= 0, "--eval-full must be at least 0, not {}", settings.eval_full);
  settings.eval_workers = static_cast<int>(positive(options, "eval-workers", std::numeric_limits<int>::max()));
  one_of(options, "eval-point", {"after_mixing", "before_mixing"});
  if (options.text("eval-point") == "before_mixing") {
    REQUIRE(algorithm.before_mixing,
            "--eval-point before_mixing: {} keeps no model between a local step and mixing; {} do", algorithm.name,
            algorithms_with(&AlgorithmEntry::before_mixing));
    settings.evaluated = algorithm.before_mixing;
  }
  if (options.integer("eval-gossip") != 0) {
    settings.eval_gossip = positive(options, "eval-gossip", 1'000'000);
    REQUIRE(settings.has_images, "--eval-gossip {} records an accuracy; {} has none", settings.eval_gossip,
            options.text("model"));
    REQUIRE(algorithm.runs_on != no_edges, "--eval-gossip {} needs links; {} has none", settings.eval_gossip,
            algorithm.name);
    REQUIRE(settings.topology.has_weights(), "--eval-gossip {} needs mixing weights; {} has none", settings.eval_gossip,
            options.text("topology"));
    const int64_t edges = settings.topology.graph(0).edge_count();
    REQUIRE(edges <= topology::kMostEdges,
            "--eval-gossip {} needs a graph of at most {} edges; {} of {} workers has {}", settings.eval_gossip,
            topology::kMostEdges, options.text("topology"), settings.workers, edges);
  }
  settings.eval_own = options.flag("eval-own");
  if (settings.eval_own) check_own_test_samples(options, settings);
  if (const std::string& target = options.text("stop-at"); target != "none") {
    settings.stop_at = options.number("stop-at");
    REQUIRE(*settings.stop_at > 0, "--stop-at must be positive, not {}", target);
    REQUIRE(settings.is_quadratics, "--stop-at {} is for quadratics, whose optimum is known, not for {}", target,
            options.text("model"));
  }
}

/// Replaces the ring for algorithms that use only a part of it, and returns a sentence that says so. RelaySum runs on a spanning tree. That
/// of a ring is a chain; other graphs have several kinds, so there the user must choose.
std::string substitute_for_ring(const AlgorithmEntry& algorithm, Options& options) {
  if (options.text("topology") != "ring" || (algorithm.runs_on != trees && algorithm.runs_on != no_edges)) return "";
  options.set("topology", algorithm.runs_on == trees ? "chain" : "none");
  return fmt::format("Chosen: --topology {}, the part of the ring that {} uses.", options.text("topology"),
                     algorithm.name);
}

/// Makes `option` name a Python file by its content. Returns the name with the file's path.
PythonFile locate_python_file(PythonFile name, const char* option, Options& options, const std::string& data,
                              bool is_only_named) {
  const partitions::NamedValue file =
      partitions::name_by_content("file:" + name.file + name.digits, data, is_only_named);
  options.set(option, std::filesystem::path(split_argument(file.name).argument).filename().string() + name.arguments);
  if (!file.located.empty()) name.file = split_argument(file.located).argument;
  return name;
}

/// Rejects the options that a PyTorch task decides by itself, and names its file by content. Returns the task with the file's path.
PythonFile read_task(PythonFile task, Options& options, const std::string& data, bool is_only_named) {
  const Options standard;
  const std::string dataset = split_argument(options.text("dataset")).name;
  const auto require = [&](bool is_valid, const char* name, const char* reason) {
    REQUIRE(is_valid, "--{} {} does not apply to --task {}, {}", name, options.text(name), task.file, reason);
  };
  const auto is_default = [&](const char* name) { return options.text(name) == standard.text(name); };
  require(options.text("norm") == kOwn, "norm", "which defines its own layers");
  require(is_default("init") || options.text("init").starts_with("file:"), "init",
          "which initialises its own parameters");
  require(is_default("kernels"), "kernels", "which uses PyTorch's kernels");
  require(options.text("running-stats") != "frozen", "running-stats", "whose module decides how it normalises");
  require(is_default("pixels") || dataset != kOwn, "pixels", "which has no --dataset");
  require(dataset != "quadratics" && dataset != "pca" && dataset != "collaboration", "dataset",
          "which can only be given images");
  const ChosenAlgorithm algorithm = find_algorithm(options.text("algorithm"));
  const char* const sharing = algorithm.entry.shares_samples;
  require(!algorithm.entry.sends_samples && !(sharing && algorithm.parameters.number(sharing) > 0), "algorithm",
          "whose samples and activations cannot be sent");
  return locate_python_file(task, "model", options, data, is_only_named);
}

}  // namespace

std::map<std::string, std::string> config_of(const Settings& settings) {
  std::map<std::string, std::string> config = settings.options.all();
  if (settings.task) config["task"] = settings.options.text("model");
  return config;
}

bool takes_exact_means(const Settings& settings) {
  const ChosenAlgorithm algorithm = find_algorithm(settings.options.text("algorithm"));
  const AlgorithmEntry& averaging = algorithm.below ? *algorithm.below : algorithm.entry;
  return settings.algorithm_file || (averaging.uses_all_reduce && settings.hyper.codec.is_none());
}

std::string option_that_needs_images(const Settings& settings) {
  const std::string& skew = settings.options.text("skew");
  if (settings.augmentation.any()) return "--augment " + settings.options.text("augment");
  return split_argument(skew).name == "similar" || partitions::FeatureSkew(skew, settings.workers, 0).any()
             ? "--skew " + skew
             : "";
}

Settings check_options(Options options, const std::string& data, bool is_only_named) {
  // quadratics and pca are both dataset and model. Either option is enough if the other has its default.
  const Options standard;
  for (const auto& [one, other] : {std::pair{"dataset", "model"}, std::pair{"model", "dataset"}})
    for (const char* both : {"quadratics", "pca"})
      if (split_argument(options.text(one)).name == both && options.text(other) == standard.text(other))
        options.set(other, both);
  std::optional<PythonFile> task = parse_python_file(options.text("model"));
  REQUIRE(task || options.text("dataset") != kOwn, "--dataset {} requires --task", kOwn);
  if (task)
    task = read_task(*task, options, data, is_only_named);
  else
    check_named("model", options.text("model"), list_all_models());
  const bool is_quadratics = options.text("model") == "quadratics", is_pca = options.text("model") == "pca",
             has_images = !is_quadratics && !is_pca;
  const auto [dataset, parameters, has_parameters] = split_argument(options.text("dataset"));
  if (dataset == "quadratics")
    options.set("dataset", Parameters(dataset, quadratics_parameters(), parameters).spelling());
  if (dataset == "pca") options.set("dataset", Parameters(dataset, pca_parameters(), parameters).spelling());
  const bool has_functions = dataset == "quadratics" || (is_quadratics && dataset == "file");
  REQUIRE(is_quadratics == has_functions, "--model {} does not match --dataset {}: quadratics must be both or neither",
          options.text("model"), options.text("dataset"));
  REQUIRE(is_pca == (dataset == "pca"), "--model {} does not match --dataset {}: pca must be both or neither",
          options.text("model"), options.text("dataset"));
  // Normalise synonyms and options without effect, so that each case has exactly one string.
  const bool on_device = options.text("device") == "cuda";
  if (on_device && options.text("kernels") == "hand") options.set("kernels", "auto");
  if (options.text("exchange") == "neighbors") options.set("exchange", "neighbours");
  if (options.text("topology") == "base:2") options.set("topology", "base");
  options.set("topology", topology::with_explicit_seed(options.text("topology")));
  if (is_quadratics && options.text("batch") == "1") options.set("batch", standard.text("batch"));
  if (options.text("norm") == "group:2") options.set("norm", "group");
  if (options.text("norm") == standard.text("norm") && (!has_images || !find_model(options.text("model")).has_norms))
    options.set("norm", "none");

  REQUIRE(!std::filesystem::is_regular_file(data),
          "--data {} is a file, not a folder; pass a file to its option as file:PATH", data);
  std::map<std::string, std::string> located;
  for (const char* name : {"dataset", "topology", "skew", "init", "network", "absence"}) {
    partitions::NamedValue value = partitions::name_by_content(options.text(name), data, is_only_named);
    options.set(name, value.name);
    located[name] = std::move(value.located);
  }

  one_of(options, "optimizer", {"sgd", "adam", "adamw"});
  one_of(options, "momentum-kind", {"nesterov", "heavy_ball"});
  REQUIRE(options.text("optimizer") == "sgd" || options.text("momentum-kind") == standard.text("momentum-kind"),
          "--momentum-kind {} requires --optimizer sgd", options.text("momentum-kind"));
  if (options.number("momentum") == 0) options.set("momentum-kind", standard.text("momentum-kind"));

  std::optional<PythonFile> algorithm_file = parse_python_file(options.text("algorithm"));
  if (algorithm_file) algorithm_file = locate_python_file(*algorithm_file, "algorithm", options, data, is_only_named);
  const ChosenAlgorithm algorithm = find_algorithm(options.text("algorithm"));
  options.set("algorithm", algorithm.parameters.spelling());
  check_rejections(options, algorithm);
  const codec::Choice codec(options.text("codec"));
  options.set("codec", codec.spelling());
  const std::string objection = check_codec_of(algorithm.entry, codec);
  REQUIRE(objection.empty() || options.flag("as-published"), "{}. Pass --as-published to run it anyway", objection);
  if (objection.empty()) options.set("as-published", "false");  // it has no effect
  const int workers = static_cast<int>(positive(options, "workers", topology::kMostWorkers));
  const std::string substitution = substitute_for_ring(algorithm.entry, options);
  if (!substitution.empty()) located["topology"] = options.text("topology");
  // GCC 12 may destroy a member twice if a later initialiser throws, so the options are parsed first.
  const partitions::Augmentation augmentation = parse_augmentation(options.text("augment"));
  const LearningRate learning_rate(options.number("lr"), options.text("lr-schedule"));
  Settings settings{.options = options,
                    .case_string = to_case_string(options),
                    .data = data,
                    .located = located,
                    .task = task,
                    .algorithm_file = algorithm_file,
                    .is_quadratics = is_quadratics,
                    .has_images = has_images,
                    .workers = workers,
                    .topology = {},
                    .learning_rate = learning_rate,
                    .hyper = {},
                    .augmentation = augmentation};
  if (!substitution.empty()) settings.choices.push_back(substitution);
  if (const std::string& topology = located["topology"]; !topology.empty()) {
    settings.topology = topology::make_topology(topology, workers, options.text("weights"));
    settings.topology.name = options.text("topology");
    settings.warning = check_topology_of(algorithm, settings.topology);
  }
  check_named("mixing weights", options.text("weights"), topology::list_weights());
  REQUIRE(options.text("weights") == standard.text("weights") || !algorithm.entry.has_own_weights,
          "--weights {}: {} does not use the topology's mixing weights", options.text("weights"), algorithm.entry.name);
  if (!task) settings.norm = parse_norm_option(options.text("norm"), settings.groups);
  check_named("dataset", options.text("dataset"), list_all_datasets());
  partitions::check_partition_spec(options.text("skew"));
  one_of(options, "device", {"host", "cuda", "cpu", "gpu"});  // the last two are only for the message
  settings.on_device = on_device;
  REQUIRE(!algorithm_file || !on_device, "--device cuda: an algorithm in Python runs on the host only");
  REQUIRE(!is_quadratics || !settings.on_device,
          "--device {} computes in float32; quadratics are in double and stay on the host", options.text("device"));
  settings.kernels = parse_kernels(options.text("kernels"), settings.on_device);
  settings.kernels.precision = read_precision(settings);
  exchange::require_transport(options.text("exchange"), settings.on_device);
  if (options.text("init").starts_with("file:"))
    settings.initial_model = split_argument(located["init"]).argument;
  else
    one_of(options, "init", {"published", "fan-in", "pytorch", "file:PATH"});
  one_of(options, "pixels", {"standard", "-1..1", "0..1", "0..255-mean", "relaysum", "imagenet"});
  REQUIRE(has_images || options.text("init") != "pytorch", "--init pytorch initialises layers; {} has none",
          options.text("model"));
  REQUIRE(has_images || options.text("norm") == "none", "--norm {} normalises layers; {} has none",
          options.text("norm"), options.text("model"));
  REQUIRE(has_images || options.text("pixels") == "standard", "--pixels {} scales images; {} has none",
          options.text("pixels"), options.text("model"));
  one_of(options, "running-stats", {"local", "mixed", "frozen"});
  REQUIRE(has_images || !algorithm.entry.sends_samples, "{} works on images; {} has none", algorithm.entry.name,
          options.text("model"));
  REQUIRE(has_images || !settings.augmentation.any(), "--augment {} changes images; {} has none",
          options.text("augment"), options.text("model"));
  REQUIRE(has_images || options.text("skew") == "iid", "--skew {} splits images; {} has none", options.text("skew"),
          options.text("model"));
  if (options.text("dataset") == kOwn) {
    const std::string option = option_that_needs_images(settings);
    REQUIRE(option.empty(), "{} needs the suite's images, but --task {} has no --dataset", option, task->file);
  }

  settings.hyper.lr = options.number("lr");
  settings.hyper.momentum = options.number("momentum");
  settings.hyper.is_nesterov = options.text("momentum-kind") == "nesterov";
  settings.hyper.is_adam = options.text("optimizer") != "sgd";
  settings.hyper.is_adamw = options.text("optimizer") == "adamw";
  REQUIRE(settings.hyper.momentum >= 0 && settings.hyper.momentum < 1, "--momentum must be in [0, 1), not {}",
          options.text("momentum"));
  settings.hyper.weight_decay = options.number("weight-decay");
  REQUIRE(settings.hyper.weight_decay >= 0, "--weight-decay must be at least 0, not {}", options.text("weight-decay"));
  if (options.text("clip-norm") != "none") {
    settings.hyper.clip_norm = options.number("clip-norm");
    REQUIRE(*settings.hyper.clip_norm > 0, "--clip-norm must be positive or none, not {}", options.text("clip-norm"));
  }
  REQUIRE(!is_quadratics || options.text("batch") == standard.text("batch"),
          "each worker of quadratics has one function, so omit --batch {}", options.text("batch"));
  settings.hyper.batch = is_quadratics ? 1 : positive(options, "batch", 1 << 20);
  settings.hyper.mix_statistics = options.text("running-stats") == "mixed";
  settings.hyper.freeze_statistics = options.text("running-stats") == "frozen";
  settings.hyper.plain_loops = options.text("kernels") == "ref";
  const int64_t seed = options.integer("seed");
  REQUIRE(seed >= 0, "--seed must be at least 0, not {}", seed);
  settings.hyper.seed = static_cast<uint64_t>(seed);
  settings.hyper.algorithm = algorithm.parameters;
  settings.hyper.codec = codec;
  settings.epochs = positive_duration(options, "epochs");
  read_evaluation(options, algorithm.entry, settings);
  settings.holdout = options.integer("holdout");
  REQUIRE(settings.holdout >= 0, "--holdout must be at least 0, not {}", settings.holdout);
  REQUIRE(!is_quadratics || settings.holdout == 0,
          "--holdout {} takes samples from training; every function of quadratics is needed", settings.holdout);
  settings.drop = options.number("drop");
  REQUIRE(settings.drop >= 0 && settings.drop < 1, "--drop must be in [0, 1), not {}", options.text("drop"));
  REQUIRE(settings.drop == 0 || algorithm.entry.tolerates_message_loss,
          "--drop {}: {} has no rule for lost messages; these algorithms have one: {}", options.text("drop"),
          algorithm.entry.name, algorithms_with(&AlgorithmEntry::tolerates_message_loss));
  read_participation(algorithm, settings);
  settings.speeds = read_speeds(settings, algorithm);
  if (options.text("stream") != "none")
    settings.stream = parse_stream(options.text("stream"), workers, settings.hyper.seed);
  settings.trajectory = options.flag("trajectory");
  if (!objection.empty()) add_warning(settings, objection);
  settings.hyper.reduces_by_library = reduces_by_library(options, algorithm);
  if (settings.hyper.reduces_by_library)
    add_warning(settings, "--all-reduce library does not give the same bits on other rank counts");
  return settings;
}

}  // namespace skewbench::train
