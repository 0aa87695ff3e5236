// Computes the mixing weights W of a topology. Each rule in kRules derives an edge's weight from the larger degree of
// its two workers, so W is symmetric if the graph is. A worker's self-weight makes its row sum to 1.
#include <algorithm>
#include <cmath>

#include "base/error.h"
#include "comm/topology/families.h"

namespace skewbench::topology {

namespace {

struct Rule {
  const char* name;
  const char* argument;  ///< as shown by --list
  const char* description;
  double (*weight)(double degree, double argument);  ///< an edge's weight; `degree` is at least 1
};

const Rule kRules[] = {
    {"metropolis", "", "1 / (1 + the larger degree of the two workers)",
     [](double degree, double) { return 1 / (degree + 1); }},
    {"lazy", "", "(W + I) / 2 of metropolis: no negative eigenvalues",
     [](double degree, double) { return 0.5 / (degree + 1); }},
    {"max_degree", "", "1 / the larger degree; no consensus on an even ring",
     [](double degree, double) { return 1 / degree; }},
    {"edge", ":W", "W on every edge", [](double, double argument) { return argument; }},
};

struct ParsedRule {
  const Rule* rule;
  double argument;
};

ParsedRule parse_weights(const std::string& weights) {
  const NameWithArgument typed = split_argument(weights);
  std::vector<std::string> known;
  for (const Rule& rule : kRules) {
    known.emplace_back(rule.name);
    if (typed.name != rule.name) continue;
    const bool wants_number = rule.argument[0] != 0;
    REQUIRE(typed.has_argument == wants_number, "mixing weights '{}' are written {}{}", weights, rule.name,
            rule.argument);
    const double argument = wants_number ? parse_number(typed.argument, "the weight of an edge") : 0;
    REQUIRE(!wants_number || argument > 0, "the weight of an edge must be positive, not {}", argument);
    return {&rule, argument};
  }
  fail_unknown("mixing weights", typed.name, known);
}

/// Computes row i of W. sender_degree(j) returns the degree of sender j.
template <class SenderDegree>
MixingRow compute_row(int i, std::span<const int> senders, SenderDegree sender_degree, const ParsedRule& rule) {
  MixingRow row;
  row.worker.reserve(senders.size() + 1);
  row.weight.reserve(senders.size() + 1);
  row.worker.assign(senders.begin(), senders.end());
  double neighbour_sum = 0;
  for (const int j : senders) {
    row.weight.push_back(
        rule.rule->weight(static_cast<double>(std::max(senders.size(), sender_degree(j))), rule.argument));
    neighbour_sum += row.weight.back();
  }
  const double rounding = 1e-12 + 1e-15 * static_cast<double>(senders.size());  // d times 1/d is only approximately 1
  const double self_weight = std::fabs(1 - neighbour_sum) < rounding ? 0 : 1 - neighbour_sum;
  REQUIRE(self_weight >= 0,
          "with {} on every edge worker {} would keep {:.4g} of its own vector: it has {} neighbours, so at most "
          "{:.4g} is possible",
          rule.argument, i, self_weight, senders.size(), 1 / static_cast<double>(senders.size()));
  const auto place = std::lower_bound(row.worker.begin(), row.worker.end(), i) - row.worker.begin();
  row.worker.insert(row.worker.begin() + place, i);
  row.weight.insert(row.weight.begin() + place, self_weight);
  return row;
}

}  // namespace

std::vector<Named> list_weights() {
  std::vector<Named> list;
  for (const Rule& rule : kRules) list.push_back({std::string(rule.name) + rule.argument, rule.description});
  return list;
}

std::string why_no_weights(const Graph& graph) {
  if (graph.is_symmetric()) return "";
  const size_t degree = graph.out(0).size();
  for (int worker = 0; worker < graph.workers(); ++worker) {
    const size_t in = graph.in(worker).size(), out = graph.out(worker).size();
    if (in != degree || out != degree)
      return fmt::format(
          "a directed graph has doubly stochastic weights only if all workers have as many senders and receivers "
          "as worker 0, which sends to {}, but worker {} has {} senders and {} receivers",
          degree, worker, in, out);
  }
  return "";
}

MixingMatrix mixing_matrix(const Graph& graph, const std::string& weights) {
  const ParsedRule rule = parse_weights(weights);
  const std::string error = why_no_weights(graph);
  REQUIRE(error.empty(), "{}", error);
  MixingMatrix matrix;
  for (int i = 0; i < graph.workers(); ++i)
    matrix.rows.push_back(compute_row(i, graph.in(i), [&](int j) { return graph.in(j).size(); }, rule));
  return matrix;
}

MixingRow mixing_row(const Circulant& graph, const std::string& weights) {
  return compute_row(0, graph.senders(), [&](int) { return graph.receivers.size(); }, parse_weights(weights));
}

std::vector<MixingMatrix> push_weights(const Topology& topology) {
  std::vector<MixingMatrix> matrices;
  for (const Graph& graph : topology.graphs) {
    MixingMatrix& matrix = matrices.emplace_back();
    for (int i = 0; i < graph.workers(); ++i) {
      MixingRow& row = matrix.rows.emplace_back();
      row.worker.reserve(graph.in(i).size() + 1);
      row.weight.reserve(graph.in(i).size() + 1);
      row.worker.assign(graph.in(i).begin(), graph.in(i).end());
      row.worker.insert(std::ranges::lower_bound(row.worker, i), i);
      for (const int j : row.worker) row.weight.push_back(1 / (1 + static_cast<double>(graph.out(j).size())));
    }
  }
  return matrices;
}

bool Topology::has_weights() const {
  return !weights.empty() ||
         std::ranges::all_of(graphs, [](const Graph& each) { return why_no_weights(each).empty(); });
}

const MixingMatrix& Topology::mixing(int64_t step, int lane) const {
  if (weights.empty()) {
    for (const Graph& each : graphs)
      REQUIRE(why_no_weights(each).empty(), "{}: {}; push-sum (--algorithm sgp) needs no such weights", name,
              why_no_weights(each));
    for (const Graph& each : graphs) weights.push_back(mixing_matrix(each, weight_rule));
  }
  return weights.at(static_cast<size_t>(step % period * lanes + lane));
}

}  // namespace skewbench::topology
