#include "comm/topology/plan.h"

#include <algorithm>
#include <cmath>
#include <limits>

#include "comm/topology/timing.h"

namespace skewbench::topology {

namespace {

/// Returns the graphs, indexed [phase * lanes + lane], if all are circulant.
std::optional<std::vector<Circulant>> as_circulants(const CompactTopology& topology) {
  std::vector<Circulant> graphs;
  for (const auto& graph : topology.graphs) {
    if (!std::holds_alternative<Circulant>(graph)) return {};
    graphs.push_back(std::get<Circulant>(graph));
  }
  return graphs;
}

/// Returns the vectors that each worker sends, or receives, in a phase. A single entry stands for all workers.
std::vector<double> vectors_in_phase(const CompactTopology& topology, size_t phase, bool are_sent) {
  const auto lanes = static_cast<size_t>(topology.lanes);
  std::vector<double> vectors(1);
  for (const auto& lane : std::span(topology.graphs).subspan(phase * lanes, lanes)) {
    if (const Circulant* circulant = std::get_if<Circulant>(&lane)) {
      vectors[0] += static_cast<double>(circulant->receivers.size()) / topology.lanes;
      continue;
    }
    const Graph& graph = std::get<Graph>(lane);
    vectors.resize(static_cast<size_t>(graph.workers()));
    for (int i = 0; i < graph.workers(); ++i)
      vectors[static_cast<size_t>(i)] +=
          static_cast<double>((are_sent ? graph.out(i) : graph.in(i)).size()) / topology.lanes;
  }
  return vectors;
}

size_t phase_count(const CompactTopology& topology) {
  return topology.graphs.size() / static_cast<size_t>(topology.lanes);
}

}  // namespace

std::vector<double> bytes_sent(const CompactTopology& topology, double vector_bytes) {
  std::vector<double> bytes;
  for (size_t phase = 0; phase < phase_count(topology); ++phase) {
    const std::vector<double> vectors = vectors_in_phase(topology, phase, /*are_sent=*/true);
    bytes.resize(vectors.size());
    for (size_t i = 0; i < vectors.size(); ++i)
      bytes[i] += vectors[i] * vector_bytes / static_cast<double>(phase_count(topology));
  }
  return bytes;
}

double exchange_seconds(const CompactTopology& topology, double vector_bytes, Link link) {
  double seconds = 0;
  for (size_t phase = 0; phase < phase_count(topology); ++phase) {
    const double sent = std::ranges::max(vectors_in_phase(topology, phase, /*are_sent=*/true));
    const double received = std::ranges::max(vectors_in_phase(topology, phase, /*are_sent=*/false));
    if (sent > 0)
      seconds += message_seconds(Network(link), 0, 1, /*bytes=*/0, sent * vector_bytes, received * vector_bytes);
  }
  return seconds / static_cast<double>(phase_count(topology));
}

std::optional<int> tree_diameter(const CompactTopology& topology) {
  int longest = 0;
  for (const auto& graph : topology.graphs) {
    const Graph* tree = std::get_if<Graph>(&graph);
    if (tree == nullptr || !tree->is_tree()) return {};
    longest = std::max(longest, *tree->diameter());
  }
  return longest;
}

Spectrum spectrum(const CompactTopology& topology, const std::string& weights) {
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
