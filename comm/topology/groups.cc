// The rounds of gossip between groups, as a topology on the workers.
#include "base/error.h"
#include "comm/topology/families.h"
#include "comm/topology/topology.h"

namespace skewbench::topology {
namespace {

MixingMatrix identity_matrix(int workers) {
  MixingMatrix matrix;
  for (int i = 0; i < workers; ++i) matrix.rows.push_back({{i}, {1.0}});
  return matrix;
}

/// Each leader takes the mean of its group.
MixingMatrix mean_at_leaders(int workers, int group_size) {
  MixingMatrix matrix = identity_matrix(workers);
  for (int leader = 0; leader < workers; leader += group_size) {
    MixingRow& row = matrix.rows[leader];
    for (int member = leader + 1; member < leader + group_size; ++member) row.worker.push_back(member);
    row.weight.assign(row.worker.size(), 1.0 / group_size);
  }
  return matrix;
}

MixingMatrix mixing_of_leaders(const MixingMatrix& of_groups, int group_size) {
  MixingMatrix matrix = identity_matrix(static_cast<int>(of_groups.rows.size()) * group_size);
  for (std::size_t group = 0; group < of_groups.rows.size(); ++group) {
    MixingRow& row = matrix.rows[group * group_size];
    row = of_groups.rows[group];
    for (int& sender : row.worker) sender *= group_size;
  }
  return matrix;
}

MixingMatrix copy_from_leaders(int workers, int group_size) {
  MixingMatrix matrix;
  for (int i = 0; i < workers; ++i) matrix.rows.push_back({{i - i % group_size}, {1.0}});
  return matrix;
}

}  // namespace

Topology make_grouped_topology(const std::string& name, int workers, int64_t group_size, const std::string& weights) {
  if (group_size == 1) return make_topology(name, workers, weights);
  REQUIRE(workers >= 1 && workers <= kMaxWorkers, "a topology has 1 to {} workers, not {}", kMaxWorkers, workers);
  REQUIRE(group_size > 0 && workers % group_size == 0, "group={} does not divide the {} workers", group_size, workers);
  Topology topology;
  topology.name = name;
  topology.workers = workers;
  topology.group_size = static_cast<int>(group_size);
  topology.weight_rule = weights;
  const int groups = workers / topology.group_size;
  try {
    topology.of_groups = std::make_shared<Topology>(make_topology(name, groups, weights));
    topology.of_groups->mixing(0);
  } catch (const Error& error) {
    fail("with group={}, the topology links the {} groups of the {} workers: {}", group_size, groups, workers,
         error.what());
  }
  const Topology& linked = *topology.of_groups;
  topology.lanes = linked.lanes;
  topology.period = linked.period * topology.stages();
  topology.description = linked.description;
  const auto add = [&](MixingMatrix matrix) {
    topology.graphs.push_back(graph_of(matrix));
    topology.weights.push_back(std::move(matrix));
  };
  for (int phase = 0; phase < linked.period; ++phase) {
    for (int lane = 0; lane < linked.lanes; ++lane) add(mean_at_leaders(workers, topology.group_size));
    for (int lane = 0; lane < linked.lanes; ++lane)
      add(mixing_of_leaders(linked.mixing(phase, lane), topology.group_size));
    for (int lane = 0; lane < linked.lanes; ++lane) add(copy_from_leaders(workers, topology.group_size));
  }
  return topology;
}

}  // namespace skewbench::topology
