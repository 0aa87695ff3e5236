// Names the cases of formula_problem.h, and compares their results. Included by tests only.
#pragma once

#include <gtest/gtest.h>

#include <cmath>

#include "bench/train/testing/formula_problem.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::formula_cases {

using formulas::kDimension, formulas::kFirstStatistic, formulas::kStepsPerEpoch, formulas::Matrix, formulas::Problem,
    formulas::Vector;

inline void expect_equal(const Matrix& got, const Matrix& want) {
  double largest = 0;
  for (const Vector& row : want)
    for (const double value : row) largest = std::max(largest, std::fabs(value));
  for (std::size_t i = 0; i < got.size(); ++i) {
    if (got[i].empty()) continue;
    const Comparison same = compare(std::span(got[i]), std::span(want[i]), 1e-12 * largest, 0);
    EXPECT_TRUE(same.ok) << "worker " << i << ": " << same.summary;
  }
}

inline std::string case_of(const AlgorithmEntry& entry, const std::string& algorithm, int workers,
                           const std::string& options) {
  return fmt::format("train:quadratics/quadratics/none/{}/n{}/iid/{}/seed1/weight-decay={}", entry.default_topology,
                     workers, algorithm, options);
}

// Batch sizes may depend on the clock, and the formulas model only the time spent waiting for streams.
inline constexpr const char* kStreams = "/lr=0.002/stream=uniform:8:40/sample-time=0/latency=0/bandwidth=1e15";

}  // namespace skewbench::train::formula_cases
