#include <cmath>

#include "comm/relaysum/encoded_relaysum.h"
#include "comm/relaysum/relaysum.h"

namespace skewbench::relaysum {

template <class T>
RelaySumReference<T>::RelaySumReference(const topology::Topology& topology) : topology_(topology) {
  require_trees(topology_);
}

template <class T>
void RelaySumReference<T>::step(std::vector<std::vector<T>> value, std::vector<std::vector<T>> reference,
                                std::vector<std::vector<T>>& average,
                                const std::function<bool(int, int, int)>& is_lost) {
  const auto n = static_cast<int64_t>(value.size());
  const auto lanes = static_cast<std::size_t>(topology_.lanes);
  average = value;
  messages_.resize(lanes);
  counts_.resize(lanes);
  for (std::size_t lane = 0; lane < lanes; ++lane) {
    const topology::Graph& tree = topology_.graph(0, static_cast<int>(lane));
    auto& old_messages = messages_[lane];
    auto& old_counts = counts_[lane];
    const bool first = old_messages.empty();
    const auto edge = [&](int from, int to) { return static_cast<std::size_t>(tree.edge_index(from, to)); };

    auto new_messages = std::vector<std::vector<T>>(tree.edges().size());
    auto new_counts = std::vector<int64_t>(tree.edges().size());
    for (const auto& [i, j] : tree.edges()) {
      std::vector<T> message = value[static_cast<std::size_t>(i)];
      int64_t count = 1;
      for (const int k : tree.in(i)) {
        if (k == j || first || old_messages[edge(k, i)].empty()) continue;
        for (std::size_t e = lane; e < message.size(); e += lanes) message[e] += old_messages[edge(k, i)][e];
        count += old_counts[edge(k, i)];
      }
      if (is_lost && is_lost(i, j, static_cast<int>(lane))) continue;
      new_messages[edge(i, j)] = message;
      new_counts[edge(i, j)] = count;
    }
    old_messages = new_messages;
    old_counts = new_counts;

    for (std::size_t i = 0; i < value.size(); ++i) {
      int64_t count = 1;
      for (const int j : tree.in(static_cast<int>(i))) count += old_counts[edge(j, static_cast<int>(i))];
      for (std::size_t e = lane; e < value[i].size(); e += lanes) {
        const T weight = T(1) / static_cast<T>(reference.empty() ? count : n);
        T sum = weight * value[i][e];
        for (const int j : tree.in(static_cast<int>(i)))
          if (const auto& message = old_messages[edge(j, static_cast<int>(i))]; !message.empty())
            sum = std::fma(weight, message[e], sum);
        if (count < n && !reference.empty())
          sum = std::fma(static_cast<T>(n - count) / static_cast<T>(n), reference[i][e], sum);
        average[i][e] = sum;
      }
    }
  }
}

template <class T>
EncodedRelaySumReference<T>::EncodedRelaySumReference(const topology::Topology& topology,
                                                      const low_precision::Encoding& encoding, std::vector<T> origin)
    : topology_(topology), encoding_(encoding), origin_(std::move(origin)), estimates_(topology.lanes) {
  require_trees(topology_);
  origin_.resize(encoding.rounded());  // the origin of running statistics is zero
  origin_.resize(encoding.count());
  for (int lane = 0; lane < topology.lanes; ++lane)
    for (const topology::Edge& edge : topology.graph(0, lane).edges())
      estimates_[lane][edge].hat.resize(encoding.count());
}

template <class T>
void EncodedRelaySumReference<T>::relay(int lane, const Vectors& value) {
  const int64_t length = encoding_.count(), lanes = topology_.lanes;
  const std::map<topology::Edge, Estimate> before = estimates_[lane];
  for (auto& [edge, estimate] : estimates_[lane]) {
    std::vector<T> change(length);
    for (int64_t e = lane; e < length; e += lanes) {
      if (e >= encoding_.rounded()) estimate.hat[e] = 0;
      change[e] = value[edge.from][e] - origin_[e] - estimate.hat[e];
    }
    estimate.count = 1;
    for (const int k : topology_.graph(0, lane).in(edge.from)) {
      if (k == edge.to) continue;
      const Estimate& relayed = before.at({k, edge.from});
      for (int64_t e = lane; e < length; e += lanes) change[e] += relayed.hat[e];
      estimate.count += relayed.count;
    }
    round_ref(encoding_.strided(lane, topology_.lanes), change.data() + lane, lanes);
    for (int64_t e = lane; e < length; e += lanes) estimate.hat[e] += change[e];
  }
}

template <class T>
void EncodedRelaySumReference<T>::step(Vectors value, Vectors reference, Vectors& average) {
  average = value;
  for (int lane = 0; lane < topology_.lanes; ++lane) {
    relay(lane, value);
    for (int i = 0; i < topology_.workers; ++i) {
      const auto add = [&](T weight, const std::vector<T>& x) {
        for (int64_t e = lane; e < encoding_.count(); e += topology_.lanes)
          average[i][e] = std::fma(weight, x[e], average[i][e]);
      };
      T count = 1;
      for (const int j : topology_.graph(0, lane).in(i)) count += static_cast<T>(estimates_[lane].at({j, i}).count);
      const T all = reference.empty() ? count : static_cast<T>(topology_.workers);
      for (int64_t e = lane; e < encoding_.count(); e += topology_.lanes) average[i][e] *= 1 / all;
      for (const int j : topology_.graph(0, lane).in(i)) add(1 / all, estimates_[lane].at({j, i}).hat);
      add((count - 1) / all, origin_);
      if (count < all) add((all - count) / all, reference[i]);
    }
  }
}

template class EncodedRelaySumReference<float>;
template class RelaySumReference<float>;
template class RelaySumReference<double>;

}  // namespace skewbench::relaysum
