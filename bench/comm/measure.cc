#include "bench/comm/measure.h"

#include <algorithm>
#include <cmath>
#include <numeric>
#include <optional>
#include <span>

#include "bench/comm/limits.h"
#include "bench/harness/environment.h"

namespace skewbench::bench_comm {
namespace {

constexpr int kMinSamples = 7, kMaxSamples = 500, kExtraLimitSamples = 50;

template <class T>
void reduce(std::vector<T>& values, MPI_Datatype type, MPI_Op operation, const exchange::Communicator& communicator) {
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, values.data(), static_cast<int>(values.size()), type, operation, communicator.handle()));
}

/// Bytes per round, over all ranks.
struct Load {
  int64_t payload = 0, wire = 0;
  int64_t busiest_worker = 0;  ///< sent or received by the busiest worker
  int64_t busiest_rank = 0;    ///< sent by the busiest rank
};
Load load_of(const CaseFixture& fixture, const exchange::Communicator& communicator, int64_t rounds) {
  const auto workers = static_cast<std::size_t>(fixture.config.workers);
  std::vector<int64_t> sums(2 * workers + static_cast<std::size_t>(communicator.size()));  // sent and received by workers, sent by ranks
  for (const auto& [edge, bytes] : fixture.meter.ledger.edges()) {
    sums[static_cast<std::size_t>(edge.from)] += bytes.payload;
    sums[workers + static_cast<std::size_t>(edge.to)] += bytes.payload;
    sums[2 * workers + static_cast<std::size_t>(communicator.rank())] += bytes.wire;
  }
  reduce(sums, MPI_INT64_T, MPI_SUM, communicator);
  const std::span of_workers = std::span(sums).first(2 * workers), of_ranks = std::span(sums).subspan(2 * workers);
  return {std::accumulate(sums.begin(), sums.begin() + fixture.config.workers, int64_t{0}) / rounds,
          std::accumulate(of_ranks.begin(), of_ranks.end(), int64_t{0}) / rounds, *std::ranges::max_element(of_workers) / rounds,
          *std::ranges::max_element(of_ranks) / rounds};
}

/// Takes timing samples. A sample fills the inputs, synchronises the ranks, runs one round per slot and verifies the results.
class Sampler {
 public:
  Sampler(CaseFixture& fixture, Operation& operation, const exchange::Communicator& communicator)
      : fixture_(fixture), operation_(operation), communicator_(communicator) {}

  /// Fills every slot with the inputs of its next round.
  void fill() {
    MPI_CALL(MPI_Barrier(communicator_.handle()));  // checks may read the vectors of other ranks in place
    for (int slot = 0; slot < fixture_.slots; ++slot) {
      for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
        fixture_.memory().upload(fixture_.sources(slot)(i), fixture_.input(i, rounds_ + slot), fixture_.config.bytes);
      operation_.prepare(rounds_ + slot, slot);
    }
    fixture_.memory().wait();
  }

  /// Takes a sample and returns the seconds per round on this rank.
  double sample() {
    fill();
    MPI_CALL(MPI_Barrier(communicator_.handle()));
    const double start = MPI_Wtime();
    exchange::activity.step = rounds_;
    for (int slot = 0; slot < fixture_.slots; ++slot) operation_.run(rounds_ + slot, slot);
    fixture_.memory().wait();
    const double seconds = MPI_Wtime() - start;
    for (int slot = 0; slot < fixture_.slots; ++slot) {
      const std::string found = operation_.check(rounds_ + slot, slot);
      if (wrong_.empty()) wrong_ = found;
    }
    rounds_ += fixture_.slots;
    return seconds / fixture_.slots;
  }

  int64_t rounds() const { return rounds_; }
  const std::string& wrong() const { return wrong_; }

 private:
  CaseFixture& fixture_;
  Operation& operation_;
  const exchange::Communicator& communicator_;
  int64_t rounds_ = 0;
  std::string wrong_;
};

/// Measures a lower bound on the time of a round: copying every worker's vector, or sending the busiest rank's bytes to another host. It is
/// timed after each sample, so that both see the same machine load and cache state.
class Limit {
 public:
  Limit(CaseFixture& fixture, Sampler& sampler, const Operation& operation, int64_t sent, const exchange::Communicator& communicator,
        const std::vector<std::string>& hosts)
      : fixture_(fixture), sampler_(sampler), communicator_(communicator), copies_vectors_(operation.writes_every_vector()) {
    int other = 0;
    while (other < communicator.size() && hosts[static_cast<std::size_t>(other)] == hosts[0]) ++other;
    constexpr int64_t kLongest = 1 << 30;
    if (other == communicator.size() || sent == 0) return;
    link_.emplace(communicator, 0, other, std::min(sent, kLongest));
    messages_ = static_cast<double>(sent) / static_cast<double>(std::min(sent, kLongest));
  }

  void sample() {
    if (copies_vectors_) sampler_.fill();
    if (copies_vectors_) copies_.push_back(seconds_of([this] { fixture_.copy_all(), fixture_.memory().wait(); }) / fixture_.slots);
    if (copies_vectors_)
      sums_.push_back(seconds_of([this] { fixture_.copy_all_past_caches(), fixture_.memory().wait(); }) / fixture_.slots);
    if (link_) crossings_.push_back(seconds_of([this] { link_->round(); }) / 2 * messages_);
  }

