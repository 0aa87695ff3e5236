// Parsing of user input: names (with spelling suggestions), numbers, and quantities with units.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace skewbench {

/// A name and its one-sentence description, as printed by `--list`.
struct Named {
  std::string name;
  std::string description;
};

/// Returns `label` with `text` beside it, indented by `indent` and wrapped at 80 columns.
/// A longer label gets its own line.
std::string two_columns(const std::string& label, const std::string& text, std::size_t indent);

/// Returns the letters and digits of a name in lower case, so that "Local SGD" equals "local_sgd".
std::string bare_name(std::string_view name);

/// Returns a value in lower case. A path keeps its case: what follows "file:", and a whole value that ends in ".csv".
std::string in_lower_case(const std::string& value);

/// Returns NAME[:ARGUMENT] in lower case, with NAME spelled as in `known`: "Fashion-MNIST" becomes "fashion_mnist".
/// The entries of `known` may show their argument, as "label:PERCENT" and "base[:B]" do.
std::string as_listed(const std::string& value, const std::vector<Named>& known);

/// Returns a device's name in lower case, with "host" for "cpu" and "cuda" for "gpu".
std::string device_name(const std::string& input);

/// Like device_name(), for the benchmarks, which call the GPU "device".
std::string place_name(const std::string& input);

/// Returns the shortest entry of `known` that contains `name`, or else the nearest within an edit distance of 2.
/// Returns "" if there is neither.
std::string nearest_name(std::string_view name, const std::vector<std::string>& known);

/// Returns "; did you mean 'x'?" with the nearest name, or "." if none is near.
std::string hint_at_nearest(std::string_view name, const std::vector<std::string>& known);

/// Throws "unknown <kind> 'x'; did you mean 'y'? Known: ...". The hint is left out if no name is near.
[[noreturn]] void fail_unknown(std::string_view kind, std::string_view name, const std::vector<std::string>& known);

/// "label:80" -> {"label", "80"}; "iid" -> {"iid", ""}.
struct NameWithArgument {
  std::string name, argument;
  bool has_argument = false;
};
NameWithArgument split_argument(std::string_view text);

/// Parses all of `text` as a finite number. On failure, throws an Error that names `what`.
double parse_number(std::string_view text, std::string_view what);
int64_t parse_integer(std::string_view text, std::string_view what);

// Quantities with units, for input and tables: "25us", "10GB/s", "40MB". Prefixes are decimal: 1 MB is 10^6 bytes.

struct Unit {
  const char* name;
  double size;
};

// In ascending order of size.
inline constexpr Unit kTimes[] = {{"ns", 1e-9}, {"us", 1e-6},    {"ms", 1e-3},       {"s", 1},
                                  {"h", 3600},  {"days", 86400}, {"years", 31557600}};
inline constexpr Unit kSizes[] = {{"B", 1}, {"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12}, {"PB", 1e15}};
inline constexpr Unit kSpeeds[] = {{"B/s", 1}, {"KB/s", 1e3}, {"MB/s", 1e6}, {"GB/s", 1e9}, {"TB/s", 1e12}};

/// Parses a non-negative number directly followed by one of `units`. On failure, throws an Error that names `what`.
double parse_quantity(std::string_view text, std::string_view what, std::span<const Unit> units);

/// Formats `value` with three significant digits, in the largest unit that does not exceed it.
std::string quantity_text(double value, std::span<const Unit> units);

}  // namespace skewbench
