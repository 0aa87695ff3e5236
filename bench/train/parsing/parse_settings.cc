
#include <algorithm>
#include <sstream>

#include "base/error.h"
#include "base/names.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/architecture.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/checks.h"
#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/parse_settings.h"

namespace skewbench::train {
namespace {

// --- Parsers of single values ---

Duration positive_duration(const Options& options, const std::string& name) {
  const Duration value = parse_duration(options.text(name), "--" + name);
  const double maximum = value.is_steps ? 1e9 : 1e6;
  REQUIRE(value.count > 0 && value.count <= maximum, "--{} must be positive and at most {}, not {}", name, maximum,
          options.text(name));
  return value;
}

double positive_seconds(const Options& options, const std::string& name) {
  const double seconds = parse_quantity(options.text(name), "--" + name, std::array{Unit{"s", 1}});
  REQUIRE(seconds > 0, "--{} must be positive, not {}", name, options.text(name));
  return seconds;
}

/// "10%" -> 0.1.
double positive_fraction(const Options& options, const std::string& name) {
  const double percent = parse_quantity(options.text(name), "--" + name, std::array{Unit{"%", 1}});
  REQUIRE(percent > 0 && percent <= 100, "--{} must be above 0% and at most 100%, not {}", name, options.text(name));
  return percent / 100;
}

/// Returns the name of the normalisation layer. For "group:8", also sets `groups`.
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
  const std::string name = wanted.substr(0, equals), variant = wanted.substr(equals + 1);
  std::vector<std::string> known;
  bool is_known = false;
  for (const auto& [full_name, operation] : device::operations()) {
    known.push_back(full_name);
    if (full_name != name && !full_name.starts_with(name + "_")) continue;
    is_known = true;
    if (!std::ranges::contains(operation.names, variant))
      fail_unknown("version of " + full_name, variant, operation.names);
    REQUIRE(choice.names.emplace(full_name, variant).second, "--kernels names {} twice", full_name);
  }
  if (!is_known) fail_unknown("operation of --kernels", name, known);
}

/// Parses "auto", "ref", and on a device "hand", "vendor" or "hand:conv2d_forward=register_tiles,group_norm=two_pass".
/// A key is an operation, or a prefix that selects several. Throws for unknown operations and versions,
/// and lists the known ones.
device::Choice parse_kernels(const std::string& text, bool on_device) {
  const auto [name, versions, has_versions] = split_argument(text);
  const std::vector<std::string> host_choices = {"auto", "ref"}, device_choices = {"auto", "ref", "hand", "vendor"};
  if (!std::ranges::contains(device_choices, name))
    fail_unknown("--kernels", name, on_device ? device_choices : host_choices);
  REQUIRE(on_device || std::ranges::contains(host_choices, name),
          "--kernels {} requires --device cuda; the host supports auto and ref", name);
  REQUIRE(!has_versions || name == "hand", "--kernels {}: only hand takes versions", text);
  device::Choice choice{.vendor = name == "vendor", .names = {}};
  std::stringstream parts(versions);
  for (std::string part; std::getline(parts, part, ',');) pin(part, choice);
  REQUIRE(!has_versions || !choice.names.empty(),
          "--kernels {}: the versions are missing; expected OPERATION=VERSION,...", text);
  return choice;
}

// --- From settings.options to the other members ---

void copy_model(Settings& settings) {
  const Options& options = settings.options;
  settings.is_quadratics = options.text("model") == "quadratics";
  settings.has_images = !settings.is_quadratics && options.text("model") != "pca";
  if (!settings.task) settings.norm = parse_norm_option(options.text("norm"), settings.groups);
  if (options.text("init").starts_with("file:"))
    settings.initial_model = split_argument(settings.located.at("init")).argument;
  settings.hyper.sparse_statistics = options.text("running-stats") == "sparse";
  settings.hyper.mix_statistics = options.text("running-stats") == "mixed" || settings.hyper.sparse_statistics;
  settings.hyper.freeze_statistics = options.text("running-stats") == "frozen";
}

void copy_device(Settings& settings) {
  const Options& options = settings.options;
  settings.on_device = options.text("device") == "cuda";
  settings.kernels = parse_kernels(options.text("kernels"), settings.on_device);
  settings.kernels.precision = options.text("precision");
  settings.hyper.reference_kernels = options.text("kernels") == "ref";
}

void copy_training(Settings& settings) {
  const Options& options = settings.options;
  settings.epochs = positive_duration(options, "epochs");
  settings.augmentation = parse_augmentation(options.text("augment"));
  settings.hyper.batch = settings.is_quadratics ? 1 : options.integer("batch");
  settings.hyper.seed = static_cast<uint64_t>(options.integer("seed"));
  settings.hyper.lr = options.number("lr");
  settings.hyper.momentum = options.number("momentum");
  settings.hyper.is_nesterov = options.text("momentum-kind") == "nesterov";
  settings.hyper.is_adam = options.text("optimizer") != "sgd";
  settings.hyper.is_adamw = options.text("optimizer") == "adamw";
  settings.hyper.weight_decay = options.number("weight-decay");
  if (options.text("clip-norm") != "none") settings.hyper.clip_norm = options.number("clip-norm");
  settings.hyper.averages_last_round = options.text("last-round") == "average";
  settings.stops_on_full = options.text("stop-on") == "full";
  if (options.text("stop-at").ends_with('%'))
    settings.stop_at_accuracy = positive_fraction(options, "stop-at");
  else if (options.text("stop-at") != "none")
    settings.stop_at_loss = options.number("stop-at");
}

void copy_communication(const ChosenAlgorithm& algorithm, Settings& settings) {
  const Options& options = settings.options;
  settings.workers = static_cast<int>(options.integer("workers"));
  if (const std::string& graph = settings.located.at("topology"); !graph.empty()) {
    settings.topology = topology::make_grouped_topology(graph, settings.workers, group_size_of(algorithm.parameters),
                                                        options.text("weights"));
    settings.topology.name = options.text("topology");
  }
  settings.hyper.algorithm = algorithm.parameters;
  settings.hyper.codec = codec::Choice(options.text("codec"));
  settings.hyper.reduces_by_library = options.text("all-reduce") == "library";
  settings.drop = options.number("drop");
}

void copy_participation(const ChosenAlgorithm& algorithm, Settings& settings) {
  const std::string& absence = settings.located.at("absence");
  const bool has_absence = absence != "none";
  const bool has_rounds = !algorithm.wrapped && algorithm.parameters.has("fraction");
  settings.hyper.partial_participation = has_rounds && (has_absence || algorithm.parameters.number("fraction") < 1);
  if (has_absence && !absence.empty()) settings.hyper.absence = Absence(absence, settings.workers, settings.hyper.seed);
}

void copy_evaluation(const AlgorithmEntry& algorithm, Settings& settings) {
  const Options& options = settings.options;
  const std::string& every = options.text("eval-every");
  if (every.ends_with('%'))
    settings.eval_growth = positive_fraction(options, "eval-every");
  else if (every.ends_with('s') && !every.ends_with("steps"))
    settings.eval_seconds = positive_seconds(options, "eval-every");
  else
    settings.eval_every = positive_duration(options, "eval-every");
  settings.eval_samples = options.integer("eval-samples");
  // The known optimum is that of all functions together.
  if (settings.is_quadratics) settings.eval_samples = std::max<int64_t>(settings.eval_samples, settings.workers);
  settings.eval_full = options.integer("eval-full");
  settings.eval_workers = static_cast<int>(options.integer("eval-workers"));
  if (options.text("eval-point") == "before_mixing" && algorithm.before_mixing)
    settings.evaluated = algorithm.before_mixing;
  settings.eval_gossip = options.integer("eval-gossip");
  settings.eval_own = options.flag("eval-own");
  settings.holdout = options.integer("holdout");
  settings.trajectory = options.flag("trajectory");
}

void copy_simulated_clock(Settings& settings) {
  const Options& options = settings.options;
  const auto spread = [&](const char* name, SpreadValues::Limits limits, Purpose purpose) {
    return SpreadValues(std::string("--") + name, options.text(name), limits, settings.workers, settings.hyper.seed,
                        purpose);
  };
  exchange::Speeds& speeds = settings.speeds;
  speeds.sample_time = spread("sample-time", {0, 1e6}, Purpose::sample_time);
  speeds.network = {spread("latency", {0, 1e6}, Purpose::latency), spread("bandwidth", {1, 1e15}, Purpose::bandwidth)};
  speeds.route = topology::parse_route(options.text("mean-route"), settings.workers);
  if (settings.hyper.partial_participation && speeds.route.kind == topology::Route::Kind::fastest)
    speeds.route.kind = topology::Route::Kind::hub;
  if (settings.hyper.codec.is_low_precision() && speeds.route.kind == topology::Route::Kind::fastest &&
      uses_all_reduce(settings))
    speeds.route.kind = topology::Route::Kind::direct;
  const std::string& network = settings.located.at("network");
  if (network != "none" && !network.empty()) speeds.network = placed_network(network, settings);
  if (options.text("stream") != "none")
    settings.stream = parse_stream(options.text("stream"), settings.workers, settings.hyper.seed);
}

/// Throws for a value that cannot be parsed.
Settings settings_from(const NormalForm& form, const std::string& data) {
  Settings settings{.options = form.options,
                    .case_string = to_case_string(form.options),
                    .data = data,
                    .located = form.located,
                    .task = form.task,
                    .algorithm_file = form.algorithm_file,
                    .topology = {},
                    .learning_rate = LearningRate(form.options.number("lr"), form.options.text("lr-schedule")),
                    .hyper = {},
                    .augmentation = {},
                    .choices = form.choices};
  const ChosenAlgorithm algorithm = find_algorithm(form.options.text("algorithm"));
  // Each of these may read what those before it have stored.
  copy_model(settings);
  copy_device(settings);
  copy_training(settings);
  copy_communication(algorithm, settings);
  copy_participation(algorithm, settings);
  copy_evaluation(algorithm.entry, settings);
  copy_simulated_clock(settings);
  return settings;
}

}  // namespace

