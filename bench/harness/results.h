// Writes benchmark rows in three formats with the same columns. NAME.jsonl has a line of global attributes, then one
// per row. NAME.h5 has string attributes on the root, and a one-dimensional dataset per column in the group "rows".
// These and NAME.csv are brought up to date after each row, so a crash or a kill loses only the row under way.
// They appear with the first row. If a later one cannot be written, the earlier ones move to NAME.incomplete-N.*.
#pragma once

#include <cstdint>
#include <map>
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

/// Throws if a benchmark or a training run has already written a result of this name.
void require_unused_name(const std::string& name);

class Results {
 public:
  /// Creates the folder of `name`. Throws if it is not writable, or as require_unused_name() does.
  /// `attributes` are the global attributes, such as the environment.
  Results(std::string name, Columns attributes);
  Results(const Results&) = delete;
  Results& operator=(const Results&) = delete;

  /// Every row has the same columns in the same order.
  void add(Columns row);
  /// Call it after the last row. Until then, NAME.h5 has the attribute `incomplete`.
  void finish();

 private:
  void save(const std::string& line, const std::string& table_line, bool is_complete);
  void append(const std::string& suffix, const std::string& text);
  void write_hdf5(bool is_complete);
  std::string vacate_name();

  std::string name_;
  Columns attributes_;
  std::vector<Columns> rows_;
  std::map<std::string, std::uintmax_t> saved_bytes_;  ///< by suffix: the text files that this object has created
  bool has_hdf5_ = false;
};

}  // namespace skewbench::harness
