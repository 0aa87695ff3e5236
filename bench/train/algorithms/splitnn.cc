// SplitNN: every worker holds the first layers a, and a server (worker 0 of a star) holds the remaining layers b.
// Workers take turns:
//   h         = first(a; samples of j)             on worker j; up, with the labels
//   g_b, dh   = gradient of loss(last(b; h))       on the server; dh down
//   g_a       = gradient by dh                     on worker j
//   a, b      = sgd_step(a, g_a), sgd_step(b, g_b) locally; then a moves to the next worker via the server
//
// Vepakomma, Gupta, Swedish, Raskar, "Split learning for health", arXiv 1812.00564.
// THE PAPER WAS NOT AVAILABLE, so this is the vanilla form as others describe it.
// We also pass on the first layers' optimiser state and running statistics. A step therefore equals n ordinary steps of
// the whole model, one per worker. The server has a shard too, and its own turn sends nothing.

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/network.h"
#include "comm/all_reduce/all_reduce.h"

namespace skewbench::train {

template <class T>
struct SplitNN : Algorithm {
  explicit SplitNN(Context<T>& c) : ctx(c) {
    const auto add_part = [this](const char* name, int64_t count, std::function<T*(int)> buffer) {
      if (count > 0) handed_over.push_back({open(name, count), count, std::move(buffer)});
    };
    const int64_t statistics = ctx.layout().statistics_begin();
    add_part("first_layers", cut.parameters, ctx.x);
    add_part("first_statistics", cut.statistics - statistics, [=, this](int i) { return ctx.x(i) + statistics; });
    if (local.momentum(ctx.first()))
      add_part("first_momentum", cut.parameters, [this](int i) { return local.momentum(i); });
    if (local.second_moment(ctx.first()))
      add_part("first_second_moment", cut.parameters, [this](int i) { return local.second_moment(i); });
    ctx.complete_models = [this] {
      std::vector<double> server_only(static_cast<std::size_t>(ctx.workers()));
      server_only[0] = 1;
      const T* const whole = server.combine(server_only, ctx.x);
      ctx.for_each_worker([&](int i) { ctx.copy(whole, ctx.x(i)); });
    };
  }

  static BasicNetwork<T>& built_in_model(Task<T>& task) {
    auto* const network = dynamic_cast<BasicNetwork<T>*>(&task);
    REQUIRE(network, "splitnn needs the model on the device, so it does not support --device cuda --kernels ref");
    return *network;
  }
  int open(const char* name, int64_t bound, int64_t element_bytes = sizeof(T), Location location = Location::compute) {
    return ctx.exchange().open({.name = name,
                                .addressing = exchange::Addressing::per_edge,
                                .element_bytes = element_bytes,
                                .bound = bound,
                                .fixed_length = false,
                                .location = location});
  }

  Context<T>& ctx;
  BasicNetwork<T>& network = built_in_model(ctx.task());
  const Architecture::Cut cut = network.architecture().cut(ctx.parameters().count("layers"));
  const int64_t batch = ctx.hyper().batch, crossing = batch * network.architecture().shape(cut.layers).size();
  LocalStep<T> local{ctx};
  exchange::Meter uncounted;
  all_reduce::AllReduce<T> server{ctx.exchange().transport(), ctx.exchange().placement(), uncounted,
                                  ctx.layout().size()};
  const int activations = open("activations", crossing),
            labels = open("labels", batch, sizeof(int32_t), Location::host);
  struct Part {
    int channel;
    int64_t count;
    std::function<T*(int)> buffer;
  };
  std::vector<Part> handed_over;

  void step() override {
    for (int j = 0; j < ctx.workers(); ++j) {
      if (j > 0) hand_over(0, j);
      take_turn(j);
      if (j > 0) hand_over(j, 0);
    }
  }

