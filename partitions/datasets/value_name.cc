#include "partitions/datasets/value_name.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <filesystem>
#include <string_view>

#include "base/error.h"
#include "base/names.h"
#include "partitions/datasets/file_checksum.h"

namespace skewbench::partitions {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kDigits = 8;

fs::path find_file(const std::string& path, const std::string& folder) {
  for (const fs::path& place : {fs::path(folder) / path, fs::path(path)}) {  // identical if `path` is absolute
    std::error_code error;
    if (!fs::exists(place, error)) continue;
    REQUIRE(fs::is_regular_file(place, error), "{} is not a file", place.string());
    return place;
  }
  fail("{} is missing{}; check the path, or specify its folder with --data", path,
       folder.empty() ? "" : " in " + folder);
}

/// Returns the length of a name without its optional "@1a2b3c4d" suffix.
std::size_t name_length(const std::string& typed) {
  const std::size_t at = typed.size() - std::min(typed.size(), kDigits + 1);
  const bool has_digits = typed.size() > kDigits + 1 && typed[at] == '@' &&
                          typed.find_first_not_of("0123456789abcdef", at + 1) == std::string::npos;
  return has_digits ? at : typed.size();
}

}  // namespace

std::string canonicalize(std::string_view text) {
  // 0..1 is a range, not "0." and ".1".
  if (text.contains("file:") || text.contains("..")) return std::string(text);
  const char *at = text.data(), *const end = at + text.size();
  std::string canonical;
  while (at != end) {
    double number = 0;
    int64_t integer = 0;
    const auto [number_end, error] = std::from_chars(at, end, number);
    const auto [integer_end, integer_error] = std::from_chars(at, end, integer);
    const bool is_integer = integer_end == number_end;
    if (is_integer && integer_error == std::errc())
      canonical += fmt::format("{}", integer);
    else if (!is_integer && error == std::errc() && std::isfinite(number))
      canonical += fmt::format("{}", number + 0.0);  // -0 is 0
    else
      canonical.append(at, number_end);
    const char* const next = std::find_if(number_end, end, [](char c) { return std::string_view(":,=x").contains(c); });
    const char* const rest = next == end ? end : next + 1;
    canonical.append(number_end, rest);
    at = rest;
  }
  return canonical;
}

NamedValue name_by_content(const std::string& value, const std::string& folder, bool is_only_named) {
  const auto [kind, typed, has_argument] = split_argument(value);
  if (kind != "file") return {value, value};
  REQUIRE(!typed.empty(), "'{}' lacks a path: expected file:PATH", value);
  const std::size_t length = name_length(typed);
  if (is_only_named && length < typed.size()) return {value, ""};
  const fs::path path = find_file(typed.substr(0, length), folder);
  const std::string digits = file_checksum(path);
  REQUIRE(length == typed.size() || typed.substr(length + 1) == digits, "{} does not match '{}': its CRC-32 is {}",
          path.string(), value, digits);
  return {fmt::format("file:{}@{}", path.filename().string(), digits), "file:" + path.string()};
}

std::string path_of_file(const std::string& value, const std::string& folder) {
  const std::string typed = split_argument(value).argument;
  return find_file(typed.substr(0, name_length(typed)), folder).string();
}

}  // namespace skewbench::partitions
