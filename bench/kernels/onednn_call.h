// A oneDNN primitive as the variant of a benchmark: binds its arguments to the arrays, and converts their layouts.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "bench/kernels/benchmark.h"
#include "kernels/products/dnnl_support.h"

namespace skewbench::bench_kernels::onednn {

/// An array of a benchmark in our layout.
struct Operand {
  Operand(const Benchmark& bench, int array);
  Operand(const Benchmark& bench, const std::string& name) : Operand(bench, bench.index_of(name)) {}

  int index;
  bool is_written;
  dnnl::memory::desc desc;
};

class Call {
 public:
  /// Throws Unavailable for one of oneDNN's reference implementations.
  explicit Call(const dnnl::primitive_desc_base& description);

  void bind(int argument, const Operand& operand) { bind(argument, operand, operand.desc); }
  /// If `layout` is not ours, the primitive works on a copy in the workspace. Its conversion is not timed.
  void bind(int argument, const Operand& operand, const dnnl::memory::desc& layout);
  /// Like bind(), but every call converts the operand. At most one operand may be bound like this.
  void bind_with_reorder(int argument, const Operand& operand, const dnnl::memory::desc& layout);
  /// Binds memory in the workspace that is none of the arrays. Returns its offset.
  int64_t bind_workspace(int argument, const dnnl::memory::desc& desc);

  int64_t workspace_bytes() const { return workspace_bytes_; }
  void stage(const Addresses& at);
  void run(const Addresses& at);
  void unstage(const Addresses& at);

  /// Not timed. These run after the layouts have been converted.
  std::function<void(const Addresses&)> after_stage, after_unstage;

 private:
  struct Argument {
    int slot;
    int array = -1;
    int64_t offset = -1;  // in the workspace, or -1 if the primitive uses the array itself
  };
  struct Conversion {
    Operand operand;
    dnnl_support::Plan to_onednn, from_onednn;
    int64_t offset = -1;
  };

  dnnl_support::Plan plan_;
  std::vector<Argument> arguments_;
  std::vector<Conversion> staged_;
  std::unique_ptr<Conversion> timed_;
  int timed_slot_ = -1;
  int64_t workspace_bytes_ = 0;
};

/// Copies an array from one layout to another.
void reorder(const dnnl::memory::desc& from, const void* source, const dnnl::memory::desc& to, void* destination);

/// Adds a baseline. `make` is called when its first row runs, so listing rows is cheap.
Variant& add_call(Benchmark& bench, const std::string& version, const std::string& primitive,
                  std::function<Call()> make);

}  // namespace skewbench::bench_kernels::onednn
