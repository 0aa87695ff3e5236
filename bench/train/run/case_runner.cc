#include "bench/train/run/case_runner.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <functional>
#include <limits>
#include <memory>
#include <numeric>
#include <optional>
#include <span>

#include "bench/harness/environment.h"
#include "bench/train/results/build_hash.h"
#include "bench/train/results/result_file.h"
#include "bench/train/results/saved_model.h"
#include "bench/train/results/topology_facts.h"
#include "bench/train/results/user_sources.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/run/own_scores.h"
#include "bench/train/run/preflight.h"
#include "bench/train/run/trainer.h"
#include "bench/train/settings/case_string.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/tasks/python_task.h"
#include "kernels/base/partial_file.h"
#include "kernels/products/dnnl_version.h"
#include "partitions/data_warnings.h"

namespace skewbench::train {

namespace {

constexpr int64_t kStepsBetweenChecks = 25;  // interval of the collective check for non-finite losses

/// Lists the operations for which `--kernels vendor` fell back to hand-written kernels, with the reasons. May be empty.
std::string describe_fallbacks(const device::Queue& queue) {
  std::string text;
  for (const auto& [operation, refusal] : queue.fallbacks())
    text += fmt::format("{}{} ({})", text.empty() ? "hand-written kernels used where cuDNN has none: " : ", ",
                        operation, refusal);
  return text;
}

std::string describe_streams(const device::Queue& queue) {
  return fmt::format("{} stream{}", queue.streams(), queue.streams() == 1 ? "" : "s");
}

/// Rounds a number. A word such as "none" stays as it is.
std::string with_three_digits(const std::string& text) {
  char* end = nullptr;
  const double number = std::strtod(text.c_str(), &end);
  return *end == '\0' ? fmt::format("{:.3g}", number) : text;
}

/// "host", or the device's name.
std::string describe_device(const device::Queue* queue) { return queue ? device::properties().name : "host"; }

/// The warnings about a case's data, options and platform, in one line.
std::string joined_warnings(const Settings& settings, const partitions::Dataset& dataset, const Platform& platform) {
  std::vector<std::string> warnings = partitions::data_warnings(dataset);
  if (!settings.warning.empty()) warnings.push_back(settings.warning);
  if (!platform.warning.empty()) warnings.push_back(platform.warning);
  return fmt::format("{}", fmt::join(warnings, "; "));
}

/// Identifies what a run depends on besides its case string and the program.
std::string data_digits(const CaseData& data) {
  return content_digits(data.dataset) + (data.python ? data.python->digits() : "");
}

template <class T>
std::shared_ptr<Task<T>> task_of(const CaseData& data) {
  if constexpr (std::is_same_v<T, float>)
    return data.python;
  else
    return nullptr;
}

/// Collective. Each rank calls the user's task() by itself, so their results may differ.
void require_same_task(const Settings& settings, const exchange::Communicator& communicator, uint64_t checksum,
                       const char* what) {
  REQUIRE(exchange::is_same_on_all_ranks(communicator, checksum),
          "{} gives the ranks different {}; derive all randomness from data.seed", settings.task->file, what);
}

/// Implements CaseRunner for the task's scalar type.
template <class T>
class TypedCaseRunner : public CaseRunner {
 public:
  TypedCaseRunner(const Settings& settings, const std::string& out, const std::string& command_line,
                  const exchange::Communicator& communicator, const CheckpointRules& rules, CaseData data,
                  Progress& progress)
      : settings_(settings), communicator_(communicator), progress_(progress), out_(out), data_(std::move(data)),
        cores_(harness::count_cores(communicator.handle(), settings.threads)),
        trainer_(settings, data_.dataset, data_.partition, communicator, task_of<T>(data_)),
        checkpoints_(out,
                     {settings.case_string, build_, [this] { return data_digits(data_); },
                      [this](auto& earlier) { return user_sources(earlier); }},
                     rules, communicator) {
    if (data_.python) require_same_task(settings, communicator, data_.python->initial_checksum(), "initial parameters");
    if (settings_.preflight)
      preflight_ = preflight(settings_, data_.dataset, platform_, out, exchange_,
                             ctx_.exchanged() * static_cast<int64_t>(sizeof(T)));
    exchange::agree(communicator, [&] {
      evaluator_ = std::make_unique<Evaluator<T>>(ctx_, data_.dataset, settings_.eval_samples, settings_.eval_workers,
                                                  settings_.evaluated);
      evaluator_->check_sample_counts(/*full=*/false);
      if (settings_.eval_full > 0) evaluator_->check_sample_counts(/*full=*/true);
      if (settings_.eval_own) own_scores_.emplace(settings_, data_, ctx_);
      REQUIRE(settings_.eval_gossip == 0 || ctx_.task().has_classes(),
              "--eval-gossip {} records an accuracy; {} has none", settings_.eval_gossip,
              settings_.options.text("model"));
      if (settings_.eval_gossip > 0)
        ctx_.record("accuracy_after_gossip",
                    "accuracy after the rounds of --eval-gossip (fraction); NaN before the last step", [this](int i) {
                      return after_gossip_.empty() ? std::nan("") : after_gossip_[static_cast<std::size_t>(i)];
                    });
      REQUIRE(settings_.hyper.has_partial_rounds || samples_.epoch_after(1) <= 1,
              "{} workers with batches of {} need {} samples per step, but the training set has {}; lower --batch or "
              "--workers",
              settings_.workers, settings_.hyper.batch, settings_.hyper.batch * settings_.workers,
              data_.dataset.train.count);
      steps_ = trainer_.planned_steps();
      REQUIRE(steps_ >= 1, "--epochs {} is less than one step; an epoch has {:g}", settings_.epochs.count,
              samples_.steps_in(1));
      if (communicator.rank() == 0) topology_texts_ = describe_topology(settings_.topology);
    });
    past_ = checkpoints_.read(ctx_.state());
    const std::string sources = user_sources();
    exchange::agree(communicator, [&] {
      if (communicator.rank() == 0)
        file_ = std::make_unique<ResultFile>(out, describe(command_line, sources), past_.rows);
      if (communicator.rank() == 0 && past_.costs.step == 0) checkpoints_.remove_all();  // damaged or discarded
    });
  }

