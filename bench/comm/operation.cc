#include "bench/comm/operation.h"

#include <deque>

#include "comm/all_reduce/all_reduce.h"
#include "comm/all_reduce/encoded_all_reduce.h"
#include "comm/codec/codec.h"
#include "comm/codec/codecs.h"
#include "comm/compressed/compressed.h"
#include "comm/relaysum/encoded_relaysum.h"
#include "comm/relaysum/relaysum.h"
#include "kernels/base/error.h"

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

class AllReduceOperation : public PeriodicOperation {
 public:
  explicit AllReduceOperation(CaseFixture& fixture)
      : AllReduceOperation(fixture, 1.0 / fixture.config.workers, std::nullopt) {}
  AllReduceOperation(CaseFixture& fixture, double weight, std::optional<all_reduce::Method> method)
      : PeriodicOperation(fixture), weights_(static_cast<std::size_t>(fixture.config.workers), weight),
        sums_(static_cast<std::size_t>(fixture.slots)) {
    for (int slot = 0; slot < fixture.slots; ++slot)
      reduces_.emplace_back(fixture.exchange.transport(), fixture.placement, fixture.meter, fixture.count, method);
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

class ExchangeOperation : public Operation {
 public:
  explicit ExchangeOperation(CaseFixture& fixture) : fixture_(fixture) {
    for (int slot = 0; slot < fixture.slots; ++slot)
      channels_.push_back(fixture.exchange.open(
          {.name = "vector", .element_bytes = 4, .bound = fixture.count, .is_read_in_place = true}));
  }
  void run(int64_t round, int slot) override {
    const int channel = channels_[static_cast<std::size_t>(slot)];
    const exchange::VectorOf<float> source = fixture_.sources(slot);
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
      fixture_.exchange.post(channel, i, {source(i), fixture_.count});
    fixture_.exchange.begin(round, {channel});
    if (fixture_.compute_seconds > 0) compute(fixture_.compute_seconds);
    fixture_.exchange.end();
    fixture_.exchange.release();
  }
  std::string check(int64_t round, int slot) override {
    for (int to = fixture_.placement.first(); to < fixture_.placement.last(); ++to)
      for (const int from : fixture_.topology.graph(round).in(to)) {
        const exchange::Slice got = fixture_.exchange.received(channels_[static_cast<std::size_t>(slot)], from, to);
        const std::string mismatch =
            got.count != fixture_.count
                ? fmt::format("{} elements", got.count)
                : fixture_.compare(got.as<float>(), fixture_.input(from, round), fixture_.count);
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

  CaseFixture& fixture_;
  std::vector<int> channels_;  // [slot]
};

constexpr uint64_t kSeed = 1;

Layout single_tensor_layout(const CaseFixture& fixture) {
  Layout layout;
  layout.add("vector", TensorKind::weight, 1, fixture.count);
  return layout;
}

/// Base class for bf16 and int8. Elements share scales, so the period is the whole vector.
class EncodedOperation : public PeriodicOperation {
 protected:
  EncodedOperation(CaseFixture& fixture, const codec::Choice& choice)
      : PeriodicOperation(fixture), encoding_(choice.number_type(), fixture.count, fixture.count) {}
  int64_t period() const override { return fixture_.count; }
  const low_precision::Encoding encoding_;
};

class EncodedGossipOperation : public EncodedOperation {
 public:
  EncodedGossipOperation(CaseFixture& fixture, const codec::Choice& choice)
      : EncodedOperation(fixture, choice), gossip_(fixture.exchange, fixture.count) {
    gossip_.encode_as(encoding_);
  }
  void run(int64_t round, int slot) override { gossip_.run(round, {{fixture_.sources(slot), fixture_.results(slot)}}); }

 private:
  Vectors reference(int64_t round, const Vectors& x) override {
    return gossip::encoded_gossip_ref<float>(fixture_.topology, round, encoding_, x);
  }
  gossip::Gossip<float> gossip_;
};

class EncodedRelaySumOperation : public EncodedOperation {
 public:
  EncodedRelaySumOperation(CaseFixture& fixture, const codec::Choice& choice)
      : EncodedOperation(fixture, choice), layout_(single_tensor_layout(fixture)),
        relay_(fixture.exchange, choice, layout_, fixture.count, kSeed), reference_(fixture.topology, encoding_) {}
  void run(int64_t, int slot) override {
    relay_.begin(fixture_.sources(slot));
    relay_.end(fixture_.results(slot), nullptr);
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

class EncodedAllReduceOperation : public EncodedOperation {
 public:
  EncodedAllReduceOperation(CaseFixture& fixture, const codec::Choice& choice)
      : EncodedOperation(fixture, choice),
        weights_(static_cast<std::size_t>(fixture.config.workers), 1.0 / fixture.config.workers),
        sums_(static_cast<std::size_t>(fixture.slots)) {
    for (int slot = 0; slot < fixture.slots; ++slot)
      reduces_.emplace_back(fixture.exchange.transport(), fixture.placement, fixture.meter, encoding_);
  }
  void run(int64_t, int slot) override {
    const auto at = static_cast<std::size_t>(slot);
    sums_[at] = reduces_[at].combine(weights_, fixture_.sources(slot));
  }
  int64_t touched_bytes() const override { return fixture_.local_bytes() + fixture_.config.bytes; }

 private:
  Vectors reference(int64_t, const Vectors& x) override {
    return Vectors(x.size(), all_reduce::encoded_all_reduce_ref<float>(encoding_, weights_, x));
  }
  const float* result(int, int slot) override { return sums_[static_cast<std::size_t>(slot)]; }
  std::vector<double> weights_;
  std::vector<const float*> sums_;
  std::deque<all_reduce::EncodedAllReduce<float>> reduces_;  // [slot]
};

/// Codecs are not elementwise, so the period is the whole vector. Every rank computes the reference for all workers.
class CodecOperation : public PeriodicOperation {
 public:
  CodecOperation(CaseFixture& fixture, const codec::Choice& choice)
      : PeriodicOperation(fixture), layout_(single_tensor_layout(fixture)),
        compressed_(fixture.exchange, choice, choice.has_feedback(), layout_, fixture.count, kSeed),
        codec_(choice, layout_, fixture.count, Memory(), kSeed) {
    if (choice.has_feedback())
      residual_.assign(static_cast<std::size_t>(fixture.config.workers),
                       std::vector<float>(static_cast<std::size_t>(fixture.count)));
  }
  void prepare(int64_t, int slot) override {
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
      fixture_.memory().zero(fixture_.results(slot)(i), fixture_.config.bytes);
  }
  void run(int64_t round, int slot) override {
    compressed_.run(round, fixture_.sources(slot));
    compressed_.add({{fixture_.topology.mixing(round), fixture_.results(slot)}});
  }
  /// The source is read. The result, the message and the residual of error feedback are read and written.
  int64_t touched_bytes() const override {
    const int64_t messages = fixture_.placement.local() * 4 * codec_.words();
    const int64_t residuals = residual_.empty() ? 0 : fixture_.local_bytes();
    return fixture_.local_bytes() + 2 * (fixture_.local_bytes() + messages + residuals);
  }

 protected:
  int64_t period() const override { return fixture_.count; }
  Vectors reference(int64_t round, const Vectors& x) override {
    Vectors want(static_cast<std::size_t>(fixture_.config.workers),
                 std::vector<float>(static_cast<std::size_t>(fixture_.count)));
    compressed::compressed_ref<float>(codec_, round, fixture_.topology.mixing(round), x, residual_, want);
    return want;
  }

 private:
  Layout layout_;
  compressed::Compressed<float> compressed_;
  codec::Codec<float> codec_;
  Vectors residual_;  // [worker]
};

template <class T>
std::unique_ptr<Operation> make(CaseFixture& fixture) {
  return std::make_unique<T>(fixture);
}

struct OperationEntry {
  Named named;
  std::unique_ptr<Operation> (*make)(CaseFixture&);
  bool needs_weights, needs_one_lane;
};
const OperationEntry kOperations[] = {
    {{"exchange", "Send each worker's vector to its neighbours"}, make<ExchangeOperation>, false, true},
    {{kOverlap, "An exchange during a computation of the same length"}, make<ExchangeOperation>, false, true},
    {{"gossip", "Average with the neighbours; gossip:CODEC adds compression"}, make<GossipOperation>, true, false},
    {{"relay_sum", "Average delayed values on a tree; also with :bf16 or :int8"},
     make<RelaySumOperation>,
     false,
     false},
    {{"push_sum", "Gossip on any directed graph"}, make<PushSumOperation>, false, true},
    {{"all_reduce", "Average all workers' vectors; also with :bf16 or :int8"}, make<AllReduceOperation>, false, false},
    {{"all_reduce_library", "MPI_Allreduce or ncclAllReduce; rounding depends on the ranks"},
     make<LibraryAllReduceOperation>,
     false,
     false},
};

const OperationEntry& find_operation(const std::string& operation) {
  const std::string name = split_argument(operation).name;
  std::vector<std::string> known;
  for (const OperationEntry& entry : kOperations) {
    if (entry.named.name == name) return entry;
    known.push_back(entry.named.name);
  }
  fail_unknown("operation", name, known);
}

/// Returns an empty string if the operation has no codec.
std::string codec_name(const Case& each) { return split_argument(each.operation).argument; }

/// Decides both which cases are valid and which codec rows the survey has.
bool takes_codec(const std::string& operation, const codec::Choice& choice) {
  if (operation == "relay_sum" || operation == "all_reduce") return choice.is_low_precision();
  return operation == "gossip";
}

}  // namespace

std::vector<Named> list_operations() {
  std::vector<Named> list;
  for (const OperationEntry& entry : kOperations) list.push_back(entry.named);
  return list;
}

std::vector<std::string> with_codecs(const std::string& operation) {
  std::vector<std::string> names = {operation};
  for (const codec::Description& each : codec::list_codecs())
    if (each.name != "none" && takes_codec(operation, codec::Choice(each.name)))
      names.push_back(operation + ":" + each.name);
  return names;
}

void require_compatible(const Case& each, const topology::Topology& topology) {
  const OperationEntry& entry = find_operation(each.operation);
  const bool has_codec = each.operation != entry.named.name;
  REQUIRE(!has_codec || takes_codec(entry.named.name, codec::Choice(codec_name(each))), "{} does not take the codec {}",
          entry.named.name, codec_name(each));
  if (entry.needs_weights) topology.mixing(0);
  if (entry.named.name == "relay_sum") relaysum::require_trees(topology);
  const bool encodes_whole_vectors = has_codec && !codec::Choice(codec_name(each)).is_low_precision();
  REQUIRE(topology.lanes == 1 || !(entry.needs_one_lane || encodes_whole_vectors),
          "{} sends whole vectors, but {} splits them over {} graphs", each.operation, topology.name, topology.lanes);
  REQUIRE(!each.is_baseline() ||
              ((each.operation == "gossip" || each.operation == "exchange") && topology.graphs.size() == 1),
          "the baseline supports gossip and exchange on a single graph, not {} on {}", each.operation, topology.name);
}

std::unique_ptr<Operation> make_operation(CaseFixture& fixture) {
  if (fixture.config.is_baseline()) return make_baseline(fixture);
  const OperationEntry& entry = find_operation(fixture.config.operation);
  if (fixture.config.operation == entry.named.name) return entry.make(fixture);
  const codec::Choice choice(codec_name(fixture.config));
  if (entry.named.name == "relay_sum") return std::make_unique<EncodedRelaySumOperation>(fixture, choice);
  if (entry.named.name == "all_reduce") return std::make_unique<EncodedAllReduceOperation>(fixture, choice);
  if (choice.is_low_precision()) return std::make_unique<EncodedGossipOperation>(fixture, choice);
  return std::make_unique<CodecOperation>(fixture, choice);
}

}  // namespace skewbench::bench_comm
