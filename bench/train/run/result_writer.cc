#include "bench/train/run/result_writer.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <numeric>
#include <span>
#include <sstream>

#include "bench/train/io/topology_facts.h"
#include "bench/train/io/user_sources.h"
#include "bench/train/step/collective_error.h"
#include "bench/train/tasks/python_task.h"

namespace skewbench::train {
namespace {

template <class T>
TextPairs run_environment(const LoadedCase<T>& run, const std::string& command_line, const std::string& history,
                          const std::string& sources) {
  const Settings& settings = run.settings;
  TextPairs environment = harness::describe_environment(run.cores, command_line);
  std::erase_if(environment, [](const auto& entry) { return entry.first == "compiler"; });  // rank 0's alone
  environment.insert(environment.end(), run.platform.facts.begin(), run.platform.facts.end());
  environment.emplace_back("exchange", run.ctx.exchange().transport().name());
  if (settings.threads > 1) environment.emplace_back("threads", fmt::format("{}", settings.threads));
  if (run.trainer.queue()) environment.emplace_back("cuda_streams", fmt::to_string(run.trainer.queue()->streams()));
  if (run.trainer.queue()) environment.emplace_back("cuda_graph", settings.cuda_graph ? "on" : "off");
  if (settings.preflight) environment.emplace_back("preflight", run.preflight_report);
  if (settings.save_model != "none") environment.emplace_back("save_model", settings.save_model);
  // After --if-changed resume, the earlier steps may have had only the sampled check.
  const bool was_forced = history.contains("has changed") || history.contains("have changed");
  if (settings.replica_check == "all" && !was_forced) environment.emplace_back("replica_check", settings.replica_check);
  if (!history.empty()) environment.emplace_back("continued", history);
  if (!run.warning.empty()) environment.emplace_back("warning", run.warning);
  if (!sources.empty()) environment.emplace_back("user_sources", sources);
  if (!settings.variant.empty()) environment.emplace_back("variant", settings.variant);
  return environment;
}

template <class T>
TextPairs model_metadata(const Task<T>& task) {
  TextPairs model = {{"parameters", fmt::to_string(task.layout().parameters())},
                     {"vector_length", fmt::to_string(task.layout().size())},
                     {"flops_per_sample", fmt::to_string(task.flops_per_sample())}};
  if (!std::isnan(task.lowest_loss())) model.emplace_back("lowest_loss", fmt::to_string(task.lowest_loss()));
  return model;
}

/// Returns all but the environment.
template <class T>
RunDescription describe_run(const LoadedCase<T>& run, const Evaluator<T>& evaluator) {
  const Settings& settings = run.settings;
  RunDescription description;
  description.case_string = settings.case_string;
  for (const auto& option : result_config(settings)) description.config.push_back(option);
  description.topology = run.topology_texts;
  if (const std::string route = run.trainer.mean_route(run.settings.speeds.network); !route.empty())
    description.topology.emplace_back("mean_route", route);
  description.model = model_metadata(run.ctx.task());
  description.edges = edges_to_store(settings.topology);
  if (evaluator.classes() > 0)
    description.class_histogram =
        partitions::class_histogram(run.data.partition, run.data.dataset.train.labels, run.data.dataset.classes);
  for (const auto& shard : run.data.partition) description.samples.push_back(std::ssize(shard));
  if (settings.options.text("skew") == "groups")
    description.groups = partitions::workers_of_groups(run.data.partition, run.data.dataset.train.groups);
  description.evaluated_workers = evaluator.evaluated_workers();
  description.workers = settings.workers;
  description.ranks = run.communicator.size();
  description.vector_length = run.ctx.task().layout().parameters();
  for (const auto& recorded : run.ctx.recorded())
    description.recorded.emplace_back(recorded.name, recorded.description);
  description.trajectory = settings.trajectory;
  return description;
}

/// Collective. Returns the bytes of all edges on rank 0.
std::vector<EdgeRow> gather_edges(const exchange::Meter& meter, const exchange::Communicator& communicator) {
  std::vector<int64_t> local_edges, all;
  for (const auto& [range, bytes] : meter.ledger.ranges())
    local_edges.insert(local_edges.end(), {range.from, range.to, bytes.payload, bytes.wire, range.count});
  int count = static_cast<int>(local_edges.size());
  std::vector<int> counts(static_cast<std::size_t>(communicator.size())), offsets(counts.size());
  MPI_CALL(MPI_Gather(&count, 1, MPI_INT, counts.data(), 1, MPI_INT, 0, communicator.handle()));
  std::exclusive_scan(counts.begin(), counts.end(), offsets.begin(), 0);
  all.resize(static_cast<std::size_t>(offsets.back() + counts.back()));
  MPI_CALL(MPI_Gatherv(local_edges.data(), count, MPI_INT64_T, all.data(), counts.data(), offsets.data(), MPI_INT64_T,
                       0, communicator.handle()));
  std::vector<EdgeRow> edges;
  for (std::size_t at = 0; at + 4 < all.size(); at += 5)
    edges.push_back({all[at], all[at + 1], all[at + 2], all[at + 3], all[at + 4]});
  return edges;
}

/// Collective. Returns the distinct notes of all ranks, one per line.
std::string gather_notes(const PythonTask& task, const exchange::Communicator& communicator) {
  const exchange::PropertiesByRank gathered = exchange::gather_properties(
      communicator, [&] { return exchange::Properties{{"notes", fmt::to_string(fmt::join(task.notes(), "\n"))}}; });
  std::istringstream lines(fmt::to_string(fmt::join(gathered.at("notes"), "\n")));
  std::vector<std::string> notes;
  for (std::string note; std::getline(lines >> std::ws, note);)
    if (std::ranges::count(notes, note) == 0) notes.push_back(note);
  return fmt::to_string(fmt::join(notes, "\n"));
}

}  // namespace

template <class T>
void ResultWriter<T>::create(const Evaluator<T>& evaluator, const std::string& command_line, const RunHistory& past,
                             const std::string& sources) {
  require_same_sources(sources);
  RunDescription description = describe_run(run_, evaluator);
  description.environment = run_environment(run_, command_line, past.history, sources);
  file_ = std::make_unique<ResultFile>(run_.out, description, past.rows);
}

template <class T>
void ResultWriter<T>::append(const EvaluationRow& row) {
  const bool is_single_host = run_.communicator.host().size() == run_.communicator.size();
  if (is_single_host)
    write([&](ResultFile& file) { file.append(row); });
  else if (file_)
    file_->append(row);
}

template <class T>
void ResultWriter<T>::append_trajectory() {
  Context<T>& ctx = run_.ctx;
  const exchange::Placement& placement = ctx.exchange().placement();
  ctx.complete_models();
  std::vector<double> local;
  std::vector<T> x(static_cast<std::size_t>(ctx.task().layout().size()));
  for (int i = placement.first(); i < placement.last(); ++i) {
    ctx.memory().download(x.data(), ctx.x(i), std::ssize(x) * static_cast<int64_t>(sizeof(T)));
    for (const Tensor& tensor : ctx.task().layout().tensors())
      if (tensor.kind != TensorKind::running_statistic)
        local.insert(local.end(), x.begin() + tensor.offset, x.begin() + tensor.offset + tensor.length);
  }
  const auto bytes = std::as_bytes(std::span(local));
  exchange::Meter uncounted;
  const auto all = exchange::all_gather_bytes(run_.communicator, placement, uncounted, {bytes.begin(), bytes.end()},
                                              ctx.task().layout().parameters() * static_cast<int64_t>(sizeof(double)));
  write([&](ResultFile& file) {
    file.append_trajectory({reinterpret_cast<const double*>(all.data()), all.size() / sizeof(double)});
  });
}

template <class T>
void ResultWriter<T>::finish(const std::string& verdict, const std::string& reason, const std::string& warning) {
  const std::vector<EdgeRow> edges = gather_edges(run_.ctx.meter(), run_.communicator);
  const std::string sources = agreed([&] { return run_.user_sources(); });  // with what was imported during the run
  std::string notes;
  if (run_.data.python) notes = agreed([&] { return gather_notes(*run_.data.python, run_.communicator); });
  write([&](ResultFile& file) {
    if (!notes.empty()) file.set_environment("task_notes", notes);
    if (!sources.empty()) file.set_environment("user_sources", sources);
    if (run_.trainer.comm_trace()) file.set_environment("timetable", run_.trainer.comm_trace()->text());
    file.finish(verdict, reason, edges, warning);
  });
}

template <class T>
void ResultWriter<T>::write(const std::function<void(ResultFile&)>& action) {
  agreed([&] {
    exchange::agree(run_.communicator, [&] {
      if (file_) action(*file_);
    });
  });
}

template class ResultWriter<float>;
template class ResultWriter<double>;

}  // namespace skewbench::train
