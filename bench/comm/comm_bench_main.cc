// build/bin/comm_bench times the communication rounds of decentralized learning.
// `skewbench bench comm` starts its ranks.
//
//   mpirun -np R comm_bench                                        a summary of this machine
//   mpirun -np R comm_bench --topologies ring,star --sizes 4:1M:4  every combination of the axes that are named
//   mpirun -np R comm_bench --case ring/n16/r2/host/auto/gossip/1MB
//
// Ranks that a case does not use sleep. Every round is verified outside the timed region.
// An incorrect row shows no time and makes every rank exit with 1. See docs/comm_benchmark.md.
#include <CLI/CLI.hpp>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <hdf5.h>
#include <omp.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>

#include "bench/comm/limits.h"
#include "bench/comm/links.h"
#include "bench/comm/measure.h"
#include "bench/harness/environment.h"
#include "kernels/base/compare.h"
#include "kernels/base/version.h"
#include "kernels/device/queue.h"

namespace skewbench::bench_comm {
namespace {

struct CommandLine {
  Axes axes;
  std::vector<std::string> cases;
  std::string out;
  Budget budget;
  double timeout = exchange::kTimeout;
  bool has_axes = false;     ///< other than --memory, which also applies to the survey
  bool has_started = false;  ///< until this is set, all ranks throw the same errors
};

void add_timeout(CLI::App& app, double& timeout) {
  app.add_option("--patience", timeout)->check(CLI::NonNegativeNumber)->group("");  // the former name, hidden
  app.add_option("--timeout", timeout,
                 "Abort after this many seconds without progress\non any rank; 0 disables the limit")
      ->check(CLI::NonNegativeNumber)
      ->capture_default_str();
}

void add_options(CLI::App& app, CommandLine& line) {
  app.option_defaults()->ignore_case();
  const auto axis = [&](const char* name, auto& values, const std::string& description) {
    return app.add_option(name, values, description)
        ->delimiter(',')
        ->default_str(fmt::format("{}", fmt::join(values, ",")));
  };
  axis("--topologies", line.axes.topologies,
       "Topologies, as in `skewbench list topologies`;\nappend @RULE for other mixing weights")
      ->transform([](const std::string& name) { return topology::listed_name(name); });
  axis("--workers", line.axes.workers, "Worker counts");
  axis("--ranks", line.axes.ranks, "Rank counts, up to the number started");
  axis("--sizes", line.axes.sizes,
       "Vector sizes per worker, or MIN:MAX[:FACTOR] as\nin 4:16M:4; 1MB is 10^6 bytes, 1M or 1MiB 2^20");
  axis("--transports", line.axes.transports, "Transports, listed below")->transform(in_lower_case);
  axis("--operations", line.axes.operations, "Operations, listed below")->transform(in_lower_case);
  axis("--memory", line.axes.memory, "Location of the vectors: host, device")->transform(place_name);
  app.add_option("--case", line.cases,
                 "Rerun a row by its name; may be repeated. The\noptions above add rows, and do not change it");
  app.add_option("--seconds", line.budget.seconds, "Time budget per row, including inputs and checks")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_option("--iterations", line.budget.iterations,
                 "Time this many single rounds per row, or periods\nof a changing graph; p99 needs 100 rounds")
      ->check(CLI::Range(1, 100'000'000).description("POSITIVE"));
  app.add_option("--out", line.out,
                 "Write OUT.jsonl, OUT.csv and OUT.h5, and the\nlinks between the hosts as OUT.network.csv");
  add_timeout(app, line.timeout);

  std::string footer = "Transports:\n";
  const auto list = [&](const Named& each) { footer += two_columns("  " + each.name, each.description, 14); };
  std::ranges::for_each(exchange::list_transports(), list);
  list({kBaseline, "Plain MPI_Neighbor_alltoallv, for comparison (host only)"});
  footer += "\nOperations:\n";
  std::ranges::for_each(list_operations(), list);
  app.footer(footer);
}

/// Parses --timeout early, because the watchdog starts before MPI.
/// Errors are left to the full parse, which reports them once.
double parse_timeout(int argc, char** argv) {
  double timeout = exchange::kTimeout;
  CLI::App app;
  app.set_help_flag();
  app.allow_extras();
  add_timeout(app, timeout);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError&) {
  }
  return timeout;
}

/// Whether --memory or a case may name the device. This must be known before MPI starts, and so before parsing.
bool may_use_gpu(int argc, char** argv) {
  return std::any_of(argv + 1, argv + argc, [](const char* word) {
    return strcasestr(word, "device") || strcasestr(word, "gpu") || strcasestr(word, "cuda");
  });
}

/// Rejoins codec parameters that were split at their commas, such as "gossip:qsgd:levels=3" and "norm=two".
void join_parameters(std::vector<std::string>& names) {
  std::vector<std::string> joined;
  for (const std::string& name : names) {
    if (!joined.empty() && name.find('=') < name.find(':'))
      joined.back() += "," + name;
    else
      joined.push_back(name);
  }
  names = joined;
}

/// Collective. Returns the attributes of the result file (docs/schema.md).
/// Latency and bandwidth are NaN with a single rank.
harness::Columns describe(const exchange::Communicator& communicator, const harness::Cores& cores,
                          const std::string& device, const std::string& argv) {
  // No fit here: a shaped link lets short messages through faster, and a line through them would overstate its rate.
  topology::Link link{Row::kNone, Row::kNone};
  if (communicator.size() > 1) link = measure_link(communicator);
  harness::Columns attributes;
  if (communicator.rank() == 0)
    for (auto& [name, text] : harness::describe_environment(cores, argv)) attributes.emplace_back(name, text);
  attributes.insert(attributes.end(),
                    {{"device", device}, {"latency_s", link.latency}, {"bandwidth_limit", link.bandwidth}});
  return attributes;
}

void print_heading(const harness::Columns& attributes) {
  std::map<std::string, harness::Value> known(attributes.begin(), attributes.end());
  const auto text = [&](const char* name) { return std::get<std::string>(known.at(name)); };
  fmt::print("# {}, {} cores; {}\n# ranks on {}; vectors on: {}\n", text("cpu"), text("cores"),
             text("mpi").substr(0, text("mpi").find(',')), text("placement"), text("device"));
  if (const double latency = std::get<double>(known.at("latency_s")); latency > 0)
    fmt::print("# from the first rank to the last: latency {}, bandwidth {}\n", quantity_text(latency, kTimes),
               quantity_text(std::get<double>(known.at("bandwidth_limit")), kSpeeds));
  if (!text("network").empty()) fmt::print("# links between the hosts: {}\n", text("network"));
}

/// Creates the rows and marks invalid cases as SKIPPED. Throws if the ranks disagree or if no case is valid.
std::vector<Row> plan_rows(const std::vector<Case>& cases, const exchange::Communicator& communicator) {
  std::vector<Row> rows;
  uint64_t seen = 0;
  for (const Case& each : cases) {
    Row& row = rows.emplace_back(Row{each});
    const auto see = [&](const auto& values) { seen = seen * 31 + fingerprint(std::as_bytes(std::span(values))); };
    try {
      validate_case(each, communicator.size());
      see(graph_checksum(each.make_topology()));
    } catch (const Error& error) {
      row.verdict = "SKIPPED";
      row.reason = error.what();
      see(row.reason);
    }
  }
  REQUIRE(exchange::is_same_on_all_ranks(communicator, seen),
          "the ranks see different edges: is every edge list the same file for all of them?");
  REQUIRE(std::ranges::any_of(rows, [](const Row& row) { return row.verdict == "PASSED"; }), "{}", rows.at(0).reason);
  return rows;
}

/// Collective over all ranks. Those that are not among `ranks` sleep until the others are done.
void run_row(Row& row, const exchange::Communicator& all, const std::vector<int>& ranks,
             const std::vector<std::string>& all_hosts, Memory memory, Budget budget) {
  std::vector<std::string> hosts;
  for (const int rank : ranks) hosts.push_back(all_hosts[static_cast<std::size_t>(rank)]);
  const int group = std::ranges::binary_search(ranks, all.rank()) ? 0 : MPI_UNDEFINED;
  run_in_groups(all, group,
                [&](const exchange::Communicator& some) { row = measure(row.config, some, hosts, memory, budget); });
}

/// Collective. Measures the links between the hosts and writes them beside the result.
/// Returns the file's name on rank 0, if there is one.
std::string record_network(const exchange::Communicator& all, const harness::Cores& cores, const std::string& stem) {
  if (all.size() == 1) return "";
  std::string text = measure_links(all, cores.hosts), name;
  if (cores.is_oversubscribed) text += "# There were more ranks than cores, so these figures are unreliable.\n";
  exchange::agree(all, [&] {
    if (all.rank() == 0) name = write_network(stem, text);
  });
  return name;
}

/// Appends a warning to the network file `name` beside `stem`, if there is one and any row is NOISY.
void mark_noisy_network(const std::string& stem, const std::string& name, const std::vector<Row>& rows) {
  const auto noisy = std::ranges::find_if(rows, [](const Row& row) { return row.verdict == "NOISY"; });
  if (name.empty() || noisy == rows.end()) return;
  std::ofstream file(std::filesystem::path(stem).replace_filename(name), std::ios::app);
  file << "# These figures are unreliable, because the run was disturbed: " << noisy->reason << ".\n";
}

/// Whether two cases differ only in their size.
bool is_same_series(const Case& a, const Case& b) { return a.heading() == b.heading() && a.operation == b.operation; }

/// Returns false on every rank if any row is INCORRECT, MISTRUSTED or FAILED.
bool run(CommandLine& line, const exchange::Communicator& communicator, const std::string& argv) {
  join_parameters(line.axes.operations);
  std::vector<Case> cases;
  for (const std::string& name : line.cases) cases.push_back(parse_case(name));
  if (line.has_axes)
    for (const Case& each : expand_cases(line.axes)) cases.push_back(each);
  const bool is_survey = cases.empty();
  if (is_survey)
    for (const std::string& memory : line.axes.memory)
      for (const Case& each : survey_cases(communicator.size(), memory)) cases.push_back(each);
  std::vector<Row> rows = plan_rows(cases, communicator);
  exchange::agree(communicator, [&] {
    if (communicator.rank() == 0 && !line.out.empty()) harness::require_unused_name(line.out);
  });

  std::unique_ptr<device::Queue> queue;
  if (std::ranges::any_of(rows,
                          [](const Row& row) { return row.config.memory == "device" && row.verdict == "PASSED"; })) {
    device::select(communicator.host().rank());
    queue = std::make_unique<device::Queue>();
  }
  const harness::Cores cores = harness::count_cores(communicator.handle());
  harness::Columns attributes = describe(communicator, cores, queue ? device::properties().name : "host", argv);
  const std::string network = line.out.empty() ? "" : record_network(communicator, cores, line.out);
  attributes.emplace_back("network", network);
  std::optional<harness::Results> results;
  exchange::agree(communicator, [&] {
    if (communicator.rank() == 0 && !line.out.empty()) results.emplace(line.out, attributes);
  });
  line.has_started = true;
  if (communicator.rank() == 0) print_heading(attributes);
  Table table;
  int has_failed = 0;
  auto series = rows.begin();  // the first row of the current series
  for (auto next = rows.begin(); next != rows.end();) {
    Row& row = *next++;
    if (row.verdict == "PASSED") {
      // On the first ranks of a large job, the survey's small cases would never leave the first host.
      const std::vector<int> ranks = choose_ranks(row.config.ranks, communicator.size(), /*is_spread=*/is_survey);
      run_row(row, communicator, ranks, cores.hosts, row.config.memory == "device" ? Memory(*queue) : Memory(),
              line.budget);
    }
    has_failed |= !row.has_times() && row.verdict != "SKIPPED";
    if (communicator.rank() != 0) continue;
    if (next == rows.end() || !is_same_series(row.config, next->config)) {
      row.fit = fit_series({series, next});
      series = next;
    }
    table.print(row);
    if (results) results->add(row.columns());
  }
  if (results) results->finish();
  mark_noisy_network(line.out, network, rows);
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &has_failed, 1, MPI_INT, MPI_MAX, communicator.handle()));
  return !has_failed;
}

}  // namespace
}  // namespace skewbench::bench_comm

