#include "bench/comm/measure.h"

#include <algorithm>
#include <cmath>
#include <numeric>
#include <optional>
#include <span>

#include "bench/comm/known_limits.h"
#include "bench/comm/limits.h"
#include "bench/harness/environment.h"

namespace skewbench::bench_comm {
namespace {

constexpr int kLeastSamples = 7, kMostSamples = 500, kMoreOfLimit = 50;

template <class T>
void reduce(std::vector<T>& values, MPI_Datatype type, MPI_Op operation, const exchange::Communicator& communicator) {
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, values.data(), static_cast<int>(values.size()), type, operation, communicator.handle()));
}

/// Bytes of a round, all ranks together.
struct Load {
  int64_t payload = 0, wire = 0;
  int64_t of_worker = 0;  ///< what the busiest one sends or receives
  int64_t of_rank = 0;    ///< what the busiest one sends to others
};
Load load_of(const Workplace& place, const exchange::Communicator& communicator, int64_t rounds) {
  const auto workers = static_cast<std::size_t>(place.what.workers);
  std::vector<int64_t> sums(2 * workers + static_cast<std::size_t>(communicator.size()));  // sent and received by workers, sent by ranks
  for (const auto& [edge, bytes] : place.meter.ledger.edges()) {
    sums[static_cast<std::size_t>(edge.from)] += bytes.payload;
    sums[workers + static_cast<std::size_t>(edge.to)] += bytes.payload;
    sums[2 * workers + static_cast<std::size_t>(communicator.rank())] += bytes.wire;
  }
  reduce(sums, MPI_INT64_T, MPI_SUM, communicator);
  const std::span of_workers = std::span(sums).first(2 * workers), of_ranks = std::span(sums).subspan(2 * workers);
  return {std::accumulate(sums.begin(), sums.begin() + place.what.workers, int64_t{0}) / rounds,
          std::accumulate(of_ranks.begin(), of_ranks.end(), int64_t{0}) / rounds, *std::ranges::max_element(of_workers) / rounds,
          *std::ranges::max_element(of_ranks) / rounds};
}

/// Rounds of a case, by samples: inputs, an alignment of the ranks, as many rounds as there are slots, their checks.
class Sampler {
 public:
  Sampler(Workplace& place, Operation& operation, const exchange::Communicator& communicator)
      : place_(place), operation_(operation), communicator_(communicator) {}

  /// The inputs of the next rounds, into every slot.
  void fill() {
    MPI_CALL(MPI_Barrier(communicator_.handle()));  // checks may read the vectors of other ranks in place
    for (int slot = 0; slot < place_.slots; ++slot) {
      for (int i = place_.placement.first(); i < place_.placement.last(); ++i)
        place_.memory().upload(place_.sources(slot)(i), place_.input(i, rounds_ + slot), place_.what.bytes);
      operation_.prepare(rounds_ + slot, slot);
    }
    place_.memory().wait();
  }

  /// Seconds of a round on this rank.
  double sample() {
    fill();
    MPI_CALL(MPI_Barrier(communicator_.handle()));
    const double start = MPI_Wtime();
    exchange::activity.step = rounds_;
    for (int slot = 0; slot < place_.slots; ++slot) operation_.run(rounds_ + slot, slot);
    place_.memory().wait();
    const double seconds = MPI_Wtime() - start;
    for (int slot = 0; slot < place_.slots; ++slot) {
      const std::string found = operation_.check(rounds_ + slot, slot);
      if (wrong_.empty()) wrong_ = found;
    }
    rounds_ += place_.slots;
    return seconds / place_.slots;
  }

  int64_t rounds() const { return rounds_; }
  const std::string& wrong() const { return wrong_; }

 private:
  Workplace& place_;
  Operation& operation_;
  const exchange::Communicator& communicator_;
  int64_t rounds_ = 0;
  std::string wrong_;
};

