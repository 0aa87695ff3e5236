// mpirun -np R build/bin/train [options] --out FILE.h5: trains one case and writes its result file.
#include <CLI/CLI.hpp>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <hdf5.h>
#include <omp.h>

#include <csignal>
#include <cstdlib>
#include <iostream>
#include <optional>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/models.h"
#include "bench/train/results/build_hash.h"
#include "bench/train/settings/case_string.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/train_case.h"
#include "kernels/base/names.h"
#include "kernels/base/version.h"

namespace skewbench::train {
namespace {

constexpr int kMostThreads = 1024;
constexpr const char* kDataSentence = "the folder of the data set, and of files that options name; no part of the case";
constexpr const char* kPatienceSentence = "Seconds without progress on any rank after which the run ends; 0: no limit. No part of the case";
constexpr const char* kPreflightSentence =
    "first look whether all ranks are one program on the same data and the disk has room, and time the exchange for a second; no part of "
    "the case";

constexpr const char* kThreadsSentence =
    "on which each rank computes, for nodes with more cores than workers: a thread takes some samples of a batch (batch norm stays on "
    "one); "
    "no part of the case";
constexpr const char* kCheckpointSentence =
    "minutes from one checkpoint to the next, 0: only on SIGUSR1, which also ends the run (exit code 42); no part of the case";
constexpr const char* kIfChangedSentence =
    "what a stopped case does whose program or data have changed since its checkpoint: refuse, go-on (from there), begin-anew; no part of "
    "the case";

/// Everything that can be named, one a line: kind, name, sentence, with tabs between.
void print_list() {
  const auto print = [](const char* kind, const std::vector<Named>& table) {
    for (const Named& entry : table) fmt::print("{}\t{}\t{}\n", kind, entry.name, entry.sentence);
  };
  const auto print_with_parameters = [](const char* kind, const auto& entry) {
    fmt::print("{}\t{}\t{}\n", kind, entry.name, entry.sentence);
    for (const auto& [name, standard, range, sentence] : entry.parameters)
      fmt::print("parameter\t{}:{}\t{} (default: {}, in {})\n", entry.name, name, sentence, standard, range);
  };
  for (const AlgorithmEntry& entry : algorithm_table()) print_with_parameters("algorithm", entry);
  for (const codec::Description& codec : codec::list_codecs()) print_with_parameters("codec", codec);
  print("topology", topology::list_topologies());
  print("weights", topology::list_weights());
  print("skew", partitions::list_partitioners());
  print("dataset", list_all_datasets());
  print("model", list_all_models());
  print("norm", {{"none", "no normalisation; the published response normalisation where a network has one"},
                 {"batch", "batch norm, with running statistics in evaluation"},
                 {"group", "group norm with 2 groups a layer, group:G with G"}});
  for (const DeviceOperation& operation : device_operations()) {
    fmt::print("operation\t{}\t{}{}\n", operation.name, fmt::join(operation.ideas, ", "), operation.has_vendor ? "; cuDNN" : "");
  }
  for (const Option& option : option_table()) fmt::print("option\t{}\t{} (default: {})\n", option.name, option.sentence, option.standard);
  fmt::print("option\tdata\t{}\noption\tpatience\t{}\noption\tpreflight\t{}\n", kDataSentence, kPatienceSentence, kPreflightSentence);
  fmt::print("option\tthreads\t{} (default: 1)\n", kThreadsSentence);
  fmt::print("option\tcheckpoint-every\t{}\noption\tif-changed\t{}\n", kCheckpointSentence, kIfChangedSentence);
}

/// What a result file of these options would say, one a line: name, value, with a tab between.
void print_config(const Settings& settings) {
  static std::map<std::pair<std::string, std::string>, std::string> builds;  // a sweep has thousands of cases
  std::string& build = builds[{settings.options.text("algorithm"), settings.options.text("model")}];
  if (build.empty()) build = build_hash(settings.options.text("algorithm"), settings.options.text("model"));
  fmt::print("case\t{}\nbuild\t{}\n", settings.case_string, build);
  for (const auto& [name, value] : settings.options.all()) fmt::print("{}\t{}\n", name, value);
}

struct CommandLine {
  std::string data, out, variant;
  double patience = exchange::kPatience;
  int threads = 1;
  bool preflight = false, list = false, show_case = false, show_config = false, show_configs = false, help = false;
  CheckpointRules checkpoints;
  Options options;
  std::string help_text;
};

/// "'x' is no option", with what the word before it says about x.
[[noreturn]] void fail_stray(const CLI::App& app, const std::string& word, int argc, char** argv) {
  std::vector<std::string> known;
  for (const CLI::Option* option : app.get_options()) known.push_back(option->get_name());
  if (word.starts_with("-")) fail_unknown("option", word, known);
  for (int i = 2; i < argc; ++i)
    if (argv[i] == word && std::find(known.begin(), known.end(), argv[i - 1]) != known.end())
      fail("{} takes no value, but '{}' follows it", argv[i - 1], word);
  fail("'{}' is no option; options start with --", word);
}

/// What a command line may hold. Made once, since a sweep has thousands.
class Parser {
 public:
  Parser() {
    app_.set_help_flag();
    app_.allow_extras();
    for (const Option& option : option_table())
      of_case_[option.name] = std::string(option.standard) == "false"
                                  ? flag(std::string("--") + option.name, option.sentence)
                                  : add(std::string("--") + option.name, option.sentence)->default_str(option.standard);
    data_ = add("--data", kDataSentence);
    patience_ = add("--patience", kPatienceSentence)->default_str(fmt::format("{}", exchange::kPatience));
    threads_ = add("--threads", kThreadsSentence)->default_str("1");
    checkpoint_every_ = add("--checkpoint-every", kCheckpointSentence)->default_str(fmt::format("{}", CheckpointRules().seconds / 60));
    if_changed_ = add("--if-changed", kIfChangedSentence)->default_str("refuse");
    out_ = add("--out", "the result file, NAME.h5; or FOLDER/ for FOLDER/TOPOLOGY-ALGORITHM-SKEW-DIGITS.h5");
    variant_ = add("--variant", "what tells this run from others of its case, for tables: ranks=4,mpi=tcp; no part of the case");
    case_string_ = add("--case", "all options in one string, as results and logs print it");
    preflight_ = flag("--preflight", kPreflightSentence);
    list_ = flag("--list", "print everything that can be named, with a sentence each");
    show_case_ = flag("--show-case", "print the case string of the options and stop");
    show_config_ = flag("--show-config", "print the case string, the hash of what the program was built from and every option, and stop");
    show_configs_ = flag("--show-configs", "the same for each line of the standard input, a command line with tabs between its words");
    version_ = flag("--version", "print the version");
    help_ = flag("-h,--help", "print this help");
  }

