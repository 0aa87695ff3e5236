// A benchmark is one problem together with all its implementations, the variants.
//
// All variants run on the same data and are checked against the same reference, so their times are comparable.
#pragma once

#include <any>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/error.h"
#include "kernels/device/device.h"
#include "kernels/device/versions.h"

namespace skewbench::bench_kernels {

/// An allowance for the rounding errors of FFT and Winograd, for which the libraries state no bound.
inline constexpr double kTransformed = 1 << 8;

/// Thrown when a variant finds out, as it starts, that it cannot run here. Its row is SKIPPED.
struct Unavailable : Error {
  using Error::Error;
};

/// The addresses of one set of arrays, indexed like Benchmark::arrays. The default object returns aligned placeholders,
/// which are only good for querying sizes and support.
class Addresses {
 public:
  Addresses() = default;
  explicit Addresses(std::vector<void*> addresses, void* workspace = nullptr)
      : addresses_(std::move(addresses)), workspace_(workspace) {}
  template <class T = float>
  T* at(int array) const {
    if (addresses_.empty()) return reinterpret_cast<T*>((uintptr_t{1} << 40) * static_cast<uintptr_t>(array + 1));
    return static_cast<T*>(addresses_[static_cast<std::size_t>(array)]);
  }
  void* workspace() const { return workspace_; }

  std::any arguments;  ///< the operation's struct for these addresses, built before timing starts
  template <class Arguments>
  const Arguments& as() const {
    return *std::any_cast<Arguments>(&arguments);
  }

 private:
  std::vector<void*> addresses_{};
  void* workspace_ = nullptr;
};

/// An array with its initial and expected content.
struct Array {
  std::string name;
  int64_t bytes = 0;
  bool is_written = false;
  bool is_exact = false;  ///< compared byte by byte; otherwise floats within `tolerance`
  double tolerance = 0;   ///< relative to |want| + the root mean square of want
  bool is_checked = true;
  enum Content { none, normals, image, zeros } content = none;  ///< what generate_inputs() puts into `before`
  std::vector<std::byte> before{};  ///< initial content; empty for an output, which starts as NaN
  std::vector<std::byte> want{};    ///< the reference's result
  /// For libraries: {n, c, h, w} of an array that is stored as NHWC, or {k, c, r, s} of a filter. Empty for a vector.
  std::vector<int64_t> image_extents{};
};

struct Variant {
  bool on_device;
  std::string back_end;   ///< ours: hand, own, suite (run_host() calling oneDNN); baselines: vendor, onednn, pytorch
  std::string version{};  ///< such as "v2" or "blocked", or ""
  std::string variant_name{};
  std::string why_not{};  ///< why it rejects this problem, or ""
  /// Called only for rows that run, because cuDNN may time its algorithms first.
  std::function<int64_t()> workspace_bytes = [] { return int64_t{0}; };
  std::function<void(const Addresses&, device::Stream)> run{};
  /// Not timed: conversions to and from the form in which a library keeps its data, usually in the workspace.
  std::function<void(const Addresses&)> stage = [](const Addresses&) {}, unstage = [](const Addresses&) {};
  std::string pytorch_call{};   ///< if set, PyTorch runs this in place of the four functions (pytorch.h)
  double tolerance_factor = 1;  ///< widens the tolerances for deliberately coarse arithmetic
  double min_tolerance = 0;     ///< lower bound of all tolerances, if one output inherits another's error
  bool may_transform = false;   ///< may use FFT or Winograd, which skip an unknown number of multiplications

  std::string label() const;  ///< "hand.v2"
  std::string name() const;   ///< "device/hand.v2"
  bool is_baseline() const { return back_end == "vendor" || back_end == "onednn" || back_end == "pytorch"; }
  bool is_plain_tf32() const { return variant_name == "tf32" || variant_name.ends_with("_tf32"); }
};

struct Benchmark {
  std::string operation;       ///< "group_norm/forward"
  std::string shape;           ///< "resnet20.norm16"
  std::string dimensions;      ///< "h32w32c16g2"
  int64_t n = 1;               ///< batch
  double flops = 0;            ///< 2 x multiply-adds of convolutions and linear layers, taps on the padding included
  double skippable_flops = 0;  ///< FLOPs on the padding
  double skippable_host_flops = 0;            ///< FLOPs on the padding, or saved by Winograd's algorithm
  int64_t bytes_read = 0, bytes_written = 0;  ///< minimum memory traffic
  std::vector<Array> arrays;
  std::vector<Variant> variants;  ///< the baselines come first
  /// Fills `before` and `want`. It is called just before the benchmark runs, so listing benchmarks is cheap.
  std::function<void(Benchmark&)> fill;
  std::function<void(Addresses&)> bind = [](Addresses&) {};  ///< sets Addresses::arguments

  /// "group_norm/forward/resnet20.norm16/n:32"
  std::string name() const;

  std::string direction() const { return operation.substr(operation.find('/') + 1); }  ///< "forward"
  int index_of(const std::string& array) const;                                        ///< throws if there is none
  void set_image_extents(const std::vector<std::string>& names, const std::vector<int64_t>& extents);

  Addresses generate_inputs();    ///< fills `before` and returns its addresses
  Addresses allocate_expected();  ///< returns addresses on which the reference reads `before` and writes `want`

  void on_host(const std::string& back_end, const std::string& variant_name, std::function<void(const Addresses&)> run);
  Variant& add_baseline(Variant variant);
  Variant& on_device(int version, const std::string& variant_name);  ///< version 0 is the vendor's
};

}  // namespace skewbench::bench_kernels
