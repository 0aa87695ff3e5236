// build/bin/comm_bench times the communication rounds of decentralized learning.
// `skewbench bench comm` starts its ranks.
//
//   mpirun -np R comm_bench                                        the default run
//   mpirun -np R comm_bench --ranks 2,4,8 --sizes 4:1M:4           the same on other ranks and sizes
//   mpirun -np R comm_bench --operations gossip,relay_sum --topologies ring,star
//   mpirun -np R comm_bench --case ring/n4/r2/host/auto/gossip/1MiB
//   comm_bench --check R ...                                       only checks the options, without MPI or a GPU
//
// Ranks that a case does not use sleep. Every round is verified outside the timed region.
// An incorrect row shows no time and makes every rank exit with 1. See docs/comm_benchmark.md.
#include <CLI/CLI.hpp>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <hdf5.h>
#include <omp.h>

#include <algorithm>
#include <exception>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <tuple>

#include "base/compare.h"
#include "base/program_help.h"
#include "bench/comm/limits.h"
#include "bench/comm/links.h"
#include "bench/comm/measure.h"
#include "bench/comm/plan.h"
#include "bench/harness/environment.h"
#include "bench/harness/gpu_affinity.h"
#include "kernels/device/ipc.h"
#include "kernels/device/queue.h"

namespace skewbench::bench_comm {
namespace {

struct CommandLine {
  Selection selection;
  std::string out, reorder_ranks = "on";
  Budget budget;
  double timeout = exchange::kTimeout;
  int checked_ranks = 0;
};

/// Rejoins codec parameters that were split at their commas, such as "gossip:qsgd:levels=3" and "norm=two".
std::vector<std::string> join_parameters(const std::vector<std::string>& names) {
  std::vector<std::string> joined;
  for (const std::string& name : names) {
    if (!joined.empty() && name.find('=') < name.find(':'))
      joined.back() += "," + name;
    else
      joined.push_back(name);
  }
  return joined;
}

std::string help_footer() {
  std::string footer = "Transports:\n";
  const auto list = [&](const std::string& name, const std::string& description) {
    footer += two_columns("  " + name, description, 14);
  };
  for (const Named& each : exchange::list_transports()) list(each.name, each.description);
  list(kBaseline, "Plain MPI_Neighbor_alltoallv, for comparison (host only)");
  footer += "\nOperations:\n";
  for (const OperationEntry& entry : operation_table()) list(entry.name, entry.description);
  return footer;
}

/// Throws CLI::Success for --help and --version, and Error for what CLI11 rejects.
void parse_words(CLI::App& app, int argc, char** argv) {
  app.allow_extras();
  try {
    app.parse(argc, argv);
  } catch (const CLI::Success&) {
    throw;
  } catch (const CLI::ParseError& error) {
    fail("{}", error.what());
  }
  if (app.remaining_size() == 0) return;
  const std::string extra = app.remaining().front(), name = extra.substr(0, extra.find('='));
  REQUIRE(extra.starts_with('-'), "'{}' is not an option; options start with --", extra);
  std::vector<std::string> known;
  for (const CLI::Option* option : app.get_options()) known.push_back("--" + option->get_lnames().front());
  fail("unknown option '{}'{} See --help", name, hint_at_nearest(name, known));
}

/// Throws CLI::Success for --help and --version, or Error.
void parse(CLI::App& app, int argc, char** argv, CommandLine& line) {
  Selection& selection = line.selection;
  std::vector<std::string> sizes, cases;
  std::string timing = Case().timing_name();
  const auto positive = CLI::Range(1, 100'000'000).description("POSITIVE");
  app.option_defaults()->ignore_case();
  set_help_and_version(app);
  const auto axis = [&](const char* name, auto& values, const std::string& description) {
    return app.add_option(name, values, description)->delimiter(',');
  };
  axis("--operations", selection.operations, "Operations, listed below; gossip if only\n--topologies is given")
      ->transform(in_lower_case);
  axis("--topologies", selection.topologies,
       "Topologies, as in `skewbench list topologies`;\nappend @RULE for other mixing weights")
      ->transform([](const std::string& name) { return topology::listed_name(name); });
  axis("--sizes", sizes,
       "Vector sizes per worker, or MIN:MAX[:FACTOR] as\nin 4:16M:4; 1MB is 10^6 bytes, 1M or 1MiB 2^20");
  axis("--transports", selection.transports, "Transports, listed below")->transform(in_lower_case);
  axis("--workers", selection.workers, "Worker counts; by default one per rank, or as\nmany as the graph needs")
      ->check(positive);
  axis("--ranks", selection.ranks, "Rank counts, up to the number started")->check(positive);
  axis("--memory", selection.memory, "Location of the vectors: host (default), device")->transform(place_name);
  app.add_option("--timing", timing, "osu or nccl-tests: time by that benchmark's\nrules, with one worker per rank")
      ->transform(in_lower_case);
  app.add_flag("--quick", selection.is_quick)->group("");  // `skewbench bench comm` has the help text
  app.add_option("--check", line.checked_ranks)->check(positive)->group("");
  app.add_option("--case", cases, "Rerun a row by its name, instead of the options\nabove; may be repeated");
  app.add_option("--seconds", line.budget.seconds, "Time budget per row, including inputs and checks")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_option("--iterations", line.budget.iterations,
                 "Time this many single rounds per row, or periods\nof a changing graph; p99 needs 100 rounds")
      ->check(positive);
  app.add_option("--reorder-ranks", line.reorder_ranks, "Put neighbouring workers on the same host")
      ->transform(CLI::IsMember({"on", "off"}, CLI::ignore_case))
      ->capture_default_str();
  app.add_option("--out", line.out,
                 "Write OUT.jsonl, OUT.csv and OUT.h5, and the\nlinks between the hosts as OUT.network.csv");
  app.add_option("--timeout", line.timeout,
                 "Abort after this many seconds without progress\non any rank; 0 disables the limit")
      ->check(CLI::NonNegativeNumber)
      ->capture_default_str();
  app.footer(help_footer());
  parse_words(app, argc, argv);

  for (const char* name :
       {"--operations", "--topologies", "--sizes", "--transports", "--workers", "--ranks", "--memory", "--timing"})
    REQUIRE(cases.empty() || app.count(name) == 0, "--case names a whole row, so it cannot be combined with {}", name);
  for (const std::string& name : cases) selection.cases.push_back(parse_case(name));
  for (const std::string& text : sizes)
    for (const int64_t bytes : parse_sizes(text)) selection.sizes.push_back(bytes);
  selection.timing = parse_timing(timing);
  selection.operations = join_parameters(selection.operations);
}

/// The ranks that were started, and this rank's GPU if a case needs it.
struct Job {
  const exchange::Communicator& all;
  const harness::Cores cores = harness::count_cores(all.handle());
  std::unique_ptr<device::Queue> queue{};

