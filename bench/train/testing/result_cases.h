// Shared by the result file tests: an example run, readers, and a child process to kill.
#pragma once

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <utility>
#include <vector>

#include "base/hdf5_handles.h"
#include "bench/train/io/result_formats.h"
#include "kernels/testing/temporary_folder.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::result_cases {

namespace fs = std::filesystem;
using hdf5::Handle;

inline constexpr int kWorkers = 3, kEvaluated = 2, kRanks = 2;
inline constexpr int64_t kLength = 16;

inline RunDescription example_run(bool has_trajectory = false) {
  RunDescription run;
  run.case_string = "train:fashion_mnist/lenet/group/ring/n3/iid/d_psgd/seed1";
  run.config = {{"lr", "0.05"}, {"data", ""}};
  run.environment = {{"build", "1234"}, {"warning", "two\n\nlines"}};
  run.topology = {{"name", "ring"}};
  run.model = {{"parameters", "79510"}};
  run.edges = {{0, 0, 0, 1}, {0, 0, 1, 2}, {0, 0, 2, 0}};
  run.class_histogram = {{1, 2}, {3, 4}, {5, 6}};
  run.samples = {3, 7, 11};
  run.evaluated_workers = {0, 2};
  run.workers = kWorkers;
  run.ranks = kRanks;
  run.vector_length = kLength;
  run.recorded = {{"temperature", "of the worker, in K"}, {"votes", "for it"}};
  run.trajectory = has_trajectory;
  return run;
}

// The expected contents of row r, by dataset. All values are distinct.
inline std::vector<std::pair<std::string, std::vector<double>>> expected_row(int r) {
  const double x = 100.0 * r;
  return {{"epoch", {x + 1}},
          {"step", {x + 2}},
          {"samples", {x + 3}},
          {"train_loss", {x + 4.5}},
          {"evaluated_samples", {x + 5}},
          {"full", {double(r % 2)}},
          {"loss", {x + 6.25, x + 7}},
          {"accuracy", {x + 8, x + 9}},
          {"accuracy_top5", {x + 8.5, x + 9.5}},
          {"loss_of_average", {x + 10}},
          {"accuracy_of_average", {x + 11}},
          {"accuracy_by_class", {x + 11.25, x + 11.5}},
          {"consensus_distance", {x + 12}},
          {"payload_bytes", {x + 13, x + 14, x + 15}},
          {"wire_bytes", {x + 16, x + 17, x + 18}},
          {"seconds_compute", {x + 19, x + 20}},
          {"seconds_exchange", {x + 21, x + 22}},
          {"seconds_wait", {x + 23, x + 24}},
          {"seconds_mix", {x + 25, x + 26}},
          {"seconds_evaluation", {x + 27, x + 28}},
          {"seconds_total", {x + 29}},
          {"recorded/temperature", {x + 30, x + 31, x + 32}},
          {"recorded/votes", {x + 33, x + 34, x + 35}}};
}

inline EvaluationRow make_row(int r) {
  const double x = 100.0 * r;
  const int64_t k = 100 * r;
  EvaluationRow row;
  row.epoch = x + 1;
  row.step = k + 2;
  row.samples = k + 3;
  row.train_loss = x + 4.5;
  row.evaluated_samples = k + 5;
  row.full = r % 2 == 1;
  row.loss = {x + 6.25, x + 7};
  row.accuracy = {x + 8, x + 9};
  row.accuracy_top5 = {x + 8.5, x + 9.5};
  row.loss_of_average = x + 10;
  row.accuracy_of_average = x + 11;
  row.accuracy_by_class = {x + 11.25, x + 11.5};
  row.consensus_distance = x + 12;
  row.payload_bytes = {k + 13, k + 14, k + 15};
  row.wire_bytes = {k + 16, k + 17, k + 18};
  row.seconds_compute = {x + 19, x + 20};
  row.seconds_exchange = {x + 21, x + 22};
  row.seconds_wait = {x + 23, x + 24};
  row.seconds_mix = {x + 25, x + 26};
  row.seconds_evaluation = {x + 27, x + 28};
  row.seconds_total = x + 29;
  row.recorded = {{x + 30, x + 31, x + 32}, {x + 33, x + 34, x + 35}};
  return row;
}

struct Array {
  std::vector<hsize_t> dims;
  std::vector<double> values;
};

