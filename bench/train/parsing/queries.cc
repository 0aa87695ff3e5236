#include "bench/train/parsing/queries.h"

#include <fmt/ranges.h>

#include <iostream>

#include "base/version.h"
#include "bench/harness/results.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/io/build_hash.h"
#include "bench/train/models/models.h"
#include "bench/train/parsing/arguments.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/tasks/pca.h"
#include "bench/train/tasks/quadratics.h"

namespace skewbench::train {
namespace {

std::string help_text(bool all) {
  std::string text = "Trains one case and writes its result file. Defaults are in brackets.\n\n";
  for (const OptionGroup& group : case_options_and({kExecution, kOutput, kQueries})) {
    if (all || std::ranges::any_of(group.options, &Option::is_common)) text += group.title + ":\n";
    for (const Option& option : group.options) {
      if (!all && !option.is_common) continue;
      std::string help = all ? option.help : option.help.substr(0, (option.help + " ").find(". ") + 1);
      if (!option.default_value.empty() && option.default_value != "false") help += " [" + option.default_value + "]";
      text += two_columns("  --" + option.name, help, 22);
    }
  }
  return text;
}

struct ListEntry {
  std::string kind, name, description;
  std::string owner{};  ///< the entry that a parameter, a paper or a method belongs to
  std::string default_value{}, range{};
};

/// Returns all names. Sweep files may set the options listed here.
std::vector<ListEntry> list_entries() {
  std::vector<ListEntry> entries;
  const auto add_parameters = [&](const std::string& owner, const std::vector<Parameter>& parameters) {
    for (const auto& [name, default_value, range, help] : parameters)
      entries.push_back({"parameter", fmt::format("{}:{}", owner, name), help, owner, default_value, range});
  };
  const auto add = [&](const char* kind, const auto& table) {
    for (const auto& entry : table) {
      entries.push_back({kind, entry.name, entry.description});
      if constexpr (requires { entry.paper; })
        if (!entry.paper.empty()) entries.push_back({"paper", entry.name, entry.paper, entry.name});
      if constexpr (requires { entry.parameters; }) add_parameters(entry.name, entry.parameters);
    }
  };
  add("algorithm", algorithm_table());
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const Alias& alias : entry.aliases) entries.push_back({"method", alias.name, alias.advice(), entry.name});
  add("codec", codec::list_codecs());
  add("topology", topology::list_topologies());
  add("weights", topology::list_weights());
  add("network", topology::list_networks());
  add("exchange", exchange::list_transports());
  add("skew", partitions::list_partitioners());
  for (const auto& [name, description] : list_all_datasets()) {
    entries.push_back({"dataset", name, description});
    if (name == "quadratics") add_parameters(name, quadratics_parameters());
    if (name == "pca") add_parameters(name, pca_parameters());
  }
  add("model", list_all_models());
  add("norm", norm_table());
  for (const auto& [name, operation] : device::operations())
    entries.push_back({"operation", name,
                       fmt::format("{}{}", fmt::join(operation.names, ", "), operation.has_vendor ? "; cuDNN" : "")});
  for (const OptionGroup& group : case_options_and({kExecution}))
    for (const Option& option : group.options)
      entries.push_back({"option", option.name, option.help, "", option.default_value});
  return entries;
}

/// Returns one line per name: a JSON object, or kind, name and description, separated by tabs.
std::string list_text(bool as_json) {
  std::string text;
  for (const auto& [kind, name, description, owner, value, range] : list_entries()) {
    if (as_json) {
      text += harness::to_json({{"kind", kind},
                                {"name", name},
                                {"description", description},
                                {"owner", owner},
                                {"default", value},
                                {"range", range}});
    } else {
      text += fmt::format("{}\t{}\t{}", kind, name, description);
      if (!range.empty())
        text += fmt::format(" (default: {}, in {})", value, range);
      else if (!value.empty())
        text += fmt::format(" (default: {})", value);
    }
    text += "\n";
  }
  return text;
}

/// Returns the configuration that a result file would store, as lines of name, tab and value.
std::string config_text(const Settings& settings) {
  // Cached, because a sweep has thousands of cases.
  static std::map<std::pair<std::string, std::string>, std::string> builds;
  std::string& build = builds[{settings.options.text("algorithm"), settings.options.text("model")}];
  if (build.empty()) build = build_hash(settings.options.text("algorithm"), settings.options.text("model"));
  std::string text = fmt::format("case\t{}\nbuild\t{}\n", settings.case_string, build);
  text += fmt::format("algorithm:checksum\t{}\nmodel:checksum\t{}\n",
                      algorithm_hash(settings.options.text("algorithm")), model_hash(settings.options.text("model")));
  for (const auto& [name, value] : result_config(settings)) text += fmt::format("{}\t{}\n", name, value);
  return text;
}

/// Returns config_text(), or `error` and a message, for each command line. An empty line ends each answer.
std::string configs_text(std::istream& command_lines) {
  std::map<std::pair<std::string, std::string>, std::string> hashed;  // so that each dataset file is read once
  std::string answers;
  for (std::string text; std::getline(command_lines, text);) {
    std::vector<std::string> words = split_at('\t', text);
    if (words.back().empty()) words.pop_back();
    try {
      CommandLine line = parse_command_line(words);
      const std::pair dataset{line.data, line.options.text("dataset")};
      if (hashed.contains(dataset)) set_option(line.options, "dataset", hashed[dataset]);
      const Settings settings = check_options(line.options, line.data, /*allow_missing_files=*/true);
      if (dataset.second.starts_with("file:")) hashed[dataset] = settings.options.text("dataset");
      answers += config_text(settings) + "\n";
    } catch (const Error& error) {
      answers += fmt::format("error\t{}\n\n", error.what());
    }
  }
  return answers;
}

}  // namespace

std::string answer_queries(const CommandLine& line) {
  const auto settings = [&] { return check_options(line.options, line.data, /*allow_missing_files=*/true); };
  std::string text;
  for (const std::string& query : line.queries) {
    if (query == "help" || query == "help-all") text += help_text(query == "help-all");
    if (query == "version") text += fmt::format("skewbench {}\n", kVersion);
    if (query == "list") text += list_text(line.json);
    if (query == "show-case") text += settings().case_string + "\n";
    if (query == "show-config") text += config_text(settings());
    if (query == "show-configs") text += configs_text(std::cin);
  }
  return text;
}

}  // namespace skewbench::train
