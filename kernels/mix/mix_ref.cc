#include <cmath>

#include "base/error.h"
#include "kernels/mix/mix.h"

namespace skewbench::mix {

template <class T>
void check(std::span<const Input<T>> inputs, int64_t count, int64_t out_stride) {
  REQUIRE(!inputs.empty(), "mix needs at least one input");
  REQUIRE(count >= 0, "mix of {} elements: the count must not be negative", count);
  REQUIRE(out_stride >= 1, "mix with an output stride of {}: it must be at least 1", out_stride);
  for (const Input<T>& input : inputs)
    REQUIRE(input.stride >= 1, "mix with an input stride of {}: it must be at least 1", input.stride);
}

template <class T>
void run_ref(const Mix<T>& a) {
  const auto [inputs, count, out, out_stride] = a;
  check(inputs, count, out_stride);
  for (int64_t i = 0; i < count; ++i) {
    T sum = inputs[0].weight * inputs[0].data[i * inputs[0].stride];
    for (std::size_t k = 1; k < inputs.size(); ++k)
      sum = std::fma(inputs[k].weight, inputs[k].data[i * inputs[k].stride], sum);
    out[i * out_stride] = sum;
  }
}

template void check(std::span<const Input<float>>, int64_t, int64_t);
template void check(std::span<const Input<double>>, int64_t, int64_t);
SKEWBENCH_INSTANTIATE_REFERENCE(Mix);

}  // namespace skewbench::mix