class Hdf5Reader {
 public:
  explicit Hdf5Reader(const fs::path& path) : file_(hdf5::open_input(path)) {}
  Array read(const std::string& name) const {
    const Handle set = hdf5::take(H5Dopen2(file_, name.c_str(), H5P_DEFAULT), H5Dclose, "{} cannot be opened", name);
    const Handle space = hdf5::take(H5Dget_space(set), H5Sclose, "{} cannot be read", name);
    Array array;
    array.dims.resize(static_cast<std::size_t>(H5Sget_simple_extent_ndims(space)));
    H5Sget_simple_extent_dims(space, array.dims.data(), nullptr);
    array.values.resize(static_cast<std::size_t>(H5Sget_simple_extent_npoints(space)));
    hdf5::check(H5Dread(set, H5T_NATIVE_DOUBLE, H5S_ALL, H5S_ALL, H5P_DEFAULT, array.values.data()),
                "{} cannot be read", name);
    return array;
  }
  std::string text(const std::string& object, const std::string& name) const {
    const Handle holder =
        hdf5::take(H5Oopen(file_, object.c_str(), H5P_DEFAULT), H5Oclose, "{} cannot be opened", object);
    return hdf5::read_text(holder, name).value();
  }
  bool has(const std::string& name) const { return H5Lexists(file_, name.c_str(), H5P_DEFAULT) > 0; }

 private:
  Handle file_;
};

// Checks the rows of a text file against make_row() and returns their number.
inline int check_text_rows(const fs::path& path) {
  using namespace result_formats;
  const auto rows = read_rows(path, "1234").value();
  int count = 0;
  for (const EvaluationRow& row : rows) EXPECT_EQ(format_row("", row), format_row("", make_row(count++)));
  return count;
}

// Checks the rows of an HDF5 file against expected_row() and returns their number.
inline int check_hdf5_rows(const fs::path& path) {
  const Hdf5Reader file(path);
  const auto rows = static_cast<int>(file.read("step").dims[0]);
  std::map<std::string, std::vector<double>> expected;
  for (int r = 0; r < rows; ++r)
    for (const auto& [name, values] : expected_row(r))
      expected[name].insert(expected[name].end(), values.begin(), values.end());
  for (const auto& [name, values] : expected) EXPECT_EQ(file.read(name).values, values) << name;
  return rows;
}

// A child process that runs `action(report)`. report(k) notifies the parent that k rows are written.
class Child {
 public:
  template <class Action>
  explicit Child(Action action) {
    int ends[2];
    if (pipe(ends) != 0) throw Error("no pipe");
    pid_ = fork();
    if (pid_ == 0) {
      close(ends[0]);
      try {
        action([&](int k) { static_cast<void>(!write(ends[1], &k, sizeof k)); });
      } catch (const std::exception& error) {
        fprintf(stderr, "child: %s\n", error.what());
        _exit(1);
      }
      _exit(0);
    }
    close(ends[1]);
    reports_ = ends[0];
  }
  ~Child() {
    kill_and_wait();
    close(reports_);
  }
  // Waits for the next report; -1 if the child ended.
  int next_report() const {
    int k = -1;
    return read(reports_, &k, sizeof k) == sizeof k ? k : -1;
  }
  int last_report() const {
    int last = -1;
    for (int k = next_report(); k >= 0; k = next_report()) last = k;
    return last;
  }
  void kill_and_wait() {
    if (pid_ <= 0) return;
    kill(pid_, SIGKILL);
    wait();
  }
  int wait() {
    int status = 0;
    waitpid(std::exchange(pid_, -1), &status, 0);
    return status;
  }
  pid_t pid() const { return pid_; }

 private:
  pid_t pid_ = -1;
  int reports_ = -1;
};

// A child that writes `rows` rows to `path` and then waits to be killed.
inline Child unfinished_run(const fs::path& path, int rows) {
  return Child([=](auto report) {
    ResultFile file(path, example_run());
    for (int r = 0; r < rows; ++r) file.append(make_row(r));
    report(rows);
    pause();
  });
}

inline std::string bytes_of(const fs::path& path) {
  if (fs::is_directory(path)) return "a folder";
  return file_bytes(path);
}

// Provides a temporary folder.
class ResultFileTest : public ::testing::Test {
 protected:
  fs::path in(const std::string& name) const { return folder_ / name; }
  void write_complete(const fs::path& path, int rows) {
    ResultFile file(path, example_run());
    for (int r = 0; r < rows; ++r) file.append(make_row(r));
    file.finish("PASSED", "", {});
  }

  const TemporaryFolder temporary_;
  const fs::path folder_ = temporary_.path();
};

}  // namespace skewbench::train::result_cases