/// The least time of a round: a copy of every worker's vector, or what the busiest rank sends, in one message to another host. Timed after
/// each sample, as whoever shares the machine comes and goes, and with the caches as a sample finds them.
class Limit {
 public:
  Limit(Workplace& place, Sampler& sampler, const Operation& operation, int64_t sent, const exchange::Communicator& communicator,
        const std::vector<std::string>& hosts)
      : place_(place), sampler_(sampler), communicator_(communicator), copies_vectors_(operation.writes_every_vector()) {
    int other = 0;
    while (other < communicator.size() && hosts[static_cast<std::size_t>(other)] == hosts[0]) ++other;
    constexpr int64_t kLongest = 1 << 30;
    if (other == communicator.size() || sent == 0) return;
    link_.emplace(communicator, 0, other, std::min(sent, kLongest));
    messages_ = static_cast<double>(sent) / static_cast<double>(std::min(sent, kLongest));
  }

  void sample() {
    if (copies_vectors_) sampler_.fill();
    if (copies_vectors_) copies_.push_back(seconds_of([this] { place_.copy_all(), place_.memory().wait(); }) / place_.slots);
    if (copies_vectors_) sums_.push_back(seconds_of([this] { place_.copy_all_past_caches(), place_.memory().wait(); }) / place_.slots);
    if (link_) crossings_.push_back(seconds_of([this] { link_->round(); }) / 2 * messages_);
  }

  /// Collective. Of its samples the median, as that of rounds is what it is compared with, and the least. NaN where nothing says it.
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
  Workplace& place_;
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
  std::unique_ptr<Workplace> place;
  std::unique_ptr<Operation> operation;
  try {
    place = std::make_unique<Workplace>(each, communicator, memory);
    operation = make(*place);
  } catch (const Error& error) {  // set-up is collective, so every rank gets here
    row.verdict = "FAILED", row.reason = error.what();
    return row;
  }
  Sampler sampler(*place, *operation, communicator);
  sampler.sample();
  std::vector<double> cost = {MPI_Wtime()};
  sampler.sample();
  cost[0] = MPI_Wtime() - cost[0];
  reduce(cost, MPI_DOUBLE, MPI_MAX, communicator);
  const int samples = static_cast<int>(std::clamp<double>(budget / cost[0], kLeastSamples, kMostSamples));
  const Load load = load_of(*place, communicator, sampler.rounds());
  row.payload_bytes = load.payload, row.wire_bytes = load.wire;

  Limit limit(*place, sampler, *operation, load.of_rank, communicator, hosts);
  std::vector<double> seconds, of_phases[4];  // [sample]
  for (int k = 0; k < samples; ++k) {
    const exchange::PhaseSeconds then = place->meter.seconds, &now = place->meter.seconds;
    seconds.push_back(sampler.sample());
    of_phases[0].push_back(now.encode - then.encode);
    of_phases[1].push_back(now.exchange + now.wait - then.exchange - then.wait);
    of_phases[2].push_back(now.decode - then.decode);
    of_phases[3].push_back(now.mix - then.mix);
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
  row.bandwidth = static_cast<double>(load.of_worker) / row.seconds.p50;
  Limit::Seconds least = limit.seconds();
  for (int more = 0; more < kMoreOfLimit && least.least > row.seconds.p50;
       ++more) {  // the machine may have been busy during all of the few so far
    limit.sample();
    least = limit.seconds();
  }
  row.limit_share = (least.median > row.seconds.p50 ? least.least : least.median) / row.seconds.p50;
  double* const phases[] = {&row.encode, &row.exchange, &row.decode, &row.mix};
  for (int k = 0; k < 4 && each.way != "baseline"; ++k) {
    reduce(of_phases[k], MPI_DOUBLE, MPI_SUM, communicator);
    *phases[k] = harness::summarise(of_phases[k]).p50 / (place->slots * communicator.size());
  }
  if (!(row.seconds.minimum > 0)) row.reason = fmt::format("a round that took {} s", row.seconds.minimum);
  else if (!std::isnan(row.limit_share)) row.reason = harness::why_mistrusted(row.limit_share, row.limit_share);
  if (!row.reason.empty()) row.verdict = "MISTRUSTED";
  return row;
}

}  // namespace skewbench::bench_comm
