// Fibres: stacks that one OS thread switches between cooperatively. Each runs CUDA threads one after another.
#pragma once

#include <cstddef>
#include <cstdint>

#if !defined(__x86_64__)
#include <ucontext.h>
#endif

namespace skewbench::cuda_on_cpu {

/// A suspended execution: a pointer to the stack that holds its callee-saved registers.
struct Context {
#if defined(__x86_64__)
  void* stack_pointer = nullptr;
#else
  ucontext_t registers{};
#endif
};

/// Saves the caller's context in `from` and resumes `to`. Returns when `from` is resumed.
void switch_context(Context& from, const Context& to);

/// A stack with a guard page below it. Must not be moved, because its address identifies it.
class Fibre {
 public:
  /// `number` offsets the top of the stack by a few cache lines, so identical frames do not compete for the
  /// same cache sets.
  explicit Fibre(uint32_t number);
  ~Fibre();
  Fibre(const Fibre&) = delete;
  Fibre& operator=(const Fibre&) = delete;

  /// Discards the stack's contents. The next switch to context() calls entry(), which must not return.
  void restart(void (*entry)());

  bool has_guard_at(const void* address) const;

  Context context;

 private:
  std::byte* memory_;
  std::byte* top_;
};

}  // namespace skewbench::cuda_on_cpu
