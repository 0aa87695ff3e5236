// N adjacent floats that a thread loads, computes and stores together. N is 1 or 4.
// A pack of 4 uses 16-byte accesses and must be 16-byte aligned. For .cu files.
#pragma once

namespace skewbench::device {

template <int N>
struct Pack {
  float values[N];
};

template <int N>
__device__ inline Pack<N> load(const float* from) {
  static_assert(N == 1 || N == 4, "one float, or one 16-byte access");
  if constexpr (N == 4) {
    const float4 value = *reinterpret_cast<const float4*>(from);
    return {value.x, value.y, value.z, value.w};
  } else {
    return {*from};
  }
}

/// Stores to global memory. Uses assembly because nvcc splits a float4 store when it cannot prove that `to` is aligned.
template <int N>
__device__ inline void store(float* to, const Pack<N>& value) {
  if constexpr (N == 4)
    asm volatile("st.global.v4.f32 [%0], {%1, %2, %3, %4};" ::"l"(__cvta_generic_to_global(to)), "f"(value.values[0]),
                 "f"(value.values[1]), "f"(value.values[2]), "f"(value.values[3])
                 : "memory");
  else
    *to = value.values[0];
}

/// Applies `compute` elementwise to the packs.
template <int N, class Compute, class... Packs>
__device__ inline Pack<N> map_elements(Compute compute, const Pack<N>& first, const Packs&... others) {
  Pack<N> result;
#pragma unroll
  for (int i = 0; i < N; ++i) result.values[i] = compute(first.values[i], others.values[i]...);
  return result;
}

}  // namespace skewbench::device
