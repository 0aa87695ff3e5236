#include "bench/harness/results.h"

#include <fmt/format.h>

#include <cerrno>
#include <cmath>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "base/error.h"
#include "base/hdf5_handles.h"
#include "base/partial_file.h"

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
    const bool is_formula = std::holds_alternative<std::string>(value) && cell.find_first_of("=+-@\t\r") == 0;
    if (is_formula) cell.insert(0, 1, '\'');  // spreadsheets then show it as text
    if (cell.find_first_of(",\"\n\r") != std::string::npos) {
      for (std::size_t at = cell.find('"'); at != std::string::npos; at = cell.find('"', at + 2))
        cell.insert(at, 1, '"');
      cell = "\"" + cell + "\"";
    }
    line += (line.empty() ? "" : ",") + cell;
  }
  return line;
}

/// Returns the path of a file that belongs to a result of this name, or an empty string.
std::string existing_file(const std::string& name) {
  std::error_code ignored;  // writing reports what is wrong with the folder
  for (const char* suffix : {".h5", ".csv", ".jsonl", ".running.txt"})
    if (std::filesystem::exists(std::filesystem::symlink_status(name + suffix, ignored))) return name + suffix;
  return "";
}

[[noreturn]] void fail_as_taken(const std::string& path) {
  fail("{} exists already and will not be overwritten; delete it, or give another --out", path);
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
  if (const std::string path = existing_file(name); !path.empty()) fail_as_taken(path);
}

Results::Results(std::string name, Columns attributes) : name_(std::move(name)), attributes_(std::move(attributes)) {
  attributes_.insert(attributes_.begin(), {"schema", int64_t{1}});
  const std::filesystem::path folder = std::filesystem::absolute(name_).parent_path();
  std::error_code error;
  std::filesystem::create_directories(folder, error);
  REQUIRE(!error, "the folder {} cannot be written: {}", folder.string(), error.message());
  require_unused_name(name_);
  const PartialFile trial(folder);
  std::ofstream file(trial.path());
  file << to_json(attributes_) << std::flush;
  REQUIRE(file.good(), "{}.jsonl cannot be written: {}", name_, std::strerror(errno));
}

void Results::add(Columns row) {
  rows_.push_back(std::move(row));
  const std::string heading = rows_.size() == 1 ? to_csv(rows_[0], true) + "\n" : "";
  save(to_json(rows_.back()) + "\n", heading + to_csv(rows_.back(), false) + "\n", /*is_complete=*/false);
}

void Results::finish() { save("", "", /*is_complete=*/true); }

void Results::save(const std::string& line, const std::string& table_line, bool is_complete) {
  try {
    append(".jsonl", has_hdf5_ ? line : to_json(attributes_) + "\n" + line);
    append(".csv", table_line);
    write_hdf5(is_complete);
  } catch (const std::exception& error) {
    fail("{}{}", error.what(), vacate_name());
  }
  for (auto& [suffix, bytes] : saved_bytes_) bytes = std::filesystem::file_size(name_ + suffix);
}

void Results::append(const std::string& suffix, const std::string& text) {
  const std::string path = name_ + suffix;
  if (!saved_bytes_.contains(suffix)) {
    if (!write_new_file(path, text)) fail_as_taken(path);
    saved_bytes_[suffix] = 0;
    return;
  }
  std::ofstream file(path, std::ios::app);
  file << text;
  file.close();
  REQUIRE(file.good(), "{} cannot be written: {}", path, std::strerror(errno));
}

/// After a failed save, lets the same command run again. Returns the end of the error message.
std::string Results::vacate_name() {
  std::error_code ignored;  // the first error says more
  if (!has_hdf5_) {
    for (const auto& [suffix, bytes] : saved_bytes_) std::filesystem::remove(name_ + suffix, ignored);
    return "";
  }
  std::string kept;
  for (int number = 1; kept.empty() || !existing_file(kept).empty(); ++number)
    kept = fmt::format("{}.incomplete-{}", name_, number);
  for (const auto& [suffix, bytes] : saved_bytes_) {
    std::filesystem::resize_file(name_ + suffix, bytes, ignored);
    std::filesystem::rename(name_ + suffix, kept + suffix, ignored);
  }
  std::error_code error;
  std::filesystem::rename(name_ + ".h5", kept + ".h5", error);
  return error ? "" : fmt::format("; {}.h5 has the earlier rows", kept);
}

void Results::write_hdf5(bool is_complete) {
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
  if (has_hdf5_)
    std::filesystem::rename(partial.path(), path);
  else
    rename_without_overwriting(partial.path(), path);
  has_hdf5_ = true;
}

}  // namespace skewbench::harness
