// A value per worker or link, parsed from one of these forms:
//   "0.001"                  the same for all
//   "0.001,0.01,0.001"       one per worker (for links: per sender), or n x n values indexed [sender][receiver]
//   "uniform:LOW:HIGH"       random, keyed by the seed and the worker or link
//   "normal:MEAN:SD"
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/philox.h"

namespace skewbench {

class SpreadValues {
 public:
  struct Limits {
    double min, max;  ///< inclusive; listed values must be in range, random draws are clamped
  };

  SpreadValues() = default;  ///< 0 for all
  /// Throws for malformed text, a list of the wrong length, or a value out of range.
  /// `what` names the option in the message.
  SpreadValues(std::string_view what, const std::string& text, Limits limits, int workers, uint64_t seed,
               Purpose purpose);

  double operator()(int from, int to = 0) const;  ///< the value of worker `from`, or of the link from -> to

 private:
  enum class Form { listed, uniform, normal };

  Form form_ = Form::listed;
  std::vector<double> values_ = {0};  // the listed values, or the distribution's two parameters
  Limits limits_{};
  std::size_t workers_ = 1;
  uint64_t seed_ = 0;
  Purpose purpose_{};
};

}  // namespace skewbench
