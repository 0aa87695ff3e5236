// Writes and parses the text file of an unfinished run. python/skewbench/results/results_file.py reads the same format.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <zlib.h>

#include <charconv>
#include <fstream>
#include <sstream>
#include <type_traits>

#include "bench/train/io/result_formats.h"

namespace skewbench::train::result_formats {
namespace {

/// Returns false at the end of the file, and for a last line that a kill or a full disk has cut short.
bool read_whole_line(std::istream& file, std::string& line) { return std::getline(file, line) && !file.eof(); }

template <class Number>
bool parse_field(const std::string& text, Number& value) {
  std::conditional_t<std::is_same_v<Number, bool>, int, Number> number{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  value = static_cast<Number>(number);
  return error == std::errc() && end == text.data() + text.size();
}

template <class Number>
bool parse_field(const std::string& text, std::vector<Number>& values) {
  std::istringstream words(text);
  for (std::string word; words >> word;)
    if (!parse_field(word, values.emplace_back())) return false;
  return true;
}

bool parse_row(const std::string& line, EvaluationRow& row) {
  std::istringstream fields(line);
  std::string text;
  for (const Column& column : kColumns)
    if (!std::getline(fields, text, '\t') ||
        !std::visit([&](auto field) { return parse_field(text, row.*field); }, column.field))
      return false;
  while (std::getline(fields, text, '\t'))
    if (!parse_field(text, row.recorded.emplace_back())) return false;
  return true;
}

uLong continue_crc(uLong crc, const std::string& text) {
  return crc32_z(crc, reinterpret_cast<const Bytef*>(text.data()), text.size());
}

/// Returns the line of a row, whose last field is the CRC-32 of the header and the other fields.
std::string with_checksum(const std::string& header, const std::string& fields) {
  return fmt::format("{}\t{:08x}\n", fields, continue_crc(continue_crc(0, header), fields));
}

}  // namespace

std::string escape_newlines(const std::string& text) {
  std::string escaped;
  for (const char c : text) escaped += c == '\n' ? "\\n" : c == '\\' ? "\\\\" : std::string(1, c);
  return escaped;
}

std::string format_header(const Attributes& attributes, const RunDescription& run) {
  std::string text;
  for (const auto& [path, value] : attributes) text += fmt::format("{}\t{}\n", path, escape_newlines(value));
  text += fmt::format("evaluated_workers\t{}\n", fmt::join(run.evaluated_workers, " "));
  text += "partition/class_histogram";
  for (const auto& counts : run.class_histogram) text += fmt::format("\t{}", fmt::join(counts, " "));

  std::vector<std::string> names;
  for (const Column& column : kColumns) names.emplace_back(column.name);
  for (const auto& [name, description] : run.recorded) names.push_back("recorded/" + name);
  return fmt::format("{}\n\n{}\tcrc32\n", text, fmt::join(names, "\t"));
}

std::string format_row(const std::string& header, const EvaluationRow& row) {
  std::vector<std::string> fields;
  const auto add = [&](const auto& values) { fields.push_back(fmt::format("{}", fmt::join(values, " "))); };
  for (const Column& column : kColumns) std::visit([&](auto field) { add(as_vector(row.*field)); }, column.field);
  for (const auto& values : row.recorded) add(values);
  return with_checksum(header, fmt::format("{}", fmt::join(fields, "\t")));
}

Attributes read_header(std::istream& file) {
  Attributes attributes;
  for (std::string line; read_whole_line(file, line) && !line.empty();)
    if (const std::size_t tab = line.find('\t'); tab != line.npos)
      attributes[line.substr(0, tab)] = line.substr(tab + 1);
  return attributes;
}

std::optional<std::vector<EvaluationRow>> read_rows(const std::string& path, const std::string& build) {
  std::ifstream file(path);
  std::string column_names;
  if (read_header(file)["environment/build"] != build || !read_whole_line(file, column_names)) return std::nullopt;
  std::string header(static_cast<std::size_t>(file.tellg()), '\0');
  file.seekg(0).read(header.data(), std::ssize(header));
  std::vector<EvaluationRow> rows;
  for (std::string line; read_whole_line(file, line);) {
    const std::string fields = line.substr(0, line.rfind('\t'));
    if (with_checksum(header, fields) != line + "\n" || !parse_row(fields, rows.emplace_back())) return std::nullopt;
  }
  return rows;
}

}  // namespace skewbench::train::result_formats
