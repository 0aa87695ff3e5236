// The weighted sum of several vectors in one pass. A worker uses it to average its neighbours' parameters.
//
// The order of operations is part of the contract, so that every device and every rank count gives the same bits:
//   acc = w_0 * x_0[i];  acc = fma(w_k, x_k[i], acc) for k = 1, 2, ... in the given order;  out[i] = acc
// All arithmetic is in T, which is float or double. The reference uses no wider accumulator, so it is bit-identical too.
#pragma once

#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "kernels/device/memory.h"
#include "kernels/device/versions.h"

namespace skewbench::mix {

/// One vector of the sum: element i is data[i * stride]. A stride other than 1 reads an interleaved message in place.
template <class T>
struct Input {
  const T* data;
  int64_t stride;  ///< elements, >= 1
  T weight;
};

/// Throws if there is no input, the count is negative or a stride is below 1.
template <class T>
void check(std::span<const Input<T>> inputs, int64_t count, int64_t out_stride);

/// out[i * out_stride] = sum over inputs of weight * data[i * stride], for i in [0, count). Elements between the strides are untouched.
template <class T>
struct Mix {
  std::span<const Input<T>> inputs;  ///< always in host memory: CUDA versions pass the list as kernel parameters
  int64_t count;
  T* out;  ///< may alias an input (same data and stride); any other overlap is undefined
  int64_t out_stride;
  int64_t bytes_read() const { return static_cast<int64_t>(inputs.size() * sizeof(T)) * count; }
  int64_t bytes_written() const { return static_cast<int64_t>(sizeof(T)) * count; }
};
template <class T>
void run_ref(const Mix<T>&);
template <class T>
void run_host(const Mix<T>&);

/// One of several sums of equal length.
template <class T>
struct Sum {
  std::span<const Input<T>> inputs;
  T* out;  ///< may be an input of this sum, not of any other
};

/// Computes several sums in cache-sized blocks, so an input that they share is read from memory once.
template <class T>
void mix_host(std::span<const Sum<T>> sums, int64_t count, int64_t out_stride);

/// Runs Mix on vectors in `memory`. Does nothing if count is 0.
template <class T>
void mix(Memory memory, std::span<const Input<T>> inputs, int64_t count, T* out, int64_t out_stride);

/// Collects sums of equal length for mix_host(), because neighbours share inputs. On a device each sum is launched immediately.
template <class T>
class Sums {
 public:
  Sums(Memory memory, int64_t count, int64_t out_stride) : memory_(memory), count_(count), out_stride_(out_stride) {}

  /// `out` may be one of these inputs, not one of another sum. It is written by form() at the latest.
  void add(std::span<const Input<T>> inputs, T* out) {
    if (memory_.on_device()) return mix<T>(memory_, inputs, count_, out, out_stride_);
    inputs_.insert(inputs_.end(), inputs.begin(), inputs.end());
    sums_.push_back({inputs, out});  // form() points the span into inputs_, which may still reallocate
    if (inputs_.size() > kMostInputs) form();
  }
  void form() {
    const Input<T>* first = inputs_.data();
    for (Sum<T>& sum : sums_) sum.inputs = {std::exchange(first, first + sum.inputs.size()), sum.inputs.size()};
    if (!sums_.empty()) mix_host<T>(sums_, count_, out_stride_);
    sums_.clear();
    inputs_.clear();
  }

 private:
  static constexpr std::size_t kMostInputs = 1 << 16;  // caps the list at 1.5 MiB; a complete graph of 10,000 workers has 10^8 inputs

  Memory memory_;
  int64_t count_, out_stride_;
  std::vector<Input<T>> inputs_;
  std::vector<Sum<T>> sums_;
};

/// Longer lists take several launches, with acc kept in scratch memory as T, so the bits equal those of a single pass. 64 covers every
/// neighbourhood except in a complete graph.
inline constexpr int64_t kInputsPerLaunch = 64;

template <class T>
device::Versions<Mix<T>> mix_versions();
template <class T>
auto versions_of(const Mix<T>&) {
  return mix_versions<T>();
}

SKEWBENCH_LAUNCHERS(launch, Mix<float>);
SKEWBENCH_LAUNCHERS(launch, Mix<double>);

}  // namespace skewbench::mix
