#include "bench/train/run/case_runner.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>

#include "bench/train/parsing/case_string.h"
#include "bench/train/run/loaded_case.h"
#include "bench/train/run/measurements.h"
#include "bench/train/run/restarts.h"
#include "bench/train/run/result_writer.h"
#include "bench/train/run/run_log.h"
#include "bench/train/run/saved_model.h"

namespace skewbench::train {
namespace {

/// Returns whether another case differs only in --epochs. Throws if that has affected its first `done` steps.
template <class T>
bool continues_case(const LoadedCase<T>& run, const std::string& other_case, int64_t done) {
  Options other = from_case_string(other_case);
  const std::string other_epochs = other.text("epochs"), epochs = run.settings.options.text("epochs");
  other.set("epochs", epochs);
  // It follows the length, and changes only the last step.
  if (other.is_default("stop-at")) other.set("last-round", run.settings.options.text("last-round"));
  if (other != from_case_string(run.settings.case_string)) return false;
  const std::string reason = run.trainer.why_not_continuable(parse_duration(other_epochs, "--epochs"), done);
  REQUIRE(reason.empty(),
          "{} cannot resume after step {} with --epochs {}: {}; keep --epochs {}, or give another --out", run.out, done,
          epochs, reason, other_epochs);
  return true;
}

template <class T>
Checkpoints::Identity checkpoint_identity(const LoadedCase<T>& run) {
  // A result that records a full replica check must have had it in every attempt.
  const std::string check = run.settings.replica_check == "all" ? "+replica-check=all" : "";
  return {.case_string = run.settings.case_string,
          .program = run.build + check,
          .data = [&run] { return data_checksum(run.data); },
          .sources = [&run](const std::string& earlier) { return run.user_sources(earlier); },
          .continues = [&run](const std::string& other, int64_t done) { return continues_case(run, other, done); }};
}

/// Implements CaseRunner for the task's scalar type. It schedules evaluations and checkpoints.
template <class T>
class TypedCaseRunner : public CaseRunner {
 public:
  TypedCaseRunner(const Settings& settings, const std::string& out, const std::string& command_line,
                  const exchange::Communicator& communicator, const CheckpointRules& rules, Progress& progress)
      : settings_(settings), progress_(progress), run_(settings, out, communicator),
        timers_(run_.ctx.meter().seconds, communicator, settings.on_device), measurements_(run_, timers_),
        restarts_(out, run_.has_checkpoints, checkpoint_identity(run_), rules, run_.ctx.state(), communicator),
        result_(run_), step_(restarts_.past().costs.step), steps_(run_.trainer.planned_steps()) {
    const std::string sources = run_.user_sources();
    exchange::agree(communicator, [&] {
      measurements_.prepare(run_.data);
      if (communicator.rank() == 0) result_.create(measurements_.evaluator(), command_line, restarts_.past(), sources);
    });
    if (step_ == 0 && run_.has_checkpoints) restarts_.remove_checkpoints();  // discarded by --if-changed restart
  }

  void start() {
    log_header(progress_, run_, measurements_.describe_own_samples());
    restarts_.announce(progress_);
    evaluations_ = run_.trainer.evaluation_steps();
    timers_.start();
    progress_.begin(step_, steps_, settings_.epochs.is_steps, progress_.seconds());
    if (step_ == 0)
      evaluate(/*full=*/false);
    else
      timers_.restore(restarts_.past().costs);
    if (settings_.trajectory) result_.append_trajectory();
  }

  Algorithm& algorithm() override { return run_.trainer.algorithm(); }
  const std::string& verdict() const override { return verdict_; }

  bool begin_step() override {
    if (verdict_.empty() && step_ >= steps_) finish_normally();
    if (verdict_.empty()) run_.trainer.begin_step(run_.ctx.samples().epoch_after(step_));
    intervals_before_ = elapsed_intervals();
    awaits_average_ = is_target_pending();
    algorithm().set_awaits_average(awaits_average_);
    return verdict_.empty();
  }

  void end_step() override {
    run_.trainer.end_step();
    ++step_;
    if (settings_.trajectory) result_.append_trajectory();
    progress_.step(step_);
    const auto next = std::ranges::lower_bound(evaluations_, step_);
    const bool is_due =
        step_ == *next || elapsed_intervals() > intervals_before_ || (awaits_average_ && is_end_of_round());
    const std::string divergence = is_due ? measurements_.first_divergence() : measurements_.known_divergence(step_);
    if (!divergence.empty()) {
      evaluate(/*full=*/false);
      return diverged(divergence);
    }
    if (is_due) {
      const bool full = step_ == *next && evaluations_.end() - next <= settings_.eval_full;
      // No training loss has seen the latest update, so the evaluation checks for divergence too.
      const std::string reason = measurements_.why_not_finite(evaluate(full));
      if (!reason.empty()) return diverged(reason);
      if (has_reached_target()) steps_ = step_;
    }
    if (step_ < steps_ && !settings_.trajectory) save_if_due();
  }

