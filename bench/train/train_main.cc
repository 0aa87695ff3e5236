// The main program and the training loop: mpirun -np R build/bin/train [options] --out FILE.h5 trains one case.
// `skewbench train` starts it that way.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <hdf5.h>
#include <omp.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <optional>

#include "base/compare.h"
#include "base/host_memory.h"
#include "base/partial_file.h"
#include "bench/harness/environment.h"
#include "bench/train/io/trace.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/command_line.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/parsing/queries.h"
#include "bench/train/run/case_runner.h"
#include "bench/train/run/timing_run.h"
#include "bench/train/tasks/python_process.h"
#include "comm/exchange/reordering.h"

namespace skewbench::train {
namespace {

/// The training loop. Returns the exit code.
int train(CaseRunner& runner) {
  while (runner.begin_step()) {  // sets the learning rate
    runner.algorithm().step();   // algorithms/NAME.cc: gradients, updates and messages of this rank's workers
    runner.end_step();           // evaluates and writes a checkpoint when due
  }
  return runner.verdict() == "STOPPED" ? kStoppedOnRequest : 0;
}

/// Collective. Trains with a log on rank 0. Returns the exit code.
int train_with_log(const Settings& settings, const CommandLine& line, const std::string& command_text,
                   const exchange::Communicator& communicator) {
  Progress progress(stdout, communicator.rank() == 0, line.json);
  const ProgressTicker ticker(progress);
  const std::string out =
      line.out.back() == '/' ? result_path_in(line.out, settings.case_string, line.variant) : line.out;
  return train(*start_case(settings, out, command_text, communicator, progress, line.checkpoints));
}

/// Reads the rank from the launcher's environment, so it works before MPI is initialised.
bool is_rank_zero() {
  for (const char* name : {"OMPI_COMM_WORLD_RANK", "PMI_RANK", "PMIX_RANK", "SLURM_PROCID"})
    if (const char* rank = std::getenv(name)) return std::atoi(rank) == 0;
  return true;
}

uint64_t edge_hash(const topology::Topology& topology) {
  uint64_t hash = 0;
  for (const topology::Graph& graph : topology.graphs) {
    hash = hash * 31 + static_cast<uint64_t>(graph.edge_count());
    if (!graph.is_complete()) hash += fingerprint(std::as_bytes(std::span(graph.edges())));
  }
  return hash;
}

/// Collective. Every rank checks the options, because the files they refer to may differ between hosts.
Settings agree_on_settings(const CommandLine& line, const exchange::Communicator& communicator) {
  std::optional<Settings> settings;
  const exchange::PropertiesByRank all = exchange::gather_properties(communicator, [&] {
    settings = check_options(line.options, line.data);
    return exchange::Properties{{"case", settings->case_string},
                                {"edges", std::to_string(edge_hash(settings->topology))},
                                {"host", host_name()}};
  });
  const std::vector<std::string>& cases = all.at("case");
  const std::vector<std::string>& edges = all.at("edges");
  for (std::size_t rank = 1; rank < cases.size(); ++rank) {
    REQUIRE(cases[rank] == cases[0], "rank {} on {} has different files from rank 0: its case is {}, not {}", rank,
            all.at("host")[rank], cases[rank], cases[0]);
    REQUIRE(edges[rank] == edges[0], "the ranks disagree about the edges of topology {}", settings->topology.name);
  }
  return *settings;
}

/// Returns an order of the ranks that puts neighbours on the same host.
topology::RankOrder order_for_training(const Settings& settings, const std::vector<int>& hosts) {
  const std::optional<topology::Copies> copies = copies_for_placement(settings);
  if (!copies) return {};
  const bool is_per_edge = copies == topology::Copies::per_edge;
  return exchange::choose_rank_order(settings.topology,
                                     is_per_edge ? exchange::Addressing::per_edge : exchange::Addressing::per_worker,
                                     settings.options.text("exchange"), hosts);
}

/// Collective. Returns the reordered ranks and adds a line for the log, or returns null if they keep their order.
std::unique_ptr<exchange::Communicator> reorder_for_training(Settings& settings, const exchange::Communicator& world) {
  const topology::RankOrder order = agreed([&] { return order_for_training(settings, world.hosts()); });
  if (!order.ranks.empty())
    settings.choices.push_back(
        fmt::format("ranks reordered: the busiest host sends {:.4g} instead of {:.4g} vectors per round",
                    order.vectors_after, order.vectors_before));
  return exchange::reorder_ranks(world, order);
}

/// Prints an error message, below the traceback if it has one.
void print_error(const std::string& prefix, std::string_view text) {
  const std::size_t end = text.rfind(kEndOfTraceback);
  fmt::print(stderr, "{}{}: {}\n", text.substr(0, end == text.npos ? 0 : end), prefix, text.substr(end + 1));
}

int run(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  CommandLine line;
  try {  // All ranks have the same command line, so only rank 0 prints.
    line = parse_command_line(words);
    if (!line.queries.empty()) {
      const std::string answer = answer_queries(line);
      if (is_rank_zero()) fmt::print("{}", answer);
      return 0;
    }
    REQUIRE(!line.out.empty() || !line.time_on.empty(), "--out FILE.h5 is missing: it names the result file");
    REQUIRE(line.out.empty() || line.time_on.empty(), "--time-on writes no result, so omit --out {}", line.out);
  } catch (const Error& error) {
    if (is_rank_zero()) {
      fmt::print(stderr, "train: {}\n", error.what());
    } else {
      sleep(2);  // The first rank to fail makes the launcher kill rank 0, which may not have printed yet.
    }
    return 1;
  }

  listen_for_requests();
  const exchange::MpiSession session(&argc, &argv, line.timeout, line.options.text("device") == "cuda");
  const exchange::Communicator& communicator = session.world();
  std::unique_ptr<exchange::Communicator> reordered;
  try {
    // Many ranks raise the default number of workers.
    line = agreed([&] { return parse_command_line(words, communicator.size()); });
    Settings settings = agreed([&] { return agree_on_settings(line, communicator); });
    settings.choices.insert(settings.choices.begin(), line.choices.begin(), line.choices.end());
    settings.replica_check = line.replica_check;
    settings.threads = line.threads;
    settings.comm_trace = line.comm_trace || !line.time_on.empty();
    if (line.comm_trace) agreed([&] { check_can_be_replayed(settings, communicator, "--comm-trace"); });
    if (!line.time_on.empty()) {
      fmt::print("{}", agreed([&] { return time_on_networks(settings, line.time_on, communicator); }));
      return 0;
    }
    settings.variant = line.variant;
    settings.save_model = line.save_model;
    settings.preflight = line.preflight;
    settings.cuda_graph = line.cuda_graph;
    settings.cuda_streams = line.cuda_streams;
    if (line.may_reorder_ranks) reordered = reorder_for_training(settings, communicator);
    std::optional<Trace> trace;
    if (!line.trace.empty()) agreed([&] { trace.emplace(line.trace, communicator); });
    const int code = train_with_log(settings, line, fmt::format("{}", fmt::join(argv, argv + argc, " ")),
                                    reordered ? *reordered : communicator);
    if (trace) agreed([&] { trace->write(settings.case_string); });
    if (trace && code == kStoppedOnRequest && communicator.rank() == 0)
      fmt::print("to resume, give --trace another name\n");
    return code;
  } catch (const CollectiveError& error) {
    // The launcher terminates the other ranks when the first one fails. They need not report their position.
    std::signal(SIGTERM, SIG_IGN);
    if (communicator.rank() == 0) print_error("train", error.what());
    return 1;
  } catch (const std::exception& error) {
    session.watchdog().await_turn_to_fail();
    print_error(fmt::format("train: rank {}", communicator.rank()), error.what());
    exchange::abort_all_ranks();
  }
}

}  // namespace
}  // namespace skewbench::train

int main(int argc, char** argv) {
  skewbench::harness::ignore_onednn_variables();
  skewbench::explain_failed_allocations();
  H5dont_atexit();  // HDF5's exit handler crashes on a file that a full disk kept open. We close all files ourselves.
  omp_set_num_threads(1);  // --threads sets the thread count, regardless of OMP_NUM_THREADS.
  try {
    return skewbench::train::run(argc, argv);
  } catch (const std::exception& error) {
    if (*error.what()) fmt::print(stderr, "train: {}\n", error.what());
    return 1;
  }
}