  void start() {
    progress_.say_for_pasting(settings_.case_string);
    for (const std::string& choice : settings_.choices) progress_.say(choice);
    progress_.say(describe_graph());
    progress_.say(describe_work());
    if (settings_.preflight) progress_.say("preflight: " + preflight_);
    if (own_scores_) progress_.say(own_scores_->description());
    if (!settings_.initial_model.empty())
      progress_.say("all workers start from the averaged model of " + settings_.initial_model);
    if (!warning_.empty()) progress_.say("WARNING: " + warning_);
    if (data_.python)
      for (const std::string& note : data_.python->notes()) progress_.say("NOTE: " + note);
    if (const std::string note = algorithm().note(); !note.empty()) progress_.say("NOTE: " + note);
    evaluations_ = trainer_.evaluation_steps();
    for (const std::string& warning : checkpoints_.warnings()) progress_.say("WARNING: " + warning);
    if (past_.costs.step > 0)
      progress_.say(fmt::format("resuming after step {} (so far: {})", past_.costs.step, past_.history));
    start_ = MPI_Wtime();
    step_ = past_.costs.step;
    progress_.begin(step_, steps_, settings_.epochs.is_steps, progress_.seconds());
    if (step_ == 0)
      record(0, /*full=*/false);
    else
      restore_timers(past_.costs);
    if (settings_.trajectory) append_trajectory();
  }

  Algorithm& algorithm() override { return trainer_.algorithm(); }
  const std::string& verdict() const override { return verdict_; }

  bool begin_step() override {
    if (verdict_.empty() && step_ >= steps_) passed();
    if (verdict_.empty()) trainer_.begin_step(samples_.epoch_after(step_));
    intervals_before_ = elapsed_intervals();
    return verdict_.empty();
  }

