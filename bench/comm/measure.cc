#include "bench/comm/measure.h"

#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <ctime>
#include <numeric>
#include <optional>

#include "base/integers.h"
#include "bench/comm/limits.h"
#include "bench/comm/links.h"
#include "bench/comm/sampler.h"
#include "bench/harness/environment.h"
#include "comm/exchange/reordering.h"
#include "kernels/device/ipc.h"

namespace skewbench::bench_comm {
namespace {

constexpr int kMinSamples = 7, kMaxSamples = 500, kExtraLimitSamples = 50;
/// Reading can be faster than copying, so a round may beat its limit.
/// If it does so by more than this factor, one of the two times is wrong.
constexpr double kMaxLimitFraction = 2;
/// Ranks busy-wait, so CPU utilisation is 1 on a dedicated core and about 0.5 on a shared one.
constexpr double kMinCpuUtilisation = 0.75;
constexpr double kMaxMedianOverMinimum = 3;

double thread_cpu_seconds() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) + 1e-9 * static_cast<double>(time.tv_nsec);
}

/// Collective. Takes each sample from the rank on which it took longest.
harness::SampleStats slowest_rank_stats(std::vector<double> samples, const exchange::Communicator& communicator) {
  reduce(samples, MPI_DOUBLE, MPI_MAX, communicator);
  return harness::summarise(std::move(samples));
}

/// Collective. Returns the bytes of an average round.
Load bytes_per_round(const CaseFixture& fixture, const Operation& operation, int64_t rounds) {
  const exchange::Communicator& communicator = fixture.communicator;
  const exchange::ByteLedger& ledger = fixture.meter.ledger;
  std::vector<int64_t> received(static_cast<std::size_t>(fixture.config.workers));
  std::vector<int64_t> received_by_rank(static_cast<std::size_t>(communicator.size()));
  for (const auto& [edge, bytes] : ledger.edges()) {
    received[static_cast<std::size_t>(edge.to)] += bytes.payload;
    received_by_rank[static_cast<std::size_t>(fixture.placement.rank_of(edge.to))] += bytes.wire;
  }
  reduce(received_by_rank, MPI_INT64_T, MPI_SUM, communicator);
  reduce(received, MPI_INT64_T, MPI_SUM, communicator);

  int64_t payload = 0, wire = 0, busiest_worker = std::ranges::max(received);
  for (int i = fixture.placement.first(); i < fixture.placement.last(); ++i) {
    const exchange::EdgeBytes sent = ledger.sent_by(i);
    payload += sent.payload;
    wire += sent.wire;
    busiest_worker = std::max(busiest_worker, sent.payload);
  }
  const auto over_ranks = [&](int64_t value, MPI_Op how) {
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &value, 1, MPI_INT64_T, how, communicator.handle()));
    return value;
  };
  const int64_t max_sent = over_ranks(wire, MPI_MAX);
  return {.payload = over_ranks(payload, MPI_SUM) / rounds,
          .wire = over_ranks(wire, MPI_SUM) / rounds,
          .busiest_worker = over_ranks(busiest_worker, MPI_MAX) / rounds,
          .busiest_rank = max_sent / rounds,
          .busiest_link = std::max(max_sent, std::ranges::max(received_by_rank)) / rounds,
          .touched = over_ranks(operation.touched_bytes(), MPI_SUM)};
}

/// Returns the wire bytes that this rank has sent to each rank on another host. `hosts` names the host of each rank.
std::vector<int64_t> sent_to_other_hosts(const CaseFixture& fixture, const std::vector<std::string>& hosts) {
  std::vector<int64_t> sent = fixture.all_reduce_bytes;
  for (const auto& [edge, bytes] : fixture.meter.ledger.edges())
    sent[static_cast<std::size_t>(fixture.placement.rank_of(edge.to))] += bytes.wire;
  for (std::size_t rank = 0; rank < sent.size(); ++rank) {
    sent[rank] -= fixture.exchange.spared_bytes(static_cast<int>(rank));
    if (hosts[rank] == hosts[static_cast<std::size_t>(fixture.placement.rank())]) sent[rank] = 0;
  }
  return sent;
}