  void take_turn(int j) {
    const bool is_worker = is_local(j), is_server = is_local(0);
    const double work = static_cast<double>(batch);
    const int64_t before = ctx.step() * batch;  // samples that j has drawn, which key the layers' random numbers
    const T* h = nullptr;
    const int32_t* batch_labels = nullptr;
    if (is_worker) {
      const Batch& own = ctx.draw(j);
      batch_labels = own.labels;
      h = ctx.compute(j, work * cut.work / 3, [&] {
        return network.forward_to(cut.layers, ctx.x(j),
                                  {batch, reinterpret_cast<const uint8_t*>(own.samples), own.labels, nullptr,
                                   own.changes, own.change, j, before});
      });
    }
    send(j, 0, {{activations, crossing, h}, {labels, batch, batch_labels}});
    const T* dh = nullptr;
    if (is_server) {
      if (j > 0) {
        h = received<T>(activations, j, 0);
        batch_labels = received<int32_t>(labels, j, 0);
      }
      clear_gradient();
      double loss = 0;
      dh = ctx.compute(0, work * (1 - cut.work), [&] {
        const T* const back =
            network.learn_from(cut.layers, ctx.x(0), h, {batch, nullptr, batch_labels, nullptr, nullptr, {}, j, before},
                               ctx.gradient(), loss);
        network.settle();
        return back;
      });
      ctx.record_loss(0, loss);
      if (j > 0) update(0, j);
    }
    send(0, j, {{activations, crossing, dh}});
    if (!is_worker) return;
    if (j > 0) {
      dh = received<T>(activations, 0, j);
      clear_gradient();
    }
    ctx.compute(j, work * cut.work * 2 / 3, [&] { network.backward_from(cut.layers, dh, batch, ctx.gradient()); });
    update(j, j);
  }

  bool is_local(int worker) const { return ctx.exchange().placement().hosts(worker); }
  void clear_gradient() { ctx.zero(ctx.gradient(), ctx.layout().size()); }

  /// Takes an optimiser step on worker i. The result is unused for layers that it does not hold.
  void update(int i, int turn) {
    sgd::Options optimizer = ctx.optimizer();
    optimizer.correct_moments(ctx.step() * ctx.workers() + turn);
    ctx.optimizer_step(optimizer, ctx.x(i), ctx.gradient(), ctx.x(i), {local.momentum(i)}, {local.second_moment(i)});
  }

  /// Sends the first layers with their moments and statistics.
  void hand_over(int from, int to) {
    std::vector<Message> messages;
    for (const auto& [channel, count, buffer] : handed_over)
      messages.push_back({channel, count, is_local(from) ? buffer(from) : nullptr});
    send(from, to, messages);
    if (!is_local(to)) return;
    for (const auto& [channel, count, buffer] : handed_over)
      ctx.copy(received<T>(channel, from, to), buffer(to), count);
  }

  struct Message {
    int channel;
    int64_t count;
    const void* data;  ///< valid on the sender's rank
  };
  /// Runs a round in which only one edge carries data.
  void send(int from, int to, const std::vector<Message>& messages) {
    if (from == to) return;
    std::vector<int> channels;
    for (const auto& [channel, count, data] : messages) {
      channels.push_back(channel);
      for (const topology::Edge& edge : ctx.exchange().topology().graph(0).edges()) {
        const bool is_active = edge.from == from && edge.to == to;
        if (is_local(edge.from))
          ctx.exchange().post(channel, edge.from, edge.to, {is_active ? data : ctx.initial(), is_active ? count : 0});
      }
    }
    ctx.exchange().run(/*phase=*/0, channels);
  }
  template <class Element>
  const Element* received(int channel, int from, int to) const {
    return ctx.exchange().received(channel, from, to).template as<Element>();
  }
};

const Registered<SplitNN> splitnn{
    {.name = "splitnn",
     .description = "workers hold the first layers and a server the rest; they exchange activations and gradients "
                    "(Vepakomma et al. 2018)",
     .paper = "https://arxiv.org/abs/1812.00564",
     .runs_on = star,
     .default_topology = "star",
     .parameters = {{"layers", "3", "1 ..",
                     "maximum number of layers on a worker; only one activation may cross the cut"}},
     .rejects = {{"clip-norm", "neither a worker nor the server has the whole gradient"}},
     .has_own_weights = true,
     .sends_samples = true}};

}  // namespace skewbench::train
