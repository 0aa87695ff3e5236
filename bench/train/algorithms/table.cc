#include <fmt/ranges.h>

#include <algorithm>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/python_algorithm.h"
#include "bench/train/settings/python_file.h"
#include "comm/relaysum/relaysum.h"

namespace skewbench::train {

namespace {

std::vector<AlgorithmEntry>& table() {  // constructed on first use, because files register in any order
  static std::vector<AlgorithmEntry> entries;
  return entries;
}

constexpr const char* kOver = "over";

/// Returns the tunable algorithm that the parameter `over` names, explicitly or by default. Null if there is none.
const AlgorithmEntry* find_wrapped(const AlgorithmEntry& entry, const std::string& argument) {
  const auto over = std::ranges::find(entry.parameters, kOver, &Parameter::name);
  if (over == entry.parameters.end()) return nullptr;
  const std::string text = "," + argument + ",", start = fmt::format(",{}=", kOver);
  const std::size_t at = text.find(start), begin = at + start.size();
  const std::string name = at == text.npos ? over->default_value : text.substr(begin, text.find(',', begin) - begin);
  const auto wrapped = std::ranges::find(table(), name, &AlgorithmEntry::name);
  return wrapped == table().end() || wrapped->tunable.values.empty() ? nullptr : &*wrapped;
}

}  // namespace

void register_algorithm(AlgorithmEntry entry) {
  auto& entries = table();
  entries.insert(std::ranges::upper_bound(entries, entry.name, {}, &AlgorithmEntry::name), std::move(entry));
  std::vector<std::string> tunable;
  for (const AlgorithmEntry& other : entries)
    if (!other.tunable.values.empty()) tunable.push_back(other.name);
  for (AlgorithmEntry& other : entries)  // they register in any order
    for (Parameter& parameter : other.parameters)
      if (parameter.name == kOver) parameter.range = fmt::format("{}", fmt::join(tunable, " | "));
}

const std::vector<AlgorithmEntry>& algorithm_table() { return table(); }

ChosenAlgorithm find_algorithm(const std::string& text) {
  if (parse_python_file(text)) return {python_algorithm_entry(), Parameters(text, {}, "")};
  const NameWithArgument typed = split_argument(text);
  std::vector<std::string> known;
  for (const AlgorithmEntry& entry : table()) {
    known.push_back(entry.name);
    if (entry.name != typed.name) continue;
    const AlgorithmEntry* wrapped = find_wrapped(entry, typed.argument);
    std::vector<Parameter> parameters = entry.parameters;
    for (Parameter parameter : wrapped ? wrapped->parameters : std::vector<Parameter>()) {
      if (parameter.name == wrapped->tunable.parameter)
        parameter.range = fmt::format("{}", fmt::join(wrapped->tunable.values, " | "));
      if (wrapped->tunable.defaults.contains(parameter.name))
        parameter.default_value = wrapped->tunable.defaults.at(parameter.name);
      parameters.push_back(std::move(parameter));
    }
    return {entry, Parameters(entry.name, parameters, typed.argument), wrapped};
  }
  for (const AlgorithmEntry& entry : table())
    for (const Alias& alias : entry.aliases)
      REQUIRE(bare_name(alias.name) != bare_name(typed.name), "for {}, use {}", alias.name, alias.advice());
  fail_unknown("algorithm", typed.name, known);
}

std::string reason_to_reject(const ChosenAlgorithm& algorithm, const std::string& option, const std::string& value) {
  for (const AlgorithmEntry* entry : {&algorithm.entry, algorithm.wrapped}) {
    if (!entry) continue;
    for (const auto& [rejected, reason, form] : entry->rejects) {
      if (rejected != option && rejected != option + "=" + value) continue;
      const std::size_t equals = form.find('=');
      if (form.empty() || algorithm.parameters.word(form.substr(0, equals)) == form.substr(equals + 1)) return reason;
    }
  }
  return "";
}

void any_graph(const topology::Topology&) {}

void one_graph(const topology::Topology& topology) {
  one_lane(topology);
  REQUIRE(topology.period == 1, "it needs fixed neighbours, but they change on {}", topology.name);
}

void one_undirected_graph(const topology::Topology& topology) {
  one_graph(topology);
  REQUIRE(topology.graph(0).is_symmetric(), "it needs edges in both directions, which {} lacks", topology.name);
}

void complete_graph(const topology::Topology& topology) {
  const bool is_complete = topology.lanes == 1 && topology.period == 1 && topology.graph(0).is_complete();
  REQUIRE(is_complete, "it needs a complete graph, which {} is not", topology.name);
}

void trees(const topology::Topology& topology) { relaysum::require_trees(topology); }

void one_tree(const topology::Topology& topology) {
  trees(topology);
  one_lane(topology);
}

void star(const topology::Topology& topology) {
  const int n = topology.workers;
  const bool is_star = topology.lanes == 1 && topology.period == 1 &&
                       std::ssize(topology.graph(0).edges()) == 2 * (n - 1) &&
                       std::ssize(topology.graph(0).in(0)) == n - 1 && std::ssize(topology.graph(0).out(0)) == n - 1;
  REQUIRE(is_star, "it needs a star around worker 0, which {} is not", topology.name);
}

void one_lane(const topology::Topology& topology) {
  REQUIRE(topology.lanes == 1, "it sends whole vectors, but {} splits them over {} graphs", topology.name,
          topology.lanes);
}

void no_edges(const topology::Topology& topology) {
  REQUIRE(topology.name == "none", "it has no use for the links of {}", topology.name);
}

std::string check_topology_support(const ChosenAlgorithm& algorithm, const topology::Topology& topology) {
  const AlgorithmEntry& entry = algorithm.entry;
  try {
    REQUIRE(topology.name != "none" || entry.runs_on == no_edges,
            "it needs links, and the topology none is for --algorithm no_communication");
    entry.runs_on(topology);
  } catch (const Error& error) {
    const topology::Graph& graph = topology.graph(0);
    const bool needs_tree = entry.runs_on == trees || entry.runs_on == one_tree;
    const bool suggests_tree = needs_tree && topology.graphs.size() == 1 && graph.is_symmetric() &&
                               !graph.is_complete() && graph.is_connected();
    fail("{}: {}; try --topology {}", entry.name, error.what(),
         suggests_tree ? "spanning_tree:" + topology.name : std::string(entry.default_topology));
  }
  if (!entry.eigenvalues_above) return "";
  const double bound = entry.eigenvalues_above(algorithm.parameters);
  const topology::Spectrum spectrum = topology::spectrum(topology);
  if (spectrum.smallest > bound + 1e-9) return "";  // false for asymmetric weights (NaN)
  return fmt::format(
      "{} is stable with symmetric mixing weights whose eigenvalues are all above {:.4g}. Those of {} {}",
      algorithm.parameters.canonical_name(), bound, topology.name,
      spectrum.is_symmetric ? fmt::format("go down to {:.4g}; with --weights lazy none is negative", spectrum.smallest)
      : topology.period > 1 ? "change from step to step"
                            : "are not symmetric");
}

bool supports_codec(const AlgorithmEntry& entry, const codec::Choice& codec) {
  if (codec.is_none()) return true;
  if (codec.group_size() > 1 && !entry.uses_all_reduce) return false;
  if (entry.codecs == Codecs::differences) return true;
  if (entry.codecs == Codecs::rounded_differences) return codec.is_low_precision();
  if (entry.codecs == Codecs::none || codec.needs_differences()) return false;
  return entry.codecs == Codecs::sums || codec.is_low_precision();
}

std::string check_codec_support(const AlgorithmEntry& entry, const codec::Choice& codec) {
  if (codec.is_none()) return "";
  REQUIRE(&entry != &python_algorithm_entry(),
          "--codec {}: {} decides itself what is sent, as in w.mean(h, codec=\"int8\")", codec.canonical_name(),
          entry.name);
  std::string known;
  for (const AlgorithmEntry& other : table())
    if (supports_codec(other, codec)) known += fmt::format("{}{}", known.empty() ? "" : ", ", other.name);
  REQUIRE(entry.codecs != Codecs::none, "--codec {}: {} does not support compression; {} do", codec.canonical_name(),
          entry.name, known);
  REQUIRE(supports_codec(entry, codec),
          "--codec {}: {} does not support it; use --codec int8, or one of the algorithms {}", codec.canonical_name(),
          entry.name, known);
  if (codec.is_low_precision()) return "";
  const bool is_difference = entry.codecs == Codecs::differences;
  REQUIRE(!is_difference || codec.parameters().word("feedback") != "on",
          "--codec {}: {} has built-in error feedback; omit feedback=on", codec.canonical_name(), entry.name);
  return is_difference || codec.has_feedback() ? codec.warning() : "";
}

}  // namespace skewbench::train
