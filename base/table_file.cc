#include "base/table_file.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <optional>

#include "base/error.h"
#include "base/names.h"
#include "base/text_file.h"

namespace skewbench {
namespace {

constexpr std::string_view kDecimalDigits = "0123456789";
constexpr std::size_t kNoColumn = std::string::npos;

std::string stripped_cell(std::string cell) {
  for (std::size_t at = 0; (at = cell.find("\u00A0", at)) != cell.npos;)
    cell.erase(at, 1)[at] = ' ';  // a no-break space
  cell.erase(cell.find_last_not_of(" \t\n") + 1);
  return cell.erase(0, cell.find_first_not_of(" \t\n"));
}

/// Recognises #N/A, #DIV/0! and their translations. At the start of a line, "#NYC" is a row that is commented out.
bool is_spreadsheet_error(std::string_view cell, bool starts_line) {
  cell = cell.substr(0, cell.find('\t'));
  if (cell.size() < 2 || cell[0] != '#' || cell.find_first_of(" abcdefghijklmnopqrstuvwxyz") != cell.npos) return false;
  const bool is_missing = cell == "#NV" || (cell.size() == 4 && cell.starts_with("#N/") && cell[3] >= 'A');
  return !starts_line || is_missing || cell.ends_with('!') || cell.ends_with('?');
}

/// Removes a cell from the front of `text`, up to its separator. Returns nothing if a quote is not closed.
std::optional<std::string> take_cell(std::string_view& text, char separator) {
  std::string cell;
  text.remove_prefix(std::min(text.find_first_not_of(separator == '\t' ? " " : " \t"), text.size()));
  while (text.starts_with('"')) {
    const std::size_t end = text.find('"', 1);
    if (end == text.npos) return {};
    cell += text.substr(1, end - 1);
    text.remove_prefix(end + 1);
    if (text.starts_with('"')) cell += '"';
  }
  const std::string_view rest = text.substr(0, text.find_first_of(std::string{separator, '\n'}));
  text.remove_prefix(rest.size());
  return stripped_cell(cell.append(rest));
}

/// Removes a row from the front of `text`. A # starts a comment, except within a column that `is_text` marks.
std::optional<Cells> take_row(std::string_view& text, char separator, const std::vector<bool>& is_text = {}) {
  Cells cells;
  for (bool has_more = true; has_more; text.remove_prefix(!text.empty())) {
    std::optional<std::string> cell = take_cell(text, separator);
    if (!cell) return {};
    has_more = text.starts_with(separator);
    const std::size_t hash = cell->find('#');
    const bool starts_line = cells.empty() && hash == 0;
    const bool keeps_hash = cells.size() < is_text.size() && is_text[cells.size()] && !starts_line;
    if (hash != cell->npos && !keeps_hash && !is_spreadsheet_error(*cell, starts_line)) {
      cell = stripped_cell(cell->substr(0, hash));
      text.remove_prefix(std::min(text.find('\n'), text.size()));
      has_more = false;
    }
    cells.push_back(*cell);
  }
  while (!cells.empty() && cells.back().empty()) cells.pop_back();
  if (cells.size() != 1 || !cells[0].contains(separator)) return cells;
  std::string_view whole_row = cells[0];  // a spreadsheet that expects another separator quotes it as one cell
  return take_row(whole_row, separator, is_text);
}

struct TableHeader {
  char separator = ',';
  Cells names;
  std::vector<std::size_t> positions;  // of the wanted columns

