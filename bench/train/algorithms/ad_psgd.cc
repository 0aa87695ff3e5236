// AD-PSGD: asynchronous gossip in pairs. Each worker i repeats at its own speed, and waits for no round:
//   y = x_i,  g = gradient at y          takes the time of a batch, in which others may change x_i
//   x_i = x_j = (x_i + x_j) / 2          for a random neighbour j; takes the time of a model there and one back,
//                                        while j keeps computing
//   x_i = sgd_step(x_i) with g
// Workers are weighted by their steps per second, which biases the loss under skew. With rate=step_time,
// worker i's learning rate is multiplied by t_i mean_j(1 / t_j), where t_i is the time of its step on free links.
// That evens it out, and keeps the mean rate of updates.
//
// Lian et al., "Asynchronous decentralized parallel stochastic gradient descent", ICML 2018, in the order
// of facebookresearch/stochastic_gradient_push. Real workers need a bipartite graph against deadlock. Here the last two
// lines are one event, at the end of the exchange, so any undirected graph will do. rate=step_time is our own.
#include "bench/train/algorithms/asynchronous.h"

namespace skewbench::train {

struct PairAverage {
  int worker, partner;
};

template <class T>
struct AdPsgd : Asynchronous<T, std::vector<PairAverage>> {
  using Base = Asynchronous<T, std::vector<PairAverage>>;
  using Base::ctx, Base::now, Base::hosts, Base::free_wave;
  static constexpr int32_t kComputing = -1;

  explicit AdPsgd(Context<T>& c) : Base(c, c.workers()) {
    for (int i = 0; i < ctx.workers(); ++i) start_gradient(i);
    ctx.for_each_worker([&](int i) { ctx.copy(ctx.x(i), read(i)); });
    for (int i = 0; i < ctx.workers(); ++i) mean_frequency += 1 / step_seconds(i) / ctx.workers();
  }
  const topology::Graph& graph = ctx.exchange().topology().graph(0);
  const bool scales_lr = ctx.parameters().word("rate") == "step_time";
  LocalStep<T> local{ctx};
  Vectors<T> read = ctx.vectors("read_model");  // y
  const ReplicatedArray<int32_t> partner{ctx, "partner"};
  const ReplicatedArray<int64_t> changes{ctx, "changes_since_read"};
  double mean_frequency = 0;

  void start_gradient(int i) {
    partner[i] = kComputing;
    changes[i] = 0;
    this->schedule(i, now + this->batch_seconds(i));
  }

  /// The partner's answer is later by the latency of the request.
  void start_exchange(int i) {
    const std::span<const int> neighbours = graph.out(i);
    Random random(ctx.hyper().seed, static_cast<uint32_t>(i), static_cast<uint32_t>(this->updates[i]),
                  Purpose::partner);
    const int j = neighbours.empty() ? i : neighbours[random.below(neighbours.size())];
    partner[i] = j;
    const double request_arrival = this->arrival(i, j), reply_arrival = this->arrival(j, i);
    this->schedule(i,
                   j == i ? now : std::max(request_arrival, reply_arrival + ctx.clock().network().link(i, j).latency));
  }

  bool plan_event(int i) override {
    if (partner[i] == kComputing) {
      start_exchange(i);
      return false;
    }
    const int j = partner[i];
    const std::size_t wave = std::max(free_wave(i), free_wave(j));
    this->wave(wave).push_back({i, j});
    free_wave(i) = wave + 1;
    free_wave(j) = wave + 1;
    this->count_update(i, changes[i]);
    ++changes[j];
    start_gradient(i);
    return true;
  }

  void run(const std::vector<PairAverage>& pairs) override {
    std::vector<typename Base::Message> messages;
    for (const auto [i, j] : pairs) {
      messages.push_back({i, j, ctx.x});
      messages.push_back({j, i, ctx.x});
    }
    this->send(messages);
    for (const auto [i, j] : pairs) {
      if (!hosts(i) && !hosts(j)) continue;
      T* const mean = ctx.x(hosts(i) ? i : j);
      ctx.combine_with_mixed_statistics({{0.5, this->received({i, j, ctx.x})}, {0.5, this->received({j, i, ctx.x})}},
                                        mean);
      if (j != i && hosts(i) && hosts(j)) ctx.copy(mean, ctx.x(j), ctx.exchanged());
      if (hosts(i)) update(i);
    }
  }

  void update(int i) {
    sgd::Options optimizer = ctx.worker_optimizer(i);
    if (scales_lr) optimizer.lr *= step_seconds(i) * mean_frequency;
    ctx.train(i, read(i), ctx.gradient());
    ctx.optimizer_step(optimizer, ctx.x(i), ctx.gradient(), ctx.x(i), {local.momentum(i)}, {local.second_moment(i)});
    ctx.copy(ctx.x(i), read(i));
  }

  /// Returns t_i: a batch, and the mean over the neighbours of an exchange on free links.
  double step_seconds(int i) const {
    const topology::Network& network = ctx.clock().network();
    const double bytes = this->model_bytes();
    const auto one_way = [&](int from, int to) {
      return topology::message_seconds(network, from, to, bytes, bytes, bytes);
    };
    double seconds = this->batch_seconds(i);
    for (const int j : graph.out(i))
      seconds += std::max(one_way(i, j), network.link(i, j).latency + one_way(j, i)) /
                 static_cast<double>(graph.out(i).size());
    return seconds;
  }
};

const Registered<AdPsgd> ad_psgd{
    {.name = "ad_psgd",
     .description =
         "asynchronous gossip: after each gradient, a worker averages with one random neighbour (Lian et al. 2018)",
     .paper = "https://arxiv.org/abs/1710.06952",
     .runs_on = one_undirected_graph,
     .default_topology = "ring",
     .parameters = {{"rate", "equal", "equal | step_time",
                     "the workers' learning rates: the same, or in proportion to the time of a step"}},
     .rejects = {kNoStreams},
     .is_asynchronous = true,
     .has_own_weights = true}};

}  // namespace skewbench::train
