// The weighted sum of several vectors in one pass. A worker uses it to average its neighbours' parameters.
//
// The order of operations is part of the contract, so that results are bit-identical on any device and rank count:
//   acc = w_0 * x_0[i];  acc = fma(w_k, x_k[i], acc) for k = 1, 2, ... in the given order;  out[i] = acc
// All arithmetic is in T, which is float or double. The reference uses no wider accumulator,
// so it is bit-identical too.
#pragma once

#include <cstdint>
#include <span>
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

/// out[i * out_stride] = sum over inputs of weight * data[i * stride], for i in [0, count).
/// Elements between the strides are untouched.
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

/// One of several sums that are computed together.
template <class T>
struct Sum {
  Mix<T> mix;
  bool is_read_again = false;  ///< whether `out` is an input of later sums; its stride must then be 1
};

/// Computes several sums in cache-sized blocks, so an input that they share is read from memory once.
/// Elements that one sum writes must not be touched by another, except as `is_read_again` allows. If two consecutive
/// sums fill the even and the odd elements of a vector, it is written in one pass. Throws like check().
/// Large outputs bypass the caches. If a caller cuts long vectors into `tiles` equal calls, they count together.
template <class T>
void mix_host(std::span<const Sum<T>> sums, int64_t tiles = 1);

/// Runs Mix on vectors in `memory`. Does nothing if count is 0.
template <class T>
void mix(Memory memory, std::span<const Input<T>> inputs, int64_t count, T* out, int64_t out_stride);

/// Collects sums for mix_host(), because neighbours share inputs. On a device each sum is launched immediately.
template <class T>
class Sums {
 public:
  explicit Sums(Memory memory) : memory_(memory) {}

  /// Copies the list of inputs. The output is written by flush() at the latest. mix_host() says which sums may overlap.
  void add(const Mix<T>& sum, bool is_read_again = false) {
    if (memory_.on_device()) return mix<T>(memory_, sum.inputs, sum.count, sum.out, sum.out_stride);
    inputs_.insert(inputs_.end(), sum.inputs.begin(), sum.inputs.end());
    sums_.push_back({sum, is_read_again});  // flush() points the span into inputs_, which may still reallocate
    if (inputs_.size() > kMaxInputs) flush();
  }
  void flush(int64_t tiles = 1) {
    const Input<T>* first = inputs_.data();
    for (Sum<T>& sum : sums_) {
      sum.mix.inputs = {first, sum.mix.inputs.size()};
      first += sum.mix.inputs.size();
    }
    if (!sums_.empty()) mix_host<T>(sums_, tiles);
    sums_.clear();
    inputs_.clear();
  }

 private:
  // Caps the list at 1.5 MiB; a complete graph of 10,000 workers has 10^8 inputs.
  static constexpr std::size_t kMaxInputs = 1 << 16;

  Memory memory_;
  std::vector<Input<T>> inputs_;
  std::vector<Sum<T>> sums_;
};

/// Longer lists take several launches, with acc kept in scratch memory as T, and are bit-identical to a single pass.
/// 64 covers every neighbourhood except in a complete graph.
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
