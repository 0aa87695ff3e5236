// A named thing with parameters of its own, as a user types it: "slowmo:every=6,slow_momentum=0.7".
//
// A table says what there is, a line each; reading, help and refusals follow from it:
//   {"every", "48", "1 ..", "steps between two slow updates"}          an integer of at least 1
//   {"slow_momentum", "0.7", "[0, 1)", "of the slow updates"}          a number; a round bracket leaves its end out
//   {"fires", "first", "first | last", "..."}                          one of these words
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace skewbench {

struct Parameter {
  std::string name, standard, range, sentence;
};

/// The values of one thing's parameters.
class Parameters {
 public:
  Parameters() = default;
  /// `text` is what stands behind the thing's name, "every=6,slow_momentum=0.7", or empty. Refuses, naming `thing`, a
  /// parameter that is not in the table (with the nearest one), one given twice, and a value outside its range.
  Parameters(std::string_view thing, const std::vector<Parameter>& table, std::string_view text);

  /// These fail for a name that is not in the table.
  double number(const std::string& name) const;
  int64_t count(const std::string& name) const;
  const std::string& word(const std::string& name) const;

  /// Changes a value while a run goes on; the spelling stays that of the start.
  void set(const std::string& name, const std::string& value);

  /// The thing with what differs from its defaults, in the table's order: one spelling for one meaning.
  const std::string& spelling() const { return spelling_; }

 private:
  std::map<std::string, std::string> values_;
  std::string spelling_;
};

/// The words of a range like "first | last"; empty for numbers.
std::vector<std::string> words_of(const Parameter& parameter);

}  // namespace skewbench
