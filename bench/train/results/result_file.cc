#include "bench/train/results/result_file.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <optional>

#include "bench/train/results/result_contents.h"
#include "bench/train/results/result_lock.h"
#include "kernels/base/error.h"
#include "kernels/base/hdf5_handles.h"
#include "kernels/base/liveness.h"
#include "kernels/base/partial_file.h"

namespace skewbench::train {
namespace {

using namespace result_contents;
using hdf5::Handle;
using Dims = std::vector<hsize_t>;

// A dataset of the open file that gains rows.
class GrowingSet {
 public:
  GrowingSet(hid_t file, const char* name) : name_(name) {
    set_ = hdf5::take(H5Dopen2(file, name, H5P_DEFAULT), H5Dclose, "dataset '{}' cannot be opened", name);
    const Handle space = hdf5::take(H5Dget_space(set_), H5Sclose, "dataset '{}' cannot be read", name);
    extent_.resize(static_cast<std::size_t>(H5Sget_simple_extent_ndims(space)));
    hdf5::check(H5Sget_simple_extent_dims(space, extent_.data(), nullptr), "dataset '{}' cannot be read", name);
  }

  void append(hsize_t rows, hid_t type, const void* values) {
    extent_[0] += rows;
    hdf5::check(H5Dset_extent(set_, extent_.data()), "dataset '{}' cannot grow", name_);
    const auto [memory, space] = select(extent_[0] - rows, rows);
    hdf5::check(H5Dwrite(set_, type, memory, space, H5P_DEFAULT, values), "dataset '{}' cannot be written", name_);
  }

  hsize_t rows() const { return extent_[0]; }
  std::size_t width() const { return extent_.size() > 1 ? extent_[1] : 1; }
  void read(hsize_t row, hid_t type, void* values) const {
    const auto [memory, space] = select(row, 1);
    hdf5::check(H5Dread(set_, type, memory, space, H5P_DEFAULT, values), "dataset '{}' cannot be read", name_);
  }

  void flush() { hdf5::check(H5Dflush(set_), "dataset '{}' cannot be flushed", name_); }
  void close() { hdf5::check(set_.close(), "dataset '{}' cannot be closed", name_); }
  void leave_open() { set_.leave_open(); }

 private:
  /// Some rows: their shape in memory, and their place in the file.
  std::pair<Handle, Handle> select(hsize_t first, hsize_t rows) const {
    Dims start(extent_.size()), count = extent_;
    start[0] = first;
    count[0] = rows;
    Handle space = hdf5::take(H5Dget_space(set_), H5Sclose, "dataset '{}' cannot be read", name_);
    hdf5::check(H5Sselect_hyperslab(space, H5S_SELECT_SET, start.data(), nullptr, count.data(), nullptr), "rows of '{}' cannot be selected",
                name_);
    return {hdf5::take(H5Screate_simple(static_cast<int>(count.size()), count.data(), nullptr), H5Sclose,
                       "rows of '{}' cannot be described", name_),
            std::move(space)};
  }