  CommandLine parse(int argc, char** argv) {
    try {
      app_.parse(argc, argv);
    } catch (const CLI::ParseError& error) {
      fail("{}", error.what());
    }
    CommandLine line;
    for (const auto& [option, is_given] : {std::pair(preflight_, &line.preflight),
                                           {list_, &line.list},
                                           {show_case_, &line.show_case},
                                           {show_config_, &line.show_config},
                                           {show_configs_, &line.show_configs},
                                           {help_, &line.help}})
      *is_given = option->count() > 0;
    if (line.help) line.help_text = app_.help();
    if (version_->count() > 0) line.help = true, line.help_text = fmt::format("skewbench {}\n", kVersion);
    if (const auto strays = app_.remaining(); !strays.empty()) fail_stray(app_, strays.front(), argc, argv);
    for (const CLI::Option* option : app_.get_options()) {
      REQUIRE(option->count() <= 1, "{} is given {} times: {}", option->get_name(), option->count(), fmt::join(option->results(), ", "));
      const bool has_value = option->count() == 0 || !option->results().front().starts_with("--");
      REQUIRE(has_value, "{} lacks its value: {} follows it", option->get_name(), option->results().front());
    }
    const auto value = [](const CLI::Option* option) { return option->count() > 0 ? option->results().front() : ""; };
    line.data = value(data_);
    line.out = value(out_);
    line.variant = value(variant_);
    if (patience_->count() > 0) line.patience = parse_number(value(patience_), "--patience");
    REQUIRE(line.patience >= 0, "--patience is a number of seconds, 0 for ever, not {}", value(patience_));
    if (threads_->count() > 0) {
      const int64_t threads = parse_integer(value(threads_), "--threads");
      REQUIRE(threads >= 1 && threads <= kMostThreads, "--threads is a number from 1 to {}, not {}", kMostThreads, threads);
      line.threads = static_cast<int>(threads);
    }
    if (checkpoint_every_->count() > 0) line.checkpoints.seconds = 60 * parse_number(value(checkpoint_every_), "--checkpoint-every");
    REQUIRE(line.checkpoints.seconds >= 0, "--checkpoint-every is a number of minutes, 0 for none, not {}", value(checkpoint_every_));
    if (if_changed_->count() > 0) {
      const std::vector<std::string> names = {"refuse", "go-on", "begin-anew"};  // as in IfChanged
      const auto found = std::ranges::find(names, value(if_changed_));
      if (found == names.end()) fail_unknown("--if-changed", value(if_changed_), names);
      line.checkpoints.if_changed = static_cast<IfChanged>(found - names.begin());
    }
    if (case_string_->count() > 0) line.options = from_case_string(value(case_string_));
    for (const auto& [name, option] : of_case_) {
      if (option->count() == 0) continue;
      REQUIRE(case_string_->count() == 0, "--case holds all options; --{} beside it would contradict it", name);
      line.options.set(name, value(option));
    }
    REQUIRE(line.threads == 1 || line.options.text("device") == "host", "--threads {} is for --device host, not {}", line.threads,
            line.options.text("device"));
    return line;
  }