int main(int argc, char** argv) {
  using namespace skewbench;
  H5dont_atexit();
  omp_set_num_threads(1);
  bench_comm::CommandLine line;
  CLI::App app("Verifies and times the communication rounds of decentralized learning.", "comm_bench");
  app.set_version_flag("--version", std::string("skewbench ") + skewbench::kVersion);
  try {
    const exchange::MpiSession session(&argc, &argv, bench_comm::parse_timeout(argc, argv),
                                       bench_comm::may_use_gpu(argc, argv));
    const exchange::Communicator communicator;
    line.axes.ranks = {communicator.size()};
    line.axes.workers = {std::max(line.axes.workers.front(), communicator.size())};  // each rank needs a worker
    bench_comm::add_options(app, line);
    try {
      app.parse(argc, argv);
      for (const char* axis : {"--topologies", "--workers", "--ranks", "--sizes", "--transports", "--operations"})
        line.has_axes |= app.count(axis) > 0;
      line.axes.has_default_workers = app.count("--workers") == 0;
      return bench_comm::run(line, communicator, fmt::format("{}", fmt::join(argv, argv + argc, " "))) ? 0 : 1;
    } catch (const CLI::ParseError& error) {
      return communicator.rank() == 0 ? app.exit(error) : error.get_exit_code();
    } catch (const std::exception& error) {
      if (!line.has_started) {
        if (communicator.rank() == 0) fmt::print(stderr, "comm_bench: {}\n", error.what());
        return 1;
      }
      fmt::print(stderr, "comm_bench: rank {}: {}\n", communicator.rank(), error.what());
      exchange::abort_all_ranks();
    }
  } catch (const std::exception& error) {
    if (*error.what()) fmt::print(stderr, "comm_bench: {}\n", error.what());
  }
  return 1;
}