  std::string name_;
  Handle set_;
  Dims extent_;
};

// Which file a name belongs to at the moment, if any: device and inode.
std::optional<std::pair<dev_t, ino_t>> identity_of(const std::string& path) {
  struct stat found{};
  if (stat(path.c_str(), &found) != 0) return std::nullopt;
  return std::pair(found.st_dev, found.st_ino);
}

// Puts the file before a sentence about one of its parts.
template <class Action>
void with_file_named(const std::string& path, Action action) {
  try {
    action();
  } catch (const Error& error) {
    fail("{}: {}", path, error.what());
  }
}

// Where a row keeps what a dataset of `width` columns has for it.
template <class Number>
void* make_room(Number& value, std::size_t) {
  return &value;
}
template <class Number>
void* make_room(std::vector<Number>& values, std::size_t width) {
  values.resize(width);
  return values.data();
}

}  // namespace

std::optional<std::vector<EvaluationRow>> read_rows(const std::string& path, const std::string& build, const TextPairs& recorded) try {
  const Handle file = open_unfinished(path);
  const Handle environment = hdf5::take(H5Gopen2(file, "environment", H5P_DEFAULT), H5Gclose, "it has no environment");
  if (hdf5::read_text(environment, "build") != build) return std::nullopt;
  std::vector<GrowingSet> columns, more;
  for (const Column& column : kColumns) columns.emplace_back(file, column.name);
  for (const auto& [name, sentence] : recorded) more.emplace_back(file, ("recorded/" + name).c_str());
  std::vector<EvaluationRow> rows(columns.back().rows());  // a row that the last has is in all
  for (std::size_t r = 0; r < rows.size(); ++r) {
    rows[r].recorded.resize(more.size());
    for (std::size_t i = 0; i < columns.size(); ++i) {
      const auto place = [&](auto field) { return make_room(rows[r].*field, columns[i].width()); };
      void* const values = std::visit(place, kColumns[i].field);
      columns[i].read(r, cells_of(kColumns[i], rows[r]).type, values);
    }
    for (std::size_t i = 0; i < more.size(); ++i) more[i].read(r, H5T_NATIVE_DOUBLE, make_room(rows[r].recorded[i], more[i].width()));
  }
  return rows;
} catch (const Error&) {
  return std::nullopt;
}

namespace {

/// Whether `rows` have all that a killed run left.
bool is_known(const std::string& running, const RunDescription& run, const std::vector<EvaluationRow>& rows) {
  const auto build = std::ranges::find(run.environment, "build", &TextPairs::value_type::first);
  if (rows.empty() || build == run.environment.end()) return false;
  const auto left = read_rows(running, build->second, run.recorded);
  return left && left->size() <= rows.size();
}

}  // namespace

class ResultFile::Writer {
 public:
  Writer(const std::string& path, const RunDescription& run, const std::vector<EvaluationRow>& rows) : paths_(path), run_(run) {
    hdf5::silence();
    require_startable(paths_);
    const PartialFile partial(paths_.folder);  // the name that says "locked by me" appears only with everything in place
    with_file_named(paths_.running, [&] { create_contents(partial.path(), run); });
    file_ = hdf5::take(H5Fopen(partial.path().c_str(), H5F_ACC_RDWR | H5F_ACC_SWMR_WRITE, latest_format()), H5Fclose,
                       "{} cannot be written row by row", paths_.running);
    identity_ = identity_of(partial.path());
    with_file_named(paths_.running, [&] {
      for (const Column& column : kColumns) columns_.emplace_back(file_, column.name);
      for (const auto& [name, sentence] : run.recorded) recorded_.emplace_back(file_, ("recorded/" + name).c_str());
      if (run.trajectory) trajectory_.emplace_back(file_, "trajectory");
      for (const EvaluationRow& row : rows) require_shape(row), write(row);
    });
    // At once, so that no kill leaves rows in a file that the next run does not ask; else what is there stays, under another name.
    if (is_known(paths_.running, run, rows)) std::filesystem::rename(partial.path(), paths_.running);
    else move_interrupted_aside(paths_), rename_without_overwriting(partial.path(), paths_.running);
    heartbeat_ = start_heartbeat(paths_.running);
  }

  void append(const EvaluationRow& row) {
    with_file_named(paths_.running, [&] { require_shape(row); });
    change([&] {
      require_in_place();
      write(row);
    });
  }
  void append_trajectory(std::span<const double> vectors) {
    with_file_named(paths_.running, [&] {
      REQUIRE(run_.trajectory, "no trajectory was declared");
      REQUIRE(std::ssize(vectors) == run_.workers * run_.vector_length, "a trajectory row has {} values instead of {} x {}", vectors.size(),
              run_.workers, run_.vector_length);
    });
    change([&] { trajectory_.front().append(1, H5T_NATIVE_DOUBLE, vectors.data()); });
  }

