#include "bench/train/run/trainer.h"

#include <unistd.h>

#include <map>
#include <sstream>

#include "bench/train/algorithms/python_algorithm.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/run/saved_model.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/tasks/pytorch_order.h"
#include "comm/exchange/reordering.h"
#include "kernels/device/capabilities.h"
#include "kernels/device/device.h"

namespace skewbench::train {
namespace {

/// Collective. Selects a GPU by the host-local rank (modulo the GPU count) and returns a queue with the chosen kernel
/// versions, or null for --device host. If any rank cannot use its device or the requested library, all ranks throw
/// the same error. Later errors from CUDA, NCCL and cuDNN include the rank and the case.
std::unique_ptr<device::Queue> open_device(const Settings& settings, const exchange::Communicator& communicator) {
  if (!settings.on_device) return nullptr;
  error_context() =
      fmt::format("rank {} of {}, case {}", exchange::world_rank(), communicator.size(), settings.case_string);
  const int local = communicator.host().rank();
  std::unique_ptr<device::Queue> queue;
  exchange::agree(communicator, [&] {
    const std::string reason = device::why_unusable();
    REQUIRE(reason.empty(), "--device cuda: {}", reason);
    device::select(local);
    const std::string no_tf32 = settings.kernels.precision.ends_with("tf32") ? device::why_no_tf32() : "";
    REQUIRE(no_tf32.empty(), "--precision {}: {}", settings.kernels.precision, no_tf32);
    const std::string no_vendor = settings.kernels.vendor ? device::why_no_cudnn() : "";
    REQUIRE(no_vendor.empty(), "--kernels vendor: {}", no_vendor);
    queue = std::make_unique<device::Queue>(settings.kernels);
    queue->use_graphs(settings.cuda_graph);
  });
  return queue;
}

/// Collective. Returns memory that other processes can map, if the transport or an algorithm in Python needs it.
std::unique_ptr<Arena> open_arena(const Settings& settings, const exchange::Communicator& communicator) {
  std::unique_ptr<Arena> arena = exchange::make_arena(communicator, settings.options.text("exchange"));
  if (!arena && settings.algorithm_file)
    arena = std::make_unique<Arena>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
  return arena;
}

/// Collective. Returns the memory that is free while no rank of the host has allocated its state.
StateTable::Budget memory_budget(const exchange::Placement& placement, const exchange::Communicator& communicator) {
  StateTable::Budget budget{{}, free_on_host(), free_within_ulimit()};
  const std::vector<int>& hosts = communicator.hosts();
  for (int rank = 0; rank < communicator.size(); ++rank)
    if (hosts[static_cast<std::size_t>(rank)] == hosts[static_cast<std::size_t>(communicator.rank())])
      budget.ranks.emplace_back(placement.first_of(rank), placement.first_of(rank + 1));
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &budget.of_host.bytes, 1, MPI_DOUBLE, MPI_MAX, communicator.host().handle()));
  return budget;
}

/// Collective. Like exchange::agree(), for an action that declares state. All ranks throw if that does not fit.
void declare_within_budget(const exchange::Communicator& communicator, const StateTable& state,
                           const std::function<void()>& action) {
  exchange::agree(communicator, [&] {
    try {
      action();
    } catch (const std::exception&) {
      if (state.fits()) throw;
    }
    state.require_fit();
  });
}

/// Gives the queue up to `wanted` streams. The added ones may take a quarter of the rank's share of free memory.
/// The rest is left for what is allocated later: messages, workspaces, graphs and evaluations.
void add_streams(device::Queue& queue, int wanted, int64_t bytes_per_stream, int ranks_on_host) {
  if (bytes_per_stream == 0) return;
  const int64_t budget = device::free_bytes() / 4 / ceil_div(ranks_on_host, device::count());
  for (int added = 1; added < wanted && added * bytes_per_stream <= budget; ++added) queue.add_stream();
}

}  // namespace

