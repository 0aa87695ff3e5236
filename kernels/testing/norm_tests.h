// Helpers for the group_norm, batch_norm and evo_norm tests: float/double conversion and device arrays.
#pragma once

#include <algorithm>
#include <deque>

#include "kernels/testing/device_arrays.h"

namespace skewbench::norm_tests {

using namespace test_arrays;
using Floats = AlignedVector<float>;
using Doubles = AlignedVector<double>;

inline constexpr double kEpsilon = std::numeric_limits<float>::epsilon();

inline Doubles to_double(const Floats& values) { return {values.begin(), values.end()}; }
inline Floats to_float(const Doubles& values) { return {values.begin(), values.end()}; }

/// Whether an output still contains only poison.
inline bool is_untouched(std::span<const float> output) {
  return std::all_of(output.begin(), output.end(), [](float value) { return std::isnan(value); });
}

/// Reuses an input as the output of an in-place call.
inline float* over(const float* input) { return const_cast<float*>(input); }

/// Owns the device arrays of a call. They are created inline in the argument list and looked up by address.
class OnDevice {
 public:
  const float* in(std::span<const float> values) { return arrays_.emplace_back(values).data(); }
  float* out(int64_t size) { return arrays_.emplace_back(size).data(); }
  /// An input without guards, so that out-of-bounds reads are detected.
  const float* exact(std::span<const float> values) { return exact_.emplace_back(values).data(); }

  std::vector<float> get(const float* data) const {
    return std::find_if(arrays_.begin(), arrays_.end(), [data](const auto& array) { return array.data() == data; })
        ->download();
  }
  bool intact() const {
    const auto is_intact = [](const auto& array) { return bool(array.intact()); };
    return std::all_of(arrays_.begin(), arrays_.end(), is_intact) &&
           std::all_of(exact_.begin(), exact_.end(), is_intact);
  }

 private:
  std::deque<test_arrays::DeviceArray<float>> arrays_;
  std::deque<test_arrays::ExactInput<float>> exact_;
};

}  // namespace skewbench::norm_tests