  std::size_t found() const { return positions.size() - std::ranges::count(positions, kNoColumn); }
};

/// Returns the reading of a line that names most of the columns.
TableHeader as_header(std::string_view line, const std::vector<TableColumn>& columns) {
  TableHeader best;
  const bool numbers_rows = line.starts_with("#,") || line.starts_with("#;");
  for (const char separator : {',', ';', '\t'})
    for (const bool is_text : {true, false}) {
      std::string_view text = line.substr(numbers_rows);
      TableHeader header{separator, take_row(text, separator, std::vector(line.size(), is_text)).value_or(Cells()), {}};
      for (const TableColumn& column : columns) {
        const auto at = std::ranges::find(header.names, column.name, bare_name);
        header.positions.push_back(at == header.names.end() ? kNoColumn : at - header.names.begin());
      }
      if (best.positions.empty() || header.found() > best.found()) best = header;
    }
  return best;
}

/// Requires each name once. An optional column without a name follows the others, unless there are further columns.
void complete_header(TableHeader& header, const std::vector<TableColumn>& columns) {
  for (std::size_t i = 0; i < columns.size(); ++i) {
    const char* const name = columns[i].name;
    REQUIRE(std::ranges::count(header.names, name, bare_name) <= 1, "there are several columns '{}'", name);
    if (header.positions[i] != kNoColumn) continue;
    const std::string nearest = nearest_name(name, header.names);
    REQUIRE(nearest.empty(), "unknown column '{}'; did you mean '{}'?", nearest, name);
    if (header.found() < header.names.size()) continue;
    header.positions[i] = header.names.size();
    header.names.emplace_back(name);
  }
}

/// Returns whether the first comma or point of a number may separate thousands, as in 1,200.
bool may_group_thousands(std::string_view number) {
  const std::size_t mark = number.find_first_of(",."), end = number.find_first_not_of(kDecimalDigits, mark + 1);
  const std::string_view rest = number.substr(std::min(end, number.size()));
  return mark >= 1 && mark <= 3 && number[0] != '0' && number.size() - rest.size() == mark + 4 &&
         !rest.starts_with('e') && !rest.starts_with('E');
}

/// Rewrites a number. `marks` has the decimal marks that the unambiguous numbers of the table use.
std::string plain_number(const std::string& cell, const std::string& marks) {
  std::string number;
  for (std::size_t at = 0; at < cell.size(); ++at) {
    const std::size_t digits = std::min(cell.find_first_not_of(kDecimalDigits, at + 1), cell.size()) - at - 1;
    if ((cell[at] != ' ' && cell[at] != '\t') || (digits != 0 && digits != 3)) number += cell[at];
  }
  const std::size_t mark = number.find_first_of(",.");
  if (mark == number.npos) return number;
  if (mark != number.find_last_of(",.")) return cell;
  const bool is_decimal = number[mark] == ',' ? marks == "," : !marks.contains(',');
  REQUIRE(is_decimal || !may_group_thousands(number),
          "the '{}' in '{}' may mark decimals or thousands; write the number without it, or with one more decimal",
          number[mark], cell);
  number[mark] = '.';
  return number;
}

struct TableRow {
  int line;
  Cells cells;
};

std::string decimal_marks(const std::vector<TableRow>& rows, const std::vector<TableColumn>& columns) {
  std::string marks;
  for (const TableRow& row : rows)
    for (std::size_t i = 0; i < columns.size(); ++i) {
      const std::string& cell = row.cells[i];
      const std::size_t mark = cell.find_last_of(",.");
      if (!columns[i].is_number || mark == cell.npos || may_group_thousands(cell)) continue;
      if (!marks.contains(cell[mark])) marks += cell[mark];
    }
  return marks;
}

Cells in_column_order(const Cells& cells, const TableHeader& header) {
  Cells ordered;
  for (const std::size_t position : header.positions) ordered.push_back(position < cells.size() ? cells[position] : "");
  return ordered;
}

/// Returns whether a line above the header has what a row needs, as after sorting the file.
bool looks_like_row(std::string_view line, const TableHeader& header, const std::vector<TableColumn>& columns) {
  const Cells cells = in_column_order(take_row(line, header.separator).value_or(Cells()), header);
  int numbers = 0;
  for (std::size_t i = 0; i < columns.size(); ++i) {
    if (!columns[i].is_number || cells[i].empty()) continue;
    if (!kDecimalDigits.contains(cells[i][0])) return false;
    ++numbers;
  }
  return numbers >= 2;
}

class TableReader {
 public:
  TableReader(std::string_view text, const std::vector<TableColumn>& columns) : text_(text), columns_(columns) {}

