// RelaySGD with local steps and compressed messages. The combination is our own.
// A round has `every` local steps, which lead from s_i to h_i. Then, with x0 the initial model:
//   v_i = s_i + outer_rate (h_i - s_i) - x0
//   m_ij = v_i + sum over the neighbours k != j of hat_ki        with the estimates of the last round
//   q_ij = C(m_ij - hat_ij) to neighbour j;  hat_ij += q_ij      both ends of an edge keep its estimate
//   x_i = s_i = x0 + (v_i + sum_j hat_ji) / n
//
// Without a codec, and with every=1 and outer_rate=1, it is RelaySGD (Vogels et al. 2021, arXiv 2110.04175).
// The estimates are those of CHOCO-SGD (Koloskova et al. 2019), but each edge has its own.
#include <map>

#include "bench/train/algorithms/algorithm.h"
#include "comm/codec/codec.h"

namespace skewbench::train {

template <class T>
struct LocalRelaySgd : Algorithm {
  explicit LocalRelaySgd(Context<T>& c) : ctx(c) {
    ctx.for_each_worker([&](int i) {
      ctx.copy(ctx.initial(), start(i));
      for (const int j : tree.out(i)) messages.try_emplace({i, j}, ctx.memory(), codec.words());
    });
    ctx.zero(decoded.data(), ctx.layout().size());
  }
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  const topology::Graph& tree = ctx.exchange().topology().graph(0);
  codec::Codec<T> codec{ctx.hyper().codec, ctx.layout(), ctx.exchanged(), ctx.memory(), ctx.hyper().seed};
  const int channel = ctx.exchange().open(
      {.name = "relayed", .addressing = exchange::Addressing::per_edge, .element_bytes = 4, .bound = codec.words()});
  std::map<std::pair<int, int>, Buffer<uint32_t>> messages;  // by edge
  Vectors<T> start = ctx.vectors("start"), own = ctx.vectors("own", Keep::scratch);
  const int sent = declare_estimates("sent"), received = declare_estimates("received");
  Buffer<T> difference{ctx.memory(), ctx.layout().size()}, decoded{ctx.memory(), ctx.layout().size()};
  const int64_t every = ctx.parameters().count("every");

  int declare_estimates(const std::string& name) {
    std::vector<StateTable::Owner> edges;
    for (const auto& [i, j] : tree.edges()) edges.emplace_back(i, j);
    return ctx.state().declare_edges(name, scalar_type<T>(), ctx.layout().size(), edges);
  }
  /// Worker i's estimate of what it has `sent` to its neighbour j, or `received` from it.
  T* hat(int direction, int i, int j) { return ctx.state().template edge<T>(direction, i, j).data(); }

  int64_t steps_since_average() const override { return (ctx.step() + 1) % every; }

  void add_decoded(int64_t round, const uint32_t* message, T* estimate) {
    codec.decode(round, {message, static_cast<std::size_t>(codec.words())}, decoded.data());
    ctx.combine_parameters({{1, estimate}, {codec.weight(), decoded.data()}}, estimate);
  }

  /// Each edge has its own random numbers, and its own scales where a codec would share them.
  void encode_difference(int64_t round, int edge, uint32_t* message) {
    if (codec.scales() > 0) {
      std::vector<float> scales(static_cast<std::size_t>(codec.scales()));
      codec.propose(round, edge, difference.data(), scales);
      codec.agree(round, scales);
    }
    codec.encode(round, edge, difference.data(), message);
  }

  void send(int64_t round, int i, int j) {
    ctx.combine_parameters({{1, own(i)}, {-1, hat(sent, i, j)}}, difference.data());
    for (const int k : tree.in(i))
      if (k != j) ctx.combine_parameters({{1, difference.data()}, {1, hat(received, i, k)}}, difference.data());
    uint32_t* const message = messages.at({i, j}).data();
    encode_difference(round, i * ctx.workers() + j, message);
    add_decoded(round, message, hat(sent, i, j));
    ctx.exchange().post(channel, i, j, {message, codec.words()});
  }

  void receive(int64_t round, int i) {
    for (const int j : tree.in(i)) {
      add_decoded(round, ctx.exchange().received(channel, j, i).template as<uint32_t>(), hat(received, i, j));
      ctx.combine_parameters({{1, own(i)}, {1, hat(received, i, j)}}, own(i));
    }
    ctx.combine_parameters({{1, ctx.initial()}, {1.0 / ctx.workers(), own(i)}}, ctx.x(i));
    ctx.copy(ctx.x(i), start(i));
  }

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { local.take(i, ctx.x(i)); });
    if (steps_since_average() > 0) return;
    const int64_t round = ctx.exchange().rounds();
    const double rate = ctx.parameters().number("outer_rate");
    ctx.for_each_worker([&](int i) {
      ctx.combine_parameters({{rate, ctx.x(i)}, {1 - rate, start(i)}, {-1, ctx.initial()}}, own(i));
      for (const int j : tree.out(i)) send(round, i, j);
    });
    ctx.exchange().run(/*phase=*/0, {channel});
    ctx.for_each_worker([&](int i) { receive(round, i); });
  }
};

namespace {

void one_tree(const topology::Topology& topology) {
  trees(topology);
  one_lane(topology);
}

}  // namespace

const Registered<LocalRelaySgd> local_relaysgd{
    {.name = "local_relaysgd",
     .sentence = "RelaySGD with local steps and compressed differences (our own combination)",
     .runs_on = one_tree,
     .own_topology = "binary_tree",
     .parameters = {{"every", "1", "1 ..", "steps between two rounds of messages"},
                    {"outer_rate", "1", "(0, 10]", "factor for the change of a round; it makes up for the delays"}},
     .rejects = {{"running-stats=mixed", "it relays only the parameters"}},
     .has_own_weights = true,
     .codecs = Codecs::differences}};

}  // namespace skewbench::train