template <class T>
Trainer<T>::Trainer(const Settings& settings, const partitions::Dataset& dataset,
                    const partitions::Partition& partition, const exchange::Communicator& communicator,
                    std::shared_ptr<Task<T>> task)
    : settings_(settings), placement_(settings.workers, communicator.size(), communicator.rank()),
      queue_(open_device(settings, communicator)), arena_(queue_ ? nullptr : open_arena(settings, communicator)),
      state_(placement_.first(), placement_.last(),
             queue_   ? Memory(*queue_)
             : arena_ ? Memory(*arena_)
             : task   ? task->memory()
                      : Memory()),
      steps_(state_.declare_global("steps", ScalarType::i64, 1, Location::host)),
      exchange_(exchange::make_transport(communicator, state_.memory(), settings.options.text("exchange")), placement_,
                settings.topology, meter_, state_),
      task_(std::move(task)) {
  meter_.ledger.declare_in(state_);
  meter_.clock.start(state_, communicator, placement_, settings_.speeds);
  if (settings.comm_trace) meter_.clock.record_into(comm_trace_.emplace(settings.workers));
  declare_comm_trace();
  exchange_.lose_messages(settings.drop, settings.hyper.seed);
  if (!dataset.setup_requests.empty()) exchange_setup_messages(dataset);
  const int ranks_on_host = queue_ ? communicator.host().size() : 0;
  state_.set_budget(memory_budget(placement_, communicator));
  declare_within_budget(communicator, state_, [&] {
    if (!task_) task_ = make_task<T>(settings, dataset, state_.memory());
    if (settings.topology.name == kTreesInPytorchOrder) require_even_gaps(task_->layout());
    REQUIRE(settings.hyper.batch > 1 || task_->why_no_batch_of_one().empty(),
            "--batch 1: {}; use a larger batch, or group norm", task_->why_no_batch_of_one());
    task_->use_memory(state_.memory());
    const int64_t vector_bytes = task_->layout().size() * int64_t{sizeof(T)};
    // The context has an initial vector and a gradient.
    state_.count_undeclared(task_->reserved_bytes(settings.hyper.batch) + 2 * vector_bytes);
    if (state_.fits()) task_->reserve(settings.hyper.batch);
    feed_ = std::make_unique<DataFeed>(
        dataset, partition, state_, settings.hyper.seed, settings.augmentation, task_->changes_images(),
        partitions::FeatureSkew(settings.options.text("skew"), settings.workers, settings.hyper.seed,
                                settings.options.text("shard-order")));
    ctx_ = std::make_unique<Context<T>>(*task_, exchange_, state_, *feed_, settings.hyper);
    if (!settings.initial_model.empty() && !settings.task)
      ctx_->start_from(read_saved_model<T>(settings, dataset, task_->layout()).data());
    if (settings_.stream) feed_->enable_streaming(*settings_.stream, meter_.clock);
    ctx_->record("virtual_seconds", "simulated time of a worker, in s", [this](int i) { return meter_.clock.now(i); });
    if (const Streams* streams = feed_->streams()) {
      ctx_->record("stream_rate", "arriving samples per second", [streams](int i) { return streams->rate(i); });
      ctx_->record("buffered_samples", "samples that have arrived and were neither used nor dropped",
                   [streams](int i) { return streams->buffered(i); });
      ctx_->record("stream_wait", "time spent waiting for samples, in s",
                   [streams](int i) { return streams->waited(i); });
    }
    if (settings.hyper.absence.any())
      ctx_->samples().count_with([this](int64_t step) { return samples_of_present_workers(step); });
    if (settings.algorithm_file)
      algorithm_ = make_python_algorithm(*ctx_, settings);
    else
      algorithm_ = make_algorithm(find_algorithm(settings.options.text("algorithm")).entry, *ctx_);
    record_samples();
    if (comm_trace_) comm_trace_->set_model_bytes(static_cast<double>(ctx_->exchanged()) * sizeof(T));
    if (queue_)
      add_streams(*queue_, std::min(settings.cuda_streams, placement_.local()),
                  task_->bytes_per_stream(settings.hyper.batch), ranks_on_host);
  });
}

/// A checkpoint stores the communication trace with worker 0: the step count, then one word per character.
/// It has no words if the run records none. --comm-trace is not part of the case, so a resumed run may differ in it.
template <class T>
void Trainer<T>::declare_comm_trace() {
  const auto write = [this](int worker) {
    std::vector<int64_t> words;
    if (worker != 0 || !comm_trace_) return words;
    words.push_back(state_.global<int64_t>(steps_)[0]);
    std::ranges::copy(comm_trace_->text(), std::back_inserter(words));
    return words;
  };
  const auto read = [this](int worker, std::span<const int64_t> words) {
    if (worker != 0 || !comm_trace_) return;
    REQUIRE(!words.empty(),
            "cannot resume: the checkpoint was written without --comm-trace; omit that option, or delete the run's "
            "checkpoints to start from scratch");
    std::istringstream text(std::string(words.begin() + 1, words.end()));
    *comm_trace_ = topology::CommTrace(text);
    comm_trace_->set_steps(words[0]);
  };
  state_.declare_growing({"timetable", write, read});
}

