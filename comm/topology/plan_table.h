// Prints the cost model's predictions (plan.h) for every topology.
#pragma once

#include <string>

namespace skewbench::topology {

/// Command-line values. Quantities include their units.
struct PlanOptions {
  int workers = 0;
  std::string latency, bandwidth, model, weights = "metropolis";
  double accuracy = 0.01;
  std::string network{};       ///< replaces latency and bandwidth
  std::string compute = "0s";  ///< compute time per step
  std::string route = "hub";   ///< route of the last row: "hub" or "hub:WORKER"
};

/// Prints a line for each family that exists at this size. The optional `name` supplies the argument of one family.
void print_plans(const std::string& name, const PlanOptions& options);

/// Returns the seconds that print_plans() predicts for a step on the topology `name`.
double predicted_step(const std::string& name, const PlanOptions& options);

}  // namespace skewbench::topology