/// Collective. Returns Load::busiest_host for an average round.
std::optional<int64_t> busiest_host_bytes(const CaseFixture& fixture, const std::vector<std::string>& hosts,
                                          int64_t rounds) {
  if (ranks_by_host(hosts).size() == 1) return 0;
  const std::vector<int64_t> own = sent_to_other_hosts(fixture, hosts);
  const auto first_rank_here = std::ranges::find(hosts, hosts[static_cast<std::size_t>(fixture.placement.rank())]);
  std::vector<int64_t> sent(hosts.size());  // [first rank of a host]
  sent[static_cast<std::size_t>(first_rank_here - hosts.begin())] = std::reduce(own.begin(), own.end());
  reduce(sent, MPI_INT64_T, MPI_SUM, fixture.communicator);
  const int64_t most = std::ranges::max(sent);
  if (most == 0) return {};  // every operation crosses between hosts, so this one has not counted its messages
  return most / rounds;
}

/// Measures the time for the bytes that a round must touch: a copy that reads and writes as many,
/// or a bare transfer of those that cross between hosts, by all of their senders at once.
/// An all-reduce of several local vectors writes only one, which may stay in a cache that the copy's output exceeds.
/// Their bare sum then counts, if it is faster than the copy.
/// The limit is timed after each sample, so that both see the same machine load and cache state.
class Limit {
 public:
  /// Collective.
  Limit(CaseFixture& fixture, Sampler& sampler, const Operation& operation, const Load& load,
        const std::vector<std::string>& hosts)
      : fixture_(fixture), sampler_(sampler), communicator_(fixture.communicator) {
    const bool crosses_hosts = load.busiest_host != 0;
    // MPI in host memory is no bound for a device, whose NCCL may use another network.
    if (crosses_hosts && (!load.busiest_host || fixture.memory().on_device())) return;

    touches_bytes_ = load.touched > 0;
    // A round may touch more bytes than the vectors have. The copy's time is then scaled up.
    const int64_t wanted = fixture.slots * operation.touched_bytes() / (2 * 4);
    floats_ = std::min(wanted, fixture.slots * fixture.local_bytes() / 4);
    if (floats_ > 0) copies_per_round_ = static_cast<double>(wanted) / static_cast<double>(floats_ * fixture.slots);
    const Case& config = fixture.config;
    sums_locally_ = find_operation(config.operation).graphs == Graphs::complete && config.workers > config.ranks;

    if (!crosses_hosts) return;
    std::vector<int64_t> sent = sent_to_other_hosts(fixture, hosts);
    for (int64_t& bytes : sent) bytes /= sampler.rounds() / sampler.rounds_per_sample();
    link_.emplace(communicator_, std::move(sent));
    transfers_per_round_ = 1 / (link_->fraction() * sampler.rounds_per_sample());
  }

  void sample() {
    if (touches_bytes_) {
      sampler_.fill();
      copy_seconds_.push_back(time_copy(&CaseFixture::copy));
      non_temporal_seconds_.push_back(time_copy(&CaseFixture::copy_non_temporal));
    }
    if (sums_locally_) sum_seconds_.push_back(time_sum());
    if (link_) link_seconds_.push_back(transfers_per_round_ * time_action([this] { link_->run(); }));
  }

  /// seconds() is collective and returns the median and minimum of the samples, or NaN if no bound applies.
  struct Seconds {
    double median = Row::kNone, minimum = Row::kNone;
  };
  Seconds seconds() {
    const auto reduce_samples = [this](const std::vector<double>& samples) -> Seconds {
      if (samples.empty()) return {};
      const harness::SampleStats stats = slowest_rank_stats(samples, communicator_);
      return {stats.p50, stats.minimum};
    };
    const Seconds copy = reduce_samples(copy_seconds_), non_temporal = reduce_samples(non_temporal_seconds_),
                  sum = reduce_samples(sum_seconds_), transfer = reduce_samples(link_seconds_);
    const auto bound = [&](double Seconds::* kind) {
      return std::fmax(std::fmin(std::fmin(copy.*kind, non_temporal.*kind), sum.*kind), transfer.*kind);
    };
    return {bound(&Seconds::median), bound(&Seconds::minimum)};
  }

 private:
  template <class Action>
  double time_action(Action action) const {
    MPI_CALL(MPI_Barrier(communicator_.handle()));
    const double start = MPI_Wtime();
    action();
    return MPI_Wtime() - start;
  }
  double time_copy(void (CaseFixture::*copy)(int64_t)) const {
    return copies_per_round_ * time_action([&] {
             if (floats_ > 0) (fixture_.*copy)(floats_);
             fixture_.memory().wait();
           });
  }
  double time_sum() const {
    const double all_slots = time_action([&] {
      fixture_.sum_in_place();
      fixture_.memory().wait();
    });
    return all_slots / fixture_.slots;
  }