  Memory memory(const Case& config) const { return config.on_device() ? Memory(*queue) : Memory(); }

  /// Collective. The ranks of the case run `action`, which gets their host names too. The others sleep meanwhile.
  template <class Action>
  void run_on_ranks_of(const Case& config, Action action) const {
    const std::vector<int> ranks = choose_ranks(config, cores.hosts);
    std::vector<std::string> hosts;
    for (const int rank : ranks) hosts.push_back(cores.hosts[static_cast<std::size_t>(rank)]);
    const int group = std::ranges::binary_search(ranks, all.rank()) ? 0 : MPI_UNDEFINED;
    run_in_groups(all, group, [&](const exchange::Communicator& some) { action(some, hosts); });
  }
};

/// The rows to measure, and why other combinations are impossible.
struct Plan {
  std::vector<Row> rows;
  std::vector<std::string> dropped;  ///< each reason once

  /// Drops the rows for which `why_not(case)` is not empty. Throws its first reason if no row is left.
  template <class WhyNot>
  void drop(WhyNot why_not) {
    const std::size_t first = dropped.size();
    std::erase_if(rows, [&](const Row& row) {
      const std::string reason = why_not(row.config);
      if (!reason.empty() && std::ranges::count(dropped, reason) == 0) dropped.push_back(reason);
      return !reason.empty();
    });
    REQUIRE(!rows.empty(), "{}", dropped.at(first));
  }
};

/// Returns the valid cases for ranks on these hosts. Throws if there is none. Needs neither MPI nor a GPU.
Plan plan_valid_rows(const Selection& selection, const std::vector<std::string>& hosts) {
  Plan plan;
  for (const Case& config : plan_cases(selection, hosts)) plan.rows.push_back({config});
  plan.drop([&](const Case& config) -> std::string {
    try {
      validate_case(config, static_cast<int>(hosts.size()));
    } catch (const Error& error) {
      return error.what();
    }
    return "";
  });
  return plan;
}

/// Throws if a job of --check ranks would reject the options. How they are spread over hosts does not matter for that.
void check(const CommandLine& line) {
  const std::vector<std::string> hosts(static_cast<std::size_t>(line.checked_ranks), "host");
  const Plan plan = plan_valid_rows(line.selection, hosts);
  if (!line.out.empty()) harness::require_unused_name(line.out);
  for (const std::string& reason : plan.dropped) fmt::print(stderr, "warning: the job will drop rows: {}\n", reason);
}

/// Collective. Returns the valid cases whose memory exists. Throws if there is none, or if the ranks disagree.
Plan agree_on_plan(const Selection& selection, const Job& job) {
  Plan plan;
  uint64_t seen = 0;
  exchange::agree(job.all, [&] {
    plan = plan_valid_rows(selection, job.cores.hosts);
    plan.drop([](const Case& config) {
      const std::string reason = config.on_device() ? device::why_unusable() : "";
      return reason.empty() ? reason : "cannot use device memory: " + reason;
    });
    for (const Row& row : plan.rows) {
      const std::string identity = row.config.name() + graph_checksum(row.config.make_topology());
      seen = seen * 31 + fingerprint(std::as_bytes(std::span(identity)));
    }
  });
  REQUIRE(exchange::is_same_on_all_ranks(job.all, seen),
          "the ranks see different edges: is every edge list the same file for all of them?");
  return plan;
}

/// Collective. Drops the rows whose ranks cannot use their transport, such as NCCL on a shared GPU.
void drop_unavailable_transports(Plan& plan, const Job& job) {
  std::map<std::tuple<std::string, std::string, int, int>, std::string> reasons;
  plan.drop([&](const Case& config) {
    const auto [known, is_new] = reasons.try_emplace({config.transport, config.memory, config.ranks, config.hosts});
    std::string& reason = known->second;
    if (!is_new || config.is_baseline()) return reason;
    job.run_on_ranks_of(config, [&](const exchange::Communicator& some, const std::vector<std::string>&) {
      reason = exchange::why_unavailable(some, job.memory(config), config.transport);
    });
    exchange::broadcast(job.all, reason, /*root=*/0);
    return reason;
  });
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

void print_heading(const harness::Columns& attributes, const Plan& plan) {
  std::map<std::string, harness::Value> known(attributes.begin(), attributes.end());
  const auto text = [&](const char* name) { return std::get<std::string>(known.at(name)); };
  print_comment(
      fmt::format("{}, {} cores; {}", text("cpu"), text("cores"), text("mpi").substr(0, text("mpi").find(','))));
  print_comment(fmt::format("ranks on {}; vectors on: {}", text("placement"), text("device")));
  if (!text("gpu_affinity").empty()) print_comment("warning: " + text("gpu_affinity"));
  if (const double latency = std::get<double>(known.at("latency_s")); latency > 0)
    print_comment(fmt::format("from the first rank to the last: latency {}, bandwidth {}",
                              quantity_text(latency, kTimes),
                              quantity_text(std::get<double>(known.at("bandwidth_limit")), kSpeeds)));
  if (!text("network").empty()) print_comment("links between the hosts: " + text("network"));
  if (!text("rank_links").empty()) print_comment("links of each rank: " + text("rank_links"));
  for (const std::string& reason : plan.dropped) print_comment("dropped: " + reason);
  print_legend(plan.rows.front().config);
}

/// Collective. Writes measured links beside the result. Returns the file's name on rank 0, if there is one.
std::string record_links(const Job& job, const std::string& stem, const std::string& kind, std::string text) {
  if (text.empty()) return "";
  if (job.cores.is_oversubscribed) text += "# There were more ranks than cores, so these figures are unreliable.\n";
  std::string name;
  exchange::agree(job.all, [&] {
    if (job.all.rank() == 0) name = write_links(stem, kind, text);
  });
  return name;
}

/// Appends a warning to the network file `name` beside `stem`, if there is one and any row was disturbed.
void mark_noisy_network(const std::string& stem, const std::string& name, const std::vector<Row>& rows) {
  const auto noisy = std::ranges::find_if(rows, &Row::is_disturbed);
  if (name.empty() || noisy == rows.end()) return;
  std::ofstream file(std::filesystem::path(stem).replace_filename(name), std::ios::app);
  file << "# These figures are unreliable, because the run was disturbed: " << noisy->reason << ".\n";
}

/// Collective. Measures, prints and saves the rows. `results` may be null.
void measure_rows(std::vector<Row>& rows, const Job& job, Budget budget, harness::Results* results) {
  auto block = rows.begin();  // the first row of the current series of sizes
  for (auto row = rows.begin(); row != rows.end(); ++row) {
    const Case config = row->config;
    job.run_on_ranks_of(config, [&](const exchange::Communicator& some, const std::vector<std::string>& hosts) {
      *row = measure(config, some, hosts, job.memory(config), budget);
    });
    if (job.all.rank() != 0) continue;
    if (row == block) print_block_heading(*row);
    if (const auto next = row + 1; next == rows.end() || !config.differs_only_in_size(next->config)) {
      row->fit = fit_series({block, next});
      block = next;
    }
    print_row(*row);
    if (results) results->add(row->columns());
  }
}

/// Returns false on every rank if any row is incorrect, invalid or has failed.
/// Sets `has_started` before the first row. Until then, all ranks throw the same errors.
bool run(const CommandLine& line, const exchange::Communicator& all, const std::string& argv, bool& has_started) {
  Job job{all};
  Plan plan = agree_on_plan(line.selection, job);
  for (Row& row : plan.rows) row.config.may_reorder_ranks = line.reorder_ranks == "on";
  exchange::agree(all, [&] {
    if (all.rank() == 0 && !line.out.empty()) harness::require_unused_name(line.out);
  });
  if (std::ranges::any_of(plan.rows, &Case::on_device, &Row::config)) {
    device::select(all.host().rank());
    job.queue = std::make_unique<device::Queue>();
  }
  drop_unavailable_transports(plan, job);

  harness::Columns attributes = describe(all, job.cores, job.queue ? device::properties().name : "host", argv);
  std::string network, rank_links;
  if (!line.out.empty() && all.size() > 1) {
    network = record_links(job, line.out, "network", measure_links(all, job.cores.hosts));
    rank_links = record_links(job, line.out, "rank_links", measure_rank_links(all, job.cores.hosts));
  }
  attributes.emplace_back("network", network);
  attributes.emplace_back("rank_links", rank_links);
  const exchange::PropertiesByRank gpus = exchange::gather_properties(
      all, [&] { return job.queue ? harness::gpu_affinity(device::pci_bus_id()) : exchange::Properties(); });
  attributes.emplace_back("gpu_affinity", harness::gpu_affinity_warning(gpus));
  attributes.emplace_back("dropped", fmt::format("{}", fmt::join(plan.dropped, "; ")));
  std::unique_ptr<harness::Results> results;
  exchange::agree(all, [&] {
    if (all.rank() == 0 && !line.out.empty()) results = std::make_unique<harness::Results>(line.out, attributes);
  });

  has_started = true;
  if (all.rank() == 0) print_heading(attributes, plan);
  measure_rows(plan.rows, job, line.budget, results.get());
  if (results) results->finish();
  mark_noisy_network(line.out, network, plan.rows);
  // Rank 0 takes part in every row.
  int is_good =
      std::ranges::all_of(plan.rows, [](const Row& row) { return row.has_times() || row.status == Status::skipped; });
  MPI_CALL(MPI_Bcast(&is_good, 1, MPI_INT, 0, all.handle()));
  return is_good;
}

}  // namespace
}  // namespace skewbench::bench_comm

int main(int argc, char** argv) {
  using namespace skewbench;
  H5dont_atexit();
  omp_set_num_threads(1);
  // The watchdog and the GPU must be set up with MPI. An error waits until then, so that only one rank reports it.
  CLI::App app("Verifies and times the communication rounds of decentralized learning.", "comm_bench");
  bench_comm::CommandLine line;
  std::exception_ptr parse_error;
  try {
    bench_comm::parse(app, argc, argv, line);
  } catch (const std::exception&) {
    parse_error = std::current_exception();
  }
  try {
    if (app.count("--check") > 0) {
      if (parse_error) std::rethrow_exception(parse_error);
      bench_comm::check(line);
      return 0;
    }
    const exchange::MpiSession session(&argc, &argv, line.timeout, !parse_error && line.selection.uses_device());
    const exchange::Communicator all;
    bool has_started = false;
    try {
      if (parse_error) std::rethrow_exception(parse_error);
      return bench_comm::run(line, all, fmt::format("{}", fmt::join(argv, argv + argc, " ")), has_started) ? 0 : 1;
    } catch (const CLI::Success& request) {
      return all.rank() == 0 ? app.exit(request) : 0;
    } catch (const std::exception& error) {
      if (!has_started) {
        if (all.rank() == 0) fmt::print(stderr, "comm_bench: {}\n", error.what());
        return 1;
      }
      fmt::print(stderr, "comm_bench: rank {}: {}\n", all.rank(), error.what());
      exchange::abort_all_ranks();
    }
  } catch (const CLI::Success& request) {
    return app.exit(request);
  } catch (const std::exception& error) {
    if (*error.what()) fmt::print(stderr, "comm_bench: {}\n", error.what());
  }
  return 1;
}