  void end_step() override {
    ++step_;
    if (settings_.trajectory) append_trajectory();
    progress_.step(step_);
    const auto next = std::ranges::lower_bound(evaluations_, step_);
    const bool is_due = step_ == *next || elapsed_intervals() > intervals_before_;
    if (is_due || step_ % kStepsBetweenChecks == 1) {
      if (const std::string reason = first_divergence(); !reason.empty()) {
        record(step_, /*full=*/false);
        return diverged(reason);
      }
    }
    if (is_due) {
      const bool full = step_ == *next && evaluations_.end() - next <= settings_.eval_full;
      // No training loss has seen the latest update, so the evaluation checks for divergence too.
      if (const std::string reason = record(step_, full); !reason.empty()) return diverged(reason);
      if (has_reached_target(step_)) steps_ = step_;
    }
    if (step_ < steps_ && !settings_.trajectory && write_checkpoint(step_)) verdict_ = "STOPPED";
  }

 private:
  /// Collective. Returns how often the virtual time has passed the seconds of --eval-every, or 0 if it has another unit.
  double elapsed_intervals() {
    return settings_.eval_seconds ? std::floor(ctx_.clock().latest(communicator_) / *settings_.eval_seconds) : 0;
  }

  void passed() {
    if (const std::string fallbacks = trainer_.queue() ? describe_fallbacks(*trainer_.queue()) : ""; !fallbacks.empty())
      progress_.say(fallbacks);
    std::vector<std::string> warnings = trainer_.closing_warnings(steps_);
    warnings.push_back(evaluator_->describe_collapse());
    std::erase(warnings, "");
    const std::string warning = fmt::format("{}", fmt::join(warnings, "; "));
    if (!warning.empty()) progress_.say("WARNING: " + warning);
    if (file_) progress_.participation(file_->description(), past_.rows.back());
    if (settings_.save_model != "none") agreed([&] { save_models(settings_, data_, ctx_, *evaluator_, file_.get()); });
    finish("PASSED", "", warning);
    progress_.result(past_.rows.back());
    progress_.file(out_);
  }

  /// Returns whether the evaluation after this step meets --stop-at. A resumed run may already have later rows.
  bool has_reached_target(int64_t step) const {
    const EvaluationRow& row = past_.rows.back();
    return settings_.stop_at && row.step == step &&
           row.loss_of_average - ctx_.task().lowest_loss() <= *settings_.stop_at;
  }

  void diverged(const std::string& reason) {
    progress_.say("DIVERGED: " + reason);
    finish("DIVERGED", reason);
    progress_.say_for_pasting("File:   " + out_);
    progress_.say(fmt::format("Try again with a smaller --lr than {}.", settings_.options.text("lr")));
  }

  /// Writes a checkpoint if one is due. Returns whether the run must stop.
  bool write_checkpoint(int64_t step) {
    const Checkpoints::Demand demand = checkpoints_.demand(step);
    if (demand == Checkpoints::Demand::none || !first_divergence().empty())
      return false;  // a diverged run ends soon anyway
    Past past = past_;
    past.costs.step = step;
    gather_seconds(past.costs);
    past.history += fmt::format("{}{} ranks on {} with {} to step {}", past.history.empty() ? "" : ", ",
                                communicator_.size(), host_name(), dnnl_support::instruction_set(), step);
    const double start = MPI_Wtime();
    const std::string error = checkpoints_.write(ctx_.state(), std::move(past));
    const bool is_end = demand == Checkpoints::Demand::write_and_stop;
    if (!error.empty() && is_end)
      throw AgreedError(fmt::format("no checkpoint could be written after step {}: {}", step, error));
    if (!error.empty())
      progress_.say(fmt::format("WARNING: no checkpoint was written after step {}: {}", step, error));
    else if (is_end)
      progress_.say(fmt::format(
          "stopped on request after step {}, with a checkpoint within {:.2g} s; repeat the command to resume", step,
          MPI_Wtime() - start));
    return is_end;
  }

