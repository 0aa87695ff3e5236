#include "bench/train/parsing/normal_form.h"

#include <cmath>
#include <filesystem>

#include "base/names.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/models.h"
#include "bench/train/settings/learning_rate.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/tasks/pca.h"
#include "bench/train/tasks/quadratics.h"
#include "comm/topology/families.h"
#include "comm/topology/network.h"
#include "partitions/datasets/dataset_name.h"
#include "partitions/datasets/value_name.h"

namespace skewbench::train {
namespace {

template <class Table>
std::vector<Named> names_in(const Table& table) {
  std::vector<Named> names;
  for (const auto& entry : table) names.push_back({entry.name, entry.description});
  return names;
}

/// Returns the names that an option takes. Empty if they have no table.
std::vector<Named> names_for(const std::string& option) {
  if (option == "algorithm") return names_in(algorithm_table());
  if (option == "codec") return names_in(codec::list_codecs());
  if (option == "dataset") return list_all_datasets();
  if (option == "model") return list_all_models();
  if (option == "network") return topology::list_networks();
  if (option == "norm") return names_in(norm_table());
  if (option == "skew") return partitions::list_partitioners();
  if (option == "weights") return topology::list_weights();
  return {};
}

/// Returns the canonical form that a value has in case strings.
std::string canonical_value(const std::string& option, const std::string& value) {
  if (option == "model" || option == "algorithm")
    if (const auto file = parse_python_file(value)) return file->text();
  if (option == "device") return device_name(value);
  if (option == "topology") return partitions::canonicalize(topology::listed_name(value));
  const bool may_be_csv = option == "network" || option == "absence";
  return partitions::canonicalize(as_listed(may_be_csv ? topology::with_file_prefix(value) : value, names_for(option)));
}

void reset_option(Options& options, const char* name) { set_option(options, name, Options().text(name)); }

/// quadratics and pca are both dataset and model. Either option is enough if the other has its default.
void pair_dataset_and_model(Options& options) {
  for (const char* both : {"quadratics", "pca"}) {
    if (split_argument(options.text("dataset")).name == both && options.is_default("model"))
      set_option(options, "model", both);
    if (split_argument(options.text("model")).name == both && options.is_default("dataset"))
      set_option(options, "dataset", both);
  }
}

void replace_synonyms(Options& options) {
  if (options.text("device") == "cuda" && options.text("kernels") == "hand") set_option(options, "kernels", "auto");
  if (options.text("exchange") == "neighbors") set_option(options, "exchange", "neighbours");
  if (options.text("norm") == "group:2") set_option(options, "norm", "group");
}

/// If `option` names a Python file, adds the file's hash to the value, and returns the file with its path.
std::optional<PythonFile> locate_python_file(const char* option, Options& options, const std::string& data,
                                             bool allow_missing_files) {
  std::optional<PythonFile> name = parse_python_file(options.text(option));
  if (!name) return {};
  const partitions::NamedValue file =
      partitions::name_by_content("file:" + name->file + name->digits, data, allow_missing_files);
  set_option(options, option,
             std::filesystem::path(split_argument(file.name).argument).filename().string() + name->arguments);
  if (!file.located.empty()) name->file = split_argument(file.located).argument;
  return name;
}

void name_files_by_content(NormalForm& form, const std::string& data, bool allow_missing_files) {
  form.task = locate_python_file("model", form.options, data, allow_missing_files);
  const partitions::NamedValue dataset =
      partitions::name_dataset(form.options.text("dataset"), data, allow_missing_files);
  set_option(form.options, "dataset", dataset.name);
  form.located["dataset"] = dataset.located;
  for (const char* name : {"skew", "init", "network", "absence"}) {
    const partitions::NamedValue value =
        partitions::name_by_content(form.options.text(name), data, allow_missing_files);
    set_option(form.options, name, value.name);
    form.located[name] = value.located;
  }
  form.algorithm_file = locate_python_file("algorithm", form.options, data, allow_missing_files);
}

/// Gives the graph its canonical name, also within spanning_tree:GRAPH. A file is named by its content.
void name_topology(NormalForm& form, const std::string& data, bool allow_missing_files) {
  auto [prefix, graph] = topology::split_spanning_tree(form.options.text("topology"));
  if (graph == "base:2") graph = "base";
  REQUIRE(prefix.empty() || !graph.empty(), "spanning_tree needs a graph, as in spanning_tree:torus");
  const auto [name, located] =
      partitions::name_by_content(topology::with_explicit_seed(graph), data, allow_missing_files);
  set_option(form.options, "topology", prefix + name);
  form.located["topology"] = located.empty() ? "" : prefix + located;
}

/// Sorts the parameters of the dataset, and omits those that have their default.
void canonicalize_dataset(Options& options) {
  const auto [dataset, parameters, has_parameters] = split_argument(options.text("dataset"));
  if (dataset == "quadratics")
    set_option(options, "dataset", Parameters(dataset, quadratics_parameters(), parameters).canonical_name());
  if (dataset == "pca")
    set_option(options, "dataset", Parameters(dataset, pca_parameters(), parameters).canonical_name());
}

/// Sorts the parameters of the algorithm and the codec, and omits defaults.
void canonicalize_algorithm_and_codec(Options& options) {
  set_option(options, "algorithm", find_algorithm(options.text("algorithm")).parameters.canonical_name());
  set_option(options, "codec", codec::Choice(options.text("codec")).canonical_name());
}

bool model_has_norms(const std::string& model) {
  return model != "quadratics" && model != "pca" && find_model(model).has_norms;
}

bool may_end_within_round(const Options& options) {
  const ChosenAlgorithm algorithm = find_algorithm(options.text("algorithm"));
  if (!algorithm.entry.ends_round || options.integer("workers") == 1) return false;
  const auto ends_round = [&](int64_t steps) { return algorithm.entry.ends_round(algorithm.parameters, steps); };
  const Duration length = parse_duration(options.text("epochs"), "--epochs");
  const bool is_known = length.is_steps && options.is_default("stop-at");
  return is_known ? !ends_round(std::llround(length.count)) : !(ends_round(1) && ends_round(2));
}

void drop_options_without_effect(Options& options) {
  if (options.text("model") == "quadratics" && options.text("batch") == "1") reset_option(options, "batch");
  if (options.is_default("norm") && !model_has_norms(options.text("model"))) set_option(options, "norm", "none");
  if (options.number("momentum") == 0) reset_option(options, "momentum-kind");
  for (const char* name : {"class-split", "last-round", "stop-on"})
    if (!has_effect(options, name)) reset_option(options, name);
  const ChosenAlgorithm algorithm = find_algorithm(options.text("algorithm"));
  const std::string warning = check_codec_support(algorithm.entry, codec::Choice(options.text("codec")));
  if (warning.empty()) set_option(options, "as-published", "false");
}

/// Replaces the ring for algorithms that use only a part of it. RelaySum runs on a spanning tree. That of a ring is a
/// chain; other graphs have several kinds, so there the user must choose.
void substitute_for_ring(NormalForm& form) {
  if (form.options.text("topology") != "ring") return;
  const ChosenAlgorithm algorithm = find_algorithm(form.options.text("algorithm"));
  if (algorithm.entry.runs_on != trees && algorithm.entry.runs_on != no_edges) return;
  const std::string part = algorithm.entry.runs_on == trees ? "chain" : "none";
  set_option(form.options, "topology", part);
  form.located["topology"] = part;
  form.choices.push_back(
      fmt::format("Chosen: --topology {}, the part of the ring that {} uses.", part, algorithm.entry.name));
}

}  // namespace

void set_option(Options& options, const std::string& name, const std::string& value) {
  options.set(name, canonical_value(name, value));
}

bool has_effect(const Options& options, const std::string& name) {
  if (name == "class-split") return split_argument(options.text("skew")).name == "classes";
  if (name == "last-round") return may_end_within_round(options);
  if (name != "stop-on") return true;
  // Every evaluation of quadratics covers all functions.
  const bool is_quadratics =
      options.text("model") == "quadratics" || split_argument(options.text("dataset")).name == "quadratics";
  return !options.is_default("stop-at") && !is_quadratics;
}

NormalForm to_normal_form(Options options, const std::string& data, bool allow_missing_files) {
  NormalForm form{std::move(options)};
  pair_dataset_and_model(form.options);
  canonicalize_dataset(form.options);
  replace_synonyms(form.options);
  name_files_by_content(form, data, allow_missing_files);
  name_topology(form, data, allow_missing_files);
  canonicalize_algorithm_and_codec(form.options);
  drop_options_without_effect(form.options);
  substitute_for_ring(form);
  return form;
}

}  // namespace skewbench::train
