#include "bench/comm/operation.h"

#include <deque>

#include "base/error.h"
#include "bench/comm/round_check.h"
#include "comm/all_reduce/all_reduce.h"
#include "comm/all_reduce/encoded_all_reduce.h"
#include "comm/codec/codec.h"
#include "comm/codec/codecs.h"
#include "comm/compressed/compressed.h"
#include "comm/relaysum/encoded_relaysum.h"
#include "comm/relaysum/relaysum.h"

namespace skewbench::bench_comm {
namespace {

class GossipOperation : public WeightedOperation {
 public:
  explicit GossipOperation(CaseFixture& fixture)
      : WeightedOperation(fixture, fixture.topology), gossip_(fixture.exchange, fixture.count) {}
  void run(int64_t round, int slot) override { gossip_.run(round, {{fixture_.sources(slot), fixture_.results(slot)}}); }

 private:
  gossip::Gossip<float> gossip_;
};

class RelaySumOperation : public PeriodicOperation {
 public:
  explicit RelaySumOperation(CaseFixture& fixture)
      : PeriodicOperation(fixture), relay_(fixture.exchange, fixture.count), reference_(fixture.topology) {}
  void run(int64_t, int slot) override { relay_.run(fixture_.sources(slot), fixture_.results(slot), nullptr); }
  /// A message that its receiver passes on is written in one round and read in the next.
  /// A message to a leaf need not be stored.
  int64_t touched_bytes() const override {
    const topology::Topology& trees = fixture_.topology;
    int64_t relayed = 0;
    for (const topology::Graph& tree : trees.graphs)
      for (const auto& [from, to] : tree.edges())
        if (fixture_.placement.hosts(from) && tree.out(to).size() > 1) ++relayed;
    return PeriodicOperation::touched_bytes() + 2 * relayed * fixture_.config.bytes / trees.lanes;
  }

 protected:
  Vectors reference(int64_t, const Vectors& x) override {
    Vectors average;
    reference_.step(x, {}, average);
    return average;
  }

 private:
  relaysum::RelaySum<float> relay_;
  relaysum::RelaySumReference<float> reference_;
};

class PushSumOperation : public WeightedOperation {
 public:
  explicit PushSumOperation(CaseFixture& fixture)
      : WeightedOperation(fixture, with_push_weights(fixture.topology)),
        numbers_(static_cast<std::size_t>(fixture.slots * fixture.config.workers)),
        gossip_(fixture.exchange, fixture.count, weighted_.weights) {}
  void prepare(int64_t round, int slot) override {
    for (int i = 0; i < fixture_.config.workers; ++i) *number(slot, i) = given(round, i);
  }
  void run(int64_t round, int slot) override {
    gossip_.run(round, {{fixture_.sources(slot), fixture_.results(slot)}},
                [this, slot](int i) { return number(slot, i); });
  }
  std::string check(int64_t round, int slot) override {
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i) {
      const topology::MixingRow& row = weighted_.mixing(round).rows[static_cast<std::size_t>(i)];
      double want = 0;
      for (std::size_t k = 0; k < row.worker.size(); ++k) want += row.weight[k] * given(round, row.worker[k]);
      if (*number(slot, i) != want)
        return fmt::format("round {}, worker {}: the number is {} instead of {}", round, i, *number(slot, i), want);
    }
    return PeriodicOperation::check(round, slot);
  }

 private:
  static topology::Topology with_push_weights(topology::Topology topology) {
    topology.weights = topology::push_weights(topology);
    return topology;
  }
  static double given(int64_t round, int worker) { return static_cast<double>(1 + worker + 7 * (round % 5)); }
  double* number(int slot, int worker) {
    return &numbers_[static_cast<std::size_t>(slot * fixture_.config.workers + worker)];
  }
  std::vector<double> numbers_;  // [slot][worker]
  gossip::Gossip<float> gossip_;
};

/// The case's transport, which also fills CaseFixture::all_reduce_bytes.
class CountingTransport : public exchange::Transport {
 public:
  explicit CountingTransport(CaseFixture& fixture)
      : Transport(fixture.communicator, fixture.memory()), inner_(fixture.exchange.transport()),
        sent_(fixture.all_reduce_bytes) {}
  void begin(const std::vector<exchange::Message>& sends, std::vector<exchange::Message>& receives) override {
    for (const exchange::Message& message : sends) sent_[static_cast<std::size_t>(message.rank)] += message.bytes;
    inner_.begin(sends, receives);
  }
  std::string name() const override { return inner_.name(); }
  bool reads_in_place(int rank, int64_t bytes) const override { return inner_.reads_in_place(rank, bytes); }
  int64_t progress() override { return inner_.progress(); }
  bool release() override { return inner_.release(); }
  std::vector<exchange::PendingMessage> missing() const override { return inner_.missing(); }
  void sum_over_ranks(void* values, int64_t count, ScalarType type) override {
    inner_.sum_over_ranks(values, count, type);
  }

