#include "base/parameters.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <limits>

#include "base/error.h"
#include "base/names.h"

namespace skewbench {

namespace {

constexpr std::string_view kChoiceSeparator = " | ", kLowerBoundSuffix = " ..";

std::vector<std::string> split(std::string_view text, std::string_view separator) {
  std::vector<std::string> parts;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find(separator), text.size());
    parts.emplace_back(text.substr(0, end));
    text.remove_prefix(std::min(text.size(), end + separator.size()));
  }
  return parts;
}

/// Returns the canonical form of `value`. Throws if it is out of range.
std::string canonical_value(const std::string& component, const Parameter& parameter, const std::string& value) {
  const std::string what = fmt::format("{} of {}", parameter.name, component);
  const std::string& range = parameter.range;
  if (range.ends_with(kLowerBoundSuffix)) {
    const int64_t integer = parse_integer(value, what);
    REQUIRE(integer >= parse_integer(range.substr(0, range.size() - kLowerBoundSuffix.size()), what),
            "{} must be in {}, not {}", what, range, value);
    return fmt::format("{}", integer);
  }
  if (range.starts_with('[') || range.starts_with('(')) {
    const auto ends = split(std::string_view(range).substr(1, range.size() - 2), ", ");
    const auto limit = [&](const std::string& text) {
      return text == "inf" ? std::numeric_limits<double>::infinity() : parse_number(text, what);
    };
    // Adding 0.0 turns -0 into 0.
    const double number = parse_number(value, what) + 0.0, low = limit(ends.at(0)), high = limit(ends.at(1));
    const bool is_inside =
        (range.front() == '[' ? number >= low : number > low) && (range.back() == ']' ? number <= high : number < high);
    REQUIRE(is_inside, "{} must be in {}, not {}", what, range, value);
    return fmt::format("{}", number);
  }
  const auto words = choices_of(parameter);
  if (!std::ranges::contains(words, value)) fail_unknown(what, value, words);
  return value;
}

}  // namespace

Parameters::Parameters(std::string_view component_name, const std::vector<Parameter>& table, std::string_view text)
    : canonical_name_(component_name) {
  const std::string component(component_name);
  std::vector<std::string> known;
  for (const Parameter& parameter : table) known.push_back(parameter.name);
  std::map<std::string, std::string> given;
  for (const std::string& part : split(text, ",")) {
    const std::size_t equals = part.find('=');
    const std::string name = part.substr(0, equals);
    REQUIRE(!known.empty(), "{} has no parameters, but '{}' follows its name", component, text);
    REQUIRE(equals != std::string::npos, "a parameter of {} must be NAME=VALUE, not '{}'. Known: {}", component, part,
            fmt::join(known, ", "));
    if (!std::ranges::contains(known, name)) fail_unknown("parameter of " + component, name, known);
    REQUIRE(given.emplace(name, part.substr(equals + 1)).second, "{} of {} is given twice", name, component);
  }
  char separator = ':';
  for (const Parameter& parameter : table) {
    const std::string default_value = canonical_value(component, parameter, parameter.default_value);
    const auto at = given.find(parameter.name);
    const std::string value = at == given.end() ? default_value : canonical_value(component, parameter, at->second);
    values_[parameter.name] = value;
    if (value == default_value) continue;
    canonical_name_ += fmt::format("{}{}={}", separator, parameter.name, value);
    separator = ',';
  }
}

const std::string& Parameters::word(const std::string& name) const {
  const auto at = values_.find(name);
  REQUIRE(at != values_.end(), "{} is not a parameter of {}", name, canonical_name_);
  return at->second;
}

void Parameters::set(const std::string& name, const std::string& value) {
  word(name);  // throws for an unknown name
  values_[name] = value;
}

double Parameters::number(const std::string& name) const { return parse_number(word(name), name); }
int64_t Parameters::count(const std::string& name) const { return parse_integer(word(name), name); }

std::vector<std::string> choices_of(const Parameter& parameter) {
  const std::string& range = parameter.range;
  return range.ends_with(kLowerBoundSuffix) || range.starts_with('[') || range.starts_with('(')
             ? std::vector<std::string>()
             : split(range, kChoiceSeparator);
}

}  // namespace skewbench
