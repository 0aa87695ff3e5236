#include <cmath>

#include "comm/gossip/gossip.h"

namespace skewbench::gossip {

template <class T>
void gossip_ref(const topology::Topology& topology, int64_t step, std::vector<std::vector<T>> x,
                std::vector<std::vector<T>>& mixed, const std::function<bool(int, int, int)>& is_lost) {
  mixed = x;
  for (int lane = 0; lane < topology.lanes; ++lane) {
    const topology::MixingMatrix& weights = topology.mixing(step, lane);
    for (std::size_t i = 0; i < x.size(); ++i) {
      topology::MixingRow row;
      double sum_of_row = 0, kept = 0;
      for (std::size_t k = 0; k < weights.rows[i].worker.size(); ++k) {
        const int j = weights.rows[i].worker[k];
        sum_of_row += weights.rows[i].weight[k];
        if (is_lost && j != static_cast<int>(i) && is_lost(j, static_cast<int>(i), lane)) continue;
        row.worker.push_back(j);
        row.weight.push_back(weights.rows[i].weight[k]);
        kept += row.weight.back();
      }
      if (row.worker.size() < weights.rows[i].worker.size())
        for (double& weight : row.weight) weight *= sum_of_row / kept;
      for (std::size_t e = static_cast<std::size_t>(lane); e < x[i].size();
           e += static_cast<std::size_t>(topology.lanes)) {
        T sum = static_cast<T>(row.weight[0]) * x[static_cast<std::size_t>(row.worker[0])][e];
        for (std::size_t k = 1; k < row.worker.size(); ++k)
          sum = std::fma(static_cast<T>(row.weight[k]), x[static_cast<std::size_t>(row.worker[k])][e], sum);
        mixed[i][e] = sum;
      }
    }
  }
}

/// Rounds `sent` in place, and adds sum_j w_ij sent_j - sent_i to each x_i.
template <class T>
static void round_and_add(const topology::Topology& topology, int64_t phase, const low_precision::Encoding& encoding,
                          std::vector<std::vector<T>>& sent, std::vector<std::vector<T>>& x) {
  for (int lane = 0; lane < topology.lanes; ++lane) {
    for (std::vector<T>& vector : sent)
      round_ref(encoding.strided(lane, topology.lanes), vector.data() + lane, topology.lanes);
    for (int i = 0; i < topology.workers; ++i) {
      const topology::MixingRow& row = topology.mixing(phase, lane).rows[i];
      double own = -1;
      const auto add = [&](int j, double weight) {
        for (int64_t e = lane; e < encoding.count(); e += topology.lanes)
          x[i][e] = std::fma(static_cast<T>(weight), sent[j][e], x[i][e]);
      };
      for (std::size_t k = 0; k < row.worker.size(); ++k) {
        if (row.worker[k] == i)
          own += row.weight[k];
        else
          add(row.worker[k], row.weight[k]);
      }
      add(i, own);
    }
  }
}

template <class T>
std::vector<std::vector<T>> encoded_gossip_ref(const topology::Topology& topology, int64_t phase,
                                               const low_precision::Encoding& encoding, std::vector<std::vector<T>> x) {
  std::vector<std::vector<T>> sent = x;
  round_and_add(topology, phase, encoding, sent, x);
  return x;
}

template <class T>
std::vector<std::vector<T>> group_gossip_ref(
    int group_size, const std::vector<std::vector<T>>& x,
    const std::function<std::vector<std::vector<T>>(const std::vector<std::vector<T>>&)>& gossip) {
  if (group_size == 1) return gossip(x);
  const auto weight = static_cast<T>(1.0 / group_size);
  std::vector<std::vector<T>> means(x.size() / group_size, std::vector<T>(x[0].size()));
  for (std::size_t i = 0; i < x.size(); ++i)
    for (std::size_t e = 0; e < x[i].size(); ++e) {
      T& mean = means[i / group_size][e];
      mean = i % group_size == 0 ? weight * x[i][e] : std::fma(weight, x[i][e], mean);
    }
  std::vector<std::vector<T>> mixed;
  for (const std::vector<T>& of_group : gossip(means)) mixed.insert(mixed.end(), group_size, of_group);
  return mixed;
}

DifferenceGossipReference::DifferenceGossipReference(const topology::Topology& topology,
                                                     const low_precision::Encoding& encoding,
                                                     std::vector<float> initial)
    : topology_(topology), encoding_(encoding), corrections_(topology.workers, std::vector<float>(encoding.count())) {
  initial.resize(encoding.rounded());
  estimates_.assign(topology.workers, initial);
}

auto DifferenceGossipReference::step(Vectors x) -> Vectors {
  Vectors sent = x;
  for (int i = 0; i < topology_.workers; ++i) {
    for (int64_t e = 0; e < encoding_.rounded(); ++e) sent[i][e] -= estimates_[i][e];
    for (int64_t e = encoding_.rounded(); e < encoding_.count(); ++e) corrections_[i][e] = 0;
  }
  round_and_add(topology_, /*phase=*/0, encoding_, sent, corrections_);
  for (int i = 0; i < topology_.workers; ++i) {
    for (int64_t e = 0; e < encoding_.rounded(); ++e) estimates_[i][e] += sent[i][e];
    for (int64_t e = 0; e < encoding_.count(); ++e) x[i][e] += corrections_[i][e];
  }
  return x;
}

template std::vector<std::vector<float>> group_gossip_ref(
    int, const std::vector<std::vector<float>>&,
    const std::function<std::vector<std::vector<float>>(const std::vector<std::vector<float>>&)>&);
template std::vector<std::vector<float>> encoded_gossip_ref(const topology::Topology&, int64_t,
                                                            const low_precision::Encoding&,
                                                            std::vector<std::vector<float>>);
template void gossip_ref(const topology::Topology&, int64_t, std::vector<std::vector<float>>,
                         std::vector<std::vector<float>>&, const std::function<bool(int, int, int)>&);
template void gossip_ref(const topology::Topology&, int64_t, std::vector<std::vector<double>>,
                         std::vector<std::vector<double>>&, const std::function<bool(int, int, int)>&);

}  // namespace skewbench::gossip
