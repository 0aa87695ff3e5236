#include "bench/kernels/shapes.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <filesystem>
#include <sstream>

#include "base/error.h"
#include "base/text_file.h"

namespace skewbench::bench_kernels {
namespace {

// "h28w28" -> {h: 28, w: 28}
std::map<std::string, int64_t> parse_extents(const std::string& text, const std::string& where) {
  std::map<std::string, int64_t> extents;
  for (std::size_t at = 0; at < text.size();) {
    std::size_t digits = at;
    while (digits < text.size() && (std::isalpha(static_cast<unsigned char>(text[digits])) || text[digits] == '_'))
      ++digits;
    const std::string name = text.substr(at, digits - at);
    int64_t value = -1;
    const auto [end, error] = std::from_chars(text.data() + digits, text.data() + text.size(), value);
    REQUIRE(!name.empty() && error == std::errc{} && value >= 0, "{}: {} is not a list of extents such as h28w28c1",
            where, text);
    REQUIRE(extents.emplace(name, value).second, "{}: {} has {} twice", where, text, name);
    at = static_cast<std::size_t>(end - text.data());
  }
  return extents;
}

}  // namespace

int64_t Shape::extent(const std::string& key, int64_t maximum) const {
  const auto found = extents.find(key);
  REQUIRE(found != extents.end(), "{} {} has no {}: {}", operation, name(), key, dimensions);
  REQUIRE(found->second <= maximum, "{} {}: {} must be at most {}, not {}", operation, name(), key, maximum,
          found->second);
  used.insert(key);
  return found->second;
}

void Shape::require_all_used() const {
  for (const auto& [key, value] : extents)
    REQUIRE(used.contains(key), "{} {}: {}{} is not supported; this layer takes {}", operation, name(), key, value,
            fmt::join(used, ", "));
}

std::vector<Shape> parse_shapes(const std::string& text, const std::string& file) {
  std::vector<Shape> shapes;
  std::set<std::string> names;
  std::istringstream lines(text);
  std::string line;
  const std::string model = std::filesystem::path(file).stem().string();
  for (int number = 1; std::getline(lines, line); ++number) {
    std::istringstream words(line.substr(0, line.find('#')));
    Shape shape;
    shape.model = model;
    if (!(words >> shape.operation)) continue;
    const std::string where = fmt::format("{}:{}", file, number);
    const auto is_plain = [](unsigned char byte) { return std::isprint(byte) || std::isspace(byte); };
    REQUIRE(std::ranges::all_of(words.str(), is_plain), "{}: '{}' is not printable ASCII", where, escaped_line(line));
    std::string rest;
    REQUIRE(words >> shape.layer >> shape.dimensions && !(words >> rest), "{}: expected OPERATION LAYER EXTENTS",
            where);
    shape.extents = parse_extents(shape.dimensions, where);
    REQUIRE(names.insert(shape.operation + " " + shape.layer).second, "{}: {} {} is listed twice", where,
            shape.operation, shape.layer);
    shapes.push_back(std::move(shape));
  }
  return shapes;
}

std::vector<Shape> read_shapes(const std::string& folder) {
  REQUIRE(std::filesystem::is_directory(folder), "there is no folder {} of shapes", folder);
  std::vector<std::string> files;
  for (const auto& entry : std::filesystem::directory_iterator(folder))
    if (entry.path().extension() == ".txt" && !entry.path().filename().string().starts_with('.'))
      files.push_back(entry.path().string());
  std::sort(files.begin(), files.end());
  std::vector<Shape> shapes;
  for (const std::string& file : files)
    for (Shape& shape : parse_shapes(read_text_file(file, "the list of shapes"), file))
      shapes.push_back(std::move(shape));
  REQUIRE(!shapes.empty(), "{} has no shapes", folder);
  return shapes;
}

}  // namespace skewbench::bench_kernels
