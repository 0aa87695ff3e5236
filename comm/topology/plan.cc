#include "comm/topology/plan.h"

#include <algorithm>
#include <cmath>
#include <limits>

namespace skewbench::topology {

namespace {

/// Returns the graphs, indexed [phase * lanes + lane], if all are circulant.
std::optional<std::vector<Circulant>> as_circulants(const Outline& topology) {
  std::vector<Circulant> graphs;
  for (const auto& graph : topology.graphs) {
    if (!std::holds_alternative<Circulant>(graph)) return {};
    graphs.push_back(std::get<Circulant>(graph));
  }
  return graphs;
}

}  // namespace

std::vector<Traffic> traffic(const Outline& topology, double vector_bytes) {
  if (const auto graphs = as_circulants(topology)) {
    double messages = 0;
    for (const Circulant& graph : *graphs) messages += static_cast<double>(graph.receivers.size()) / static_cast<double>(graphs->size());
    return {{messages, messages * vector_bytes}};
  }
  std::vector<Traffic> sent(static_cast<size_t>(std::get<Graph>(topology.graphs[0]).workers()));
  std::vector<int> receivers;
  const size_t lanes = static_cast<size_t>(topology.lanes), period = topology.graphs.size() / lanes;
  for (size_t worker = 0; worker < sent.size(); ++worker)
    for (size_t phase = 0; phase < period; ++phase) {
      receivers.clear();
      for (const auto& graph : std::span(topology.graphs).subspan(phase * lanes, lanes)) {
        const auto more = std::get<Graph>(graph).out(static_cast<int>(worker));
        receivers.insert(receivers.end(), more.begin(), more.end());
      }
      sent[worker].bytes += static_cast<double>(receivers.size()) * vector_bytes / static_cast<double>(lanes * period);
      std::ranges::sort(receivers);
      const auto distinct = std::unique(receivers.begin(), receivers.end()) - receivers.begin();
      sent[worker].messages += static_cast<double>(distinct) / static_cast<double>(period);
    }
  return sent;
}

Traffic ring_all_reduce(int workers, double vector_bytes) {
  const double others = workers - 1;
  return {2 * others, 2 * others / workers * vector_bytes};
}

Traffic shortest_all_reduce(int workers, double vector_bytes) {
  return {2 * std::ceil(std::log2(workers)), ring_all_reduce(workers, vector_bytes).bytes};
}

std::optional<int> tree_diameter(const Outline& topology) {
  int longest = 0;
  for (const auto& graph : topology.graphs) {
    const Graph* tree = std::get_if<Graph>(&graph);
    if (tree == nullptr || !tree->is_tree()) return {};
    longest = std::max(longest, *tree->diameter());
  }
  return longest;
}

Spectrum spectrum(const Outline& topology, const std::string& weights) {
  if (const auto graphs = as_circulants(topology)) return spectrum(*graphs, weights);
  if (!topology.own_weights.empty()) return spectrum(topology.own_weights);
  const Graph& graph = std::get<Graph>(topology.graphs[0]);
  constexpr double kNan = std::numeric_limits<double>::quiet_NaN();
  return why_no_weights(graph).empty() ? spectrum(mixing_matrix(graph, weights)) : Spectrum{false, kNan, kNan};
}

double gossip_steps(const Spectrum& period_spectrum, int period, double accuracy) {
  const auto& [is_symmetric, second, smallest, multiplications, residual] = period_spectrum;
  if (std::isnan(second) || (is_symmetric && std::isnan(smallest))) return second + smallest;
  const double rate = is_symmetric ? std::max(second, -smallest) : second;
  if (rate > 1 - 1e-15) return std::numeric_limits<double>::infinity();  // 1, to rounding
  return period * std::max(1.0, std::ceil(std::log(accuracy) / std::log(rate)));
}

}  // namespace skewbench::topology
