// The two formats of a result (docs/schema.md): text while the run is unfinished, HDF5 at the end.
#pragma once

#include <iosfwd>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "bench/train/io/result_file.h"

namespace skewbench::train::result_formats {

using Field = std::variant<double EvaluationRow::*, int64_t EvaluationRow::*, bool EvaluationRow::*,
                           std::vector<double> EvaluationRow::*, std::vector<int64_t> EvaluationRow::*>;
enum class Width { one, evaluated, workers, ranks, classes };
struct Column {
  const char* name;
  Field field;
  Width width = Width::one;
};

/// The per-evaluation datasets. Text files and checkpoints store them in this order.
inline constexpr Column kColumns[] = {
    {"epoch", &EvaluationRow::epoch},
    {"step", &EvaluationRow::step},
    {"samples", &EvaluationRow::samples},
    {"train_loss", &EvaluationRow::train_loss},
    {"evaluated_samples", &EvaluationRow::evaluated_samples},
    {"full", &EvaluationRow::full},
    {"loss", &EvaluationRow::loss, Width::evaluated},
    {"accuracy", &EvaluationRow::accuracy, Width::evaluated},
    {"accuracy_top5", &EvaluationRow::accuracy_top5, Width::evaluated},
    {"loss_of_average", &EvaluationRow::loss_of_average},
    {"accuracy_of_average", &EvaluationRow::accuracy_of_average},
    {"accuracy_by_class", &EvaluationRow::accuracy_by_class, Width::classes},
    {"consensus_distance", &EvaluationRow::consensus_distance},
    {"payload_bytes", &EvaluationRow::payload_bytes, Width::workers},
    {"wire_bytes", &EvaluationRow::wire_bytes, Width::workers},
    {"seconds_compute", &EvaluationRow::seconds_compute, Width::ranks},
    {"seconds_exchange", &EvaluationRow::seconds_exchange, Width::ranks},
    {"seconds_wait", &EvaluationRow::seconds_wait, Width::ranks},
    {"seconds_mix", &EvaluationRow::seconds_mix, Width::ranks},
    {"seconds_evaluation", &EvaluationRow::seconds_evaluation, Width::ranks},
    {"seconds_total", &EvaluationRow::seconds_total},
};

/// Returns the number of values per row in a column.
inline std::size_t column_width(Width width, const RunDescription& run) {
  if (width == Width::evaluated) return run.evaluated_workers.size();
  if (width == Width::classes) return run.class_histogram.empty() ? 0 : run.class_histogram.front().size();
  return static_cast<std::size_t>(width == Width::workers ? run.workers : width == Width::ranks ? run.ranks : 1);
}

/// Returns the values of a row's field, in the type in which they are stored.
inline std::vector<uint8_t> as_vector(bool value) { return {value}; }
inline std::vector<int64_t> as_vector(int64_t value) { return {value}; }
inline std::vector<double> as_vector(double value) { return {value}; }
template <class Number>
std::vector<Number> as_vector(const std::vector<Number>& values) {
  return values;
}

/// Returns the start of a text file: attributes, an empty line and the column names.
std::string format_header(const Attributes& attributes, const RunDescription& run);

/// Returns one line of a text file. Each number has the fewest digits that parse back to the same value.
/// The line ends with a checksum, which also covers the file's `header`.
std::string format_row(const std::string& header, const EvaluationRow& row);

/// Reads a text file up to its empty line. Values stay escaped.
Attributes read_header(std::istream& file);

/// Returns the complete rows of a text file, or nullopt if it is missing, is damaged or has another build hash.
std::optional<std::vector<EvaluationRow>> read_rows(const std::string& path, const std::string& build);

/// Returns an attribute's value as the text file stores it.
std::string escape_newlines(const std::string& text);

/// Creates or overwrites `path` with an empty HDF5 file.
void create_hdf5(const std::string& path);

/// Adds the result to a file from create_hdf5(). Throws if an array does not have the shape that `run` implies.
void write_hdf5(const std::string& path, const Attributes& attributes, const RunDescription& run,
                const std::vector<EvaluationRow>& rows, const std::vector<EdgeRow>& edges,
                std::span<const double> trajectory);

}  // namespace skewbench::train::result_formats
