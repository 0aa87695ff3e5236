// Writes the HDF5 file of a finished run.
#include <functional>
#include <numeric>

#include "base/hdf5_handles.h"
#include "bench/train/io/result_formats.h"

namespace skewbench::train::result_formats {
namespace {

using hdf5::Handle;
using Dims = std::vector<hsize_t>;

hid_t native_type(const double*) { return H5T_NATIVE_DOUBLE; }
hid_t native_type(const int64_t*) { return H5T_NATIVE_INT64; }
hid_t native_type(const int32_t*) { return H5T_NATIVE_INT32; }
hid_t native_type(const uint8_t*) { return H5T_NATIVE_UINT8; }

template <class Values>
void write_dataset(hid_t file, const std::string& name, const Dims& dims, const Values& values) {
  const hsize_t count = std::accumulate(dims.begin(), dims.end(), hsize_t{1}, std::multiplies());
  REQUIRE(values.size() == count, "dataset '{}' has {} values instead of {}", name, values.size(), count);
  hdf5::write_dataset(file, name, dims, native_type(values.data()), values.data());
}

/// Concatenates project(row) over all rows.
template <class Row, class Projection = std::identity>
auto flatten(const std::vector<Row>& rows, Projection project = {}) {
  std::vector<std::ranges::range_value_t<decltype(project(rows.front()))>> values;
  for (const Row& row : rows)
    for (const auto value : project(row)) values.push_back(value);
  return values;
}

void write_rows(hid_t file, const RunDescription& run, const std::vector<EvaluationRow>& rows) {
  for (const Column& column : kColumns) {
    Dims dims = {rows.size()};
    if (column.width != Width::one) dims.push_back(column_width(column.width, run));
    const auto write = [&](auto field) {
      write_dataset(file, column.name, dims,
                    flatten(rows, [field](const EvaluationRow& row) { return as_vector(row.*field); }));
    };
    std::visit(write, column.field);
  }
  for (std::size_t i = 0; i < run.recorded.size(); ++i)
    write_dataset(file, "recorded/" + run.recorded[i].first, {rows.size(), column_width(Width::workers, run)},
                  flatten(rows, [i](const EvaluationRow& row) { return row.recorded[i]; }));
}

void write_edge_bytes(hid_t file, const std::vector<EdgeRow>& edges) {
  hsize_t rows = 0;
  for (const EdgeRow& edge : edges) rows += static_cast<hsize_t>(edge.count);
  auto edge = edges.begin();
  int64_t receiver = 0;
  hdf5::write_table(file, "edge_bytes", rows, 4, [&](std::span<int64_t> row) {
    std::ranges::copy(std::array{edge->from, edge->to + receiver, edge->payload, edge->wire}, row.begin());
    if (++receiver < edge->count) return;
    ++edge;
    receiver = 0;
  });
}

void write_attribute(hid_t file, const std::filesystem::path& path, const std::string& text) {
  const std::string name = path.filename();
  const Handle parent =
      hdf5::take(H5Oopen(file, path.parent_path().c_str(), H5P_DEFAULT), H5Oclose, "attribute '{}'", name);
  if (path != "/schema" && path != "/pid") return hdf5::write_text(parent, name, text);
  const int64_t number = std::stoll(text);
  hdf5::write_attribute(parent, name, H5T_NATIVE_INT64, &number);
}

}  // namespace

void create_hdf5(const std::string& path) { hdf5::check(hdf5::create_file(path).close(), "creating the file"); }

void write_hdf5(const std::string& path, const Attributes& attributes, const RunDescription& run,
                const std::vector<EvaluationRow>& rows, const std::vector<EdgeRow>& edges,
                std::span<const double> trajectory) {
  Handle file = hdf5::open_output(path);
  for (const char* group : {"config", "environment", "model", "partition", "recorded", "topology"})
    hdf5::create_group(file, group);

  const auto workers = static_cast<hsize_t>(run.workers), length = static_cast<hsize_t>(run.vector_length);
  write_dataset(file, "topology/edges", {run.edges.size(), 4}, flatten(run.edges));
  write_dataset(file, "partition/samples", {workers}, run.samples);
  if (!run.class_histogram.empty())
    write_dataset(file, "partition/class_histogram", {workers, run.class_histogram.front().size()},
                  flatten(run.class_histogram));
  if (!run.groups.empty()) write_dataset(file, "partition/groups", {run.groups.size(), 2}, flatten(run.groups));
  write_dataset(file, "evaluated_workers", {run.evaluated_workers.size()}, run.evaluated_workers);
  write_edge_bytes(file, edges);
  if (run.trajectory)
    write_dataset(file, "trajectory", {trajectory.size() / (workers * length), workers, length}, trajectory);
  write_rows(file, run, rows);
  for (const auto& [name, text] : attributes) write_attribute(file, "/" + name, text);
  hdf5::check(file.close(), "closing the file");
}

}  // namespace skewbench::train::result_formats
