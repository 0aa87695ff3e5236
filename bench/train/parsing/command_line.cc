#include "bench/train/parsing/command_line.h"

#include <fmt/ranges.h>

#include <filesystem>
#include <iostream>

#include "base/version.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/io/build_hash.h"
#include "bench/train/models/models.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/defaults.h"
#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/tasks/make_task.h"
#include "partitions/datasets/dataset_name.h"

namespace skewbench::train {
namespace {

/// A case stores this option as its model.
const Option kTask = {"task", "",
                      "Your PyTorch model, as FILE.py[:KEY=VALUE,...]. Replaces --model and --norm, and --dataset "
                      "defaults to own. With --case, gives the file's location. See docs/own_model.md.",
                      kCommon};

const OptionGroup kExecution = {
    "Execution (not part of the case)",
    {{"data", "", "Folder with the dataset and the files that options refer to."},
     {"save-model", "none",
      "Store trained models in the result: none | average | all (also every worker's). skewbench.load and --init "
      "file:PATH read them."},
     {"threads", "1",
      "Compute threads per rank, for nodes with more cores than workers. Results do not depend on it, except with "
      "--task."},
     {"reorder-ranks", "on", "Put neighbouring workers on the same host: on | off. Results do not depend on it."},
     {"replica-check", "auto",
      "What Python code repeats to detect hidden state: auto (every step of an algorithm, every forward pass of a "
      "task) | all (also every gradient of a task) | sample (a few steps). Results do not depend on it."},
     {"cuda-graph", "on", "Launch a worker's step as one CUDA graph: on | off. Results do not depend on it."},
     {"cuda-streams", fmt::format("{}", kCudaStreams),
      "CUDA streams for a rank's workers; fewer if memory is low. Results do not depend on it."},
     {"timeout", fmt::format("{}", exchange::kTimeout),
      "Abort after this many seconds without progress on any rank. 0: no limit. Ranks report progress over UDP, unless "
      "SKEWBENCH_HEARTBEATS=off."},
     {"preflight", "false",
      "Check that all ranks have the same program, data and instruction set and that there is enough disk space, then "
      "time the "
      "exchange."},
     {"comm-trace", "false",
      "Record a communication trace, which can be replayed on other networks. Requires one rank."},
     {"checkpoint-every", fmt::format("{}", CheckpointRules().seconds / 60),
      "Minutes between checkpoints. 0: only on SIGTERM, SIGINT or SIGUSR1."},
     {"if-changed", "error", "Action if the program or data changed since the checkpoint: error | resume | restart."}}};

const OptionGroup kOutput = {
    "Case and result",
    {{"out", "", "Result file NAME.h5, or a FOLDER/ for it. In a folder its name is TOPOLOGY-ALGORITHM-SKEW-ID.h5.",
      kCommon},
     {"case", "", "All options as one string, as printed in logs.", kCommon},
     {"variant", "",
      "Label that distinguishes runs of one case in tables, such as ranks=4,mpi=tcp. Not part of the case."},
     {"time-on", "",
      "Do not train, but print the simulated time of every evaluation on each of these networks, such as "
      "gaia,regions,mine.csv."},
     {"trace", "",
      "Write a timeline of the ranks' phases to this new file, NAME.json, for ui.perfetto.dev. CPU only. Not part of "
      "the case."}}};

const OptionGroup kQueries = {
    "Print and exit",
    {{"list", "false", "All algorithms, topologies, models and other names. Columns: kind, name, description.",
      kCommon},
     {"show-case", "false", "The case string."},
     {"show-config", "false", "The case string, the build hash and every option."},
     {"show-configs", "false", "The same for each tab-separated command line on the standard input."},
     {"version", "false", "The version."},
     {"help", "false", "The common options. Also -h."},
     {"help-all", "false", "All options, in full.", kCommon}}};

std::vector<OptionGroup> case_options_and(std::vector<OptionGroup> groups) {
  groups.insert(groups.begin(), case_options().begin(), case_options().end());
  std::vector<Option>& first = groups.front().options;
  first.insert(std::ranges::find(first, "model", &Option::name) + 1, kTask);
  return groups;
}

Option find_option(const std::string& dashed_name) {
  const std::string name = in_lower_case(dashed_name);
  static const std::vector<OptionGroup> groups = case_options_and({kExecution, kOutput, kQueries});
  std::vector<std::string> known;
  for (const OptionGroup& group : groups)
    for (const Option& option : group.options) {
      if ("--" + option.name == name) return option;
      known.push_back("--" + option.name);
    }
  fail("unknown option '{}'{} See --help-all", dashed_name, hint_at_nearest(dashed_name, known));
}

/// Reads `--name value`, `--name=value` and `--flag` into a map from names to values.
std::map<std::string, std::string> read_arguments(const std::vector<std::string>& words) {
  std::map<std::string, std::string> given;
  for (std::size_t i = 0; i < words.size(); ++i) {
    const std::string word = words[i] == "-h" ? "--help" : words[i];
    REQUIRE(word.starts_with('-'), "'{}' is not an option; options start with --", word);
    const std::size_t equals = word.find('=');
    const Option option = find_option(word.substr(0, equals));
    const bool is_last = i + 1 == words.size();
    std::string value = "true";
    if (equals != std::string::npos) {
      value = word.substr(equals + 1);
      REQUIRE(option.default_value != "false" || value == "true" || value == "false",
              "--{} must be true or false, not '{}'", option.name, value);
    } else if (option.default_value == "false") {
      REQUIRE(is_last || words[i + 1].starts_with('-'), "{} takes no value, but '{}' follows it", word, words[i + 1]);
    } else {
      REQUIRE(!is_last && !words[i + 1].starts_with("--"), "{} needs a value", word);
      value = words[++i];
    }
    REQUIRE(given.emplace(option.name, value).second, "--{} is given twice: {}, {}", option.name, given[option.name],
            value);
  }
  return given;
}

bool is_switched_on(const std::map<std::string, std::string>& given, const std::string& name) {
  const std::string& value = given.at(name);
  REQUIRE(value == "on" || value == "off", "--{} must be on or off, not {}", name, value);
  return value == "on";
}

/// Points the task or algorithm of a --case to a file in another folder. `option` is the one that names it in the case.
void relocate(const char* option, const PythonFile& given, Options& options) {
  std::optional<PythonFile> name = parse_python_file(options.text(option));
  REQUIRE(name && std::filesystem::path(given.file).filename() == name->file &&
              (given.arguments.empty() || given.arguments == name->arguments),
          "{} does not match the {} of --case, {}", given.text(), option, options.text(option));
  name->file = given.file;
  set_option(options, option, name->text());
}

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

/// Returns one line per name: kind, name and description, separated by tabs.
/// Sweep files may set the options listed here.
std::string list_text() {
  std::string text;
  const auto add = [&](const char* kind, const auto& table) {
    for (const auto& entry : table) {
      text += fmt::format("{}\t{}\t{}\n", kind, entry.name, entry.description);
      if constexpr (requires { entry.paper; })
        if (!entry.paper.empty()) text += fmt::format("paper\t{}\t{}\n", entry.name, entry.paper);
      if constexpr (requires { entry.parameters; })
        for (const auto& [name, default_value, range, help] : entry.parameters)
          text +=
              fmt::format("parameter\t{}:{}\t{} (default: {}, in {})\n", entry.name, name, help, default_value, range);
    }
  };
  add("algorithm", algorithm_table());
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const Alias& alias : entry.aliases) text += fmt::format("method\t{}\t{}\n", alias.name, alias.advice());
  add("codec", codec::list_codecs());
  add("topology", topology::list_topologies());
  add("weights", topology::list_weights());
  add("network", topology::list_networks());
  add("exchange", exchange::list_transports());
  add("skew", partitions::list_partitioners());
  add("dataset", list_all_datasets());
  add("model", list_all_models());
  add("norm", norm_table());
  for (const auto& [name, operation] : device::operations())
    text += fmt::format("operation\t{}\t{}{}\n", name, fmt::join(operation.names, ", "),
                        operation.has_vendor ? "; cuDNN" : "");
  for (const OptionGroup& group : case_options_and({kExecution}))
    for (const auto& [name, value, help, is_common] : group.options)
      text += fmt::format("option\t{}\t{}{}\n", name, help, value.empty() ? "" : " (default: " + value + ")");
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

CommandLine parse_command_line(const std::vector<std::string>& words, int ranks) {
  std::map<std::string, std::string> given = read_arguments(words);
  CommandLine line;
  if (given.contains("case")) {
    line.options = from_case_string(given["case"]);
    set_option(line.options, "dataset", partitions::pin_published_dataset(line.options.text("dataset")));
  }
  if (given.contains("task")) {
    const std::optional<PythonFile> task = parse_python_file(given["task"]);
    REQUIRE(task, "--task must be FILE.py[:KEY=VALUE,...], not '{}'", given["task"]);
    REQUIRE(!given.contains("model"), "--model {} does not apply to --task {}, which defines its own", given["model"],
            task->file);
    if (given.contains("case"))
      relocate("model", *task, line.options);
    else
      given["model"] = given["task"];
  }
  if (given.contains("case") && given.contains("algorithm") && parse_python_file(given["algorithm"])) {
    relocate("algorithm", *parse_python_file(given["algorithm"]), line.options);
    given.erase("algorithm");
  }
  if (given.contains("model") && parse_python_file(given["model"]))
    for (const char* name : {"dataset", "norm"}) set_option(line.options, name, kOwn);
  std::set<std::string> named;
  for (const auto& [name, value] : given) {
    if (value == "true" && std::ranges::count(kQueries.options, name, &Option::name) > 0) line.queries.push_back(name);
    named.insert(name);
    if (!line.options.all().contains(name)) continue;
    REQUIRE(!given.contains("case"), "--case already sets all options, so it cannot be combined with --{}", name);
    set_option(line.options, name, value);
  }
  if (!given.contains("case")) line.choices = apply_defaults(line.options, named, given["data"], ranks);
  for (const char* name : {"cuda-graph", "cuda-streams"})
    REQUIRE(!given.contains(name) || line.options.text("device") != "host", "--{} {} requires --device cuda", name,
            given[name]);
  for (const Option& option : kExecution.options) given.emplace(option.name, option.default_value);
  for (const char* name : {"save-model", "cuda-graph", "reorder-ranks", "if-changed"})
    given[name] = in_lower_case(given[name]);
  line.data = given["data"];
  line.out = given["out"];
  line.variant = given["variant"];
  line.trace = given["trace"];
  REQUIRE(line.trace.empty() || line.options.text("device") != "cuda",
          "--trace {} cannot time a GPU; use `nsys profile`, which shows the phases as NVTX ranges", line.trace);
  if (given.contains("time-on")) line.time_on = split_at(',', given["time-on"]);
  for (std::string& network : line.time_on) network = as_listed(network, topology::list_networks());
  REQUIRE(line.time_on.empty() || (line.trace.empty() && given["save-model"] == "none"),
          "--time-on trains nothing, so omit --trace and --save-model");
  const auto normal = [](const std::string& path) {
    return (std::filesystem::current_path() / path).lexically_normal();
  };
  REQUIRE(line.trace.empty() || normal(line.trace) != normal(line.out),
          "--trace and --out must name different files, not both {}", line.out);
  line.save_model = given["save-model"];
  const std::vector<std::string> saved = {"none", "average", "all"};
  if (std::ranges::count(saved, line.save_model) == 0) fail_unknown("--save-model", line.save_model, saved);
  line.replica_check = in_lower_case(given["replica-check"]);
  REQUIRE(line.replica_check == "auto" || line.replica_check == "sample" || line.replica_check == "all",
          "--replica-check must be auto, sample or all, not {}", line.replica_check);
  line.preflight = given["preflight"] != "false";
  line.comm_trace = given["comm-trace"] != "false";
  line.timeout = parse_number(given["timeout"], "--timeout");
  REQUIRE(line.timeout >= 0, "--timeout must be a number of seconds, or 0 for no limit, not {}", line.timeout);
  const int64_t threads = parse_integer(given["threads"], "--threads");
  REQUIRE(threads >= 1 && threads <= 1024, "--threads must be from 1 to 1024, not {}", threads);
  REQUIRE(threads == 1 || line.options.text("device") == "host", "--threads {} requires --device host", threads);
  line.threads = static_cast<int>(threads);
  line.may_reorder_ranks = is_switched_on(given, "reorder-ranks");
  line.cuda_graph = is_switched_on(given, "cuda-graph");
  const int64_t streams = parse_integer(given["cuda-streams"], "--cuda-streams");
  REQUIRE(streams >= 1 && streams <= 32, "--cuda-streams must be from 1 to 32, not {}", streams);
  line.cuda_streams = static_cast<int>(streams);
  line.checkpoints.seconds = 60 * parse_number(given["checkpoint-every"], "--checkpoint-every");
  REQUIRE(line.checkpoints.seconds >= 0, "--checkpoint-every must be at least 0 minutes, not {}",
          given["checkpoint-every"]);
  const std::vector<std::string> actions = {"error", "resume", "restart"};  // in the order of IfChanged
  const auto action = std::ranges::find(actions, given["if-changed"]);
  if (action == actions.end()) fail_unknown("--if-changed", given["if-changed"], actions);
  line.checkpoints.if_changed = static_cast<IfChanged>(action - actions.begin());
  return line;
}

std::string answer_queries(const CommandLine& line) {
  const auto settings = [&] { return check_options(line.options, line.data, /*allow_missing_files=*/true); };
  std::string text;
  for (const std::string& query : line.queries) {
    if (query == "help" || query == "help-all") text += help_text(query == "help-all");
    if (query == "version") text += fmt::format("skewbench {}\n", kVersion);
    if (query == "list") text += list_text();
    if (query == "show-case") text += settings().case_string + "\n";
    if (query == "show-config") text += config_text(settings());
    if (query == "show-configs") text += configs_text(std::cin);
  }
  return text;
}

}  // namespace skewbench::train
