// User-facing errors, thrown as skewbench::Error. A message includes the offending values.
//
// Library code never prints or exits. An Error propagates to main() (bench/train/train_main.cc,
// partitions/partition_main.cc), which shares it between the ranks, prints it once and exits non-zero on every rank.
#pragma once

#include <fmt/format.h>

#include <stdexcept>
#include <string>

namespace skewbench {

class Error : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

/// Throws Error with the formatted message. Use it for invalid input, and assert() for internal invariants.
template <class... Args>
[[noreturn]] void fail(fmt::format_string<Args...> message, Args&&... args) {
  throw Error(fmt::format(message, std::forward<Args>(args)...));
}

/// Text appended to CUDA, NCCL and cuDNN error messages. The program sets it once, to its rank and case.
inline std::string& error_context() {
  static std::string context;
  return context;
}

/// REQUIRE(condition, "K={} must be divisible by G={}", K, G): throws Error unless the condition holds.
#define REQUIRE(condition, ...)                       \
  do {                                                \
    if (!(condition)) ::skewbench::fail(__VA_ARGS__); \
  } while (0)

}  // namespace skewbench
