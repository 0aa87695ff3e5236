#include "bench/train/parsing/arguments.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <CLI/CLI.hpp>  // slow to compile, so no other file of the driver includes it

#include "base/error.h"
#include "base/names.h"
#include "bench/train/io/checkpoint.h"
#include "bench/train/settings/settings.h"

namespace skewbench::train {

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
      "the case."},
     {"json", "false",
      "For programs: --list prints a JSON object per line, and lines of progress end with '# progress' and one."}}};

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

namespace {

std::unique_ptr<CLI::App> make_parser() {
  auto app = std::make_unique<CLI::App>();
  app->set_help_flag();  // --help is a query like the others
  app->allow_extras();
  app->option_defaults()->ignore_case()->take_all();
  for (const OptionGroup& group : case_options_and({kExecution, kOutput, kQueries}))
    for (const Option& option : group.options) {
      const std::string names = (option.name == "help" ? "-h,--" : "--") + option.name;
      if (option.default_value == "false")
        app->add_flag(names)->take_all();
      else
        app->add_option(names);
    }
  return app;
}

bool is_flag(const CLI::Option* option) { return option != nullptr && option->get_expected_min() == 0; }

/// Throws for a word that belongs to no option.
[[noreturn]] void refuse_extra(const std::string& extra, const std::vector<std::string>& words, const CLI::App& app) {
  if (extra.starts_with('-')) {
    std::vector<std::string> known;
    for (const CLI::Option* option : app.get_options()) known.push_back(option->get_name());
    const std::string name = extra.substr(0, extra.find('='));
    fail("unknown option '{}'{} See --help-all", name, hint_at_nearest(name, known));
  }
  for (std::size_t i = 1; i < words.size(); ++i)
    REQUIRE(words[i] != extra || !is_flag(app.get_option_no_throw(words[i - 1])),
            "{} takes no value, but '{}' follows it", words[i - 1], extra);
  fail("'{}' is not an option; options start with --", extra);
}

}  // namespace

std::map<std::string, std::string> read_arguments(const std::vector<std::string>& words) {
  static const std::unique_ptr<CLI::App> app = make_parser();  // --show-configs reads thousands of lines
  std::vector<std::string> stack;
  for (const std::string& word : words) {
    stack.push_back(word);
    // After `--name=`, CLI11 takes the next word as the value.
    if (word.starts_with("--") && word.find('=') == word.size() - 1) stack.emplace_back();
  }
  std::ranges::reverse(stack);
  try {
    app->parse(stack);
  } catch (const CLI::ArgumentMismatch&) {
    fail("{} needs a value", words.back());
  }

  std::map<std::string, std::string> given;
  for (const CLI::Option* option : app->get_options()) {
    if (option->empty()) continue;
    const std::string name = option->get_name();
    const std::vector<std::string>& values = option->results();
    REQUIRE(!values[0].starts_with("--") || std::ranges::count(words, values[0]) == 0, "{} needs a value", name);
    REQUIRE(values.size() == 1, "{} is given twice: {}", name, fmt::join(values, ", "));
    REQUIRE(!is_flag(option) || values[0] == "true" || values[0] == "false", "{} must be true or false, not '{}'", name,
            values[0]);
    given[name.substr(2)] = values[0];
  }
  if (const std::vector<std::string> extras = app->remaining(); !extras.empty()) refuse_extra(extras[0], words, *app);
  return given;
}

}  // namespace skewbench::train
