// The interface that every operation follows: one struct of arguments, and implementations that take only that struct.
//
//   run_ref(arguments)      the definition in plain loops, for float and double          <op>_ref.cc
//   run_host(arguments)     the optimised CPU code, run on the calling thread            <op>_host.cc
//   versions_of(arguments)  the table of CUDA versions and cuDNN, for device pointers    <op>_versions.cc
//
// Layers, tests and benchmarks find all three by the struct's type; device::run() in queue.h picks one.
// Every implementation is deterministic. The struct's bytes_read() and bytes_written() give the minimum memory
// traffic in float32.
//
// .cu files include this header, so it avoids <string> and <span>, which cost nvcc 1 s and 0.5 s.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iosfwd>

#include "kernels/device/launch.h"

namespace skewbench::device {

/// Declares the launcher template that the .cu files define for each version.
/// The declaration is weak on the host, so the same objects link with and without CUDA.
/// Without CUDA the launchers are null, and no queue exists that could call them.
#ifdef __CUDACC__
#define SKEWBENCH_WEAK_ON_HOST
#else
#define SKEWBENCH_WEAK_ON_HOST [[gnu::weak]]
#endif
#define SKEWBENCH_LAUNCHERS(name, ...) \
  template <int version>               \
  SKEWBENCH_WEAK_ON_HOST void name(const __VA_ARGS__&, void* workspace, device::Stream)

/// Declares the launchers of `Arguments` and the function `table` that lists them.
#define SKEWBENCH_CUDA_VERSIONS(Arguments, table)               \
  device::Versions<Arguments> table();                          \
  inline auto versions_of(const Arguments&) { return table(); } \
  SKEWBENCH_LAUNCHERS(launch, Arguments)

/// Declares all implementations of the struct Basic<Name>, and Name as its float form. Doubles have only the reference.
#define SKEWBENCH_OPERATION(Name, table) \
  using Name = Basic##Name<float>;       \
  template <class T>                     \
  void run_ref(const Basic##Name<T>&);   \
  void run_host(const Name&);            \
  SKEWBENCH_CUDA_VERSIONS(Name, table)

/// Instantiates the reference for float and double.
#define SKEWBENCH_INSTANTIATE_REFERENCE(Arguments) \
  template void run_ref(const Arguments<float>&);  \
  template void run_ref(const Arguments<double>&)

template <class Arguments>
struct Version {
  int number;        ///< printed as v3; 0 is the vendor's
  const char* name;  ///< the variant name that --kernels accepts, such as "register_tiles"
  /// Returns why this version rejects the arguments, or "" if it supports them.
  /// There is no silent fallback to another version.
  std::string (*why_not)(const Arguments&);
  /// Size of the 256-byte-aligned device scratch memory that launch() needs. Its content is not preserved.
  int64_t (*workspace_bytes)(const Arguments&);
  /// Enqueues the kernels. Neither allocates nor waits.
  void (*launch)(const Arguments&, void* workspace, Stream stream);
};

/// Version names in order of preference. The default is the first that supports the arguments.
struct Preferred {
  const char* names[3];
};

/// An operation's name, CUDA versions, default versions and optional vendor version. `table` must have static lifetime.
template <class Arguments>
class Versions {
 public:
  using value_type = Version<Arguments>;
  using const_iterator = const value_type*;

  template <std::size_t count>
  constexpr Versions(const char* name, const value_type (&table)[count], Preferred preferred,
                     const value_type* vendor = nullptr)
      : name_(name), begin_(table), end_(table + count), preferred_(preferred), vendor_(vendor) {}
  constexpr const char* name() const { return name_; }
  constexpr const_iterator begin() const { return begin_; }
  constexpr const_iterator end() const { return end_; }
  constexpr const value_type& operator[](std::size_t i) const { return begin_[i]; }
  constexpr const Preferred& preferred() const { return preferred_; }
  constexpr const value_type* vendor() const { return vendor_; }  ///< null: none, or not built in

 private:
  const char* name_;
  const_iterator begin_, end_;
  Preferred preferred_;
  const value_type* vendor_;
};

template <class Arguments>
int64_t no_workspace(const Arguments&) {
  return 0;
}

}  // namespace skewbench::device
