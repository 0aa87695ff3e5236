// FedBuff: asynchronous federated learning with a buffer at the server, which has the model z.
// `busy` workers train at any time:
//   worker   takes z, makes `every` local steps from it to y, and sends d = z_taken - y
//   server   B += (1 + s)^-discount d          s: the updates of z since that worker took it
//            z -= server_rate B / K,  B = 0    after every K = `buffer` arrivals
//            then sends z to a random idle worker, which may be the same
// All workers are evaluated with z. Mixed running statistics become the plain mean of the K that arrived,
// because a stale difference could make a variance negative. The server is worker 0.
// It trains too, and its own messages are free.
//
// Nguyen et al., "Federated learning with buffered asynchronous aggregation", AISTATS 2022.
// The rule follows facebookresearch/FLSim, which however sums instead of dividing by K.
// That division and K = 10 are the paper's, from memory. The discount is FedScale's.
#include "bench/train/algorithms/asynchronous.h"
#include "comm/all_reduce/all_reduce.h"

namespace skewbench::train {

/// The work of a wave, in the order in which it runs.
struct ServerWave {
  struct Arrival {
    int worker;
    double weight;
  };
  std::vector<int> batches;
  std::vector<Arrival> arrivals;
  std::vector<int> downloads;
  bool updates_server = false;
};

template <class T>
struct FedBuff : Asynchronous<T, ServerWave> {
  using Base = Asynchronous<T, ServerWave>;
  using Base::ctx, Base::busy, Base::now, Base::hosts, Base::free_wave;
  static constexpr int kServer = 0;  // x(kServer) is z

  explicit FedBuff(Context<T>& c)
      : Base(c, c.parameters().count("busy") > 0 ? c.parameters().count("busy") : c.workers()) {
    REQUIRE(busy <= ctx.workers(), "{} needs {} workers, but there are {}; raise --workers",
            ctx.parameters().canonical_name(), busy, ctx.workers());
    ctx.for_each_worker([&](int i) {
      ctx.copy(ctx.x(i), trained(i));
      ctx.copy(ctx.x(i), downloaded(i));
    });
    const std::vector<int64_t> order =
        permutation(ctx.workers(), Random(ctx.hyper().seed, 1, 0, Purpose::participation));
    for (const int64_t i : std::span(order).first(static_cast<std::size_t>(busy)))
      start_training(static_cast<int>(i), 0);
    ctx.complete_models = [this] { broadcast_server_model(); };
  }
  const int64_t every = ctx.parameters().count("every"), capacity = ctx.parameters().count("buffer");
  const bool resets = ctx.parameters().word("momentum") == "reset";
  LocalStep<T> local{ctx};
  // y; and z_taken, which becomes d.
  Vectors<T> trained = ctx.vectors("local_model"), downloaded = ctx.vectors("taken_model");
  const int buffer =
      ctx.state().declare_edges("server_buffer", scalar_type<T>(), ctx.layout().size(), {{kServer, kServer}});
  const ReplicatedArray<int64_t> steps_left{ctx, "steps_left"}, downloaded_version{ctx, "taken_version"};
  int64_t& arrivals = ctx.template shared_record<int64_t>("arrivals")[0];
  std::size_t server_wave = 0;  // the earliest wave of this step that may use z or B
  exchange::Meter uncounted;
  all_reduce::AllReduce<T> broadcast{ctx.exchange().transport(), ctx.exchange().placement(), uncounted,
                                     ctx.exchanged()};

  int64_t version() const { return arrivals / capacity; }

  void step() override {
    server_wave = 0;
    Base::step();
  }

  void start_training(int i, double start) {
    steps_left[i] = every;
    downloaded_version[i] = version();
    this->schedule(i, start + this->batch_seconds(i));
  }

  bool plan_event(int i) override {
    if (steps_left[i] == 0) {
      plan_arrival(i);
      plan_download(choose_idle_worker());
      return false;
    }
    this->wave(free_wave(i)).batches.push_back(i);
    --steps_left[i];
    this->schedule(i, steps_left[i] > 0 ? now + this->batch_seconds(i) : this->arrival(i, kServer));
    return true;
  }

  void plan_arrival(int i) {
    const int64_t staleness = version() - downloaded_version[i];
    this->count_update(i, staleness);
    server_wave = std::max(server_wave, free_wave(i));
    this->wave(server_wave)
        .arrivals.push_back({i, std::pow(1.0 + static_cast<double>(staleness), -ctx.parameters().number("discount"))});
    if (++arrivals % capacity == 0) this->wave(server_wave++).updates_server = true;
  }

