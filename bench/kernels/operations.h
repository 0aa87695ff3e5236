// Builds the benchmarks of an operation from one description of its arguments.
#pragma once

#include <map>

#include "bench/kernels/benchmark.h"
#include "bench/kernels/shapes.h"

namespace skewbench::bench_kernels {

/// Returns the benchmarks for one line of a shape file and a batch size, one per direction.
/// Throws for an unknown operation.
std::vector<Benchmark> make_benchmarks(const Shape& shape, int64_t n);

/// Relative tolerance of a float32 sum of `length` products:
/// 32 times a random walk of `length` steps of half an epsilon.
double sum_tolerance(int64_t length);

inline constexpr double kRoundings = 16 * 1.2e-7;  ///< tolerance for a handful of roundings

/// Supplies the pointers of an argument struct.
/// Each call describes the next array and returns its address, or null if it is empty.
/// Counts are in elements. Float inputs start as standard normals, bytes as an image, and other types as zeros.
class Arrays {
 public:
  explicit Arrays(const Addresses& addresses) : addresses_(addresses) {}

  template <class T = float>
  T* in(const char* name, int64_t count) {
    return next<T>({.name = name,
                    .content = std::is_same_v<T, float> ? Array::normals
                               : sizeof(T) == 1         ? Array::image
                                                        : Array::zeros},
                   count);
  }
  float* out(const char* name, int64_t count, double tolerance) {
    return next<float>({.name = name, .is_written = true, .tolerance = tolerance}, count);
  }
  float* in_out(const char* name, int64_t count, double tolerance) {
    return next<float>({.name = name, .is_written = true, .tolerance = tolerance, .content = Array::normals}, count);
  }
  template <class T = float>
  T* exact_out(const char* name, int64_t count) {
    return next<T>({.name = name, .is_written = true, .is_exact = true}, count);
  }
  template <class T = float>
  T* unchecked_out(const char* name, int64_t count) {
    return next<T>({.name = name, .is_written = true, .is_checked = false}, count);
  }

  std::vector<Array> described;

 private:
  template <class T>
  T* next(Array array, int64_t count) {
    array.bytes = count * int64_t{sizeof(T)};
    described.push_back(std::move(array));
    return count == 0 ? nullptr : addresses_.at<T>(static_cast<int>(described.size()) - 1);
  }
  const Addresses& addresses_;
};

/// Gives a `prepare` function write access to an input.
template <class T>
T* writable(const T* input) {
  return const_cast<T*>(input);
}

/// Adds a CUDA version, which must have static lifetime.
template <class Arguments>
Variant& add_version(Benchmark& bench, const device::Version<Arguments>& version) {
  Addresses placeholders;
  bench.bind(placeholders);
  const Arguments sizes = placeholders.as<Arguments>();
  Variant& variant = bench.on_device(version.number, version.name);
  variant.why_not = version.why_not(sizes);
  variant.workspace_bytes = [&version, sizes] { return version.workspace_bytes(sizes); };
  variant.run = [&version](const Addresses& at, device::Stream stream) {
    version.launch(at.as<Arguments>(), at.workspace(), stream);
  };
  return variant;
}

/// Collects the benchmarks of one shape and batch size.
struct BenchmarkList {
  const Shape& shape;
  int64_t n;
  std::vector<Benchmark> all{};

  /// Adds a benchmark of the host implementation, cuDNN and every CUDA version.
  ///   describe(Arrays&)     returns the argument struct. It is kept, so it must capture by value.
  ///   prepare(arguments)    optional: adjusts the generated inputs.
  ///   reference(arguments)  optional: replaces run_ref().
  template <class Describe, class Arguments = std::invoke_result_t<Describe, Arrays&>>
  Benchmark& add(const char* direction, Describe describe,
                 void (*prepare)(const std::type_identity_t<Arguments>&) = nullptr,
                 void (*reference)(const std::type_identity_t<Arguments>&) = nullptr) {
    const Addresses placeholders;
    Arrays arrays(placeholders);
    const Arguments sizes = describe(arrays);
    Benchmark& bench = begin(direction, arrays);
    bench.bytes_read = sizes.bytes_read();
    bench.bytes_written = sizes.bytes_written();
    if constexpr (requires { sizes.flops(); }) bench.flops = sizes.flops();
    bench.bind = [describe](Addresses& at) {
      Arrays bound(at);
      at.arguments = describe(bound);
    };
    bench.fill = [=](Benchmark& c) {
      const Addresses inputs = c.generate_inputs();
      if (prepare) prepare(inputs.as<Arguments>());
      const Addresses outputs = c.allocate_expected();
      if (reference)
        reference(outputs.as<Arguments>());
      else
        run_ref(outputs.as<Arguments>());
    };
    bench.on_host("own", "", [](const Addresses& at) {
      const Arguments& arguments = at.as<Arguments>();
      if constexpr (requires { arguments.plan; }) arguments.plan->parameters_changed();  // as in every training step
      run_host(arguments);
    });
    if constexpr (requires { fastest_vendor_of(sizes, false); })
      for (const bool allows_tf32 : {false, true})
        if (const auto* fastest = fastest_vendor_of(sizes, allows_tf32)) add_version(bench, *fastest);
    const auto versions = versions_of(sizes);
    if (versions.vendor()) add_version(bench, *versions.vendor());
    if constexpr (requires { tf32_vendor_of(sizes); })
      if (const auto* tf32 = tf32_vendor_of(sizes)) add_version(bench, *tf32);
    for (const auto& version : versions) add_version(bench, version);
    return bench;
  }

  Benchmark& begin(const char* direction, const Arrays& arrays);
};

/// Maps an operation's name in the shape files to the function that adds its benchmarks.
/// Each benchmarks_*.cc defines one table.
using BenchmarkTable = std::map<std::string, void (*)(BenchmarkList&, const Shape&, int64_t n)>;
extern const BenchmarkTable kProductBenchmarks, kNormBenchmarks, kElementwiseBenchmarks, kCodecBenchmarks;

}  // namespace skewbench::bench_kernels
