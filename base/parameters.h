// Parameters of a component such as an algorithm or codec, written as "slowmo:every=6,slow_momentum=0.7".
//
// A table with one row per parameter drives parsing, help and error messages:
//   {"every", "48", "1 ..", "steps between two slow updates"}          an integer of at least 1
//   {"slow_momentum", "0.7", "[0, 1)", "slow update momentum"}         a number in an open or closed interval
//   {"fires", "first", "first | last", "..."}                          one of these words
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace skewbench {

struct Parameter {
  std::string name, default_value, range, description;
};

/// The parameter values of one component.
class Parameters {
 public:
  Parameters() = default;
  /// Parses `text`, the part after the colon, which may be empty.
  /// Throws an Error that names the component if a parameter is unknown, repeated or out of range.
  Parameters(std::string_view component, const std::vector<Parameter>& table, std::string_view text);

  bool has(const std::string& name) const { return values_.contains(name); }

  /// The accessors throw for a name that is not in the table.
  double number(const std::string& name) const;
  int64_t count(const std::string& name) const;
  const std::string& word(const std::string& name) const;

  /// Changes a value during a run. Does not affect canonical_name().
  void set(const std::string& name, const std::string& value);

  /// Canonical form: the component's name, then its non-default values in table order.
  const std::string& canonical_name() const { return canonical_name_; }

 private:
  std::map<std::string, std::string> values_;
  std::string canonical_name_;
};

/// Returns the choices of a range like "first | last". Empty for a numeric range.
std::vector<std::string> choices_of(const Parameter& parameter);

}  // namespace skewbench