  int line() const { return line_; }  ///< of the row that an error is about

  void read(const std::function<void(const Cells&)>& add_row, std::string_view advice) {
    std::vector<TableRow> rows = take_rows(take_header(advice));
    const std::string marks = decimal_marks(rows, columns_);
    for (auto& [line, cells] : rows) {
      line_ = line;
      for (std::size_t i = 0; i < columns_.size(); ++i) try {
          REQUIRE(!is_spreadsheet_error(cells[i], !columns_[i].is_number), "{} is a spreadsheet's error", cells[i]);
          if (columns_[i].is_number) cells[i] = plain_number(cells[i], marks);
        } catch (const Error& error) {
          fail("in column '{}', {}", columns_[i].name, error.what());
        }
      add_row(cells);
    }
  }

 private:
  TableHeader take_header(std::string_view advice) {
    Cells required;
    for (const TableColumn& column : columns_)
      if (!column.is_optional) required.emplace_back(column.name);
    std::vector<std::string_view> title;
    while (!text_.empty()) {
      const std::string_view line = text_.substr(0, text_.find('\n'));
      text_.remove_prefix(std::min(line.size() + 1, text_.size()));
      const bool may_be_header = bare_name(line).contains(required[0]);
      TableHeader header = as_header(may_be_header ? line : "", columns_);
      bool is_header = true;
      for (std::size_t i = 0; i < columns_.size(); ++i)
        is_header &= columns_[i].is_optional || header.positions[i] != kNoColumn;
      if (is_header) {
        for (line_ = 1; line_ <= std::ssize(title); ++line_)
          REQUIRE(!looks_like_row(title[line_ - 1], header, columns_), "this row is above the header");
        complete_header(header, columns_);
        return header;
      }
      title.push_back(line);
    }
    fail("{}the first row must be {}, in any order{}", title.empty() ? "the file is empty; " : "",
         fmt::join(required, ","), advice);
  }

  std::vector<TableRow> take_rows(const TableHeader& header) {
    std::vector<bool> is_text(header.names.size(), true);
    for (std::size_t i = 0; i < columns_.size(); ++i)
      if (columns_[i].is_number && header.positions[i] != kNoColumn) is_text[header.positions[i]] = false;
    std::vector<TableRow> rows;
    for (++line_; !text_.empty();) {
      const std::string_view before = text_;
      const std::optional<Cells> cells = take_row(text_, header.separator, is_text);
      REQUIRE(cells, "a quote is not closed");
      REQUIRE(cells->size() <= header.names.size(), "it has {} values, but there are {} columns", cells->size(),
              header.names.size());
      const bool repeats_header = cells->size() > 1 && std::equal(cells->begin(), cells->end(), header.names.begin());
      if (!cells->empty() && !repeats_header) rows.push_back({line_, in_column_order(*cells, header)});
      line_ += static_cast<int>(std::ranges::count(before.substr(0, before.size() - text_.size()), '\n'));
    }
    return rows;
  }

  std::string_view text_;
  const std::vector<TableColumn>& columns_;
  int line_ = 1;
};

}  // namespace

void read_table(const std::string& path, std::string_view what, const std::vector<TableColumn>& columns,
                const std::function<void(const Cells&)>& add_row, std::string_view advice) {
  const std::string text = read_text_file(path, what);
  TableReader reader(text, columns);
  try {
    reader.read(add_row, advice);
  } catch (const Error& error) {
    fail("{} {}, line {}: {}", what, path, reader.line(), error.what());
  }
}

Cells split_line(std::string_view line) {
  const std::size_t at = line.find_first_of(",;");
  std::string_view rest = line;
  return take_row(rest, at == line.npos ? ',' : line[at]).value_or(Cells{std::string(line)});
}

std::string csv_cell(std::string_view text) {
  if (text.find_first_of(",\"\n") == text.npos) return std::string(text);
  std::string cell = "\"";
  for (const char letter : text) cell.append(letter == '"' ? 2 : 1, letter);
  return cell + '"';
}

}  // namespace skewbench
