#include "bench/train/parsing/command_line.h"

#include <algorithm>
#include <filesystem>
#include <set>

#include "bench/train/parsing/arguments.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/defaults.h"
#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/parse_settings.h"
#include "partitions/datasets/dataset_name.h"

namespace skewbench::train {
namespace {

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
    if (value == "true" && std::ranges::contains(kQueries.options, name, &Option::name)) line.queries.push_back(name);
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
  line.json = given["json"] == "true";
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

}  // namespace skewbench::train
