// Vectors for the tests of the schemes: the same for every placement, different for every worker and step.
#pragma once

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/compare.h"
#include "base/random.h"
#include "comm/exchange/placement.h"
#include "kernels/device/memory.h"
#include "kernels/device/state.h"

namespace skewbench {

template <class T>
std::vector<T> random_vector(int worker, int64_t step, int64_t count) {
  Random random(17, static_cast<uint32_t>(worker), static_cast<uint32_t>(step), Purpose::probe);
  std::vector<T> values;
  for (int64_t e = 0; e < count; ++e) values.push_back(static_cast<T>(random.normal()));
  return values;
}

/// Returns one vector per worker.
template <class T>
std::vector<std::vector<T>> random_vectors(int workers, int64_t step, int64_t count) {
  std::vector<std::vector<T>> all;
  for (int i = 0; i < workers; ++i) all.push_back(random_vector<T>(i, step, count));
  return all;
}

/// Adapts one vector per worker to exchange::VectorOf.
template <class Vectors>
auto by_worker(Vectors& vectors) {
  return [&vectors](int i) { return vectors[static_cast<std::size_t>(i)].data(); };
}

/// Compares the local workers' vectors with the reference, bit for bit.
template <class T>
void expect_local_bits(const exchange::Placement& placement, const std::vector<std::vector<T>>& got,
                       const std::vector<std::vector<T>>& want, const std::string& what) {
  for (int i = placement.first(); i < placement.last(); ++i) {
    const Comparison same = compare_bits(std::span<const T>(got[i]), std::span<const T>(want[i]));
    ASSERT_TRUE(same.ok) << what << " worker " << i << ": " << same.summary;
  }
}

/// The vectors of this rank's workers on a device.
class DeviceVectors {
 public:
  DeviceVectors(Memory memory, const exchange::Placement& placement, int64_t count)
      : memory_(memory), placement_(placement), count_(count) {
    for (int i = 0; i < placement.local(); ++i) vectors_.emplace_back(memory, count);
  }
  float* of(int worker) { return vectors_[static_cast<std::size_t>(worker - placement_.first())].data(); }
  void set(int worker, const std::vector<float>& values) { memory_.upload(of(worker), values.data(), 4 * count_); }
  void expect(const std::vector<std::vector<float>>& want, const std::string& what) {
    std::vector got(want.size(), std::vector<float>(static_cast<std::size_t>(count_)));
    for (int i = placement_.first(); i < placement_.last(); ++i) memory_.download(got[i].data(), of(i), 4 * count_);
    expect_local_bits(placement_, got, want, what);
  }

 private:
  Memory memory_;
  exchange::Placement placement_;
  int64_t count_;
  std::vector<Buffer<float>> vectors_;
};

}  // namespace skewbench
