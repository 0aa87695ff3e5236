#include "bench/train/run/measurements.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <numeric>

namespace skewbench::train {
namespace {

constexpr int64_t kNoDivergence = std::numeric_limits<int64_t>::min();

/// Returns the step of the next divergence check. The interval grows to hide the latency of slow networks.
int64_t check_after(int64_t last_check) { return last_check + std::clamp<int64_t>(last_check / 4, 25, 500); }

}  // namespace

template <class T>
Measurements<T>::Measurements(const LoadedCase<T>& run, const Timers& timers)
    : settings_(run.settings), communicator_(run.communicator), ctx_(run.ctx), timers_(timers),
      training_columns_(ctx_.recorded().size()), divergence_(communicator_) {}

template <class T>
void Measurements<T>::prepare(const CaseData& data) {
  evaluator_ = std::make_unique<Evaluator<T>>(ctx_, data.dataset, settings_.eval_samples, settings_.eval_workers,
                                              settings_.evaluated);
  evaluator_->check_sample_counts(/*full=*/false);
  if (settings_.eval_full > 0 || settings_.stops_on_full) evaluator_->check_sample_counts(/*full=*/true);
  if (settings_.eval_own) own_scores_.emplace(settings_, data, ctx_);
  if (settings_.eval_gossip > 0) add_gossip_column();
  REQUIRE(!settings_.stop_at_accuracy || ctx_.task().has_classes(), "--stop-at {} is an accuracy, but {} has none",
          settings_.options.text("stop-at"), settings_.options.text("model"));
}

template <class T>
void Measurements<T>::add_gossip_column() {
  REQUIRE(ctx_.task().has_classes(), "--eval-gossip {} records an accuracy; {} has none", settings_.eval_gossip,
          settings_.options.text("model"));
  ctx_.record(
      "accuracy_after_gossip", "accuracy after the rounds of --eval-gossip (fraction); NaN before the last step",
      [this](int i) { return after_gossip_.empty() ? std::nan("") : after_gossip_[static_cast<std::size_t>(i)]; });
}

template <class T>
EvaluationRow Measurements<T>::take_row(int64_t step, bool full, bool is_last) {
  EvaluationRow row;
  row.step = step;
  row.epoch = ctx_.samples().epoch_after(step);
  row.full = full;
  ctx_.memory().wait();  // steps that are still queued must not count as evaluation time
  score_models(row);
  if (is_last && settings_.eval_gossip > 0) score_after_gossip(full);
  gather_counters(row);
  add_score_columns(row);
  return row;
}

template <class T>
void Measurements<T>::skip_row(bool full, bool is_last) {
  ctx_.for_each_worker([&](int i) { ctx_.take_loss(i); });  // starts the next row's sums
  if (is_last) evaluator_->evaluate(full);                  // rows lack the chance-level flags
}

template <class T>
bool Measurements<T>::meets_target(double accuracy, double loss) const {
  constexpr double kRounding = 1e-12;  // 87 / 100 need not equal 4,350 / 5,000
  if (settings_.stop_at_accuracy) return accuracy >= *settings_.stop_at_accuracy - kRounding;
  if (!settings_.stop_at_loss) return false;
  const double lowest = ctx_.task().lowest_loss();
  return loss - (std::isnan(lowest) ? 0 : lowest) <= *settings_.stop_at_loss;
}

template <class T>
void Measurements<T>::score_models(EvaluationRow& row) {
  const bool at_start = row.step == 0;
  EvaluationNumbers numbers = evaluator_->evaluate(row.full, at_start);
  if (settings_.stops_on_full && !row.full && !at_start &&
      meets_target(numbers.accuracy_of_average, numbers.loss_of_average)) {
    row.full = true;
    numbers = evaluator_->evaluate(row.full);
  }
  row.evaluated_samples = numbers.evaluated_samples;
  row.loss = std::move(numbers.loss);
  row.accuracy = std::move(numbers.accuracy);
  row.accuracy_top5 = std::move(numbers.accuracy_top5);
  row.loss_of_average = numbers.loss_of_average;
  row.accuracy_of_average = numbers.accuracy_of_average;
  row.accuracy_by_class = std::move(numbers.accuracy_by_class);
  row.consensus_distance = numbers.consensus_distance;
  extra_metrics_ = evaluator_->describe_metrics();
  if (own_scores_) add_extra_metric(own_scores_->evaluate(at_start ? ctx_.x : evaluator_->models()));
}

template <class T>
void Measurements<T>::score_after_gossip(bool full) {
  after_gossip_ = evaluator_->accuracy_after_gossip(settings_.eval_gossip, full);
  const auto& workers = evaluator_->evaluated_workers();
  double sum = 0;
  for (const auto worker : workers) sum += after_gossip_[static_cast<std::size_t>(worker)];
  add_extra_metric(fmt::format("mean after gossip {:.1f} %", 100 * sum / static_cast<double>(workers.size())));
}

template <class T>
void Measurements<T>::add_extra_metric(const std::string& text) {
  if (!extra_metrics_.empty()) extra_metrics_ += ", ";
  extra_metrics_ += text;
}

/// One collective. Fills in what the ranks have counted during training: losses, samples, bytes, seconds and columns.
template <class T>
void Measurements<T>::gather_counters(EvaluationRow& row) {
  using exchange::writable_bytes;
  auto losses = ctx_.local_entries([&](int i) { return ctx_.take_loss(i); });
  std::vector<int64_t> samples = ctx_.local_entries([&](int i) { return ctx_.feed().samples_drawn(i); });
  row.payload_bytes = ctx_.local_entries([&](int i) { return ctx_.meter().ledger.sent_by(i).payload; });
  row.wire_bytes = ctx_.local_entries([&](int i) { return ctx_.meter().ledger.sent_by(i).wire; });
  for (std::size_t k = 0; k < training_columns_; ++k)
    row.recorded.push_back(ctx_.local_entries(ctx_.recorded()[k].value));

  std::vector arrays = {writable_bytes(losses), writable_bytes(samples), writable_bytes(row.payload_bytes),
                        writable_bytes(row.wire_bytes)};
  for (std::vector<double>& column : row.recorded) arrays.push_back(writable_bytes(column));
  timers_.gather_into(row, arrays);

  row.samples = std::accumulate(samples.begin(), samples.end(), int64_t{0});
  double sum = 0, count = 0;
  for (const auto& [loss, batches] : losses) {
    sum += loss;
    count += batches;
  }
  row.train_loss = count > 0 ? sum / count : std::numeric_limits<double>::quiet_NaN();
}

/// The columns of prepare() hold scores, which every rank already has for all workers.
template <class T>
void Measurements<T>::add_score_columns(EvaluationRow& row) const {
  for (std::size_t k = training_columns_; k < ctx_.recorded().size(); ++k) {
    std::vector<double>& column = row.recorded.emplace_back();
    for (int i = 0; i < ctx_.workers(); ++i) column.push_back(ctx_.recorded()[k].value(i));
  }
}

/// Returns a code for the step and the worker of this rank's first non-finite loss. Earlier ones have higher codes.
template <class T>
int64_t Measurements<T>::own_divergence() const {
  const auto first = ctx_.diverged();
  return first ? -(first->step * settings_.workers + first->worker) : kNoDivergence;
}

template <class T>
std::string Measurements<T>::describe_divergence(int64_t code) const {
  if (code == kNoDivergence) return "";
  return fmt::format("the training loss of worker {} is not finite in step {}", -code % settings_.workers,
                     -code / settings_.workers + 1);
}

template <class T>
std::string Measurements<T>::first_divergence() const {
  int64_t code = own_divergence();
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &code, 1, MPI_INT64_T, MPI_MAX, communicator_.handle()));
  return describe_divergence(code);
}

template <class T>
std::string Measurements<T>::known_divergence(int64_t step) {
  while (next_check_ < step) next_check_ = check_after(next_check_);  // after a restart or an evaluation
  if (step < next_check_) {
    divergence_.progress();
    return "";
  }
  const std::vector<int64_t> codes = divergence_.take();
  if (!codes.empty() && codes[0] != kNoDivergence) return describe_divergence(codes[0]);
  divergence_.start({own_divergence()});
  return "";
}

template <class T>
std::string Measurements<T>::why_not_finite(const EvaluationRow& row) const {
  for (std::size_t k = 0; k < row.loss.size(); ++k)
    if (!std::isfinite(row.loss[k]))
      return fmt::format("the test loss of worker {} is not finite after step {}", evaluator_->evaluated_workers()[k],
                         row.step);
  if (std::isfinite(row.consensus_distance)) return "";
  return fmt::format("a model that is not evaluated is not finite after step {}", row.step);
}

template class Measurements<float>;
template class Measurements<double>;

}  // namespace skewbench::train