  std::string describe_graph() {
    const bool uses_weights = !find_algorithm(settings_.options.text("algorithm")).entry.has_own_weights;
    std::string text;
    for (auto [name, value] : topology_texts_) {
      std::ranges::replace(name, '_', ' ');
      const bool is_of_weights = name == "spectral gap" || name == "smallest eigenvalue";
      if (name == "diameter") text += fmt::format(", {} {}", name, value);
      if (is_of_weights && uses_weights) text += fmt::format(", {} {}", name, with_three_digits(value));
    }
    return fmt::format("{} of {} workers{}", settings_.topology.name, settings_.workers, text);
  }

  std::string describe_work() {
    return fmt::format("{} parameters; {} steps; {} rank{}{}{}{}", ctx_.task().layout().parameters(), steps_,
                       communicator_.size(), communicator_.size() == 1 ? "" : "s",
                       settings_.threads > 1 ? fmt::format(" of {} threads", settings_.threads) : "",
                       trainer_.queue() ? fmt::format(" on {}, {}, {}", describe_device(trainer_.queue()),
                                                      describe_streams(*trainer_.queue()), exchange_.transport().name())
                                        : "",
                       cores_.is_oversubscribed ? " on fewer cores: timings are unreliable" : "");
  }

  /// Collective.
  Platform find_platform() {
    TextPairs own = {{"device", describe_device(trainer_.queue())}, {"build", build_}};
    if (const PythonProcess* python = data_.python ? &data_.python->process() : trainer_.algorithm().python()) {
      own.emplace_back("python", python->python_version);
      own.emplace_back("pytorch", python->pytorch_version);
    }
    return compare_platforms(communicator_, own);
  }

  /// Collective.
  std::string user_sources(const std::string& earlier = "") {
    return gather_user_sources(
        communicator_, {data_.python ? &data_.python->process() : nullptr, trainer_.algorithm().python()}, earlier);
  }

  RunDescription describe(const std::string& command_line, const std::string& sources) {
    const auto format = [](const auto& value) { return fmt::format("{}", value); };
    RunDescription description;
    description.case_string = settings_.case_string;
    for (const auto& option : config_of(settings_)) description.config.push_back(option);
    description.environment = harness::describe_environment(cores_, command_line);
    std::erase_if(description.environment,
                  [](const auto& entry) { return entry.first == "compiler"; });  // rank 0's alone
    description.environment.insert(description.environment.end(), platform_.facts.begin(), platform_.facts.end());
    description.environment.emplace_back("exchange", exchange_.transport().name());
    if (settings_.threads > 1) description.environment.emplace_back("threads", fmt::format("{}", settings_.threads));
    if (trainer_.queue()) description.environment.emplace_back("cuda_streams", format(trainer_.queue()->streams()));
    if (trainer_.queue()) description.environment.emplace_back("cuda_graph", settings_.cuda_graph ? "on" : "off");
    if (settings_.preflight) description.environment.emplace_back("preflight", preflight_);
    if (settings_.save_model != "none") description.environment.emplace_back("save_model", settings_.save_model);
    if (!past_.history.empty()) description.environment.emplace_back("continued", past_.history);
    if (!warning_.empty()) description.environment.emplace_back("warning", warning_);
    if (!sources.empty()) description.environment.emplace_back("user_sources", sources);
    if (!settings_.variant.empty()) description.environment.emplace_back("variant", settings_.variant);
    description.topology = topology_texts_;
    if (const std::string route = trainer_.mean_route(ctx_.clock()); !route.empty())
      description.topology.emplace_back("mean_route", route);
    const Task<T>& task = ctx_.task();
    description.model = {{"parameters", format(task.layout().parameters())},
                         {"vector_length", format(task.layout().size())},
                         {"flops_per_sample", format(task.flops_per_sample())}};
    if (!std::isnan(task.lowest_loss())) description.model.emplace_back("lowest_loss", format(task.lowest_loss()));
    description.edges = edges_to_store(settings_.topology);
    if (evaluator_->classes() > 0)
      description.class_histogram =
          partitions::class_histogram(data_.partition, data_.dataset.train.labels, data_.dataset.classes);
    for (const auto& share : data_.partition) description.samples.push_back(std::ssize(share));
    if (settings_.options.text("skew") == "groups")
      description.groups = partitions::workers_of_groups(data_.partition, data_.dataset.train.groups);
    description.evaluated_workers = evaluator_->evaluated_workers();
    description.workers = settings_.workers;
    description.ranks = communicator_.size();
    description.vector_length = ctx_.task().layout().parameters();
    for (const auto& recorded : ctx_.recorded()) description.recorded.emplace_back(recorded.name, recorded.sentence);
    description.trajectory = settings_.trajectory;
    return description;
  }

