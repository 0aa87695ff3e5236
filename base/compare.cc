#include "base/compare.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstring>

namespace skewbench {

const char* to_string(Verdict verdict) {
  switch (verdict) {
    case Verdict::passed:
      return "PASSED";
    case Verdict::incorrect:
      return "INCORRECT";
    case Verdict::failed:
      return "FAILED";
    case Verdict::diverged:
      return "DIVERGED";
    case Verdict::not_verified:
      return "NOT_VERIFIED";
    case Verdict::skipped:
      return "SKIPPED";
  }
  return "?";
}

namespace {

/// Compares two arrays with the per-element predicate `is_good(i)`.
template <class T, class IsGood>
Comparison compare_with(std::span<const T> got, std::span<const T> want, IsGood is_good) {
  Comparison result;
  if (got.size() != want.size()) {
    result.summary = fmt::format("got {} elements, expected {}", got.size(), want.size());
    return result;
  }
  std::size_t bad = 0, first_bad = 0;
  for (std::size_t i = 0; i < got.size(); ++i) {
    const double error = std::fabs(static_cast<double>(got[i]) - static_cast<double>(want[i]));
    if (std::isnan(error) || error > result.max_error) result.max_error = error;  // NaN is sticky: nothing exceeds it
    if (!is_good(i) && bad++ == 0) first_bad = i;
  }
  result.ok = bad == 0;
  result.summary = fmt::format("{} of {} elements differ, largest error {:g}", bad, got.size(), result.max_error);
  if (bad > 0)
    result.summary +=
        fmt::format("; element {} is {:.9g}, expected {:.9g}", first_bad, got[first_bad], want[first_bad]);
  return result;
}

template <class T>
Comparison compare_within(std::span<const T> got, std::span<const T> want, double absolute, double relative) {
  Comparison result = compare_with<T>(got, want, [&](std::size_t i) {
    const double expected = static_cast<double>(want[i]);
    return std::fabs(static_cast<double>(got[i]) - expected) <= absolute + relative * std::fabs(expected);
  });
  const auto is_zero = [](T value) { return value == 0; };
  if (result.ok && std::ranges::all_of(got, is_zero) && !std::ranges::all_of(want, is_zero)) {
    result.ok = false;
    result.summary = fmt::format("all {} elements are zero, but non-zero values were expected", got.size());
  }
  return result;
}

template <class T>
Comparison compare_bytes(std::span<const T> got, std::span<const T> want) {
  return compare_with<T>(
      got, want, [&](std::size_t i) { return !std::isnan(got[i]) && std::memcmp(&got[i], &want[i], sizeof(T)) == 0; });
}

}  // namespace

Comparison compare(std::span<const float> got, std::span<const float> want, double absolute, double relative) {
  return compare_within(got, want, absolute, relative);
}
Comparison compare(std::span<const double> got, std::span<const double> want, double absolute, double relative) {
  return compare_within(got, want, absolute, relative);
}
Comparison compare_bits(std::span<const float> got, std::span<const float> want) { return compare_bytes(got, want); }
Comparison compare_bits(std::span<const double> got, std::span<const double> want) { return compare_bytes(got, want); }

uint64_t fingerprint(std::span<const std::byte> bytes) {
  uint64_t hash = 0xcbf29ce484222325u;
  for (const std::byte byte : bytes) hash = (hash ^ static_cast<uint64_t>(byte)) * 0x100000001b3u;
  return hash;
}

}  // namespace skewbench