  CaseFixture& fixture_;
  Sampler& sampler_;
  const exchange::Communicator& communicator_;
  bool touches_bytes_ = false;  // on any rank
  bool sums_locally_ = false;   // on any rank
  int64_t floats_ = 0;          // length of one copy
  double copies_per_round_ = 0, transfers_per_round_ = 0;
  std::optional<BulkTransfer> link_;  // the bytes of a whole sample

  std::vector<double> copy_seconds_, non_temporal_seconds_, sum_seconds_, link_seconds_;  // [sample]
};

/// Collective. Runs `action`, and returns its seconds on the slowest rank.
template <class Action>
double cost_of(const exchange::Communicator& communicator, Action action) {
  const double start = MPI_Wtime();
  action();
  double seconds = MPI_Wtime() - start;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &seconds, 1, MPI_DOUBLE, MPI_MAX, communicator.handle()));
  return seconds;
}

/// `cost` is the seconds of one sample, with everything that accompanies it.
int sample_count(Budget budget, double cost) {
  if (budget.iterations > 0) return budget.iterations;
  return static_cast<int>(std::clamp<double>(budget.seconds / cost, kMinSamples, kMaxSamples));
}

/// Collective. Times an exchange during a computation of the same length, and computes the overlap as OSU's
/// benchmarks of non-blocking collectives do. Samples with and without the computation alternate.
/// As in training, every round computes equally long, even if the topology's rounds differ.
void time_overlap(Row& row, CaseFixture& fixture, Sampler& sampler, int samples) {
  std::vector<double> first, alone, together;  // [sample]
  for (int k = 0; k < kMinSamples; ++k) first.push_back(sampler.sample());
  row.compute = harness::summarise(first).p50;
  for (int k = 0; k < samples; ++k) {
    fixture.compute_seconds = 0;
    alone.push_back(sampler.sample());
    fixture.compute_seconds = row.compute;
    together.push_back(sampler.sample());
  }
  row.seconds = harness::summarise(together);
  const double exposed = row.seconds.p50 - row.compute;
  row.hidden_share = std::max(0.0, 1 - exposed / harness::summarise(alone).p50);
}

/// Collective. Returns the limit divided by the `median` time of a round, or NaN if there is no limit.
double limit_fraction(Limit& limit, double median) {
  Limit::Seconds seconds = limit.seconds();
  // The machine may have been busy during all samples of the limit so far.
  for (int more = 0; more < kExtraLimitSamples && seconds.minimum > median; ++more) {
    limit.sample();
    seconds = limit.seconds();
  }
  return (seconds.median > median ? seconds.minimum : seconds.median) / median;
}

/// Collective. Fills in the times of a round and its phases, and the fraction of the limit.
void time_rounds(Row& row, CaseFixture& fixture, Sampler& sampler, Limit& limit, int samples) {
  const exchange::Communicator& communicator = fixture.communicator;
  std::vector<double> seconds, processing, encode, communicate, decode, mix;  // [sample]
  for (int k = 0; k < samples; ++k) {
    const exchange::PhaseSeconds then = fixture.meter.seconds, &now = fixture.meter.seconds;
    seconds.push_back(sampler.sample());
    encode.push_back(now.encode - then.encode);
    communicate.push_back(now.exchange + now.wait - then.exchange - then.wait);
    decode.push_back(now.decode - then.decode);
    mix.push_back(now.mix - then.mix);
    processing.push_back(encode.back() + decode.back() + mix.back());
    limit.sample();
  }
  row.seconds = harness::summarise(seconds);
  row.limit_share = limit_fraction(limit, row.seconds.p50);
  // Kernels run asynchronously, so on a device the phase timers see only their launches.
  if (row.config.is_baseline() || fixture.memory().on_device()) return;
  row.processing = slowest_rank_stats(processing, communicator).p50 / sampler.rounds_per_sample();
  const auto mean_over_ranks = [&](std::vector<double>& phase) {
    reduce(phase, MPI_DOUBLE, MPI_SUM, communicator);
    return harness::summarise(phase).p50 / (sampler.rounds_per_sample() * communicator.size());
  };
  row.encode = mean_over_ranks(encode);
  row.exchange = mean_over_ranks(communicate);
  row.decode = mean_over_ranks(decode);
  row.mix = mean_over_ranks(mix);
}

