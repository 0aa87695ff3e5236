// Helpers for the tests of this folder.
#pragma once

#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "comm/topology/topology.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::topology {

#define EXPECT_REJECTED(action, part)                                                                \
  do {                                                                                               \
    const std::string error_message = refusal([&] { action; });                                      \
    EXPECT_NE(error_message.find(part), std::string::npos) << error_message << "\nlacks " << (part); \
  } while (0)

/// The first graph of that topology.
inline Graph graph_of(const std::string& name, int workers) { return make_topology(name, workers).graph(0); }

/// Names of connected topologies that exist for that many workers.
inline std::vector<std::string> names_for(int workers) {
  std::vector<std::string> names = {
      "ring", "chain", "star", "complete", "binary_tree", "double_binary_trees", "exponential", "exponential_one_peer"};
  const std::set<int> tori = {9, 12, 15, 16, 18, 20, 21, 24, 25, 27, 28, 30, 32, 33, 35, 36, 39, 40};
  if (tori.contains(workers)) names.push_back("torus");
  if (workers >= 5) names.push_back("random_regular:4");
  if (workers == 32) names.insert(names.end(), {"social_network", "social_network_tree", "social_network_tree:31"});
  return names;
}

}  // namespace skewbench::topology
