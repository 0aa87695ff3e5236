#include "bench/harness/results.h"

#include <fmt/format.h>

#include <cerrno>
#include <cmath>
#include <cstring>
#include <filesystem>

#include "kernels/base/error.h"
#include "kernels/base/hdf5_handles.h"
#include "kernels/base/partial_file.h"

namespace skewbench::harness {
namespace {

std::string quoted(const std::string& text) {
  std::string result = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') result += '\\';
    if (static_cast<unsigned char>(c) < 0x20)
      result += fmt::format("\\u{:04x}", static_cast<int>(c));
    else
      result += c;
  }
  return result + "\"";
}

/// Formats a number. Returns an empty string if it is not finite.
std::string number(const Value& value) {
  if (const auto* const integer = std::get_if<int64_t>(&value)) return std::to_string(*integer);
  const double real = std::get<double>(value);
  return std::isfinite(real) ? fmt::format("{:.17g}", real) : "";
}

std::string format_value(const Value& value) {
  const auto* const text = std::get_if<std::string>(&value);
  return text ? *text : number(value);
}

std::string to_csv(const Columns& columns, bool is_heading) {
  std::string line;
  for (const auto& [name, value] : columns) {
    std::string cell = is_heading ? name : format_value(value);
    if (cell.find_first_of(",\"\n") != std::string::npos) {
      for (std::size_t at = cell.find('"'); at != std::string::npos; at = cell.find('"', at + 2))
        cell.insert(at, 1, '"');
      cell = "\"" + cell + "\"";
    }
    line += (line.empty() ? "" : ",") + cell;
  }
  return line;
}

std::FILE* open(const std::string& path) {
  std::FILE* const file = std::fopen(path.c_str(), "wx");
  REQUIRE(file, "{} cannot be written: {}", path, std::strerror(errno));
  return file;
}

/// Writes the values at one position of all rows as a dataset.
template <class T>
void write_column(hid_t group, const std::vector<Columns>& rows, std::size_t position) {
  const std::string& name = rows[0][position].first;
  std::vector<T> values;
  for (const Columns& row : rows) values.push_back(std::get<T>(row[position].second));
  if constexpr (std::is_same_v<T, std::string>) {
    hdf5::write_texts(group, name, values);
  } else {
    const hid_t type = std::is_same_v<T, double> ? H5T_NATIVE_DOUBLE : H5T_NATIVE_INT64;
    hdf5::write_dataset(group, name, {values.size()}, type, values.data());
  }
}

}  // namespace

std::string to_json(const Columns& columns) {
  std::string body;
  for (const auto& [name, value] : columns) {
    const auto* const text = std::get_if<std::string>(&value);
    const std::string shown = text ? quoted(*text) : number(value);
    if (!shown.empty()) body += fmt::format("{}{}: {}", body.empty() ? "" : ", ", quoted(name), shown);
  }
  return fmt::format("{{{}}}", body);
}

void require_unused_name(const std::string& name) {
  std::error_code ignored;  // writing reports what is wrong with the folder
  for (const char* suffix : {".h5", ".csv", ".jsonl", ".running.txt"})
    REQUIRE(!std::filesystem::exists(std::filesystem::symlink_status(name + suffix, ignored)),
            "{}{} exists already and will not be overwritten; delete it, or give another --out", name, suffix);
}

Results::Results(std::string name, Columns attributes) : name_(std::move(name)), attributes_(std::move(attributes)) {
  attributes_.insert(attributes_.begin(), {"schema", int64_t{1}});
  const std::filesystem::path folder = std::filesystem::absolute(name_).parent_path();
  std::error_code error;
  std::filesystem::create_directories(folder, error);
  REQUIRE(!error, "the folder {} cannot be written: {}", folder.string(), error.message());
  require_unused_name(name_);
  lines_ = open(name_ + ".jsonl");
  table_ = open(name_ + ".csv");
  fmt::print(lines_, "{}\n", to_json(attributes_));
  std::fflush(lines_);
}

Results::~Results() {
  if (lines_) std::fclose(lines_);
  if (table_) std::fclose(table_);
}

void Results::add(Columns row) {
  if (rows_.empty()) fmt::print(table_, "{}\n", to_csv(row, true));
  fmt::print(lines_, "{}\n", to_json(row));
  fmt::print(table_, "{}\n", to_csv(row, false));
  const bool is_written = std::fflush(lines_) == 0 && std::fflush(table_) == 0;
  REQUIRE(is_written, "{}.jsonl and .csv cannot be written: {}", name_, std::strerror(errno));
  rows_.push_back(std::move(row));
  write_hdf5(/*is_complete=*/false);
}

void Results::finish() const { write_hdf5(/*is_complete=*/true); }

void Results::write_hdf5(bool is_complete) const {
  const std::string path = name_ + ".h5";
  const PartialFile partial(std::filesystem::absolute(path).parent_path());
  try {
    hdf5::Handle file = hdf5::create_file(partial.path()), group = hdf5::create_group(file, "rows");
    for (const auto& [name, value] : attributes_) hdf5::write_text(file, name, format_value(value));
    if (!is_complete) hdf5::write_text(file, "incomplete", "yes");
    for (std::size_t c = 0; !rows_.empty() && c < rows_[0].size(); ++c)
      std::visit([&]<class T>(const T&) { write_column<T>(group, rows_, c); }, rows_[0][c].second);
    hdf5::check(group.close(), "closing the rows");
    hdf5::check(file.close(), "closing the file");
  } catch (const Error& error) {
    fail("{} cannot be written: {}", path, error.what());
  }
  std::filesystem::rename(partial.path(), path);
}

}  // namespace skewbench::harness
