// The table of an operation's CUDA versions: one idea each, in the order of their numbers.
//
// An operation declares its arguments as one struct; a version takes nothing else but scratch memory and a stream. So tests,
// benchmarks, the resource report and training walk the same tables, and a version is added in one place: its kernels and
// `template <> void forward<3>(...)` in a .cu file, a row {3, "idea", ..., forward<3>} in the table.
// Light enough for .cu files, where <string> costs nvcc a second and <span> half of one: <iosfwd> names the type that why_not
// returns.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iosfwd>

#include "kernels/device/launch.h"

namespace skewbench::device {

/// Declares the launchers of an operation: template <int version> void name(const Arguments&, void* workspace, Stream), which
/// the .cu files define for each version. The host's declaration is weak, so the same objects link with and without CUDA.
/// Without CUDA the launchers are null, and no queue exists that could call them.
#ifdef __CUDACC__
#define SKEWBENCH_WEAK_ON_HOST
#else
#define SKEWBENCH_WEAK_ON_HOST [[gnu::weak]]
#endif
#define SKEWBENCH_LAUNCHERS(name, ...) \
  template <int version>               \
  SKEWBENCH_WEAK_ON_HOST void name(const __VA_ARGS__&, void* workspace, device::Stream)

template <class Arguments>
struct Version {
  int number;        ///< in tables: v3; 0 is the vendor's
  const char* idea;  ///< as in its file's name: "register_tiles". By it a version is chosen
  /// Why this version does not take such a problem; empty if it does. There is no silent fallback to another version.
  std::string (*why_not)(const Arguments&);
  /// Scratch memory on the device that launch() needs, 256-byte aligned; its content does not survive.
  int64_t (*workspace_bytes)(const Arguments&);
  /// Enqueues the kernels. Neither allocates nor waits.
  void (*launch)(const Arguments&, void* workspace, Stream stream);
};

/// Ideas in the order in which they are asked; the first that takes the problem is launched.
struct Preferred {
  const char* ideas[3];
};

/// An operation on the device: its name in tables and on the command line, its table, which versions are used unless somebody
/// chooses, and the vendor's where there is one. The table lives as long as the program.
template <class Arguments>
class Versions {
 public:
  using value_type = Version<Arguments>;
  using const_iterator = const value_type*;

  template <std::size_t count>
  constexpr Versions(const char* name, const value_type (&table)[count], Preferred preferred, const value_type* vendor = nullptr)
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
