#include "base/names.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <cmath>
#include <numeric>
#include <sstream>

#include "base/error.h"

namespace skewbench {

namespace {

/// The number of insertions, deletions, substitutions and swaps of neighbours that turn `a` into `b`
/// (optimal string alignment).
std::size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector distance(a.size() + 1, std::vector<std::size_t>(b.size() + 1));  // between the prefixes of these lengths
  std::iota(distance[0].begin(), distance[0].end(), std::size_t{0});
  for (std::size_t i = 1; i <= a.size(); ++i) {
    distance[i][0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      const std::size_t substitute = distance[i - 1][j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1);
      distance[i][j] = std::min({distance[i - 1][j] + 1, distance[i][j - 1] + 1, substitute});
      const bool is_swap = i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1];
      if (is_swap) distance[i][j] = std::min(distance[i][j], distance[i - 2][j - 2] + 1);
    }
  }
  return distance.back().back();
}

template <class T>
T parse_exactly(std::string_view text, std::string_view what, const char* kind) {
  T value{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || end != text.data() + text.size()) fail("{} must be {}, not '{}'", what, kind, text);
  return value;
}

}  // namespace

std::string two_columns(const std::string& label, const std::string& text, std::size_t indent) {
  std::string lines = fmt::format("{:<{}}", label, indent - 1);
  const std::string next_line = fmt::format("\n{:{}}", "", indent - 1);
  if (label.size() >= indent) lines += next_line;
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    const std::size_t column = lines.size() - (lines.rfind('\n') + 1);
    if (column >= indent && column + word.size() >= 80) lines += next_line;
    lines += " " + word;
  }
  return lines + "\n";
}

std::string bare_name(std::string_view name) {
  std::string bare;
  for (const unsigned char letter : name)
    if (std::isalnum(letter)) bare += static_cast<char>(std::tolower(letter));
  return bare;
}

std::string in_lower_case(const std::string& value) {
  constexpr std::string_view kFile = "file:";
  std::string lower;
  for (const unsigned char letter : value) {
    lower += static_cast<char>(std::tolower(letter));
    if (lower.ends_with(kFile)) return lower + value.substr(lower.size());
  }
  return value.ends_with(".csv") ? value : lower;
}

std::string as_listed(const std::string& value, const std::vector<Named>& known) {
  const std::string lower = in_lower_case(value);
  const std::string input = split_argument(lower).name;
  for (const Named& entry : known) {
    const std::string name = entry.name.substr(0, entry.name.find_first_of(":["));
    if (bare_name(name) == bare_name(input)) return name + lower.substr(input.size());
  }
  return lower;
}

std::string device_name(const std::string& input) {
  const std::string name = in_lower_case(input);
  if (name == "cpu") return "host";
  if (name == "gpu") return "cuda";
  return name;
}

std::string place_name(const std::string& input) {
  return device_name(input) == "cuda" ? "device" : device_name(input);
}

std::string nearest_name(std::string_view name, const std::vector<std::string>& known) {
  const std::string input = bare_name(name);
  std::string nearest;
  for (const std::string& candidate : known) {
    const bool contains = input.size() >= 3 && bare_name(candidate).contains(input);
    if (contains && (nearest.empty() || candidate.size() < nearest.size())) nearest = candidate;
  }
  if (!nearest.empty()) return nearest;
  std::size_t distance_limit = std::min<std::size_t>(input.size() / 3, 2) + 1;
  for (const std::string& candidate : known) {
    const std::size_t distance = edit_distance(input, bare_name(candidate));
    if (distance >= distance_limit) continue;
    nearest = candidate;
    distance_limit = distance;
  }
  return nearest;
}

std::string hint_at_nearest(std::string_view name, const std::vector<std::string>& known) {
  const std::string nearest = nearest_name(name, known);
  return nearest.empty() ? "." : fmt::format("; did you mean '{}'?", nearest);
}

void fail_unknown(std::string_view kind, std::string_view name, const std::vector<std::string>& known) {
  fail("unknown {} '{}'{} Known: {}", kind, name, hint_at_nearest(name, known), fmt::join(known, ", "));
}

NameWithArgument split_argument(std::string_view text) {
  const std::size_t colon = text.find(':');
  if (colon == std::string_view::npos) return {std::string(text), "", false};
  return {std::string(text.substr(0, colon)), std::string(text.substr(colon + 1)), true};
}

double parse_number(std::string_view text, std::string_view what) {
  const double value = parse_exactly<double>(text, what, "a number");
  REQUIRE(std::isfinite(value), "{} must be finite, not {}", what, text);
  return value;
}

int64_t parse_integer(std::string_view text, std::string_view what) {
  return parse_exactly<int64_t>(text, what, "an integer");
}

double parse_quantity(std::string_view text, std::string_view what, std::span<const Unit> units) {
  double number = -1;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  std::string_view name(end, static_cast<std::size_t>(text.data() + text.size() - end));
  // Reports write "4 kB".
  if (name.starts_with(' ') && name.ends_with('B')) name.remove_prefix(1);
  if (name == "kB") name = "KB";
  const auto unit = std::ranges::find(units, name, [](const Unit& each) { return std::string_view(each.name); });
  std::vector<std::string_view> known;
  for (const Unit& each : units) known.emplace_back(each.name);
  REQUIRE(error == std::errc() && number >= 0 && std::isfinite(number) && unit != units.end(),
          "{} must be a number with a unit ({}), as in 10{}, not '{}'", what, fmt::join(known, ", "),
          known[known.size() / 2], text);
  return number * unit->size;
}

std::string quantity_text(double value, std::span<const Unit> units) {
  std::size_t at = units.size() - 1;
  while (at > 0 && value < 0.9995 * units[at].size) --at;  // 999.6 rounds to 1.00 of the next unit
  const double number = value / units[at].size;
  const int decimals = !(number < 99.95) || number == 0 ? 0 : number < 9.995 ? 2 : 1;
  return number < 99'999.5 ? fmt::format("{:.{}f} {}", number, decimals, units[at].name)
                           : fmt::format("{:.2g} {}", number, units[at].name);
}

}  // namespace skewbench
