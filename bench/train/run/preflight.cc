#include "bench/train/run/preflight.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstring>
#include <filesystem>
#include <numeric>
#include <set>
#include <span>

#include "base/compare.h"
#include "base/names.h"
#include "base/partial_file.h"
#include "bench/harness/environment.h"
#include "bench/train/io/build_hash.h"
#include "bench/train/io/checkpoint.h"
#include "comm/exchange/reordering.h"
#include "kernels/device/ipc.h"

namespace skewbench::train {
namespace {

using exchange::Communicator;

/// Fingerprints that must be equal on all ranks, and the host name for the error.
struct RankFingerprint {
  uint64_t program, data;
  std::array<char, 64> host;
};

/// Hashes all labels and up to about 64 MB of samples.
uint64_t dataset_fingerprint(const partitions::Dataset& dataset) {
  uint64_t hash = 0;
  for (const partitions::Split* split : {&dataset.train, &dataset.test}) {
    constexpr std::size_t kPiece = 4096;
    const std::span<const std::byte> samples = split->bytes();
    hash = hash * 31 + fingerprint(std::as_bytes(std::span(split->labels)));
    for (std::size_t at = 0; at < samples.size(); at += kPiece * (1 + samples.size() / (1 << 26)))
      hash = hash * 31 + fingerprint(samples.subspan(at, std::min(kPiece, samples.size() - at)));
  }
  return hash;
}

void require_same_program_and_data(const Settings& settings, const partitions::Dataset& dataset,
                                   const Communicator& communicator) {
  const std::string program = build_hash(settings.options.text("algorithm"), settings.options.text("model"));
  RankFingerprint own{fingerprint(std::as_bytes(std::span(program))), dataset_fingerprint(dataset), {}};
  std::strncpy(own.host.data(), host_name().c_str(), own.host.size() - 1);
  RankFingerprint first = own;
  MPI_CALL(MPI_Bcast(&first, sizeof first, MPI_BYTE, 0, communicator.handle()));
  exchange::agree(communicator, [&] {
    const char* const other = own.program != first.program ? "was built from other sources"
                              : own.data != first.data     ? "has read other data"
                                                           : nullptr;
    REQUIRE(!other, "rank {} on {} {} than rank 0 on {}", exchange::world_rank(), own.host.data(), other,
            first.host.data());
  });
}

/// Returns the bytes of this rank's arrays in a checkpoint.
int64_t bytes_in_checkpoint(const StateTable& state) {
  int64_t bytes = 0;
  for (const StateTable::Array& array : state.arrays()) {
    if (array.keep == Keep::scratch) continue;
    if (array.scope == Scope::global && state.first() > 0) continue;  // rank 0 saves it
    for (const Block& block : array.memory) bytes += block.bytes();
  }
  return bytes;
}

/// Returns the bytes of the checkpoints that earlier attempts of this run have left, finished or not.
int64_t bytes_of_own_checkpoints(const std::string& out) {
  int64_t bytes = 0;
  for (const auto& entry : checkpoint_files(out))
    if (entry.is_regular_file()) bytes += static_cast<int64_t>(entry.file_size());
  return bytes;
}

/// Throws unless the result and three checkpoints of all ranks' `state` bytes fit: two stay while the next is written.
/// A resumed run needs only two, its own included. Returns the free bytes on rank 0.
int64_t require_space(const std::string& out, int64_t state, const Communicator& communicator) {
  constexpr int64_t kResult = 16'000'000;  // upper bound for a result without a trajectory
  int64_t all = 0, free = 0;
  MPI_CALL(MPI_Reduce(&state, &all, 1, MPI_INT64_T, MPI_SUM, 0, communicator.handle()));
  exchange::agree(communicator, [&] {
    if (communicator.rank() != 0) return;
    const std::filesystem::path folder = std::filesystem::absolute(out).parent_path();
    free = static_cast<int64_t>(std::filesystem::space(folder).available);
    const int64_t own = bytes_of_own_checkpoints(out);
    const int64_t needed = kResult + (own > 0 ? 2 : 3) * all - own;
    REQUIRE(free >= needed, "{} has {} free; the result and {} take {}", folder.string(),
            quantity_text(static_cast<double>(free), kSizes), own > 0 ? "further checkpoints" : "three checkpoints",
            quantity_text(static_cast<double>(needed), kSizes));
  });
  return free;
}

/// Times rounds on the case's graph for about a second, using a separate exchange.
/// A ring stands in for a complete graph whose edges the algorithm does not use.
std::string time_rounds(const Settings& settings, const exchange::Exchange& training, int64_t message_bytes) {
  const Communicator& communicator = training.communicator();
  const exchange::Placement& placement = training.placement();
  const topology::Topology ring = topology::make_topology("ring", settings.workers);
  const topology::Topology& topology = settings.topology.graph(0).is_listed() ? settings.topology : ring;
  const Memory memory = training.memory();
  exchange::Meter meter;
  StateTable state(placement.first(), placement.last(), memory);
  exchange::Exchange trial(exchange::make_transport(communicator, memory, settings.options.text("exchange")), placement,
                           topology, meter, state);
  const int64_t part = std::max<int64_t>(1, message_bytes / topology.lanes);
  Buffer<std::byte> message(memory, part);  // shared by all workers
  std::vector<int> channels;
  for (int lane = 0; lane < topology.lanes; ++lane)
    channels.push_back(trial.open({.name = "preflight", .lane = lane, .bound = part}));

  std::vector<double> seconds;  // per round, on the slowest rank
  const auto run_periods = [&](int64_t count) {
    seconds.clear();
    for (int64_t phase = 0; phase < count * topology.period; ++phase) {
      for (const int channel : channels)
        for (int i = placement.first(); i < placement.last(); ++i) trial.post(channel, i, {message.data(), part});
      const double start = MPI_Wtime();
      trial.run(phase, channels);
      memory.wait();
      seconds.push_back(MPI_Wtime() - start);
    }
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, seconds.data(), static_cast<int>(seconds.size()), MPI_DOUBLE, MPI_MAX,
                           communicator.handle()));
  };
  run_periods(1);    // sets up the connections
  int64_t wire = 0;  // bytes per period
  for (const auto& [range, bytes] : meter.ledger.ranges()) wire += range.count * bytes.wire;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &wire, 1, MPI_INT64_T, MPI_SUM, communicator.handle()));
  if (wire == 0) return topology.name + ": no message leaves its rank";
  run_periods(1);
  run_periods(std::clamp<int64_t>(std::llround(1 / std::accumulate(seconds.begin(), seconds.end(), 0.0)), 1, 10'000));
  std::ranges::nth_element(seconds, seconds.begin() + std::ssize(seconds) / 2);
  const double median = seconds[seconds.size() / 2];
  return fmt::format("{}: {} a message, {} a round, {}", topology.name,
                     quantity_text(static_cast<double>(message_bytes), kSizes), quantity_text(median, kTimes),
                     quantity_text(static_cast<double>(wire) / topology.period / median, kSpeeds));
}

}  // namespace