/// Collective. Times calls on untouched buffers, and then verifies another round on new inputs.
/// The counts are those of OSU 7 and nccl-tests, as far as the budget allows.
void time_repeated_calls(Row& row, Sampler& sampler, Budget budget) {
  constexpr int kQueuedCalls = 20, kOsuShortSamples = 1000, kOsuLongSamples = 100, kOsuShortBytes = 8192;
  const int period = sampler.rounds_per_sample();
  const int calls = row.config.timing == TimingRules::osu ? period : static_cast<int>(round_up(kQueuedCalls, period));
  const int most = row.config.bytes <= kOsuShortBytes ? kOsuShortSamples : kOsuLongSamples;
  int samples = budget.iterations;
  if (samples == 0) {
    const double cost = calls * std::ranges::min(sampler.repeat(/*warm_up=*/0, /*samples=*/3, period));
    samples = static_cast<int>(std::clamp<double>(budget.seconds / cost, kMinSamples, most));
  }
  row.rounds_per_sample = calls;
  row.seconds = harness::summarise(sampler.repeat(/*warm_up=*/1 + (samples - 1) / 10, samples, calls));
  sampler.sample();
}

/// Collective. Fills in the row's measurements. Returns this rank's first difference from the reference, if any.
std::string time_operation(Row& row, CaseFixture& fixture, Operation& operation, const std::vector<std::string>& hosts,
                           Budget budget) {
  const exchange::Communicator& communicator = fixture.communicator;
  Sampler sampler(fixture, operation);
  sampler.sample();
  const double cost = cost_of(communicator, [&] { sampler.sample(); });
  row.rounds_per_sample = sampler.rounds_per_sample();
  row.load = bytes_per_round(fixture, operation, sampler.rounds());
  row.load.busiest_host = busiest_host_bytes(fixture, hosts, sampler.rounds());

  const double start = MPI_Wtime(), cpu_start = thread_cpu_seconds();
  if (row.config.repeats_calls()) {
    time_repeated_calls(row, sampler, budget);
  } else if (find_operation(row.config.operation).overlaps) {
    time_overlap(row, fixture, sampler, sample_count(budget, 3 * cost));  // an exchange, then two more at most
  } else {
    Limit limit(fixture, sampler, operation, row.load, hosts);
    const double limit_cost = cost_of(communicator, [&] { limit.sample(); });
    time_rounds(row, fixture, sampler, limit, sample_count(budget, cost + limit_cost));
  }
  row.cpu_share = (thread_cpu_seconds() - cpu_start) / (MPI_Wtime() - start);
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &row.cpu_share, 1, MPI_DOUBLE, MPI_MIN, communicator.handle()));
  return sampler.mismatch();
}

/// Returns why a row is too fast to be true, or an empty string.
std::string why_invalid(const Row& row) {
  if (!(row.seconds.minimum > 0)) return fmt::format("a round took {} s", row.seconds.minimum);
  if (row.limit_share > kMaxLimitFraction)
    return fmt::format("a round is {:.1f} times as fast as the machine moves its bytes", row.limit_share);
  return "";
}

/// Collective. Sets the status of a timed row. `mismatch` is this rank's first difference from a reference.
void judge(Row& row, const std::string& mismatch, bool has_references, const exchange::Communicator& communicator) {
  try {
    exchange::agree(communicator, [&] { REQUIRE(mismatch.empty(), "{}", mismatch); });
  } catch (const Error& error) {
    row.status = Status::incorrect;
    row.reason = error.what();
    return;
  }
  row.reason = why_invalid(row);
  if (!row.reason.empty()) {
    row.status = Status::invalid;
    return;
  }
  row.reason = why_noisy(row);
  if (!has_references)
    row.status = Status::unverified;
  else
    row.status = row.reason.empty() ? Status::passed : Status::noisy;
}

/// Collective. Fills in the row's measurements and its status.
void time_and_verify(Row& row, const exchange::Communicator& communicator, const std::vector<std::string>& hosts,
                     Memory memory, Budget budget, const Implementations& implementations) {
  std::string mismatch;
  {  // frees the vectors before check_codec() takes its own
    const bool may_batch = budget.iterations == 0 && !row.config.repeats_calls();
    CaseFixture fixture(row.config, communicator, memory, may_batch);
    row.graph = graph_checksum(fixture.topology);
    mismatch = time_operation(row, fixture, *implementations.operation(fixture), hosts, budget);
  }
  bool has_references = true;
  if (row.config.has_codec()) {
    const CodecReference reference = implementations.codec_reference(row.config.codec());
    const CodecCheck check = check_codec(row.config.codec(), row.config.count(), reference);
    row.codec_error = check.error;
    has_references = reference != nullptr;
    if (!check.mismatch.empty()) mismatch = check.mismatch;
  }
  judge(row, mismatch, has_references, communicator);
}

