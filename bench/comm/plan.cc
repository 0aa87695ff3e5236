#include "bench/comm/plan.h"

#include <algorithm>
#include <set>

#include "base/error.h"
#include "base/integers.h"
#include "bench/comm/links.h"
#include "bench/comm/operation.h"

namespace skewbench::bench_comm {
namespace {

using Names = std::vector<std::string>;
using Sizes = std::vector<int64_t>;

const Sizes kDefaultSizes = {4, 256, 4 << 10, 64 << 10, 1 << 20, 16 << 20};
const Sizes kCodecSizes = {4 << 10, 64 << 10, 1 << 20};
const Sizes kQuickSizes = {4 << 10, 1 << 20};
constexpr int64_t kMaxDefaultBytesPerRank = 64 << 20;  // in one vector of each of its workers
constexpr int kMaxRows = 10'000;
constexpr int kMaxDefaultCodecRanks = 32;  // keeps the default run short

/// An operation on a topology, with the defaults of its other axes.
struct Block {
  std::string operation, topology;
  Names transports;
  Sizes sizes;
  bool compares_codecs = false;  ///< a codec of the default run, or its float32 counterpart
  bool groups_by_host = false;   ///< an encoded all-reduce whose groups are the workers of a host

  bool is_all_reduce() const { return find_operation(operation).graphs == Graphs::complete; }
};

template <class T>
std::vector<T> given_or(const std::vector<T>& given, const std::vector<T>& otherwise) {
  return given.empty() ? otherwise : given;
}

/// Otherwise a misspelt name in a list would be dropped like an impossible combination.
void require_known_names(const Selection& selection) {
  for (const std::string& operation : selection.operations) {
    find_operation(operation);
    if (const Case config{.operation = operation}; config.has_codec()) config.codec();
  }
  const auto require_listed = [](const char* kind, const std::string& name, const std::vector<Named>& list) {
    Names known;
    for (const Named& each : list) known.push_back(each.name.substr(0, each.name.find_first_of("[:")));
    if (std::ranges::count(known, name) == 0) fail_unknown(kind, name, known);
  };
  for (const std::string& name : selection.topologies) {
    const std::size_t at = name.rfind('@');
    NameWithArgument graph = split_argument(name.substr(0, at));
    if (graph.name == "spanning_tree" && graph.has_argument) graph = split_argument(graph.argument);
    require_listed("topology", graph.name, topology::list_topologies());
    if (at != std::string::npos)
      require_listed("mixing weights", split_argument(name.substr(at + 1)).name, topology::list_weights());
  }
  for (const std::string& memory : selection.memory) require_listed("memory", memory, {{"host", ""}, {"device", ""}});
  for (const std::string& transport : selection.transports)
    if (transport != kBaseline) exchange::uses_arena(transport);
}

std::vector<Block> default_blocks(bool is_quick) {
  std::vector<Block> blocks, with_codec;
  for (const OperationEntry& entry : operation_table()) {
    if (!entry.is_in_default_run) continue;
    const std::string& first = entry.topologies.front();
    if (is_quick) {
      blocks.push_back({entry.name, first, entry.transports, kQuickSizes});
      continue;
    }
    for (const std::string& topology : entry.topologies)
      blocks.push_back({entry.name, topology, entry.transports, kDefaultSizes});
    Names operations = {entry.name};
    for (const codec::Description& each : codec::list_codecs())
      if (each.name != "none" && entry.with_codec(codec::Choice(each.name)))
        operations.push_back(entry.name + ":" + each.name);
    if (operations.size() == 1) continue;
    for (const std::string& operation : operations) {
      Block block{operation, first, {entry.transports.front()}, kCodecSizes, /*compares_codecs=*/true};
      with_codec.push_back(block);
      block.groups_by_host = true;
      if (entry.graphs == Graphs::complete && operation != entry.name) with_codec.push_back(block);
    }
  }
  blocks.insert(blocks.end(), with_codec.begin(), with_codec.end());
  return blocks;
}

/// The default run of the timings that repeat a call. The exchange also gets the blocking call that OSU times.
std::vector<Block> repeatable_blocks(bool is_quick) {
  std::vector<Block> blocks;
  for (const OperationEntry& entry : operation_table()) {
    if (!entry.is_in_default_run || !entry.is_repeatable) continue;
    blocks.push_back({entry.name, entry.topologies.front(), entry.transports, is_quick ? kQuickSizes : kDefaultSizes});
    if (entry.name == "exchange") blocks.back().transports.push_back(kBaseline);
  }
  return blocks;
}

std::vector<Block> selected_blocks(const Selection& selection) {
  if (selection.operations.empty() && selection.topologies.empty())
    return selection.timing == TimingRules::standard ? default_blocks(selection.is_quick)
                                                     : repeatable_blocks(selection.is_quick);
  std::vector<Block> blocks;
  for (const std::string& operation : given_or(selection.operations, {Case().operation})) {
    const OperationEntry& entry = find_operation(operation);
    const Sizes& sizes = Case{.operation = operation}.has_codec() ? kCodecSizes : kDefaultSizes;
    const bool takes_default = selection.topologies.empty() || entry.graphs == Graphs::complete;
    for (const std::string& topology : takes_default ? Names{entry.topologies.front()} : selection.topologies)
      blocks.push_back({operation, topology, entry.transports, sizes});
  }
  return blocks;
}

/// A device times MPI beside NCCL. CUDA-aware MPI may crash on device memory in neighbour collectives,
/// so there `auto`, which stages them through the host, replaces `neighbours`.
Names default_transports(const Block& block, const std::string& memory) {
  if (memory == "host") return block.transports;
  if (std::ranges::contains(block.transports, "neighbours")) return {"mpi", "nccl", "auto"};
  return {"mpi", "nccl"};
}

/// Returns one worker per rank, unless `min_workers` or the graph needs another number. A torus needs at least 3 x 3.
/// With groups, both count those.
int default_workers(const Block& block, int ranks, int min_workers) {
  if (block.compares_codecs) ranks = std::min(ranks, kMaxDefaultCodecRanks);
  Case config{.topology = block.topology, .ranks = ranks, .operation = block.operation};
  const int group = config.group_size();
  if (const std::optional<int> fixed = topology::fixed_size(config.graph_name()))
    return static_cast<int>(std::min<int64_t>(int64_t{*fixed} * group, topology::kMaxWorkers + 1));
  constexpr int kMaxExtraNodes = 16;
  const int fewest = group * std::max(static_cast<int>(ceil_div(config.ranks, group)), min_workers);
  for (config.workers = fewest; config.workers <= fewest + kMaxExtraNodes * group; config.workers += group) {
    try {
      config.make_topology();
      return config.workers;
    } catch (const Error&) {
    }
  }
  return fewest;
}

struct Run {
  explicit Run(const Selection& selection) : blocks(selected_blocks(selection)) {
    if (selection.timing != TimingRules::standard) return;  // OSU and nccl-tests have one worker per rank
    for (const Block& block : blocks) min_workers = std::max(min_workers, find_operation(block.operation).min_workers);
  }
  std::vector<Block> blocks;
  int min_workers = 1;
};

/// Returns the default worker counts of one of a run's blocks. They are equal wherever the graphs allow it,
/// and an all-reduce takes each count that an operation on a graph has.
std::set<int> default_worker_counts(const Block& block, const Run& run, int ranks) {
  std::set<int> counts;
  if (block.is_all_reduce() && !block.compares_codecs)
    for (const Block& other : run.blocks)
      if (!other.is_all_reduce() && !other.compares_codecs)
        counts.insert(default_workers(other, ranks, run.min_workers));
  if (counts.empty()) counts.insert(default_workers(block, ranks, run.min_workers));
  return counts;
}

/// Returns the case's topology, or a spanning tree of it if the operation needs one.
std::string suitable_topology(const Case& config) {
  if (find_operation(config.operation).graphs != Graphs::trees) return config.topology;
  try {
    if (!std::ranges::all_of(config.make_topology().graphs, &topology::Graph::is_tree))
      return "spanning_tree:" + config.graph_name();
  } catch (const Error&) {  // validate_case() reports it
  }
  return config.topology;
}

/// Returns the fewest leading hosts that have this many ranks, or else all.
int hosts_needed(int ranks, const Names& hosts) {
  int count = 0;
  for (const std::vector<int>& host_ranks : ranks_by_host(hosts)) {
    if (ranks > 0) ++count;
    ranks -= static_cast<int>(host_ranks.size());
  }
  return count;
}

/// Returns a block's cases on `ranks` ranks, still without memory, transport and size. 0 workers are the defaults.
/// If a default is too small for all these ranks, fewer of them stay spread over the same hosts.
std::vector<Case> place_block(const Block& block, const Run& run, int workers, int ranks, const Names& hosts) {
  std::vector<Case> placed;
  for (const int count : workers > 0 ? std::set{workers} : default_worker_counts(block, run, ranks)) {
    Case config{.topology = block.topology, .workers = count, .ranks = ranks, .operation = block.operation};
    if (workers == 0) config.ranks = std::min(ranks, count);
    config.hosts = std::min(hosts_needed(ranks, hosts), config.ranks);
    config.topology = suitable_topology(config);
    placed.push_back(config);
  }
  return placed;
}

/// Adds the case for each size, unless it is there already.
void add_series(std::vector<Case>& cases, Case config, const Block& block, const Sizes& given) {
  for (const int64_t bytes : given_or(given, block.sizes)) {
    const bool is_large = ceil_div(config.workers, config.ranks) * bytes > kMaxDefaultBytesPerRank;
    if (given.empty() && is_large && bytes != block.sizes.front()) continue;
    config.bytes = bytes;
    if (!std::ranges::contains(cases, config)) cases.push_back(config);
  }
}

/// Throws if the axes have too many combinations, repeated and impossible ones included.
void require_few_rows(const Selection& selection) {
  const auto count = [](const auto& axis) { return std::max(1.0, static_cast<double>(axis.size())); };
  const double given = count(selection.memory) * count(selection.workers) * count(selection.ranks);
  double rows = given * count(selection.operations) * count(selection.topologies) * count(selection.transports) *
                count(selection.sizes);
  if (rows <= kMaxRows) {  // few enough to list the blocks, whose defaults add to them
    rows = 0;
    for (const Block& block : selected_blocks(selection))
      rows += given * count(given_or(selection.transports, block.transports)) *
              count(given_or(selection.sizes, block.sizes));
  }
  REQUIRE(rows <= kMaxRows, "the options combine to at least {:.0f} rows, and the limit is {}; time them in parts",
          rows, kMaxRows);
}

/// Adds a placed case for each transport and size.
void add_transports(std::vector<Case>& cases, Case config, const Block& block, const Selection& selection) {
  if (block.groups_by_host) {
    if (config.hosts == 1 || config.workers <= config.hosts) return;
    config.operation += fmt::format(":group={}", ceil_div(config.workers, config.hosts));
  }
  for (const std::string& transport : given_or(selection.transports, default_transports(block, config.memory))) {
    config.transport = transport;
    add_series(cases, config, block, selection.sizes);
  }
  if (!block.compares_codecs || !config.on_device()) return;
  // A device has no phase times, so its codec times come from the same round on one rank.
  config.ranks = config.hosts = 1;
  config.transport = "mpi";
  add_series(cases, config, block, selection.sizes);
}

void add_blocks(std::vector<Case>& cases, const std::string& memory, const Selection& selection, const Names& hosts) {
  const Run run(selection);
  for (const Block& block : run.blocks)
    for (const int workers : given_or(selection.workers, {0}))
      for (const int ranks : given_or(selection.ranks, {static_cast<int>(hosts.size())}))
        for (Case config : place_block(block, run, workers, ranks, hosts)) {
          config.memory = memory;
          config.timing = selection.timing;
          add_transports(cases, config, block, selection);
        }
}

}  // namespace

bool Selection::uses_device() const {
  if (!cases.empty()) return std::ranges::any_of(cases, &Case::on_device);
  return std::ranges::contains(memory, "device");
}

std::vector<Case> plan_cases(const Selection& selection, const std::vector<std::string>& hosts) {
  std::vector<Case> cases = selection.cases;
  for (Case& config : cases) config.hosts = hosts_needed(config.ranks, hosts);
  if (!cases.empty()) return cases;
  require_known_names(selection);
  require_few_rows(selection);
  for (const std::string& memory : selection.memory) add_blocks(cases, memory, selection, hosts);
  return cases;
}

std::vector<int> choose_ranks(const Case& config, const std::vector<std::string>& hosts) {
  std::vector<std::vector<int>> by_host = ranks_by_host(hosts);
  by_host.resize(static_cast<std::size_t>(config.hosts));
  std::vector<int> ranks;
  for (std::size_t turn = 0; turn < hosts.size(); ++turn)
    for (const std::vector<int>& host_ranks : by_host)
      if (turn < host_ranks.size() && std::ssize(ranks) < config.ranks) ranks.push_back(host_ranks[turn]);
  std::ranges::sort(ranks);
  return ranks;
}

}  // namespace skewbench::bench_comm