  /// Collective. Describes the first non-finite training loss of any worker. Empty if there is none.
  std::string first_divergence() {
    const int64_t workers = settings_.workers, none = std::numeric_limits<int64_t>::max();
    const auto mine = ctx_.diverged();
    int64_t first = mine ? mine->step * workers + mine->worker : none;
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &first, 1, MPI_INT64_T, MPI_MIN, communicator_.handle()));
    return first == none ? ""
                         : fmt::format("the training loss of worker {} is not finite in step {}", first % workers,
                                       first / workers + 1);
  }

  /// Evaluates and appends a row, unless a run that was killed after its last checkpoint already wrote it. Returns a message if a model or
  /// its loss is not finite, and an empty string otherwise.
  std::string record(int64_t step, bool full) {
    const auto known = std::ranges::find(past_.rows, step, &EvaluationRow::step);
    if (known != past_.rows.end()) {
      mean_training_loss();                            // starts the next row's sums
      if (step == steps_) evaluator_->evaluate(full);  // a row does not say who is at chance level
      restore_timers(*known);
      return why_not_finite(*known);
    }
    progress_.evaluating();
    EvaluationRow row;
    row.step = step;
    row.epoch = samples_.epoch_after(step);
    row.full = full;
    row.train_loss = mean_training_loss();
    int64_t samples = ctx_.feed().samples_drawn();
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &samples, 1, MPI_INT64_T, MPI_SUM, communicator_.handle()));
    row.samples = samples;
    EvaluationNumbers numbers = evaluator_->evaluate(full, /*at_start=*/step == 0);
    row.evaluated_samples = numbers.evaluated_samples;
    row.loss = std::move(numbers.loss);
    row.accuracy = std::move(numbers.accuracy);
    row.accuracy_top5 = std::move(numbers.accuracy_top5);
    row.loss_of_average = numbers.loss_of_average;
    row.accuracy_of_average = numbers.accuracy_of_average;
    row.accuracy_by_class = std::move(numbers.accuracy_by_class);
    row.consensus_distance = numbers.consensus_distance;
    std::string scores = evaluator_->describe_metrics();
    if (own_scores_)
      scores += (scores.empty() ? "" : ", ") + own_scores_->evaluate(step == 0 ? ctx_.x : evaluator_->models());
    if (step == steps_ && settings_.eval_gossip > 0)
      after_gossip_ = evaluator_->accuracy_after_gossip(settings_.eval_gossip, full);
    row.payload_bytes = ctx_.collect([&](int i) { return ctx_.meter().ledger.sent_by(i).payload; });
    row.wire_bytes = ctx_.collect([&](int i) { return ctx_.meter().ledger.sent_by(i).wire; });
    gather_seconds(row);
    for (const auto& recorded : ctx_.recorded()) row.recorded.push_back(ctx_.collect(recorded.of));
    write([&](ResultFile& file) { file.append(row); });
    progress_.evaluation(row, scores);
    return why_not_finite(past_.rows.emplace_back(std::move(row)));
  }

  std::string why_not_finite(const EvaluationRow& row) const {
    for (std::size_t k = 0; k < row.loss.size(); ++k)
      if (!std::isfinite(row.loss[k]))
        return fmt::format("the test loss of worker {} is not finite after step {}", evaluator_->evaluated_workers()[k],
                           row.step);
    return std::isfinite(row.consensus_distance)
               ? ""
               : fmt::format("a model that is not evaluated is not finite after step {}", row.step);
  }

  double mean_training_loss() {
    double sum = 0, count = 0;
    for (const double loss : ctx_.take_losses()) sum += loss;
    for (const double batches : ctx_.take_counted_batches()) count += batches;
    return count > 0 ? sum / count : std::numeric_limits<double>::quiet_NaN();
  }

  /// Pairs each phase timer with its column in a row.
  static constexpr std::pair<double exchange::PhaseSeconds::*, std::vector<double> EvaluationRow::*> kPhases[] = {
      {&exchange::PhaseSeconds::compute, &EvaluationRow::seconds_compute},
      {&exchange::PhaseSeconds::exchange, &EvaluationRow::seconds_exchange},
      {&exchange::PhaseSeconds::wait, &EvaluationRow::seconds_wait},
      {&exchange::PhaseSeconds::mix, &EvaluationRow::seconds_mix},
      {&exchange::PhaseSeconds::evaluation, &EvaluationRow::seconds_evaluation}};

  void gather_seconds(EvaluationRow& row) {
    for (const auto& [phase, column] : kPhases) {
      (row.*column).resize(static_cast<std::size_t>(communicator_.size()));
      MPI_CALL(MPI_Allgather(&(ctx_.meter().seconds.*phase), 1, MPI_DOUBLE, (row.*column).data(), 1, MPI_DOUBLE,
                             communicator_.handle()));
    }
    row.seconds_total = MPI_Wtime() - start_;
  }

  /// Resumes the timers from the values in a row.
  void restore_timers(const EvaluationRow& row) {
    for (const auto& [phase, column] : kPhases)
      ctx_.meter().seconds.*phase = (row.*column)[static_cast<std::size_t>(communicator_.rank())];
    start_ = MPI_Wtime() - row.seconds_total;
  }

  /// Appends the trainable parameters of all workers as float64, without the gaps of the flat vector.
  void append_trajectory() {
    if (samples_.is_uneven()) ctx_.complete_models();
    std::vector<double> local;
    std::vector<T> x(static_cast<std::size_t>(ctx_.task().layout().size()));
    for (int i = placement_.first(); i < placement_.last(); ++i) {
      ctx_.memory().download(x.data(), ctx_.x(i), std::ssize(x) * static_cast<int64_t>(sizeof(T)));
      for (const Tensor& tensor : ctx_.task().layout().tensors())
        if (tensor.kind != TensorKind::running_statistic)
          local.insert(local.end(), x.begin() + tensor.offset, x.begin() + tensor.offset + tensor.length);
    }
    const auto bytes = std::as_bytes(std::span(local));
    exchange::Meter uncounted;
    const auto all =
        exchange::all_gather_bytes(communicator_, placement_, uncounted, {bytes.begin(), bytes.end()},
                                   ctx_.task().layout().parameters() * static_cast<int64_t>(sizeof(double)));
    write([&](ResultFile& file) {
      file.append_trajectory({reinterpret_cast<const double*>(all.data()), all.size() / sizeof(double)});
    });
  }

  void finish(const std::string& verdict, const std::string& reason, const std::string& warning = "") {
    const std::vector<EdgeRow> edges = gather_edges();
    const std::string sources = agreed([&] { return user_sources(); });  // with what was imported during the run
    write([&](ResultFile& file) {
      if (!sources.empty()) file.set_environment("user_sources", sources);
      file.finish(verdict, reason, edges, warning);
      checkpoints_.remove_all();
    });
    verdict_ = verdict;
  }

  /// Collective. A full disk or a deleted file makes every rank throw the same error.
  void write(const std::function<void(ResultFile&)>& action) {
    agreed([&] {
      exchange::agree(communicator_, [&] {
        if (file_) action(*file_);
      });
    });
  }

  std::vector<EdgeRow> gather_edges() {
    std::vector<int64_t> mine, all;
    for (const auto& [edge, bytes] : ctx_.meter().ledger.edges())
      mine.insert(mine.end(), {edge.from, edge.to, bytes.payload, bytes.wire});
    int count = static_cast<int>(mine.size());
    std::vector<int> counts(static_cast<std::size_t>(communicator_.size())), offsets(counts.size());
    MPI_CALL(MPI_Gather(&count, 1, MPI_INT, counts.data(), 1, MPI_INT, 0, communicator_.handle()));
    std::exclusive_scan(counts.begin(), counts.end(), offsets.begin(), 0);
    all.resize(static_cast<std::size_t>(offsets.back() + counts.back()));
    MPI_CALL(MPI_Gatherv(mine.data(), count, MPI_INT64_T, all.data(), counts.data(), offsets.data(), MPI_INT64_T, 0,
                         communicator_.handle()));
    std::vector<EdgeRow> edges;
    for (std::size_t at = 0; at + 3 < all.size(); at += 4)
      edges.push_back({all[at], all[at + 1], all[at + 2], all[at + 3]});
    return edges;
  }

  const Settings& settings_;
  const exchange::Communicator& communicator_;
  Progress& progress_;
  const std::string out_;
  const CaseData data_;
  const harness::Cores cores_;
  const std::string build_ = build_hash(settings_.options.text("algorithm"), settings_.options.text("model"));
  Trainer<T> trainer_;
  const Platform platform_ = find_platform();
  const std::string warning_ = joined_warnings(settings_, data_.dataset, platform_);
  Context<T>& ctx_ = trainer_.context();
  const SampleCount& samples_ = ctx_.samples();
  exchange::Exchange& exchange_ = ctx_.exchange();
  const exchange::Placement& placement_ = exchange_.placement();
  std::unique_ptr<Evaluator<T>> evaluator_;
  std::optional<OwnScores<T>> own_scores_;
  std::vector<double> after_gossip_;  // [worker]; empty before the last step
  std::string preflight_;             // its report
  TextPairs topology_texts_;          // rank 0
  std::unique_ptr<ResultFile> file_;  // rank 0
  Checkpoints checkpoints_;
  Past past_;                         // includes the rows of this process
  std::vector<int64_t> evaluations_;  // the steps that are followed by an evaluation
  int64_t step_ = 0, steps_ = 0;      // done, and in total
  std::string verdict_;
  double start_ = 0, intervals_before_ = 0;
};

}  // namespace

std::unique_ptr<CaseRunner> start_case(const Settings& settings, const std::string& out,
                                       const std::string& command_line, const exchange::Communicator& communicator,
                                       Progress& progress, const CheckpointRules& rules) {
  const auto set_up = [&](auto scalar) {
    using T = decltype(scalar);
    CaseData data;
    const int local_rank =
        settings.task ? exchange::Communicator(communicator.handle(), exchange::Ranks::of_this_host).rank() : 0;
    exchange::agree(communicator, [&] {
      exchange::Placement(settings.workers, communicator.size(), communicator.rank());
      if (communicator.rank() == 0) require_startable(ResultPaths(out));
      data = load_case(settings, local_rank);
    });
    if (data.python)
      require_same_task(settings, communicator, std::hash<std::string>()(data_digits(data)), "modules or data");
    return std::make_unique<TypedCaseRunner<T>>(settings, out, command_line, communicator, rules, std::move(data),
                                                progress);
  };
  const auto start = [&](auto scalar) -> std::unique_ptr<CaseRunner> {
    auto runner = agreed([&] { return set_up(scalar); });
    runner->start();
    return runner;
  };
  return settings.is_quadratics ? start(double{}) : start(float{});
}

}  // namespace skewbench::train