 private:
  CLI::Option* add(const std::string& name, const std::string& sentence) {
    return app_.add_option(name, sentence)->type_name("")->take_all();
  }
  CLI::Option* flag(const std::string& name, const std::string& sentence) { return app_.add_flag(name, sentence); }

  CLI::App app_{"Trains one case with decentralized workers and writes its result file.", "train"};
  std::map<std::string, const CLI::Option*> of_case_;
  const CLI::Option *data_, *patience_, *checkpoint_every_, *if_changed_, *out_, *variant_, *case_string_, *preflight_, *threads_, *list_,
      *show_case_, *show_config_, *show_configs_, *version_, *help_;
};

/// An answer a line, each with an empty line at its end: that of print_config(), or `error` and what is wrong with that command line.
void print_configs(std::istream& command_lines) {
  Parser parser;
  std::map<std::pair<std::string, std::string>, std::string> named;  // data sets by their content: a large file is read once
  for (std::string text; std::getline(command_lines, text);) {
    std::vector<std::string> words = {"train"};
    for (std::size_t from = 0, tab = 0; from < text.size() && tab != std::string::npos; from = tab + 1) {
      tab = text.find('\t', from);
      words.push_back(text.substr(from, tab - from));
    }
    std::vector<char*> argv;
    for (std::string& word : words) argv.push_back(word.data());
    try {
      CommandLine line = parser.parse(static_cast<int>(argv.size()), argv.data());
      const std::pair dataset{line.data, line.options.text("dataset")};
      if (named.contains(dataset)) line.options.set("dataset", named[dataset]);
      const Settings settings = check_options(line.options, line.data, /*is_only_named=*/true);
      if (dataset.second.starts_with("file:")) named[dataset] = settings.options.text("dataset");
      print_config(settings);
    } catch (const Error& error) {
      fmt::print("error\t{}\n", error.what());
    }
    fmt::print("\n");
  }
}

/// One process of several under a launcher speaks for all, before MPI has said who is who.
bool speaks_for_all() {
  for (const char* name : {"OMPI_COMM_WORLD_RANK", "PMI_RANK", "PMIX_RANK", "SLURM_PROCID"})
    if (const char* rank = std::getenv(name)) return std::atoi(rank) == 0;
  return true;
}

/// Collective. Every rank checks the options, since the files that they name may differ between hosts.
Settings agree_on_settings(const CommandLine& line, const exchange::Communicator& communicator) {
  try {
    std::optional<Settings> settings;
    exchange::agree(communicator, [&] { settings = check_options(line.options, line.data); });
    std::string first = settings->case_string;
    int length = static_cast<int>(first.size());
    MPI_CALL(MPI_Bcast(&length, 1, MPI_INT, 0, communicator.handle()));
    first.resize(static_cast<std::size_t>(length));
    MPI_CALL(MPI_Bcast(first.data(), length, MPI_CHAR, 0, communicator.handle()));
    exchange::agree(communicator, [&] {
      REQUIRE(settings->case_string == first, "rank {} has other files than rank 0: its case is {}, not {}", communicator.rank(),
              settings->case_string, first);
    });
    return *settings;
  } catch (const Error& error) {
    throw AgreedError(error.what());
  }
}

int run(int argc, char** argv) {
  const bool speaks = speaks_for_all();
  CommandLine line;
  std::optional<Settings> settings;
  try {  // before MPI starts: the command line is the same on every rank, and so is what is wrong with it
    line = Parser().parse(argc, argv);
    if (line.show_case || line.show_config) settings = check_options(line.options, line.data, /*is_only_named=*/true);
    REQUIRE(line.help || line.list || line.show_configs || settings || !line.out.empty(),
            "--out FILE.h5 is missing: where the result goes");
  } catch (const Error& error) {
    if (speaks) fmt::print(stderr, "train: {}\n", error.what());
    return 1;
  }
  if (speaks && line.help) fmt::print("{}", line.help_text);
  if (speaks && line.list) print_list();
  if (speaks && line.show_case) fmt::print("{}\n", settings->case_string);
  if (speaks && line.show_config) print_config(*settings);
  if (speaks && line.show_configs) print_configs(std::cin);
  if (line.help || line.list || line.show_configs || settings) return 0;

  listen_for_requests();
  const exchange::MpiSession session(&argc, &argv, line.patience);
  const exchange::Communicator communicator;
  try {
    settings = agree_on_settings(line, communicator);
    settings->variant = line.variant;
    settings->preflight = line.preflight;
    settings->threads = line.threads;
    const std::string out = line.out.back() == '/' ? result_path_in(line.out, settings->case_string, line.variant) : line.out;
    const std::string verdict =
        train_case(*settings, out, fmt::format("{}", fmt::join(argv, argv + argc, " ")), communicator, line.checkpoints);
    return verdict == "STOPPED" ? kStoppedOnRequest : 0;
  } catch (const AgreedError& error) {
    // The launcher ends whoever is slower than the first rank that fails: that one need not say where it was.
    std::signal(SIGTERM, SIG_IGN);
    if (communicator.rank() == 0) fmt::print(stderr, "train: {}\n", error.what());
    return 1;
  } catch (const std::exception& error) {
    fmt::print(stderr, "train: rank {}: {}\n", communicator.rank(), error.what());
    std::fflush(stderr);
    MPI_Abort(MPI_COMM_WORLD, 1);  // the other ranks may be waiting for this one
    return 1;
  }
}

}  // namespace
}  // namespace skewbench::train

int main(int argc, char** argv) {
  H5dont_atexit();         // every file is closed where it is used; what a full disk kept open, HDF5 would write again at exit, and crash
  omp_set_num_threads(1);  // a rank computes on --threads, whatever OMP_NUM_THREADS says
  try {
    return skewbench::train::run(argc, argv);
  } catch (const std::exception& error) {
    if (*error.what()) fmt::print(stderr, "train: {}\n", error.what());
    return 1;
  }
}