/// Sends the dataset's one-time messages to worker 0, and the replies back (tasks/collaboration.h).
template <class T>
void Trainer<T>::exchange_setup_messages(const partitions::Dataset& dataset) {
  const topology::Graph& graph = settings_.topology.graph(0);
  REQUIRE(std::ssize(graph.in(0)) == settings_.workers - 1 && std::ssize(graph.out(0)) == settings_.workers - 1,
          "--dataset {} needs an edge between worker 0 and every other worker, which {} lacks; use --topology star or "
          "complete",
          settings_.options.text("dataset"), settings_.topology.name);
  for (const auto& [name, messages] :
       {std::pair{"setup_requests", &dataset.setup_requests}, {"setup_replies", &dataset.setup_replies}}) {
    const bool is_reply = messages == &dataset.setup_replies;
    const auto longest = std::ranges::max_element(*messages, {}, &std::vector<float>::size);
    const int channel = exchange_.open({.name = name,
                                        .addressing = exchange::Addressing::per_edge,
                                        .element_bytes = sizeof(float),
                                        .bound = std::ssize(*longest),
                                        .fixed_length = false,
                                        .location = Location::host});
    for (const auto& [from, to] : graph.edges()) {
      const std::vector<float>& message = (*messages)[static_cast<std::size_t>(is_reply ? to : from)];
      const bool is_sent = (is_reply ? from : to) == 0;
      if (placement_.hosts(from))
        exchange_.post(channel, from, to, {message.data(), is_sent ? std::ssize(message) : 0});
    }
    exchange_.run(/*phase=*/0, {channel});
  }
}

template <class T>
int64_t Trainer<T>::samples_of_present_workers(int64_t step) const {
  int64_t samples = 0;
  for (int i = 0; i < settings_.workers; ++i)
    if (!settings_.hyper.absence.is_absent(i, step)) samples += settings_.hyper.batch;
  return samples;
}

/// Adds the columns with per-worker sample counts, if those can differ.
template <class T>
void Trainer<T>::record_samples() {
  if (!ctx_->samples().is_uneven() && !feed_->streams()) return;
  ctx_->record("samples_seen", "training samples that the worker has drawn",
               [this](int i) { return feed_->samples_drawn(i); });
  if (!ctx_->samples().is_uneven()) return;
  ctx_->record(
      "share_of_updates", "a worker's share of the samples that all have trained on (fraction)", [this](int i) {
        const int64_t all = ctx_->samples().after(state_.global<int64_t>(steps_)[0]);
        return all > 0 ? static_cast<double>(feed_->samples_drawn(i)) / static_cast<double>(all) : std::nan("");
      });
}

/// Collective. An absent worker's clock stands still in gossip. It returns at the time of its latest neighbour,
/// not in the past. Without any edges, it returns at the time of the latest worker.
template <class T>
void Trainer<T>::set_clocks_of_returning_workers() {
  const int64_t step = ctx_->step();
  std::map<int, std::vector<int>> neighbours_by_worker;
  for (int i = 0; i < settings_.workers; ++i) {
    const bool returns = step > 0 && !ctx_->is_absent(i) && settings_.hyper.absence.is_absent(i, step - 1);
    if (!returns) continue;
    std::vector<int>& neighbours = neighbours_by_worker[i];
    for (const topology::Graph& graph : settings_.topology.graphs) {
      for (const int j : graph.in(i)) neighbours.push_back(j);
      if (graph.edge_count() > 0) continue;
      for (int j = 0; j < settings_.workers; ++j) neighbours.push_back(j);
    }
  }
  meter_.clock.catch_up(neighbours_by_worker);
}

template <class T>
std::vector<int64_t> Trainer<T>::evaluation_steps(int64_t steps) const {
  const Duration& every = settings_.eval_every;
  if (settings_.eval_seconds) return {steps};
  if (settings_.eval_growth) return growing_evaluation_steps(*settings_.eval_growth, steps);
  if (every.is_steps || !ctx_->samples().is_uneven()) return train::evaluation_steps(steps_in(every), steps);
  return train::evaluation_steps(ctx_->samples(), every.count, steps);
}

