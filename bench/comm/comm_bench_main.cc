// build/bin/comm_bench: what a round of decentralized learning's communication costs here. `make bench-comm` starts it on all cores.
//
//   mpirun -np R comm_bench                                        a summary of this machine
//   mpirun -np R comm_bench --topologies ring,star --sizes 4B,1MB  every combination of the axes that are named
//   mpirun -np R comm_bench --case ring/n16/r2/host/auto/gossip/1MB
//
// A case may use fewer ranks than were started; the others sleep. Every round's result is checked, outside of the timed part. A wrong
// one shows no time, and every rank ends with 1. What is measured and how: README.md.
#include <CLI/CLI.hpp>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <hdf5.h>
#include <omp.h>
#include <unistd.h>

#include <algorithm>
#include <optional>

#include "bench/comm/environment.h"
#include "bench/comm/measure.h"
#include "comm/codec/codecs.h"
#include "kernels/base/compare.h"
#include "kernels/base/version.h"
#include "kernels/device/queue.h"

namespace skewbench::bench_comm {
namespace {

struct CommandLine {
  Axes axes;
  std::vector<std::string> cases;
  std::string out;
  double seconds = 0.5, patience = exchange::kPatience;
  bool names_axes = false;
  bool is_under_way = false;  ///< so far, what was wrong was so on every rank
};

void add_patience(CLI::App& app, double& patience) {
  app.add_option("--patience", patience, "Seconds without progress on any rank after which the run ends; 0: no limit")
      ->check(CLI::NonNegativeNumber)
      ->capture_default_str();
}

void add_options(CLI::App& app, CommandLine& line) {
  const auto axis = [&](const char* name, auto& values, const std::string& sentence) {
    app.add_option(name, values, sentence)
        ->delimiter(',')
        ->each([&](const std::string&) { line.names_axes = true; })
        ->default_str(fmt::format("{}", fmt::join(values, ",")));
  };
  std::string operations;
  for (const Named& each : list_operations()) operations += (operations.empty() ? "" : "; ") + each.name + ": " + each.sentence;
  axis("--topologies", line.axes.topologies, "as build/bin/topology --list has them, with @RULE for other weights");
  axis("--workers", line.axes.workers, "numbers of workers");
  axis("--ranks", line.axes.ranks, "numbers of ranks, up to those that were started");
  axis("--sizes", line.axes.sizes, "of a worker's vector of floats; 1MB is 10^6 bytes");
  axis("--ways", line.axes.ways,
       "how vectors travel: auto, shared, mpi, neighbours, baseline; in a device's memory auto, mpi, staged, nccl");
  axis("--operations", line.axes.operations, operations);
  axis("--memory", line.axes.memory, "host, device");
  app.add_option("--case", line.cases, "a row's name: runs it again; may be given several times");
  app.add_option("--seconds", line.seconds, "that the samples of a row take together, with inputs and checks")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_option("--out", line.out, "write OUT.jsonl, OUT.csv and OUT.h5");
  add_patience(app, line.patience);
}

/// The watch over a rank starts before MPI does, and the other options are read after. What is wrong here is said there, once.
double patience_of(int argc, char** argv) {
  double patience = exchange::kPatience;
  CLI::App app;
  app.set_help_flag();
  app.allow_extras();
  add_patience(app, patience);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError&) {
  }
  return patience;
}

/// A parameter of a codec has a comma before it, too: "gossip:qsgd:levels=3", "norm=two" are one name.
void join_parameters(std::vector<std::string>& names) {
  std::vector<std::string> joined;
  for (const std::string& name : names) {
    if (!joined.empty() && name.find('=') < name.find(':')) joined.back() += "," + name;
    else joined.push_back(name);
  }
  names = joined;
}

/// What says most about a machine in little time: sizes, then operations, then topologies, and fewer ranks.
std::vector<Case> standard_cases(int ranks) {
  std::vector<Axes> parts(6);
  parts[0].sizes = parts[2].sizes = {"4B", "4KB", "64KB", "1MB", "16MB"};
  parts[1].operations = {"exchange", "push_sum"};
  for (const codec::Description& codec : codec::list_codecs())
    if (codec.name != "none") parts[1].operations.push_back("gossip:" + codec.name);
  parts[2].ways = {"baseline"};
  parts[3].topologies = {"binary_tree"}, parts[3].operations = {"gossip", "relay_sum"};
  parts[4].topologies = {"exponential", "complete"};
  parts[5].operations = {"all_reduce"};
  std::vector<Case> cases;
  for (Axes& part : parts) {
    part.ranks = {ranks};
    for (const Case& each : cases_of(part)) cases.push_back(each);
  }
  if (ranks > 1) cases.push_back(Case{});
  return cases;
}

/// Rows of what cannot be, before anybody exchanges anything. Refuses ranks that see different things, and a list of which nothing can be.
std::vector<Row> look_at(const std::vector<Case>& cases, const exchange::Communicator& communicator) {
  std::vector<Row> rows;
  uint64_t seen = 0;
  for (const Case& each : cases) {
    Row& row = rows.emplace_back(Row{each});
    const auto see = [&](const auto& values) { seen = seen * 31 + fingerprint(std::as_bytes(std::span(values))); };
    try {
      require_possible(each, communicator.size());
      for (const topology::Graph& graph : each.make_topology().graphs) see(graph.edges());
    } catch (const Error& error) {
      row.verdict = "SKIPPED", row.reason = error.what();
      see(row.reason);
    }
  }
  uint64_t range[2] = {seen, ~seen};
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, range, 2, MPI_UINT64_T, MPI_MAX, communicator.handle()));
  REQUIRE(range[0] == ~range[1], "the ranks see different edges: is every edge list the same file for all of them?");
  REQUIRE(std::ranges::any_of(rows, [](const Row& row) { return row.verdict == "PASSED"; }), "{}", rows.at(0).reason);
  return rows;
}