 private:
  void end_overlap() override { inner_.await(/*bytes=*/-1); }  // ends its overlap, and waits for nothing

  exchange::Transport& inner_;
  std::vector<int64_t>& sent_;
};

class AllReduceOperation : public PeriodicOperation {
 public:
  explicit AllReduceOperation(CaseFixture& fixture)
      : AllReduceOperation(fixture, 1.0 / fixture.config.workers, std::nullopt) {}
  AllReduceOperation(CaseFixture& fixture, double weight, std::optional<all_reduce::Method> method)
      : PeriodicOperation(fixture), transport_(fixture),
        weights_(static_cast<std::size_t>(fixture.config.workers), weight),
        sums_(static_cast<std::size_t>(fixture.slots)) {
    for (int slot = 0; slot < fixture.slots; ++slot)
      reduces_.emplace_back(transport_, fixture.placement, fixture.meter, fixture.count, method);
  }
  void run(int64_t, int slot) override {
    const auto at = static_cast<std::size_t>(slot);
    sums_[at] = reduces_[at].combine(weights_, fixture_.sources(slot));
  }
  /// There is one result per rank.
  int64_t touched_bytes() const override { return fixture_.local_bytes() + fixture_.config.bytes; }

 protected:
  Vectors reference(int64_t, const Vectors& x) override {
    return Vectors(x.size(), all_reduce::all_reduce_ref<float>(weights_, x));
  }
  const float* result(int, int slot) override { return sums_[static_cast<std::size_t>(slot)]; }

 private:
  CountingTransport transport_;
  std::vector<double> weights_;
  std::vector<const float*> sums_;
  std::vector<all_reduce::AllReduce<float>> reduces_;  // a result is valid until the next call
};

/// The inputs are small integers and the weights are 1, so the sum is exact in whatever order the library takes.
class LibraryAllReduceOperation : public AllReduceOperation {
 public:
  explicit LibraryAllReduceOperation(CaseFixture& fixture)
      : AllReduceOperation(fixture, 1, all_reduce::Method{all_reduce::Method::library}) {}
};

/// The library's bare call, in place. A rank has one worker, whose vector needs no copy to a result.
class InPlaceAllReduceOperation : public PeriodicOperation {
 public:
  explicit InPlaceAllReduceOperation(CaseFixture& fixture)
      : PeriodicOperation(fixture), vector_(fixture.sources(0)(fixture.placement.first())) {}
  void run(int64_t, int) override {
    fixture_.exchange.transport().sum_over_ranks(vector_, fixture_.count, ScalarType::f32);
  }
  /// Counts the round as AllReduce does: 2 (n - 1) vectors of payload in all, and one vector on each rank's wire.
  std::string check(int64_t round, int slot) override {
    const int n = fixture_.config.workers, i = fixture_.placement.first();
    const int64_t payload = 2 * fixture_.config.bytes * (n - 1);
    exchange::EdgeBytes& sent = fixture_.meter.ledger.to_all(i);
    sent.payload += payload * (i + 1) / n - payload * i / n;
    sent.wire += fixture_.config.bytes;
    return PeriodicOperation::check(round, slot);
  }
  bool overwrites_inputs() const override { return true; }

