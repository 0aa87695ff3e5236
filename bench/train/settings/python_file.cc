#include "bench/train/settings/python_file.h"

#include <algorithm>
#include <charconv>
#include <map>

#include "base/error.h"
#include "bench/train/settings/options.h"
#include "partitions/datasets/value_name.h"

namespace skewbench::train {
namespace {

/// Normalises a number but keeps its type, because Python distinguishes 1.0 from 1.
std::string canonical_python_value(const std::string& value) {
  double number = 0;
  const char* const end = value.data() + value.size();
  if (std::from_chars(value.data(), end, number).ptr != end) {
    std::string escaped;
    for (const char c : value) escaped += c == '/' ? "%2F" : std::string(1, c);
    return escaped;
  }
  const auto is_float = [](const std::string& text) { return text.find_first_of(".eE") != text.npos; };
  const std::string canonical = partitions::canonicalize(value);
  return is_float(value) && !is_float(canonical) ? canonical + ".0" : canonical;
}

}  // namespace

std::optional<PythonFile> parse_python_file(const std::string& text) {
  const std::size_t suffix = std::min((text + ":").find(".py:"), text.find(".py@"));
  if (suffix == text.npos) return std::nullopt;
  const std::size_t end = suffix + 3, colon = text.find(':', end);
  PythonFile name{text.substr(0, end), text.substr(end, colon - end), ""};
  if (colon == text.npos) return name;
  std::map<std::string, std::string> values;
  for (const std::string& argument : split_at(',', text.substr(colon + 1))) {
    const std::size_t equals = argument.find('=');
    REQUIRE(equals != argument.npos && equals > 0, "{}: '{}' does not have the form KEY=VALUE", text, argument);
    const std::string key = argument.substr(0, equals);
    REQUIRE(values.emplace(key, canonical_python_value(argument.substr(equals + 1))).second, "{} has {}= twice", text,
            key);
  }
  for (const auto& [key, value] : values)
    name.arguments += fmt::format("{}{}={}", name.arguments.empty() ? ':' : ',', key, value);
  return name;
}

}  // namespace skewbench::train
