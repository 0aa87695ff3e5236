// Reads CSV files as people and spreadsheets save them. docs/convert.md lists the forms, and
// python/skewbench/table_file.py reads the same ones.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

namespace skewbench {

using Cells = std::vector<std::string>;

struct TableColumn {
  const char* name;
  bool is_number = true;     ///< with or without a unit
  bool is_optional = false;  ///< in the header
};

/// Calls `add_row` for each row, with a cell for each of `columns`. A missing cell is empty, and a number has a
/// decimal point and no blanks. Adds the path and the line to an Error that `add_row` throws.
/// `what` names the file in errors, as in "the network". `advice` ends the error for a file without the header.
void read_table(const std::string& path, std::string_view what, const std::vector<TableColumn>& columns,
                const std::function<void(const Cells&)>& add_row, std::string_view advice = "");

/// Splits a line of a table without a header at commas or semicolons. Omits its comment, and empty cells at its end.
Cells split_line(std::string_view line);

/// Returns a cell as RFC 4180 writes it.
std::string csv_cell(std::string_view text);

}  // namespace skewbench
