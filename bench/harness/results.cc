#include "bench/harness/results.h"

#include <fmt/format.h>

#include <cerrno>
#include <cmath>
#include <cstring>
#include <filesystem>

#include "kernels/base/error.h"
#include "kernels/base/hdf5_handles.h"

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
  std::FILE* const file = std::fopen(path.c_str(), "w");
  REQUIRE(file, "{} cannot be written: {}", path, std::strerror(errno));
  return file;
}

using hdf5::check;
using hdf5::Handle;
using hdf5::take;

/// Writes one column as a dataset. `values` must have the memory layout of `type`.
template <class T>
void write_column(hid_t group, const std::string& name, const Handle& type, const std::vector<T>& values) {
  const hsize_t extent = values.size();
  const Handle space = take(H5Screate_simple(1, &extent, nullptr), H5Sclose, "the extent of {}", name);
  const Handle column = take(H5Dcreate2(group, name.c_str(), type, space, H5P_DEFAULT, H5P_DEFAULT, H5P_DEFAULT),
                             H5Dclose, "the column {}", name);
  check(H5Dwrite(column, type, H5S_ALL, H5S_ALL, H5P_DEFAULT, values.data()), "writing {}", name);
}

template <class T>
Handle number_type() {
  return take(H5Tcopy(std::is_same_v<T, double> ? H5T_NATIVE_DOUBLE : H5T_NATIVE_INT64), H5Tclose,
              "cannot create a numeric type");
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

Results::Results(std::string name, Columns attributes) : name_(std::move(name)), attributes_(std::move(attributes)) {
  attributes_.insert(attributes_.begin(), {"schema", int64_t{1}});
  const std::filesystem::path folder = std::filesystem::absolute(name_).parent_path();
  std::error_code error;
  std::filesystem::create_directories(folder, error);
  REQUIRE(!error, "the folder {} cannot be written: {}", folder.string(), error.message());
  // The HDF5 file is written last, so an interrupted run would otherwise leave a stale one.
  std::filesystem::remove(name_ + ".h5", error);
  lines_ = open(name_ + ".jsonl");
  table_ = open(name_ + ".csv");
  fmt::print(lines_, "{}\n", to_json(attributes_));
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
}

void Results::finish() const {
  hdf5::silence();
  const std::string path = name_ + ".h5";
  const Handle file = take(H5Fcreate(path.c_str(), H5F_ACC_TRUNC, H5P_DEFAULT, hdf5::access_without_lock()), H5Fclose,
                           "{} cannot be written", path);
  for (const auto& [name, value] : attributes_) hdf5::write_text(file, name, format_value(value));
  const Handle group =
      take(H5Gcreate2(file, "rows", H5P_DEFAULT, H5P_DEFAULT, H5P_DEFAULT), H5Gclose, "the group rows");
  for (std::size_t c = 0; !rows_.empty() && c < rows_[0].size(); ++c)
    std::visit(
        [&]<class T>(const T&) {
          std::vector<std::conditional_t<std::is_same_v<T, std::string>, const char*, T>> values;
          for (const Columns& row : rows_)
            if constexpr (std::is_same_v<T, std::string>)
              values.push_back(std::get<T>(row[c].second).c_str());
            else
              values.push_back(std::get<T>(row[c].second));
          if constexpr (std::is_same_v<T, std::string>)
            write_column(group, rows_[0][c].first, hdf5::text_type(), values);
          else
            write_column(group, rows_[0][c].first, number_type<T>(), values);
        },
        rows_[0][c].second);
}

}  // namespace skewbench::harness
