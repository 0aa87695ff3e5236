#include "kernels/base/names.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <numeric>
#include <sstream>

#include "kernels/base/error.h"

namespace skewbench {

namespace {

/// Levenshtein distance, one row at a time.
std::size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector<std::size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), std::size_t{0});
  for (std::size_t i = 1; i <= a.size(); ++i) {
    std::size_t diagonal = row[0];
    row[0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      const std::size_t substitute = diagonal + (a[i - 1] == b[j - 1] ? 0 : 1);
      diagonal = row[j];
      row[j] = std::min({row[j] + 1, row[j - 1] + 1, substitute});
    }
  }
  return row.back();
}

template <class T>
T parse_whole(std::string_view text, std::string_view what, const char* kind) {
  T value{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) fail("{} must be {}, not '{}'", what, kind, text);
  return value;
}

}  // namespace

std::string two_columns(const std::string& label, const std::string& text, std::size_t indent) {
  std::string lines = fmt::format("{:<{}}", label, indent - 1);
  const std::string next_line = "\n" + std::string(indent - 1, ' ');
  if (label.size() >= indent) lines += next_line;
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    const std::size_t column = lines.size() - (lines.rfind('\n') + 1);
    if (column >= indent && column + word.size() >= 80) lines += next_line;
    lines += " " + word;
  }
  return lines + "\n";
}

std::string nearest_name(std::string_view name, const std::vector<std::string>& known) {
  const auto best = std::min_element(known.begin(), known.end(),
                                     [&](const auto& a, const auto& b) { return edit_distance(name, a) < edit_distance(name, b); });
  return best == known.end() ? std::string() : *best;
}

void fail_unknown(std::string_view kind, std::string_view name, const std::vector<std::string>& known) {
  fail("unknown {} '{}'; did you mean '{}'? Known: {}", kind, name, nearest_name(name, known), fmt::join(known, ", "));
}

NameWithArgument split_argument(std::string_view text) {
  const std::size_t colon = text.find(':');
  if (colon == std::string_view::npos) return {std::string(text), "", false};
  return {std::string(text.substr(0, colon)), std::string(text.substr(colon + 1)), true};
}

std::vector<std::string> csv_fields(std::string line) {
  if (line.starts_with("\xEF\xBB\xBF")) line.erase(0, 3);
  line = line.substr(0, line.find('#'));
  std::erase_if(line, [](char c) { return std::string_view(" \t\r\"").find(c) != std::string_view::npos; });
  std::vector<std::string> fields(1);
  for (const char c : line) {
    if (c == ',') fields.emplace_back();
    else fields.back() += c;
  }
  while (!fields.empty() && fields.back().empty()) fields.pop_back();
  return fields;
}

double parse_number(std::string_view text, std::string_view what) {
  const double value = parse_whole<double>(text, what, "a number");
  REQUIRE(std::isfinite(value), "{} must be finite, not {}", what, text);
  return value;
}

int64_t parse_integer(std::string_view text, std::string_view what) { return parse_whole<int64_t>(text, what, "an integer"); }

double parse_quantity(std::string_view text, std::string_view what, std::span<const Unit> units) {
  double number = -1;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  const std::string_view name(end, static_cast<std::size_t>(text.data() + text.size() - end));
  const auto unit = std::ranges::find(units, name, [](const Unit& each) { return std::string_view(each.name); });
  std::vector<std::string_view> known;
  for (const Unit& each : units) known.emplace_back(each.name);
  REQUIRE(error == std::errc() && number >= 0 && std::isfinite(number) && unit != units.end(),
          "{} must be a number with a unit ({}), as in 10{}, not '{}'", what, fmt::join(known, ", "), known[known.size() / 2], text);
  return number * unit->size;
}

std::string quantity_text(double value, std::span<const Unit> units) {
  std::size_t at = units.size() - 1;
  while (at > 0 && value < 0.9995 * units[at].size) --at;  // 999.6 rounds to 1.00 of the next unit
  const double number = value / units[at].size;
  const int behind_point = !(number < 99.95) || number == 0 ? 0 : number < 9.995 ? 2 : 1;
  return number < 99'999.5 ? fmt::format("{:.{}f} {}", number, behind_point, units[at].name)
                           : fmt::format("{:.2g} {}", number, units[at].name);
}

}  // namespace skewbench