std::optional<topology::Copies> copies_for_placement(const Settings& settings) {
  const AlgorithmEntry& algorithm = find_algorithm(settings.options.text("algorithm")).entry;
  if (algorithm.uses_all_reduce || settings.algorithm_file || algorithm.runs_on == star) return {};
  const bool relays = algorithm.runs_on == trees || algorithm.runs_on == one_tree;
  const bool is_per_edge = relays || algorithm.is_asynchronous || settings.hyper.absence.any();
  return is_per_edge ? topology::Copies::per_edge : topology::Copies::per_host;
}

topology::Network placed_network(const std::string& name, const Settings& settings) {
  topology::Network network = topology::make_network(name, settings.workers);
  const bool has_graphs = !settings.topology.graphs.empty();  // the file of an edge list may be missing
  const std::optional<topology::Copies> copies = copies_for_placement(settings);
  if (!network.has_nodes() || !has_graphs || !copies) return network;
  return network.placed_for(settings.topology, *copies);
}

Settings check_options(Options options, const std::string& data, bool allow_missing_files) {
  check_raw_options(options, data);
  const NormalForm form = to_normal_form(std::move(options), data, allow_missing_files);
  Settings settings = settings_from(form, data);
  settings.warning = check_combinations(settings);
  return settings;
}

bool uses_all_reduce(const Settings& settings) {
  const ChosenAlgorithm algorithm = find_algorithm(settings.options.text("algorithm"));
  const AlgorithmEntry& averaging = algorithm.wrapped ? *algorithm.wrapped : algorithm.entry;
  const codec::Choice& codec = settings.hyper.codec;
  return settings.algorithm_file || (averaging.uses_all_reduce && (codec.is_none() || codec.is_low_precision()));
}

}  // namespace skewbench::train
