// Array comparison. A NaN on either side fails, as does a length mismatch.
// The test is written as `difference <= bound`, which is false for NaN. Built without fast-math.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>

namespace skewbench {

enum class Verdict { passed, incorrect, failed, diverged, not_verified, skipped };

const char* to_string(Verdict verdict);  ///< PASSED, INCORRECT, ... as printed in tables and files

struct Comparison {
  bool ok = false;       ///< true only if every element was compared and is within its bound
  double max_error = 0;  ///< largest |got - want|; NaN if any difference is NaN
  std::string summary;   ///< human-readable result, for test output
};

/// Passes iff |got[i] - want[i]| <= absolute + relative * |want[i]| for every i.
/// Also fails if `got` is all zeros and `want` is not, so that an unwritten output cannot pass under a loose bound.
Comparison compare(std::span<const float> got, std::span<const float> want, double absolute, double relative);
Comparison compare(std::span<const double> got, std::span<const double> want, double absolute, double relative);

/// Passes iff the bytes are the same (so -0 differs from 0) and no element is NaN.
Comparison compare_bits(std::span<const float> got, std::span<const float> want);
Comparison compare_bits(std::span<const double> got, std::span<const double> want);

/// FNV-1a over the bytes: the fingerprint of a vector in logs and golden tests.
uint64_t fingerprint(std::span<const std::byte> bytes);

}  // namespace skewbench