template <class T>
std::string Trainer<T>::why_not_continuable(const Duration& other_length, int64_t done) const {
  const int64_t steps = planned_steps(), other_steps = whole_steps_in(other_length);
  if (done >= steps) return fmt::format("this run has only {} steps", steps);
  const auto depends = [&](const char* option, const char* what) {
    return fmt::format("with --{} {}, {} on the length", option, settings_.options.text(option), what);
  };
  if (settings_.norm == "batch_renorm") return depends("norm", "the clipping limits depend");

  const SampleCount& samples = ctx_->samples();
  const LearningRate& schedule = settings_.learning_rate;
  for (int64_t step = 0; step < done; ++step) {
    const double epoch = samples.epoch_after(step);
    if (schedule.at(epoch, step, samples, steps) != schedule.at(epoch, step, samples, other_steps))
      return depends("lr-schedule", "the learning rates so far depend");
  }

  const std::vector<int64_t> own = evaluation_steps(steps), other = evaluation_steps(other_steps);
  for (std::size_t i = 0; std::min(own.at(i), other.at(i)) <= done; ++i) {
    if (own[i] != other[i]) return depends("eval-every", "the evaluation steps so far depend");
    const auto full = static_cast<std::size_t>(settings_.eval_full);
    if ((own.size() - i <= full) != (other.size() - i <= full))
      return depends("eval-full", "the test samples of the evaluations so far depend");
  }
  return "";
}

template <class T>
void Trainer<T>::begin_step(double epoch) {
  int64_t& steps = state_.global<int64_t>(steps_)[0];
  exchange::activity.step = steps;
  const int64_t planned = planned_steps();
  ctx_->set_step(steps, epoch, settings_.learning_rate.at(epoch, steps, ctx_->samples(), planned),
                 steps + 1 == planned);
  ++steps;
  if (!settings_.hyper.absence.any() || settings_.hyper.partial_participation) return;
  set_clocks_of_returning_workers();
  if (samples_of_present_workers(ctx_->step()) == 0) ctx_->idle_step();
}

template <class T>
std::vector<std::string> Trainer<T>::closing_warnings(int64_t steps) {
  return {incomplete_round_warning(steps), algorithm_->closing_warning(), running_statistics_warning()};
}

/// Returns a warning if the run has ended between two periodic averages.
template <class T>
std::string Trainer<T>::incomplete_round_warning(int64_t steps) const {
  const int64_t since = algorithm_->steps_since_average();
  if (since == 0 || settings_.workers == 1) return "";
  return fmt::format("{} ended at step {}, {}: the workers' own models may score worse than their average",
                     settings_.options.text("algorithm"), steps,
                     since == steps ? "before its first average"
                                    : fmt::format("between two averages (the last at step {})", steps - since));
}

/// Collective. Returns a warning if rarely active workers are evaluated with their own running statistics.
template <class T>
std::string Trainer<T>::running_statistics_warning() {
  const bool has_local_statistics = ctx_->exchanged() < ctx_->layout().size() && !settings_.hyper.freeze_statistics;
  if (!ctx_->samples().is_uneven() || !has_local_statistics) return "";
  const std::vector<int64_t> batches = ctx_->collect([&](int i) { return ctx_->updates_so_far(i); });
  const auto min_batches =
      static_cast<int64_t>(std::log(kSettledFraction) / std::log(ctx_->task().decay_of_statistics()));
  const auto affected = std::ranges::count_if(batches, [&](int64_t count) { return count < min_batches; });
  if (affected == 0) return "";
  return fmt::format(
      "{} of {} workers trained on fewer than {} batches, so their running statistics spoil the scores; use "
      "--running-stats mixed",
      affected, settings_.workers, min_batches);
}

template <class T>
std::string Trainer<T>::mean_route(const topology::Network& network) const {
  if (!uses_all_reduce(settings_)) return "";
  const auto elements = static_cast<double>(algorithm_->all_reduce_length(ctx_->exchanged()));
  const topology::TimedRoute timed = topology::time_collective(network, settings_.workers, topology::Collective::mean,
                                                               elements * sizeof(T), settings_.speeds.route);
  return timed.route.name();
}

template class Trainer<float>;
template class Trainer<double>;

}  // namespace skewbench::train
