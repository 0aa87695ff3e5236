// Tests the contents of result files, and that a kill at any moment leaves every finished row readable.
#include "bench/train/io/result_file.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstring>
#include <limits>
#include <numeric>
#include <thread>

#include "base/partial_file.h"
#include "base/random.h"
#include "bench/train/testing/result_cases.h"

namespace skewbench::train::result_file_test {

using namespace result_cases;

TEST_F(ResultFileTest, KilledAtAnyMomentKeepsEveryFinishedRow) {
  Random random(1, 0, 0, Purpose::fault);
  for (int trial = 0; trial < 60; ++trial) {
    const fs::path path = in(fmt::format("run{}.h5", trial)), running = in(fmt::format("run{}.running.txt", trial));
    Child child([&](auto report) {
      ResultFile file(path, example_run());
      for (int r = 0; r < 200; ++r) {
        file.append(make_row(r));
        report(r + 1);
      }
      file.finish("PASSED", "", {});
    });
    int finished = 0;
    // Kill during creation, appending or finishing.
    for (int r = 0; r < trial % 3 * 100; ++r) finished = child.next_report();
    std::this_thread::sleep_for(std::chrono::microseconds(random.below(trial % 3 == 2 ? 15'000 : 500)));
    child.kill_and_wait();
    const int rows = fs::exists(path) ? check_hdf5_rows(path) : fs::exists(running) ? check_text_rows(running) : 0;
    ASSERT_GE(rows, std::max(finished, child.last_report())) << "trial " << trial;
  }
  const ResultFile next(in("next.h5"), example_run());
  for (const auto& entry : fs::directory_iterator(folder_)) EXPECT_NE(entry.path().extension(), ".partial");
}

TEST_F(ResultFileTest, IgnoresATornLastLineButRejectsDamageAndOtherBuilds) {
  const fs::path running = in("run.running.txt");
  ResultFile(in("run.h5"), example_run(), {make_row(0)}).append(make_row(1));
  EXPECT_EQ(check_text_rows(running), 2);
  for (std::size_t left = result_formats::format_row("", make_row(1)).size(); left > 0; --left) {
    fs::resize_file(running, fs::file_size(running) - 1);
    ASSERT_EQ(check_text_rows(running), 1);
  }
  EXPECT_FALSE(result_formats::read_rows(running, "another build"));
  std::ofstream(running, std::ios::app) << "1\t2\n";
  EXPECT_FALSE(result_formats::read_rows(running, "1234"));
}

TEST_F(ResultFileTest, TextPreservesEveryBit) {
  using Limits = std::numeric_limits<double>;
  EvaluationRow row = make_row(0);
  row.samples = std::numeric_limits<int64_t>::max();
  ResultFile file(in("run.h5"), example_run());
  for (const double value :
       {0.0, 0.1 + 0.2, Limits::denorm_min(), Limits::max(), Limits::infinity(), Limits::quiet_NaN()}) {
    row.loss = {value, -value};
    file.append(row);
    const EvaluationRow read = result_formats::read_rows(in("run.running.txt"), "1234").value().back();
    EXPECT_EQ(std::memcmp(read.loss.data(), row.loss.data(), 2 * sizeof(double)), 0) << value;
    EXPECT_EQ(read.samples, row.samples);
  }
}

TEST_F(ResultFileTest, CompleteFileHoldsEverything) {
  std::vector<double> trajectory(100 * kWorkers * kLength);
  std::iota(trajectory.begin(), trajectory.end(), 0.5);
  ResultFile writer(in("run.h5"), example_run(true));
  for (int r = 0; r < 100; ++r) {
    writer.append(make_row(r));
    writer.append_trajectory({trajectory.data() + r * kWorkers * kLength, kWorkers * kLength});
  }
  writer.finish("DIVERGED", "a loss was not finite", {{0, 1, 70, 80}, {1, 2, 90, 100}}, "late");
  EXPECT_NE(refusal([&] { writer.append(make_row(0)); }).find("already finished"), std::string::npos);
  EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 1) << "only run.h5 should remain";
  EXPECT_LT(fs::file_size(in("run.h5")), 100'000u);
  EXPECT_EQ(check_hdf5_rows(in("run.h5")), 100);
  const Hdf5Reader file(in("run.h5"));
  EXPECT_EQ(file.read("trajectory").dims, (std::vector<hsize_t>{100, kWorkers, kLength}));
  EXPECT_EQ(file.read("trajectory").values, trajectory);
  EXPECT_EQ(file.text("environment", "warning"), "two\n\nlines; late");
  EXPECT_EQ(file.text("recorded/votes", "sentence"), "for it");
  EXPECT_EQ(file.text("/", "suite"), "skewbench");
  EXPECT_EQ(file.text("/", "kind"), "train");
  EXPECT_EQ(file.text("/", "case"), example_run().case_string);
  EXPECT_EQ(file.text("/", "status"), "complete");
  EXPECT_EQ(file.text("/", "verdict"), "DIVERGED");
  EXPECT_EQ(file.text("/", "reason"), "a loss was not finite");
  EXPECT_EQ(file.text("/", "host"), host_name());
  EXPECT_EQ(file.text("/", "started_utc").size(), std::string("2024-05-01T10:00:00Z").size());
  EXPECT_GE(file.text("/", "ended_utc"), file.text("/", "started_utc"));
  EXPECT_EQ(file.text("config", "lr"), "0.05");
  EXPECT_EQ(file.text("config", "data"), "");
  EXPECT_EQ(file.text("topology", "name"), "ring");
  EXPECT_EQ(file.read("topology/edges").values, (std::vector<double>{0, 0, 0, 1, 0, 0, 1, 2, 0, 0, 2, 0}));
  EXPECT_EQ(file.read("partition/class_histogram").values, (std::vector<double>{1, 2, 3, 4, 5, 6}));
  EXPECT_EQ(file.read("partition/samples").values, (std::vector<double>{3, 7, 11}));
  EXPECT_EQ(file.read("evaluated_workers").values, (std::vector<double>{0, 2}));
  EXPECT_EQ(file.read("edge_bytes").values, (std::vector<double>{0, 1, 70, 80, 1, 2, 90, 100}));
}

TEST_F(ResultFileTest, ARangeOfEdgesGivesARowForEachAcrossChunks) {
  const std::vector<EdgeRow> edges = {{0, 1, 70, 80, 200'000}, {1, 0, 5, 6}, {1, 2, 90, 0, 100'000}};
  ResultFile(in("run.h5"), example_run()).finish("PASSED", "", edges);
  std::vector<double> expected;
  for (double to = 1; to <= 200'000; ++to) expected.insert(expected.end(), {0, to, 70, 80});
  expected.insert(expected.end(), {1, 0, 5, 6});
  for (double to = 2; to <= 100'001; ++to) expected.insert(expected.end(), {1, to, 90, 0});
  EXPECT_TRUE(Hdf5Reader(in("run.h5")).read("edge_bytes").values == expected);
}

TEST_F(ResultFileTest, WithoutClassesEdgesAndTrajectory) {
  RunDescription run = example_run();
  run.class_histogram.clear();
  run.edges.clear();
  ResultFile(in("run.h5"), run).finish("PASSED", std::string(300, 'x'), {});
  const Hdf5Reader file(in("run.h5"));
  EXPECT_FALSE(file.has("trajectory"));
  EXPECT_FALSE(file.has("partition/class_histogram"));
  EXPECT_EQ(file.read("topology/edges").dims, (std::vector<hsize_t>{0, 4}));
  EXPECT_EQ(file.read("edge_bytes").dims, (std::vector<hsize_t>{0, 4}));
  EXPECT_EQ(check_hdf5_rows(in("run.h5")), 0);
  EXPECT_EQ(file.text("/", "reason"), std::string(300, 'x'));
}

TEST_F(ResultFileTest, RejectsRowsOfTheWrongShape) {
  {
    ResultFile file(in("run.h5"), example_run());
    EvaluationRow row = make_row(0);
    row.seconds_evaluation.pop_back();
    EXPECT_NE(refusal([&] { file.append(row); }).find("row has 1 values of 'seconds_evaluation' instead of 2"),
              std::string::npos);
    EXPECT_NE(refusal([&] { file.append_trajectory({}); }).find("no trajectory was declared"), std::string::npos);
    file.append(make_row(0));
    file.finish("PASSED", "", {});
  }
  EXPECT_EQ(check_hdf5_rows(in("run.h5")), 1);
  ResultFile file(in("long.h5"), example_run(true));
  EXPECT_NE(refusal([&] { file.append_trajectory(std::vector<double>(7)); }).find("7 values instead of 3 x 16"),
            std::string::npos);
}

TEST_F(ResultFileTest, RejectsAnInconsistentDescription) {
  RunDescription run = example_run();
  run.class_histogram[1].pop_back();
  ResultFile file(in("run.h5"), run);
  EXPECT_NE(refusal([&] { file.finish("PASSED", "", {}); }).find("class_histogram' has 5 values instead of 6"),
            std::string::npos);
  EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 1) << "only the text file should remain";
}

}  // namespace skewbench::train::result_file_test