 private:
  Vectors reference(int64_t, const Vectors& x) override {
    return Vectors(x.size(), all_reduce::all_reduce_ref<float>(std::vector(x.size(), 1.0), x));
  }
  const float* result(int, int) override { return vector_; }
  float* const vector_;
};

std::unique_ptr<Operation> make_library_all_reduce(CaseFixture& fixture) {
  const Case& config = fixture.config;
  if (config.repeats_calls() && config.workers == config.ranks && config.ranks > 1)
    return make<InPlaceAllReduceOperation>(fixture);
  return make<LibraryAllReduceOperation>(fixture);
}

class ExchangeOperation : public Operation {
 public:
  explicit ExchangeOperation(CaseFixture& fixture) : fixture_(fixture) {
    for (int slot = 0; slot < fixture.slots; ++slot) {
      const int channel = fixture.exchange.open(
          {.name = "vector", .element_bytes = 4, .bound = fixture.count, .is_read_in_place = true});
      slots_.push_back({{channel}, fixture.sources(slot)});
    }
  }
  void run(int64_t round, int slot) override {
    const auto& [channels, source] = slots_[static_cast<std::size_t>(slot)];
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
      fixture_.exchange.post(channels.front(), i, {source(i), fixture_.count});
    fixture_.exchange.begin(round, channels);
    if (fixture_.compute_seconds > 0) compute(fixture_.compute_seconds);
    fixture_.exchange.end();
    fixture_.exchange.release();
  }
  std::string check(int64_t round, int slot) override {
    for (int to = fixture_.placement.first(); to < fixture_.placement.last(); ++to)
      for (const int from : fixture_.topology.graph(round).in(to)) {
        const exchange::Slice got = fixture_.exchange.received(slots_[slot].channels.front(), from, to);
        const std::string mismatch =
            got.count != fixture_.count
                ? fmt::format("{} elements", got.count)
                : fixture_.compare(got.as<float>(), fixture_.input(from, round), fixture_.period());
        if (!mismatch.empty())
          return fmt::format("round {}, from worker {} to worker {}: {}", round, from, to, mismatch);
      }
    return "";
  }
  int64_t touched_bytes() const override { return 2 * fixture_.copied_bytes(); }

 private:
  /// Keeps the core busy, and drives the messages at intervals, as training does between layers.
  /// The polls come on top of `seconds`.
  void compute(double seconds) {
    constexpr int kPolls = 20;
    for (int poll = 0; poll < kPolls; ++poll) {
      const double end = MPI_Wtime() + seconds / kPolls;
      while (MPI_Wtime() < end) {
      }
      fixture_.exchange.progress();
    }
  }

  struct Slot {
    std::vector<int> channels;  // one
    exchange::VectorOf<float> source;
  };
  CaseFixture& fixture_;
  std::vector<Slot> slots_;
};

low_precision::Encoding encoding_of(const Case& config, int64_t count) {
  return {config.codec().number_type(), count, count};
}

/// Base class for gossip and RelaySum in bf16, int8 and int4. Their reference gets a share of the elements.
class EncodedOperation : public PeriodicOperation {
 public:
  std::string check(int64_t round, int slot) override {
    return blocks_.compare(round, reference(round, blocks_.inputs(round)), fixture_.results(slot));
  }

 protected:
  explicit EncodedOperation(CaseFixture& fixture)
      : PeriodicOperation(fixture), blocks_(fixture), share_encoding_(encoding_of(fixture.config, blocks_.length())) {}
  const BlockCheck blocks_;
  const low_precision::Encoding share_encoding_;
};

/// As in D-PSGD, it sends differences unless the graph changes.
class EncodedGossipOperation : public EncodedOperation {
 public:
  explicit EncodedGossipOperation(CaseFixture& fixture)
      : EncodedOperation(fixture), gossip_(fixture.exchange, fixture.count) {
    if (fixture.topology.named().period > 1) {
      gossip_.encode_as(encoding_of(fixture.config, fixture.count));
      return;
    }
    gossip_.encode_differences_as(encoding_of(fixture.config, fixture.count), /*initial=*/nullptr);
    differences_.emplace(fixture.topology.named(), share_encoding_);
  }
  void run(int64_t round, int slot) override { gossip_.run(round, {{fixture_.sources(slot), fixture_.results(slot)}}); }
  /// The estimate and correction of a worker, or of a group, are read and written.
  int64_t touched_bytes() const override {
    return PeriodicOperation::touched_bytes() +
           (differences_ ? 4 * fixture_.local_bytes() / fixture_.topology.group_size : 0);
  }

 private:
  Vectors reference(int64_t round, const Vectors& x) override {
    return gossip::group_gossip_ref<float>(fixture_.topology.group_size, x, [&](const Vectors& means) {
      if (differences_) return differences_->step(means);
      return gossip::encoded_gossip_ref<float>(fixture_.topology.named(), round, share_encoding_, means);
    });
  }
  gossip::Gossip<float> gossip_;
  std::optional<gossip::DifferenceGossipReference> differences_;
};

class EncodedRelaySumOperation : public EncodedOperation {
 public:
  explicit EncodedRelaySumOperation(CaseFixture& fixture)
      : EncodedOperation(fixture), layout_(single_tensor_layout(fixture.count)),
        relay_(fixture.exchange, fixture.config.codec(), layout_, fixture.count, kSeed),
        reference_(fixture.topology, share_encoding_) {}
  void run(int64_t, int slot) override {
    relay_.begin(fixture_.sources(slot));
    relay_.end(fixture_.results(slot), nullptr);
  }
  /// A rank reads and writes an estimate for each edge of which it hosts an end.
  int64_t touched_bytes() const override {
    int64_t estimates = 0;
    for (const topology::Graph& tree : fixture_.topology.graphs)
      for (const auto& [from, to] : tree.edges())
        if (fixture_.placement.hosts(from) || fixture_.placement.hosts(to)) ++estimates;
    return PeriodicOperation::touched_bytes() + 2 * estimates * fixture_.config.bytes / fixture_.topology.lanes;
  }

