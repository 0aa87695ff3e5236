// Writes benchmark rows in three formats with the same columns. NAME.jsonl (a line of global attributes,
// then one per row) and NAME.csv are flushed after each row, so they survive a kill. NAME.h5 is written at the end,
// with string attributes on the root and a one-dimensional dataset per column in the group "rows".
#pragma once

#include <cstdint>
#include <cstdio>
#include <string>
#include <utility>
#include <variant>
#include <vector>

namespace skewbench::harness {

/// A non-finite double marks a missing value. It is omitted in JSON and empty in CSV.
using Value = std::variant<std::string, int64_t, double>;
using Columns = std::vector<std::pair<std::string, Value>>;

/// {"name": value, ...} on one line; doubles as %.17g, so that they can be read back exactly.
std::string to_json(const Columns& columns);

class Results {
 public:
  /// Creates the folder of `name` and throws if it is not writable.
  /// `attributes` are the global attributes, such as the environment.
  Results(std::string name, Columns attributes);
  ~Results();
  Results(const Results&) = delete;
  Results& operator=(const Results&) = delete;

  /// Every row has the same columns in the same order.
  void add(Columns row);
  /// Writes NAME.h5.
  void finish() const;

 private:
  std::string name_;
  Columns attributes_;
  std::vector<Columns> rows_;
  std::FILE *lines_ = nullptr, *table_ = nullptr;
};

}  // namespace skewbench::harness