/// Only a rank that has failed calls this, on a communicator that is used for nothing else.
bool have_all_ranks_failed(const exchange::Communicator& failures) {
  constexpr int kMaxMilliseconds = 10'000;
  MPI_Request request = MPI_REQUEST_NULL;
  MPI_CALL(MPI_Ibarrier(failures.handle(), &request));
  int is_done = 0;
  for (int waited = 0; !is_done && waited < kMaxMilliseconds; ++waited) {
    usleep(1000);
    MPI_CALL(MPI_Test(&request, &is_done, MPI_STATUS_IGNORE));
  }
  return is_done != 0;
}

/// measure(), with the ranks in the order given.
Row measure_in_order(const Case& config, const exchange::Communicator& communicator,
                     const std::vector<std::string>& hosts, Memory memory, Budget budget,
                     const Implementations& implementations) {
  Row row{config};
  row.is_oversubscribed = harness::count_cores(communicator.handle()).is_oversubscribed;
  row.shares_gpu = memory.on_device() && !exchange::find_shared_gpu(communicator, device::uuid).empty();
  row.reason = exceeded_limit(config, communicator);
  if (!row.reason.empty()) {
    row.status = Status::skipped;
    return row;
  }
  const exchange::Communicator failures(communicator.handle());
  try {
    time_and_verify(row, communicator, hosts, memory, budget, implementations);
  } catch (const std::exception& error) {
    const bool lacks_memory = dynamic_cast<const std::bad_alloc*>(&error) != nullptr;
    row.status = lacks_memory ? Status::skipped : Status::failed;
    row.reason = lacks_memory ? "out of memory" : error.what();
    // Otherwise some rank is waiting for this one in the middle of the row, and only an abort can end that.
    REQUIRE(have_all_ranks_failed(failures), "{}: {}", config.name(), row.reason);
  }
  return row;
}

/// Returns an order of the ranks that puts neighbours on the same host.
topology::RankOrder order_for_case(const Case& config, const std::vector<std::string>& hosts) {
  if (!config.may_reorder_ranks) return {};
  std::vector<int> first_ranks;  // [rank]: of its host
  for (const std::string& host : hosts)
    first_ranks.push_back(static_cast<int>(std::ranges::find(hosts, host) - hosts.begin()));
  const bool is_per_edge = find_operation(config.operation).vectors_per_edge > 0;
  return exchange::choose_rank_order(config.make_topology(),
                                     is_per_edge ? exchange::Addressing::per_edge : exchange::Addressing::per_worker,
                                     config.is_baseline() ? "mpi" : config.transport, first_ranks);
}

}  // namespace

std::string why_noisy(const Row& row) {
  if (row.shares_gpu) return "ranks share a GPU";
  if (row.is_oversubscribed) return "more ranks than cores";
  if (row.cpu_share < kMinCpuUtilisation)
    return fmt::format("a rank ran for only {:.0f} % of the time", 100 * row.cpu_share);
  const double ratio = row.seconds.p50 / row.seconds.minimum;
  if (ratio > kMaxMedianOverMinimum) return fmt::format("the median is {:.1f} times the minimum", ratio);
  return "";
}

Row measure(const Case& config, const exchange::Communicator& communicator, const std::vector<std::string>& hosts,
            Memory memory, Budget budget, const Implementations& implementations) {
  const topology::RankOrder order = order_for_case(config, hosts);
  const std::unique_ptr<exchange::Communicator> reordered = exchange::reorder_ranks(communicator, order);
  if (!reordered) return measure_in_order(config, communicator, hosts, memory, budget, implementations);
  std::vector<std::string> reordered_hosts;
  for (const int rank : order.ranks) reordered_hosts.push_back(hosts[static_cast<std::size_t>(rank)]);
  Row row = measure_in_order(config, *reordered, reordered_hosts, memory, budget, implementations);
  row.is_reordered = true;
  return row;
}

}  // namespace skewbench::bench_comm