 private:
  Vectors reference(int64_t, const Vectors& x) override {
    Vectors average;
    reference_.step(x, {}, average);
    return average;
  }
  Layout layout_;
  relaysum::EncodedRelaySum<float> relay_;
  relaysum::EncodedRelaySumReference<float> reference_;
};

class EncodedAllReduceOperation : public Operation {
 public:
  explicit EncodedAllReduceOperation(CaseFixture& fixture)
      : fixture_(fixture), transport_(fixture),
        weights_(static_cast<std::size_t>(fixture.config.workers), 1.0 / fixture.config.workers),
        sums_(static_cast<std::size_t>(fixture.slots)) {
    for (int slot = 0; slot < fixture.slots; ++slot)
      reduces_.emplace_back(transport_, fixture.placement, fixture.meter, encoding_of(fixture.config, fixture.count),
                            fixture.config.codec().group_size());
  }
  void run(int64_t, int slot) override {
    const auto at = static_cast<std::size_t>(slot);
    sums_[at] = reduces_[at].combine(weights_, fixture_.sources(slot));
  }
  int64_t touched_bytes() const override { return fixture_.local_bytes() + fixture_.config.bytes; }

  std::string check(int64_t round, int slot) override {
    return check_rounded_sum(fixture_, round, weights_, sums_[static_cast<std::size_t>(slot)]);
  }

 private:
  CaseFixture& fixture_;
  CountingTransport transport_;
  std::vector<double> weights_;
  std::vector<const float*> sums_;
  std::deque<all_reduce::EncodedAllReduce<float>> reduces_;  // [slot]
};

/// Gossip with a codec other than bf16, int8 and int4.
class CodecOperation : public Operation {
 public:
  explicit CodecOperation(CaseFixture& fixture) : CodecOperation(fixture, fixture.config.codec()) {}
  CodecOperation(CaseFixture& fixture, const codec::Choice& choice)
      : fixture_(fixture), layout_(single_tensor_layout(fixture.count)),
        compressed_(fixture.exchange, choice, choice.has_feedback(), layout_, fixture.count, kSeed), check_(fixture) {}
  void prepare(int64_t, int slot) override {
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
      fixture_.memory().zero(fixture_.results(slot)(i), fixture_.config.bytes);
  }
  void run(int64_t round, int slot) override {
    compressed_.run(round, fixture_.sources(slot));
    compressed_.add({{fixture_.topology.mixing(round), fixture_.results(slot)}});
  }
  std::string check(int64_t round, int slot) override { return check_.compare(round, fixture_.results(slot)); }
  /// The source is read. The result, the message and the residual of error feedback are read and written.
  int64_t touched_bytes() const override {
    const int64_t messages = fixture_.placement.local() * check_.message_bytes();
    const int64_t residuals = fixture_.config.codec().has_feedback() ? fixture_.local_bytes() : 0;
    return fixture_.local_bytes() + 2 * (fixture_.local_bytes() + messages + residuals);
  }

 private:
  CaseFixture& fixture_;
  Layout layout_;
  compressed::Compressed<float> compressed_;
  CompressedCheck check_;
};

}  // namespace