/// Collective over all ranks. Those that a case does not need sleep until the others are done.
void run_row(Row& row, const exchange::Communicator& all, const std::vector<std::string>& hosts, Memory memory, double seconds) {
  const bool takes_part = all.rank() < row.what.ranks;
  MPI_Comm some = MPI_COMM_NULL;
  MPI_CALL(MPI_Comm_split(all.handle(), takes_part ? 0 : 1, all.rank(), &some));
  if (takes_part) row = measure(row.what, exchange::Communicator(some), hosts, memory, seconds);
  MPI_CALL(MPI_Comm_free(&some));
  MPI_Request done = MPI_REQUEST_NULL;
  MPI_CALL(MPI_Ibarrier(all.handle(), &done));
  const auto are_all_done = [&] {
    int is_done = 0;
    MPI_CALL(MPI_Test(&done, &is_done, MPI_STATUS_IGNORE));
    if (!is_done) usleep(1000);
    return is_done != 0;
  };
  exchange::wait_until(are_all_done, [] { return std::vector<exchange::Missing>(); });
}

/// False if a row is wrong, on every rank.
bool run(CommandLine& line, const exchange::Communicator& communicator, const std::string& argv) {
  join_parameters(line.axes.operations);
  std::vector<Case> cases;
  for (const std::string& name : line.cases) cases.push_back(parse_case(name));
  if (line.names_axes)
    for (const Case& each : cases_of(line.axes)) cases.push_back(each);
  if (cases.empty()) cases = standard_cases(communicator.size());
  std::vector<Row> rows = look_at(cases, communicator);

  std::unique_ptr<device::Queue> queue;
  if (std::ranges::any_of(rows, [](const Row& row) { return row.what.memory == "device" && row.verdict == "PASSED"; })) {
    device::select(exchange::Communicator(communicator.handle(), exchange::Ranks::of_this_host).rank());
    queue = std::make_unique<device::Queue>();
  }
  const harness::Cores cores = harness::count_cores(communicator.handle());
  const harness::Columns facts = describe(communicator, cores, queue ? device::properties().name : "host", argv);
  std::optional<harness::Results> results;
  exchange::agree(communicator, [&] {
    if (communicator.rank() == 0 && !line.out.empty()) results.emplace(line.out, facts);
  });
  line.is_under_way = true;
  if (communicator.rank() == 0) print_heading(facts);
  Table table;
  int is_wrong = 0;
  for (Row& row : rows) {
    if (row.verdict == "PASSED")
      run_row(row, communicator, cores.hosts, row.what.memory == "device" ? Memory(*queue) : Memory(), line.seconds);
    is_wrong |= row.verdict != "PASSED" && row.verdict != "SKIPPED";
    if (communicator.rank() != 0) continue;
    table.print(row);
    if (results) results->add(row.columns());
  }
  if (results) results->finish();
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &is_wrong, 1, MPI_INT, MPI_MAX, communicator.handle()));
  return !is_wrong;
}

}  // namespace
}  // namespace skewbench::bench_comm

int main(int argc, char** argv) {
  using namespace skewbench;
  H5dont_atexit();
  omp_set_num_threads(1);
  bench_comm::CommandLine line;
  CLI::App app("What talking to neighbours costs: rounds of decentralized learning's communication, checked and timed", "comm_bench");
  app.set_version_flag("--version", std::string("skewbench ") + skewbench::kVersion);
  try {
    const exchange::MpiSession session(&argc, &argv, bench_comm::patience_of(argc, argv));
    const exchange::Communicator communicator;
    line.axes.ranks = {communicator.size()};
    bench_comm::add_options(app, line);
    try {
      app.parse(argc, argv);
      return bench_comm::run(line, communicator, fmt::format("{}", fmt::join(argv, argv + argc, " "))) ? 0 : 1;
    } catch (const CLI::ParseError& error) {
      return communicator.rank() == 0 ? app.exit(error) : error.get_exit_code();
    } catch (const std::exception& error) {
      if (!line.is_under_way) {
        if (communicator.rank() == 0) fmt::print(stderr, "comm_bench: {}\n", error.what());
        return 1;
      }
      fmt::print(stderr, "comm_bench: rank {}: {}\n", communicator.rank(), error.what());
      std::fflush(stderr);
      MPI_Abort(MPI_COMM_WORLD, 1);  // the other ranks may be waiting for this one
    }
  } catch (const std::exception& error) {
    if (*error.what()) fmt::print(stderr, "comm_bench: {}\n", error.what());
  }
  return 1;
}
