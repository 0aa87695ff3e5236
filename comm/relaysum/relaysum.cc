// One round of RelaySum. add_messages() and form_counts() compute what each worker sends,
// and add_averages() averages what it receives.
#include "comm/relaysum/relaysum.h"

#include <fmt/format.h>

#include <algorithm>

#include "comm/exchange/phase_timer.h"
#include "kernels/mix/mix.h"

namespace skewbench::relaysum {

void require_trees(const topology::Topology& topology) {
  REQUIRE(topology.period == 1, "relaysum needs a fixed tree, but {} changes over {} steps", topology.name,
          topology.period);
  for (const topology::Graph& graph : topology.graphs)
    REQUIRE(graph.is_tree(), "relaysum needs a tree, but {} of {} workers has {} directed edges where a tree has {}",
            topology.name, topology.workers, graph.edges().size(), 2 * (topology.workers - 1));
}

template <class T>
RelaySum<T>::RelaySum(exchange::Exchange& exchange, int64_t count)
    : exchange_(exchange), outputs_(exchange.memory(), count) {
  const topology::Topology& topology = exchange.topology();
  require_trees(topology);
  StateTable& state = exchange.state();
  rounds_ = state.declare_global("relaysum.rounds", ScalarType::i64, 2, Location::host);
  for (int id = 0; id < topology.lanes; ++id) {
    Lane lane{};
    lane.tree = &topology.graph(0, id);
    lane.length = exchange::lane_length(count, id, topology.lanes);
    const auto per_edge = exchange::Addressing::per_edge;
    std::vector<StateTable::Owner> edges;
    for (const topology::Edge& edge : lane.tree->edges()) edges.emplace_back(edge.from, edge.to);
    for (const int g : {0, 1}) {
      const std::string suffix = fmt::format(".lane{}.generation{}", id, g);
      lane.generations[g] = {
          .message_channel = exchange.open({.name = "relaysum message",
                                            .addressing = per_edge,
                                            .lane = id,
                                            .element_bytes = sizeof(T),
                                            .bound = lane.length,
                                            .is_read_in_place = true}),
          .count_channel = exchange.open({.name = "relaysum count",
                                          .addressing = per_edge,
                                          .lane = id,
                                          .element_bytes = sizeof(int64_t),
                                          .bound = 1,
                                          .location = Location::host}),
          .counts = state.declare_edges("relaysum.count" + suffix, ScalarType::i64, 1, edges, Location::host)};
    }
    const auto declare_messages = [&](const char* name, Keep keep) {
      return state.declare_edges(fmt::format("relaysum.{}.lane{}", name, id), scalar_type<T>(), lane.length, edges,
                                 Location::compute, keep);
    };
    lane.last_messages = declare_messages("last_message", Keep::kept);
    lane.new_messages = declare_messages("new_message", Keep::scratch);
    lanes_.push_back(lane);
  }
}

template <class T>
std::vector<int> RelaySum<T>::channels(int64_t round) const {
  std::vector<int> all;
  for (const Lane& lane : lanes_)
    all.insert(all.end(), {lane.generations[round % 2].message_channel, lane.generations[round % 2].count_channel});
  return all;
}

/// Posts a round's messages directly from the state. Those with local receivers may be written later.
template <class T>
void RelaySum<T>::post(int64_t round) {
  StateTable& state = exchange_.state();
  for (const Lane& lane : lanes_) {
    const Generation& now = lane.generations[round % 2];
    const int messages = round < rounds() ? lane.last_messages : lane.new_messages;
    for (const auto& [i, j] : lane.tree->edges()) {
      if (!exchange_.placement().hosts(i)) continue;
      exchange_.post(now.message_channel, i, j, {state.edge<T>(messages, i, j).data(), lane.length});
      exchange_.post(now.count_channel, i, j, {state.edge<int64_t>(now.counts, i, j).data(), 1});
    }
  }
}

template <class T>
void RelaySum<T>::begin(exchange::VectorOf<const T> source) {
  source_ = std::move(source);
  const int64_t round = rounds();
  if (round > 0 && !exchange_.has_had_round(generation(0, round - 1).message_channel)) {
    post(round - 1);  // after a resume, resend the last round to refill the receive buffers
    exchange_.repeat(last_exchange_round(), 0, channels(round - 1));
  }
  {
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
    form_counts();
    add_messages(/*to_other_ranks=*/true, 0, lanes_[0].length);
    sums_.flush();
  }
  post(round);
  last_exchange_round() = exchange_.rounds();
  exchange_.begin(0, channels(round));
}

template <class T>
void RelaySum<T>::form_counts() {
  const int64_t round = rounds();
  for (int id = 0; id < std::ssize(lanes_); ++id) {
    const topology::Graph& tree = *lanes_[static_cast<std::size_t>(id)].tree;
    for (const auto& [i, j] : tree.edges()) {
      if (!exchange_.placement().hosts(i)) continue;
      int64_t count = 1;
      for (const int k : tree.in(i)) {
        if (k == j || round == 0) continue;
        const exchange::Slice number = exchange_.received(generation(id, round - 1).count_channel, k, i);
        if (!number.lost()) count += *number.as<int64_t>();
      }
      exchange_.state().template edge<int64_t>(generation(id, round).counts, i, j)[0] = count;
    }
  }
}

/// Adds elements [begin, end) of each m_ij to the sums: worker i's own value plus the messages of the previous round
/// from all neighbours except j. Takes either the messages to other ranks, or those within this one.
template <class T>
void RelaySum<T>::add_messages(bool to_other_ranks, int64_t begin, int64_t end) {
  const exchange::Placement& placement = exchange_.placement();
  const int64_t round = rounds(), stride = exchange_.topology().lanes;
  std::vector<mix::Input<T>> inputs;
  for (int id = 0; id < std::ssize(lanes_); ++id) {
    const Lane& lane = lanes_[static_cast<std::size_t>(id)];
    const int64_t length = std::min(end, lane.length) - begin;
    if (length <= 0) continue;
    for (const auto& [i, j] : lane.tree->edges()) {
      if (!placement.hosts(i) || placement.hosts(j) == to_other_ranks) continue;
      inputs.assign(1, {source_(i) + id + begin * stride, stride, T(1)});
      for (const int k : lane.tree->in(i)) {
        if (k == j || round == 0) continue;
        const exchange::Slice message = exchange_.received(generation(id, round - 1).message_channel, k, i);
        if (!message.lost()) inputs.push_back({message.as<T>() + begin, 1, T(1)});
      }
      T* const out = exchange_.state().template edge<T>(lane.new_messages, i, j).data();
      sums_.add({inputs, length, out + begin, 1}, /*is_read_again=*/!to_other_ranks);
    }
  }
}

/// The host forms the messages within this rank together with the averages,
/// which then find them and the sources in the cache. A device forms them first, while the other messages travel.
template <class T>
void RelaySum<T>::end(const exchange::VectorOf<T>& destination, const exchange::VectorOf<const T>& reference) {
  place_averages(outputs_, exchange_.placement(), source_, destination, reference);
  const bool on_device = exchange_.memory().on_device();
  if (on_device) {
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
    add_messages(/*to_other_ranks=*/false, 0, lanes_[0].length);
  }
  for (int64_t begin = 0; begin < lanes_[0].length;) {  // mix each chunk as it arrives; the first lane is the longest
    const int64_t end = exchange_.await(begin * static_cast<int64_t>(sizeof(T))) / static_cast<int64_t>(sizeof(T));
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
    if (!on_device) add_messages(/*to_other_ranks=*/false, begin, end);
    add_averages(begin, end, reference);
    sums_.flush();
    begin = end;
  }
  exchange_.end();
  // The next round reads these messages again, but releasing them is safe.
  // Their senders overwrite this generation only two rounds later, after they have received this rank's next messages.
  exchange_.release();
  for (const Lane& lane : lanes_) exchange_.state().swap(lane.last_messages, lane.new_messages);
  ++rounds();
  outputs_.require_disjoint();
  outputs_.commit();
}

/// Adds x_i of every local worker to the sums, for elements [begin, end) of each lane.
/// The lanes of a destination follow each other, so that it is written in one pass.
template <class T>
void RelaySum<T>::add_averages(int64_t begin, int64_t end, const exchange::VectorOf<const T>& reference) {
  const exchange::Placement& placement = exchange_.placement();
  const int64_t round = rounds(), stride = exchange_.topology().lanes;
  std::vector<mix::Input<T>> inputs;
  for (int i = placement.first(); i < placement.last(); ++i)
    for (int id = 0; id < std::ssize(lanes_); ++id) {
      const Lane& lane = lanes_[static_cast<std::size_t>(id)];
      const int64_t length = std::min(end, lane.length) - begin, offset = id + begin * stride;
      if (length <= 0) continue;
      const int64_t count = relayed_count(i, id, round), all = reference ? placement.workers() : count;
      const T weight = T(1) / static_cast<T>(all);
      inputs.assign(1, {source_(i) + offset, stride, weight});
      for (const int j : lane.tree->in(i)) {
        const exchange::Slice message = exchange_.received(generation(id, round).message_channel, j, i);
        if (!message.lost()) inputs.push_back({message.as<T>() + begin, 1, weight});
      }
      if (const T* const missing = count < all ? reference(i) : nullptr)
        inputs.push_back({missing + offset, stride, static_cast<T>(all - count) / static_cast<T>(all)});
      sums_.add({inputs, length, outputs_[i - placement.first()] + offset, stride});
    }
}

template <class T>
void RelaySum<T>::run(const exchange::VectorOf<const T>& source, const exchange::VectorOf<T>& destination,
                      const exchange::VectorOf<const T>& reference) {
  begin(source);
  end(destination, reference);
}

template <class T>
int64_t RelaySum<T>::relayed_count(int worker, int lane, int64_t round) const {
  int64_t count = 1;
  for (const int j : lanes_[static_cast<std::size_t>(lane)].tree->in(worker)) {
    const exchange::Slice number = exchange_.received(generation(lane, round).count_channel, j, worker);
    if (!number.lost()) count += *number.as<int64_t>();
  }
  return count;
}

template class RelaySum<float>;
template class RelaySum<double>;

}  // namespace skewbench::relaysum