  void plan_download(int i) {
    this->wave(server_wave).downloads.push_back(i);
    free_wave(i) = server_wave + 1;
    start_training(i, this->arrival(kServer, i));
  }

  int choose_idle_worker() const {
    Random random(ctx.hyper().seed, 0, static_cast<uint32_t>(arrivals), Purpose::participation);
    while (true) {
      const auto i = static_cast<int>(random.below(static_cast<uint64_t>(ctx.workers())));
      if (this->is_idle(i)) return i;
    }
  }

  void run(const ServerWave& wave) override {
    for (const int i : wave.batches)
      if (hosts(i)) take_local_step(i);
    std::vector<typename Base::Message> messages;
    for (const ServerWave::Arrival& arrival : wave.arrivals) {
      if (hosts(arrival.worker)) form_difference(arrival.worker);
      messages.push_back({arrival.worker, kServer, downloaded});
    }
    for (const int i : wave.downloads) messages.push_back({kServer, i, ctx.x});
    if (messages.empty()) return;
    this->send(messages);
    for (const auto [i, weight] : wave.arrivals)
      if (hosts(kServer)) add_to_buffer(this->received({i, kServer, downloaded}), weight);
    for (const int i : wave.downloads)
      if (hosts(i)) download(i, this->received({kServer, i, ctx.x}));
    if (wave.updates_server && hosts(kServer)) update_server();
  }

  void take_local_step(int i) {
    sgd::Options optimizer = ctx.worker_optimizer(i);
    if (resets) optimizer.correct_moments(ctx.updates_so_far(i) % every);
    ctx.train(i, trained(i), ctx.gradient());
    ctx.optimizer_step(optimizer, trained(i), ctx.gradient(), trained(i), {local.momentum(i)},
                       {local.second_moment(i)});
  }

  void form_difference(int i) {
    ctx.combine_parameters({{1, downloaded(i)}, {-1, trained(i)}}, downloaded(i));
    ctx.combine_mixed_statistics({{1, trained(i)}}, downloaded(i));
  }

  void download(int i, const T* z) {
    ctx.copy(z, trained(i), ctx.exchanged());
    ctx.copy(z, downloaded(i), ctx.exchanged());
    if (resets) local.reset(i);
  }

  T* sum() { return ctx.state().template edge<T>(buffer, kServer, kServer).data(); }  // B

  void add_to_buffer(const T* difference, double weight) {
    ctx.combine_parameters({{1, sum()}, {weight, difference}}, sum());
    ctx.combine_mixed_statistics({{1, sum()}, {1, difference}}, sum());
  }

  void update_server() {
    const double scale = 1 / static_cast<double>(capacity);
    ctx.combine_parameters({{1, ctx.x(kServer)}, {-ctx.parameters().number("server_rate") * scale, sum()}},
                           ctx.x(kServer));
    ctx.combine_mixed_statistics({{scale, sum()}}, ctx.x(kServer));
    ctx.zero(sum(), ctx.layout().size());
  }

  void broadcast_server_model() {
    const T* z = broadcast.combine_among({kServer}, {1.0}, ctx.x);
    ctx.for_each_worker([&](int i) {
      ctx.copy(z, ctx.x(i), ctx.exchanged());
      ctx.copy_unexchanged(trained(i), ctx.x(i));
    });
  }

  std::string closing_warning() override {
    if (version() > 0) return "";
    return fmt::format(
        "the server of fedbuff still has the initial model: {} of the {} updates of its buffer have arrived", arrivals,
        capacity);
  }
};

const Registered<FedBuff> fedbuff{
    {.name = "fedbuff",
     .description =
         "asynchronous federated learning: a server applies the updates in groups as they arrive (Nguyen et al. 2022)",
     .paper = "https://arxiv.org/abs/2106.06639",
     .runs_on = star,
     .default_topology = "star",
     .parameters =
         {{"every", "10", "1 ..", "local steps of a worker between downloading the model and uploading its update"},
          {"buffer", "10", "1 ..", "updates that the server collects for one step"},
          {"busy", "0", "0 ..", "workers that train at any time; 0: all"},
          {"momentum", "keep", "keep | reset", "whether a worker keeps its moments when it downloads the model"},
          {"discount", "0.5", "[0, inf)", "an update that is s server steps old has the weight (1 + s)^-discount"},
          {"server_rate", "1", "(0, 100]", "learning rate of the server's step"}},
     .rejects = {kNoStreams},
     .is_asynchronous = true,
     .has_own_weights = true}};

}  // namespace skewbench::train