  /// seconds() is collective and returns the median and minimum of the samples, or NaN if no bound applies.
  struct Seconds {
    double median = Row::kNone, least = Row::kNone;
  };
  Seconds seconds() {
    const auto of = [this](std::vector<double>& samples) -> Seconds {
      reduce(samples, MPI_DOUBLE, MPI_MAX, communicator_);
      if (samples.empty()) return {};
      const harness::Spread spread = harness::summarise(samples);
      return {spread.p50, spread.minimum};
    };
    const Seconds copy = of(copies_), past_caches = of(sums_), crossing = of(crossings_);
    return {std::fmax(std::fmin(copy.median, past_caches.median), crossing.median),
            std::fmax(std::fmin(copy.least, past_caches.least), crossing.least)};
  }

 private:
  template <class Action>
  double seconds_of(Action action) const {
    MPI_CALL(MPI_Barrier(communicator_.handle()));
    const double start = MPI_Wtime();
    action();
    return MPI_Wtime() - start;
  }
  CaseFixture& fixture_;
  Sampler& sampler_;
  const exchange::Communicator& communicator_;
  const bool copies_vectors_;
  double messages_ = 1;
  std::optional<PingPong> link_;
  std::vector<double> copies_, sums_, crossings_;  // [sample]
};

}  // namespace

Row measure(const Case& each, const exchange::Communicator& communicator, const std::vector<std::string>& hosts, Memory memory,
            double budget, const MakeOperation& make) {
  Row row{each};
  row.is_oversubscribed = harness::count_cores(communicator.handle()).is_oversubscribed;
  row.reason = exceeded_limit(each, communicator, memory);
  if (!row.reason.empty()) {
    row.verdict = "SKIPPED";
    return row;
  }
  std::unique_ptr<CaseFixture> fixture;
  std::unique_ptr<Operation> operation;
  try {
    fixture = std::make_unique<CaseFixture>(each, communicator, memory);
    operation = make(*fixture);
  } catch (const Error& error) {  // set-up is collective, so every rank gets here
    row.verdict = "FAILED", row.reason = error.what();
    return row;
  }
  Sampler sampler(*fixture, *operation, communicator);
  sampler.sample();
  std::vector<double> cost = {MPI_Wtime()};
  sampler.sample();
  cost[0] = MPI_Wtime() - cost[0];
  reduce(cost, MPI_DOUBLE, MPI_MAX, communicator);
  const int samples = static_cast<int>(std::clamp<double>(budget / cost[0], kMinSamples, kMaxSamples));
  while (sampler.rounds() % fixture->topology.period != 0) sampler.sample();  // the graphs of a period carry different loads
  const Load load = load_of(*fixture, communicator, sampler.rounds());
  row.payload_bytes = load.payload, row.wire_bytes = load.wire;

  Limit limit(*fixture, sampler, *operation, load.busiest_rank, communicator, hosts);
  std::vector<double> seconds, phase_seconds[4];  // [sample]
  for (int k = 0; k < samples; ++k) {
    const exchange::PhaseSeconds then = fixture->meter.seconds, &now = fixture->meter.seconds;
    seconds.push_back(sampler.sample());
    phase_seconds[0].push_back(now.encode - then.encode);
    phase_seconds[1].push_back(now.exchange + now.wait - then.exchange - then.wait);
    phase_seconds[2].push_back(now.decode - then.decode);
    phase_seconds[3].push_back(now.mix - then.mix);
    limit.sample();
  }
  try {
    exchange::agree(communicator, [&] { REQUIRE(sampler.wrong().empty(), "{}", sampler.wrong()); });
  } catch (const Error& error) {
    row.verdict = "INCORRECT", row.reason = error.what();
    return row;
  }
  reduce(seconds, MPI_DOUBLE, MPI_MAX, communicator);
  row.seconds = harness::summarise(seconds);
  row.bandwidth = static_cast<double>(load.busiest_worker) / row.seconds.p50;
  Limit::Seconds least = limit.seconds();
  // The machine may have been busy during all samples of the limit so far.
  for (int more = 0; more < kExtraLimitSamples && least.least > row.seconds.p50; ++more) {
    limit.sample();
    least = limit.seconds();
  }
  row.limit_share = (least.median > row.seconds.p50 ? least.least : least.median) / row.seconds.p50;
  double* const phases[] = {&row.encode, &row.exchange, &row.decode, &row.mix};
  for (int k = 0; k < 4 && !each.is_baseline(); ++k) {
    reduce(phase_seconds[k], MPI_DOUBLE, MPI_SUM, communicator);
    *phases[k] = harness::summarise(phase_seconds[k]).p50 / (fixture->slots * communicator.size());
  }
  if (!(row.seconds.minimum > 0)) row.reason = fmt::format("a round took {} s", row.seconds.minimum);
  else if (!std::isnan(row.limit_share)) row.reason = harness::why_mistrusted(row.limit_share, row.limit_share);
  if (!row.reason.empty()) row.verdict = "MISTRUSTED";
  return row;
}

}  // namespace skewbench::bench_comm
