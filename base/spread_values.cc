#include "base/spread_values.h"

#include <algorithm>

#include "base/error.h"
#include "base/names.h"
#include "base/random.h"

namespace skewbench {

namespace {

std::vector<double> numbers(std::string_view what, const std::string& text, char separator) {
  std::vector<double> values;
  for (std::size_t at = 0; at <= text.size();) {
    const std::size_t end = std::min(text.find(separator, at), text.size());
    values.push_back(parse_number(text.substr(at, end - at), std::string(what)));
    at = end + 1;
  }
  return values;
}

}  // namespace

SpreadValues::SpreadValues(std::string_view what, const std::string& text, Limits limits, int workers, uint64_t seed,
                           Purpose purpose)
    : limits_(limits), workers_(static_cast<std::size_t>(workers)), seed_(seed), purpose_(purpose) {
  const NameWithArgument input = split_argument(text);
  if (input.has_argument) {
    REQUIRE(input.name == "uniform" || input.name == "normal",
            "{} must be a number, a list, uniform:LOW:HIGH or normal:MEAN:SD, not '{}'", what, text);
    form_ = input.name == "uniform" ? Form::uniform : Form::normal;
    values_ = numbers(what, input.argument, ':');
    REQUIRE(values_.size() == 2, "{} needs two numbers after {}, not '{}'", what, input.name, input.argument);
    REQUIRE(form_ == Form::uniform ? values_[0] <= values_[1] : values_[1] >= 0,
            "{} needs LOW <= HIGH or SD >= 0, not '{}'", what, text);
    return;
  }
  values_ = numbers(what, text, ',');
  REQUIRE(values_.size() == 1 || values_.size() == workers_ || values_.size() == workers_ * workers_,
          "{} has {} values for {} workers; give one value, or one per worker, or change --workers", what,
          values_.size(), workers);
  for (const double value : values_)
    REQUIRE(value >= limits.min && value <= limits.max, "{} must be from {} to {}, not {}", what, limits.min,
            limits.max, value);
}

double SpreadValues::operator()(int from, int to) const {
  if (form_ == Form::listed) {
    const auto row = static_cast<std::size_t>(from), column = static_cast<std::size_t>(to);
    if (values_.size() == 1) return values_[0];
    if (values_.size() == workers_) return values_[row];
    return values_[row * workers_ + column];
  }
  Random random(seed_, static_cast<uint32_t>(from), static_cast<uint32_t>(to), purpose_);
  const double drawn = form_ == Form::uniform ? std::lerp(values_[0], values_[1], random.uniform())
                                              : values_[0] + values_[1] * random.normal();
  return std::clamp(drawn, limits_.min, limits_.max);
}

}  // namespace skewbench