Platform compare_platforms(std::vector<std::pair<std::string, std::string>> own,
                           const exchange::PropertiesByRank& all) {
  Platform platform;
  platform.facts = std::move(own);
  std::vector<std::string> differences;
  for (auto& [name, value] : platform.facts) {
    const std::string all_values = harness::format_by_rank(all.at(name));
    if (all_values != value) differences.push_back(fmt::format("{} ({})", name, all_values));
    value = all_values;
  }
  if (!differences.empty())
    platform.warning = fmt::format("the ranks differ in {}, so results may depend on the placement of workers",
                                   fmt::join(differences, " and "));
  return platform;
}

std::string preflight(const Settings& settings, const partitions::Dataset& dataset, const Platform& platform,
                      const std::string& out, exchange::Exchange& training, int64_t message_bytes) {
  const Communicator& communicator = training.communicator();
  const std::size_t hosts = std::set(communicator.hosts().begin(), communicator.hosts().end()).size();
  require_same_program_and_data(settings, dataset, communicator);
  REQUIRE(platform.warning.empty(),
          "{}; use hosts of one kind, or give all one instruction set with SKEWBENCH_MAX_CPU_ISA", platform.warning);
  const int64_t free = require_space(out, bytes_in_checkpoint(training.state()), communicator);
  // --exchange auto would fall back silently. It may do so for MIG instances, which have their own UUIDs.
  if (exchange::has_nccl() && settings.on_device && settings.options.text("exchange") == "auto") {
    const std::string shared = exchange::find_shared_gpu(communicator, device::uuid);
    REQUIRE(shared.empty(), "{}; start one rank per GPU, or pass --exchange staged", shared);
  }
  return fmt::format("{} rank{} on {} host{}, same program and data; {}; {} free", communicator.size(),
                     communicator.size() == 1 ? "" : "s", hosts, hosts == 1 ? "" : "s",
                     time_rounds(settings, training, message_bytes), quantity_text(static_cast<double>(free), kSizes));
}

}  // namespace skewbench::train