const std::vector<OperationEntry>& operation_table() {
  static const std::vector<OperationEntry> table = {
      {.name = "gossip",
       .description = "Average with the neighbours; also gossip[:CODEC][:group=G]",
       .make = make<GossipOperation>,
       .make_low_precision = make<EncodedGossipOperation>,
       .make_compressed = make<CodecOperation>,
       .baseline = gossip_baseline(),
       .graphs = Graphs::weighted,
       .supports_lanes = true,
       .supports_groups = true,
       .is_repeatable = true,
       .min_workers = 4,  // a smaller ring is a complete graph
       .topologies = {"ring", "social_network"},
       .transports = {"auto", "neighbours"},
       .is_in_default_run = true},
      {.name = "relay_sum",
       .description = "Average delayed values on a tree; also :bf16, :int8 or :int4",
       .make = make<RelaySumOperation>,
       .make_low_precision = make<EncodedRelaySumOperation>,
       .graphs = Graphs::trees,
       .supports_lanes = true,
       .vectors_per_edge = 2,
       .min_workers = 4,
       .topologies = {"binary_tree"},
       .transports = {"auto", "neighbours"},
       .is_in_default_run = true},
      {.name = "push_sum",
       .description = "Gossip on any directed graph",
       .make = make<PushSumOperation>,
       .min_workers = 4},
      {.name = "all_reduce",
       .description = "Average all vectors; also :bf16 or :int8[:group=N]",
       .make = make<AllReduceOperation>,
       .make_low_precision = make<EncodedAllReduceOperation>,
       .graphs = Graphs::complete,
       .is_repeatable = true,
       .vectors_per_worker = 1,
       .topologies = {"complete"},
       .is_in_default_run = true},
      {.name = "all_reduce_library",
       .description = "MPI_Allreduce or ncclAllReduce; rounding depends on the ranks",
       .make = make_library_all_reduce,
       .graphs = Graphs::complete,
       .is_repeatable = true,
       .vectors_per_worker = 1,
       .topologies = {"complete"},
       .is_in_default_run = true},
      {.name = "exchange",
       .description = "Send each worker's vector to its neighbours",
       .make = make<ExchangeOperation>,
       .baseline = exchange_baseline(),
       .is_repeatable = true,
       .vectors_per_worker = 1,
       .transports = {"neighbours"},  // in shared memory it only passes pointers
       .is_in_default_run = true},
      {.name = "overlap",
       .description = "An exchange during a computation of the same length",
       .make = make<ExchangeOperation>,
       .overlaps = true,
       .vectors_per_worker = 1,
       .transports = {"neighbours"}},
  };
  return table;
}

const OperationEntry& find_operation(const std::string& operation) {
  const std::string name = split_argument(operation).name;
  std::vector<std::string> known;
  for (const OperationEntry& entry : operation_table()) {
    if (entry.name == name) return entry;
    known.push_back(entry.name);
  }
  fail_unknown("operation", name, known);
}

void require_compatible(const Case& each, const topology::Topology& topology) {
  const OperationEntry& entry = find_operation(each.operation);
  REQUIRE(!each.has_codec() || entry.with_codec(each.codec()), "{} does not take the codec {}", entry.name,
          each.codec().canonical_name());
  REQUIRE(entry.graphs != Graphs::complete || each.topology == "complete",
          "an all-reduce runs on the topology complete, not {}", each.topology);
  REQUIRE(!each.has_codec() || !each.codec().needs_differences() || topology.named().period == 1,
          "{} sends differences, so it needs fixed neighbours, but they change on {}", each.operation, topology.name);
  REQUIRE(!each.repeats_calls() || (entry.is_repeatable && !each.has_codec()),
          "--timing {} takes exchange, gossip, all_reduce and all_reduce_library without a codec, not {}",
          each.timing_name(), each.operation);
  if (entry.graphs == Graphs::weighted) topology.mixing(0);
  if (entry.graphs == Graphs::trees) relaysum::require_trees(topology);
  const bool is_compressed = each.has_codec() && !each.codec().is_low_precision();
  REQUIRE(topology.lanes == 1 || (entry.supports_lanes && !is_compressed),
          "{} sends whole vectors, but {} splits them over {} graphs", each.operation, topology.name, topology.lanes);
  REQUIRE(topology.group_size == 1 || !is_compressed, "gossip between groups takes bf16, int8 or int4, not {}",
          each.codec().canonical_name());
  if (!each.is_baseline()) return;
  REQUIRE(topology.group_size == 1, "the baseline has no groups");
  REQUIRE(!each.has_codec(), "the baseline takes no codec");
  REQUIRE(entry.baseline.make, "{} has no baseline", entry.name);
  REQUIRE(topology.graphs.size() == 1, "the baseline needs a single graph, but {} has {}", topology.name,
          topology.graphs.size());
}

std::unique_ptr<Operation> make_operation(CaseFixture& fixture) {
  const Case& config = fixture.config;
  const OperationEntry& entry = find_operation(config.operation);
  if (config.is_baseline()) return entry.baseline.make(fixture);
  if (config.has_codec()) return entry.with_codec(config.codec())(fixture);
  return entry.make(fixture);
}

}  // namespace skewbench::bench_comm
