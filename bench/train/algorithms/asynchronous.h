// The base of asynchronous algorithms, whose workers wait for no round.
//
// Every worker has at most one pending event, such as the end of a gradient or the arrival of a message.
// Events happen in the order of (simulated time, worker). Their times do not depend on the data,
// so every rank plans the events of all workers.
//
// A step of the driver has the next batches in time, as many as there are busy workers, whichever compute them.
// So epochs and the learning rate follow the samples drawn, and an evaluation or a checkpoint sees all that has
// happened up to one simulated time.
//
// A step is planned first and then run. Planning puts the work of each event into the earliest wave that
// follows the work it depends on. A wave is one round of the exchange, with empty messages on idle edges.
// The result is that of running the events one by one.
#pragma once

#include <cmath>
#include <queue>

#include "base/random.h"
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

inline const Rejection kNoStreams = {"stream", "its events are planned without waiting for samples"};

/// One number for each worker of the run and `extra` more, the same on every rank.
template <class Number>
class ReplicatedArray {
 public:
  template <class T>
  ReplicatedArray(Context<T>& ctx, const char* name, int extra = 0)
      : values_(ctx.template shared_record<Number>(name, ctx.workers() + extra)) {}
  Number& operator[](int worker) const { return values_[static_cast<std::size_t>(worker)]; }

 private:
  std::span<Number> values_;
};

template <class T, class Wave>
class Asynchronous : public Algorithm {
 public:
  /// Throws if a batch takes no time, since that worker would take all steps.
  Asynchronous(Context<T>& c, int64_t busy_workers) : ctx(c), busy(busy_workers) {
    for (int i = 0; i < ctx.workers(); ++i) {
      REQUIRE(batch_seconds(i) >= 1e-9,
              "{} orders its events by time, so a batch must take at least 1 ns; --sample-time gives worker {} {:g} s",
              ctx.parameters().canonical_name(), i, batch_seconds(i));
      due_[i] = kNever;
    }
    ctx.samples().count_with([this](int64_t) { return busy * ctx.hyper().batch; });
    ctx.record("staleness", "mean number of changes of a model between a worker's reading it and the worker's update",
               [this](int i) {
                 return updates[i] > 0 ? static_cast<double>(staleness_sum_[i]) / static_cast<double>(updates[i])
                                       : std::nan("");
               });
  }

  void step() override {
    plan_step();
    for (const Wave& wave : waves_) run(wave);
    ctx.for_each_worker([&](int i) { ctx.clock().set(i, now); });
  }

 protected:
  /// Advances the plan by this worker's event, at the time `now`. Returns whether that adds a batch to a wave.
  virtual bool plan_event(int worker) = 0;
  /// Collective.
  virtual void run(const Wave& wave) = 0;

  // For planning.
  void schedule(int worker, double seconds) {
    due_[worker] = seconds;
    events_.push({seconds, worker});
  }
  bool is_idle(int worker) const { return due_[worker] == kNever; }
  double batch_seconds(int worker) const {
    return ctx.clock().seconds_for(worker, static_cast<double>(ctx.hyper().batch));
  }
  double model_bytes() const { return static_cast<double>(ctx.exchanged()) * sizeof(T); }
  /// Returns when a model arrives that is ready to leave now. It queues behind earlier ones.
  double arrival(int from, int to) {
    if (from == to) return now;
    const topology::Network& network = ctx.clock().network();
    return topology::send_async(network, from, to, model_bytes(), now, uplink_free_[network.port(from, to)],
                                downlink_free_[network.port(to, from)]);
  }
  void count_update(int worker, int64_t staleness) {
    ++updates[worker];
    staleness_sum_[worker] += staleness;
  }
  Wave& wave(std::size_t number) {
    if (waves_.size() <= number) waves_.resize(number + 1);
    return waves_[number];
  }
  /// The earliest wave of this step that may use the worker's model.
  std::size_t& free_wave(int worker) { return free_wave_[static_cast<std::size_t>(worker)]; }

  // For running.
  struct Message {
    int from, to;
    const Vectors<T>& source;
  };
  bool hosts(int worker) const { return ctx.exchange().placement().hosts(worker); }
  /// Collective. Sends source(from) for each message, in one round.
  void send(const std::vector<Message>& messages) {
    ctx.for_each_worker([&](int from) {
      for (const int to : ctx.exchange().topology().graph(0).out(from)) ctx.exchange().post(channel_, from, to, {});
    });
    for (const auto& [from, to, source] : messages)
      if (from != to && hosts(from)) ctx.exchange().post(channel_, from, to, {source(from), ctx.exchanged()});
    ctx.exchange().run(/*phase=*/0, {channel_});
  }
  /// Returns a message of the last send() on the receiver's rank. One from a local worker is the source itself.
  const T* received(const Message& message) const {
    if (hosts(message.from)) return message.source(message.from);
    return ctx.exchange().received(channel_, message.from, message.to).template as<T>();
  }

  Context<T>& ctx;
  const int64_t busy;  ///< workers that train at any time
  double now = 0;
  const ReplicatedArray<int64_t> updates{ctx, "updates"};

 private:
  static constexpr double kNever = -1;
  using Event = std::pair<double, int>;  // time and worker

  void plan_step() {
    waves_.clear();
    free_wave_.assign(static_cast<std::size_t>(ctx.workers()), 0);
    events_ = {};  // after a restart, only the declared times are right
    for (int i = 0; i < ctx.workers(); ++i)
      if (!is_idle(i)) schedule(i, due_[i]);
    for (int batches = 0; batches < busy;) {
      const auto [seconds, worker] = events_.top();
      events_.pop();
      now = seconds;
      due_[worker] = kNever;
      batches += plan_event(worker);
    }
  }

  const ReplicatedArray<double> due_{ctx, "event_time"};
  const ReplicatedArray<double> uplink_free_{ctx, "uplink_free", ctx.clock().network().nodes()},  // [port]
      downlink_free_{ctx, "downlink_free", ctx.clock().network().nodes()};
  const ReplicatedArray<int64_t> staleness_sum_{ctx, "staleness_sum"};
  const int channel_ = ctx.exchange().open({.name = "model",
                                            .addressing = exchange::Addressing::per_edge,
                                            .element_bytes = sizeof(T),
                                            .bound = ctx.exchanged(),
                                            .fixed_length = false});
  std::priority_queue<Event, std::vector<Event>, std::greater<>> events_;
  std::vector<Wave> waves_;
  std::vector<std::size_t> free_wave_;
};

}  // namespace skewbench::train