 private:
  /// Collective. Returns the number of --eval-every intervals that have elapsed in simulated time,
  /// or 0 if that option is not in seconds.
  double elapsed_intervals() {
    if (!settings_.eval_seconds) return 0;
    return std::floor(run_.ctx.clock().latest_of_all() / *settings_.eval_seconds);
  }

  const EvaluationRow& last_row() const { return restarts_.past().rows.back(); }

  /// Returns the row of this step. It is measured, written and logged, unless an earlier attempt has done so.
  const EvaluationRow& evaluate(bool full) {
    const bool is_last = step_ == steps_;
    if (const EvaluationRow* known = restarts_.find_row(step_)) {
      measurements_.skip_row(full, is_last);
      timers_.restore(*known);
      return *known;
    }
    progress_.evaluating();
    restarts_.add_row(measurements_.take_row(step_, full, is_last));
    result_.append(last_row());
    progress_.evaluation(last_row(), measurements_.extra_metrics());
    return last_row();
  }

  /// Returns whether the evaluation after this step ends the run by --stop-at. A resumed run may have later rows.
  bool has_reached_target() const {
    const bool must_finish_round = settings_.hyper.averages_last_round && !is_end_of_round();
    return last_row().step == step_ && measurements_.meets_target(last_row()) && !must_finish_round;
  }

  /// Returns whether the latest evaluation has met the target of --stop-at within a round, whose end is evaluated too.
  bool is_target_pending() const {
    const std::vector<EvaluationRow>& rows = restarts_.past().rows;
    const auto later = std::ranges::upper_bound(rows, step_, {}, &EvaluationRow::step);
    return settings_.hyper.averages_last_round && later != rows.begin() &&
           measurements_.meets_target(*std::prev(later));
  }

  bool is_end_of_round() const { return run_.trainer.algorithm().steps_since_average() == 0; }

  void save_if_due() {
    const CheckpointAction action = restarts_.action_after_step();
    if (action == CheckpointAction::none) return;
    // A diverged run needs no checkpoint. It goes on to its next check, so that its end depends on the case alone.
    if (!measurements_.first_divergence().empty()) return;
    const bool is_end = action == CheckpointAction::write_and_stop;
    restarts_.save(step_, is_end, timers_, progress_);
    if (!is_end) return;
    if (result_.file()) result_.file()->expire_lock();
    verdict_ = "STOPPED";
  }

  /// Collective. Returns the warnings of a finished run as one line, or "".
  std::string closing_warning() {
    std::vector<std::string> warnings = run_.trainer.closing_warnings(steps_);
    warnings.push_back(measurements_.evaluator().describe_collapse());
    warnings.push_back(restarts_.instruction_set_warning());
    std::erase(warnings, "");
    return fmt::format("{}", fmt::join(warnings, "; "));
  }

  void finish_normally() {
    const exchange::ScopeCounter saving(exchange::activity.saves);
    if (run_.trainer.queue()) log_fallbacks(progress_, *run_.trainer.queue());
    const std::string warning = closing_warning();
    if (!warning.empty()) progress_.log("WARNING: " + warning);
    if (result_.file()) progress_.participation(result_.file()->description(), last_row());
    restarts_.make_room_for_result();
    if (settings_.save_model != "none")
      agreed([&] { save_models(settings_, run_.data, run_.ctx, measurements_.evaluator(), result_.file()); });
    finish("PASSED", "", warning);
    progress_.result(last_row());
    if (!settings_.options.is_default("stop-at"))
      progress_.log(fmt::format("The averaged model has {} the target of {} after step {}.",
                                measurements_.meets_target(last_row()) ? "met" : "not met",
                                settings_.options.text("stop-at"), step_));
    progress_.file(run_.out);
  }

  void diverged(const std::string& reason) {
    progress_.log("diverged: " + reason);
    finish("DIVERGED", reason, "");
    log_advice_after_divergence(progress_, settings_, run_.out);
  }

  void finish(const std::string& verdict, const std::string& reason, const std::string& warning) {
    result_.finish(verdict, reason, warning);
    restarts_.remove_checkpoints();
    verdict_ = verdict;
  }

  const Settings& settings_;
  Progress& progress_;
  LoadedCase<T> run_;
  Timers timers_;
  Measurements<T> measurements_;
  Restarts restarts_;
  ResultWriter<T> result_;
  int64_t step_, steps_;              // done, and in total
  std::vector<int64_t> evaluations_;  // the steps that are followed by an evaluation
  double intervals_before_ = 0;       // elapsed_intervals() before this step
  bool awaits_average_ = false;       // is_target_pending() before this step
  std::string verdict_;
};

}  // namespace

std::unique_ptr<CaseRunner> start_case(const Settings& settings, const std::string& out,
                                       const std::string& command_line, const exchange::Communicator& communicator,
                                       Progress& progress, const CheckpointRules& rules) {
  const auto start = [&](auto scalar) -> std::unique_ptr<CaseRunner> {
    using Runner = TypedCaseRunner<decltype(scalar)>;
    auto runner =
        agreed([&] { return std::make_unique<Runner>(settings, out, command_line, communicator, rules, progress); });
    runner->start();
    return runner;
  };
  return settings.is_quadratics ? start(double{}) : start(float{});
}

}  // namespace skewbench::train
