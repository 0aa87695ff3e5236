// A variant's memory: one or more copies of the arrays, on the host or on the device.
#pragma once

#include <string>
#include <vector>

#include "bench/kernels/benchmark.h"
#include "kernels/base/aligned.h"

namespace skewbench::bench_kernels {

inline constexpr int64_t kArrayAlignment = 256;  ///< the same as cudaMalloc

class Arena {
 public:
  /// Allocates and initialises `copies` sets of the arrays. benchmark.fill() must have run. Throws if memory runs out.
  Arena(const Benchmark& bench, const Variant& variant, int copies, device::Stream stream);

  int copies() const { return static_cast<int>(sets_.size()); }
  const Addresses& addresses(int copy) const { return sets_[static_cast<std::size_t>(copy)]; }

  /// Fills the first copy's outputs with NaN and restores its in-place arrays.
  void reset();
  /// Returns "" if the first copy matches the reference and its inputs are untouched.
  /// Otherwise describes the difference.
  std::string check() const;

 private:
  std::byte* allocate(int64_t bytes);
  using DeviceCopy = void (*)(void* to, const void* from, int64_t bytes, device::Stream);
  void move(void* to, const void* from, int64_t bytes, DeviceCopy on_device) const;
  std::vector<std::byte> get(const void* from, int64_t bytes) const;

  const Benchmark& bench_;
  const Variant& variant_;
  device::Stream stream_;
  AlignedVector<std::byte> on_host_;  // either this or on_device_ holds all copies
  device::Array<std::byte> on_device_;
  std::vector<Addresses> sets_;
};

/// Returns the number of copies, at least 2, that exceed twice the cache size.
int cold_copies(const Benchmark& bench, int64_t cache_bytes);

/// Returns "" if `got` matches array.want, and otherwise describes the difference. NaN never matches.
std::string compare_array(const Array& array, const std::vector<std::byte>& got, double tolerance);

/// Returns "" if a variant's outputs match the reference and its inputs are untouched, or else the first difference.
using ReadArray = std::function<std::vector<std::byte>(int array, int64_t bytes)>;
std::string compare_arrays(const Benchmark& bench, const Variant& variant, const ReadArray& read);

}  // namespace skewbench::bench_kernels