  // SWMR mode cannot change a text, and a kill while another mode does leaves an unreadable file: the texts change in a
  // copy, which then takes the running file's place.
  void finish(const std::string& verdict, const std::string& reason, const std::vector<EdgeRow>& edges, const std::string& warning) {
    static_assert(sizeof(EdgeRow) == 4 * sizeof(int64_t));  // a row of the dataset
    change([&] {
      require_in_place();
      GrowingSet edge_bytes(file_, "edge_bytes");
      if (!edges.empty()) edge_bytes.append(edges.size(), H5T_NATIVE_INT64, edges.data());
      edge_bytes.close();
      for (auto* sets : {&trajectory_, &recorded_, &columns_})
        for (GrowingSet& set : *sets) set.close();
      hdf5::check(file_.close(), "it cannot be closed");
      const PartialFile copy(paths_.folder);
      std::error_code error;
      std::filesystem::copy_file(paths_.running, copy.path(), error);
      REQUIRE(!error, "it cannot be copied: {}", error.message());
      Handle file = hdf5::take(H5Fopen(copy.path().c_str(), H5F_ACC_RDWR, latest_format()), H5Fclose, "its copy cannot be opened");
      const std::pair<const char*, std::string> texts[] = {
          {"verdict", verdict}, {"reason", reason}, {"ended_utc", utc_now()}, {"status", "complete"}};
      for (const auto& [name, text] : texts) hdf5::write_text(file, name, text);
      if (!warning.empty()) {
        const Handle group = hdf5::take(H5Gopen2(file, "environment", H5P_DEFAULT), H5Gclose, "its copy has no environment");
        const auto earlier = hdf5::read_text(group, "warning");
        hdf5::write_text(group, "warning", earlier ? *earlier + "; " + warning : warning);
      }
      hdf5::check(file.close(), "its copy cannot be closed");
      sync_to_disk(copy.path());
      std::filesystem::rename(copy.path(), paths_.running, error);
      REQUIRE(!error, "its copy cannot take its name: {}", error.message());
    });
    rename_without_overwriting(paths_.running, paths_.complete);
    sync_to_disk(paths_.folder.string());
  }

 private:
  /// What fails, as on a full disk, leaves the file as a kill does: to close it would note an end that it does not have.
  template <class Action>
  void change(Action action) {
    try {
      with_file_named(paths_.running, action);
    } catch (const Error&) {
      for (auto* sets : {&trajectory_, &recorded_, &columns_})
        for (GrowingSet& set : *sets) set.leave_open();
      file_.leave_open();
      throw;
    }
  }

  void require_shape(const EvaluationRow& row) const {
    for (const Column& column : kColumns) {
      const std::size_t count = cells_of(column, row).count, expected = width_of(column.width, run_);
      REQUIRE(count == expected, "a row has {} values of '{}' instead of {}", count, column.name, expected);
    }
    REQUIRE(row.recorded.size() == recorded_.size(), "a row has {} recorded numbers instead of {}", row.recorded.size(), recorded_.size());
    for (std::size_t i = 0; i < recorded_.size(); ++i)
      REQUIRE(std::ssize(row.recorded[i]) == run_.workers, "a row has {} values of '{}' instead of {}", row.recorded[i].size(),
              run_.recorded[i].first, run_.workers);
  }

  void write(const EvaluationRow& row) {
    for (GrowingSet& set : trajectory_) set.flush();
    for (std::size_t i = 0; i < recorded_.size(); ++i) {
      recorded_[i].append(1, H5T_NATIVE_DOUBLE, row.recorded[i].data());
      recorded_[i].flush();
    }
    for (std::size_t i = 0; i < columns_.size(); ++i) {
      const Cells values = cells_of(kColumns[i], row);
      columns_[i].append(1, values.type, values.data);
      columns_[i].flush();
    }
  }

  // A deleted file can be written to the end, and then there is nothing.
  void require_in_place() const {
    REQUIRE(identity_of(paths_.running) == identity_, "it was deleted or replaced while the run wrote to it, so the run ends");
  }

  ResultPaths paths_;
  std::optional<std::pair<dev_t, ino_t>> identity_;
  RunDescription run_;
  Handle file_;
  std::vector<GrowingSet> columns_, recorded_, trajectory_;  // the last empty or one; all closed before the file
  std::jthread heartbeat_;
};

ResultFile::ResultFile(const std::string& path, const RunDescription& description, const std::vector<EvaluationRow>& rows)
    : writer_(std::make_unique<Writer>(path, description, rows)) {}
ResultFile::~ResultFile() = default;

void ResultFile::append(const EvaluationRow& row) {
  REQUIRE(writer_, "a finished result file takes no more rows");
  writer_->append(row);
}

void ResultFile::append_trajectory(std::span<const double> vectors) {
  REQUIRE(writer_, "a finished result file takes no more rows");
  writer_->append_trajectory(vectors);
}

void ResultFile::finish(const std::string& verdict, const std::string& reason, const std::vector<EdgeRow>& edges,
                        const std::string& warning) {
  REQUIRE(writer_, "a result file is finished once");
  std::exchange(writer_, nullptr)->finish(verdict, reason, edges, warning);
}

}  // namespace skewbench::train
