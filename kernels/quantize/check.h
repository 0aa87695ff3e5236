// Argument checks shared by the .cc files in this folder.
#pragma once

#include "base/error.h"
#include "base/philox.h"

namespace skewbench::quantize {

/// Checks a coordinate count. The limit is the length of a random stream, even for deterministic codecs.
inline std::string why_not_count(int64_t count) {
  if (count >= 1 && count <= Draws::kStreamLength) return "";
  return fmt::format("{} coordinates: expected 1 to {}", count, Draws::kStreamLength);
}

/// Checks that the random stream covers `count` elements.
inline std::string why_not_draws(const Draws& draws, int64_t count) {
  if (draws.first < 0 || draws.first % 4 != 0)
    return fmt::format("random stream offset {} must be a multiple of 4", draws.first);
  if (draws.first <= Draws::kStreamLength - count) return "";
  return fmt::format("random numbers {} to {}: the stream length is {}", draws.first, draws.first + count - 1,
                     Draws::kStreamLength);
}

/// Returns why an operation's problem or random stream is invalid, or "" if both are valid.
template <class Arguments>
std::string why_invalid(const Arguments& a) {
  std::string reason = why_not(a.problem);
  if constexpr (requires { a.draws; })
    if (reason.empty()) return why_not_draws(a.draws, a.problem.count);
  return reason;
}

/// Throws for invalid arguments. Indices may come from the network, so it also checks that they ascend and
/// are in range.
template <class Arguments>
void require_valid(const Arguments& a) {
  const std::string reason = why_invalid(a);
  REQUIRE(reason.empty(), "{}", reason);
  if constexpr (requires { a.segments; })
    REQUIRE(!a.segments.table, "the host takes one tensor per call, not a table of {}", a.segments.size);
  if constexpr (requires {
                  a.indices;
                  a.values;
                }) {
    int64_t before = -1;
    for (int64_t j = 0; j < a.problem.k; ++j) {
      REQUIRE(a.indices[j] > before && a.indices[j] < a.problem.count,
              "index {} of {} is {} after {}: indices must ascend within [0, {})", j, a.problem.k, a.indices[j], before,
              a.problem.count);
      before = a.indices[j];
    }
  }
}

}  // namespace skewbench::quantize
