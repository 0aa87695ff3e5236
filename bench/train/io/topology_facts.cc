#include "bench/train/io/topology_facts.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <optional>
#include <set>

namespace skewbench::train {
namespace {

/// Returns the diameter of the union of all graphs in a period.
std::optional<int> diameter_of_period(const topology::Topology& topology, int lane) {
  if (topology.period == 1) return topology.graph(0, lane).diameter();
  std::set<topology::Edge> edges;
  for (int phase = 0; phase < topology.period; ++phase) {
    const auto& more = topology.graph(phase, lane).edges();
    edges.insert(more.begin(), more.end());
  }
  return topology::Graph(topology.workers, {edges.begin(), edges.end()}).diameter();
}

}  // namespace

TextPairs describe_topology(const topology::Topology& whole) {
  const topology::Topology& topology = whole.named();
  const auto format = [](const auto& value) { return fmt::format("{}", value); };
  const auto resolved = [](double value) { return std::isnan(value) ? "not resolved" : fmt::format("{:.6g}", value); };
  int diameter = 0, degree = 0;
  bool has_diameter = true, is_connected = true;
  for (int lane = 0; lane < topology.lanes; ++lane) {
    const std::optional<int> hops = diameter_of_period(topology, lane);
    diameter = std::max(diameter, hops.value_or(0));
    has_diameter &= hops.has_value();
    is_connected &= hops != -1;
  }
  for (const topology::Graph& graph : topology.graphs) degree = std::max(degree, graph.max_degree());
  std::string gap = "no weights", smallest = gap;
  if (topology.has_weights()) {
    const topology::Spectrum spectrum = topology::spectrum(topology);
    gap = resolved(spectrum.gap());
    smallest = spectrum.is_symmetric ? resolved(spectrum.smallest) : "none";
  }
  TextPairs facts = {{"name", whole.name},
                     {"workers", format(whole.workers)},
                     {"period", format(topology.period)},
                     {"lanes", format(topology.lanes)},
                     {"diameter", !is_connected  ? "none"
                                  : has_diameter ? format(diameter)
                                                 : "not resolved"},
                     {"max_degree", format(degree)},
                     {"spectral_gap", gap},
                     {"smallest_eigenvalue", smallest}};
  if (whole.group_size > 1) facts.emplace_back("group_size", format(whole.group_size));
  return facts;
}

std::vector<std::array<int32_t, 4>> edges_to_store(const topology::Topology& whole) {
  const topology::Topology& topology = whole.named();
  std::vector<std::array<int32_t, 4>> rows;
  if (topology.name == "complete") return rows;
  for (int phase = 0; phase < topology.period; ++phase)
    for (int lane = 0; lane < topology.lanes; ++lane)
      for (const topology::Edge& edge : topology.graph(phase, lane).edges())
        rows.push_back({phase, lane, edge.from, edge.to});
  return rows;
}

}  // namespace skewbench::train
