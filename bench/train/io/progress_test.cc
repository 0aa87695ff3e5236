// The log is a table within 80 columns. Only a terminal gets a progress bar.
#include "bench/train/io/progress.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmath>
#include <limits>
#include <sstream>

namespace skewbench::train::progress_test {

constexpr double kNan = std::numeric_limits<double>::quiet_NaN();

EvaluationRow example_row() {
  EvaluationRow row;
  row.epoch = 1.5;
  row.step = 50;
  row.payload_bytes = {1'000'000, 2'000'000, 6'000'000};
  row.loss = {0.5, 0.25, 0.75};
  row.accuracy = {0.85, 0.801, 0.899};
  row.loss_of_average = 0.4;
  row.accuracy_of_average = 0.912;
  row.consensus_distance = 0.123;
  row.seconds_total = 12.34;
  return row;
}

/// Returns the output of `use` to a regular file.
template <class Use>
std::string logged(bool is_active, Use use) {
  std::FILE* file = std::tmpfile();
  Progress progress(file, is_active);
  progress.begin(0, 100, /*counts_steps=*/false, 0);
  use(progress);
  std::string text(static_cast<std::size_t>(std::ftell(file)), ' ');
  std::rewind(file);
  EXPECT_EQ(std::fread(text.data(), 1, text.size(), file), text.size());
  std::fclose(file);
  return text;
}

/// Returns the output of `use` to a terminal.
template <class Use>
std::string shown(Use use) {
  const int master = posix_openpt(O_RDWR | O_NOCTTY);
  if (master < 0 || grantpt(master) != 0 || unlockpt(master) != 0) return "no pseudo-terminal";
  unsetenv("OMPI_COMM_WORLD_RANK");  // otherwise the parent's output is checked
  std::FILE* terminal = fdopen(open(ptsname(master), O_RDWR | O_NOCTTY), "w");
  {
    Progress progress(terminal, true);
    use(progress);
  }
  std::string text;
  char buffer[4096];
  for (pollfd ready{master, POLLIN, 0}; poll(&ready, 1, 100) > 0 && (ready.revents & POLLIN);) {
    const auto count = read(master, buffer, sizeof buffer);
    if (count <= 0) break;
    text.append(buffer, static_cast<std::size_t>(count));
  }
  std::fclose(terminal);
  close(master);
  return text;
}

TEST(Progress, ARunWithSharesEndsWithThem) {
  RunDescription run;
  EvaluationRow row = example_row();
  const auto line = [&] { return logged(true, [&](Progress& progress) { progress.participation(run, row); }); };
  EXPECT_EQ(line(), "");
  run.recorded = {{"share_of_updates", ""}};
  row.recorded = {{0.2, 0.2, 0.6}};
  EXPECT_EQ(line(), "Shares of the updates: 20 to 60 %\n");
  run.recorded.emplace_back("staleness", "");
  row.recorded.push_back({kNan, 10, 2});
  row.accuracy_by_class = {kNan, 0.97, 0.412, 0.5};
  EXPECT_EQ(
      line(),
      "Shares of the updates: 20 to 60 %; staleness 2.0 to 10.0; worst class 2: 41.2 %,\n    best class 1: 97.0 %\n");
}

std::size_t widest_line(const std::string& text) {
  std::size_t widest = 0;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) widest = std::max(widest, line.size());
  return widest;
}

TEST(Progress, EvaluationsAreRowsBelowOneHeader) {
  const std::string text = logged(true, [](Progress& progress) {
    progress.evaluation(example_row());
    progress.evaluation(example_row(), "own 90.0 %");
  });
  EXPECT_EQ(text,
            "\nAccuracy in % (mean over workers, worst worker, averaged model):\n"
            "done      epoch       mean      worst   averaged  consensus     sent      time\n"
            " 50%       1.50       85.0       80.1       91.2       0.12  3.00 MB      0:12\n"
            " 50%       1.50       85.0       80.1       91.2       0.12  3.00 MB      0:12\n"
            "    own 90.0 %\n");
}

TEST(Progress, WithoutClassesTheTableHasLosses) {
  EvaluationRow row = example_row();
  row.accuracy = {kNan, kNan, kNan};
  row.accuracy_of_average = kNan;
  const auto table = [&] { return logged(true, [&](Progress& progress) { progress.evaluation(row); }); };
  EXPECT_TRUE(table().starts_with("\nLoss (mean over workers")) << table();
  EXPECT_TRUE(table().ends_with(" 50%       1.50        0.5       0.75        0.4       0.12  3.00 MB      0:12\n"))
      << table();
  row.loss = {0.5, kNan, 0.25};
  EXPECT_NE(table().find("1.50        nan        nan"), std::string::npos) << table();
}

TEST(Progress, ExtremeValuesAndLongTextsStayWithin80Columns) {
  EvaluationRow row = example_row();
  row.step = 1'000'000'000;
  row.accuracy_of_average = kNan;
  row.loss = {1.234e300, 1.234e300, 1.234e300};
  row.loss_of_average = 1.234e-300;
  row.consensus_distance = 1.234e-300;
  row.seconds_total = 999 * 3600;
  std::string words;
  for (int i = 0; i < 50; ++i) words += "metric 0.5, ";
  const std::string text = logged(true, [&](Progress& progress) {
    progress.begin(0, row.step, /*counts_steps=*/true, 0);
    progress.log(words);
    progress.evaluation(row, words);
    progress.result(row);
    progress.file(std::string(200, 'x'));
  });
  EXPECT_LE(widest_line(text), 80u) << text;
  EXPECT_NE(text.find("100% 1000000000 1.234e+300"), std::string::npos) << text;
}

TEST(Progress, ALongCommandGoesOnAfterABackslash) {
  const std::string folder = std::string(60, 'a') + "/";
  EXPECT_TRUE(logged(true, [&](Progress& progress) {
                progress.file(folder + "x.h5");
              }).ends_with("report \\\n" + folder + "x.h5\n"));
  EXPECT_EQ(logged(true, [&](Progress& progress) { progress.log_shell_text(folder + folder + "x"); }),
            folder + "\\\n" + folder + "x\n");
  EXPECT_EQ(logged(true, [](Progress& progress) { progress.file("my $1.h5"); }),
            "File:   my $1.h5\nNext:   skewbench report \"my \\$1.h5\"\n");
}

TEST(Progress, TheResultCountsNoEvaluationAsTraining) {
  EvaluationRow row = example_row();
  row.samples = 5000;
  row.seconds_evaluation = {2, 2.34};
  EXPECT_EQ(logged(true, [&](Progress& progress) { progress.result(row); }),
            "\nResult: mean worker accuracy 85.0 %, loss 0.5.\nCost:   3.00 MB sent per worker, at 500 "
            "samples/s in total.\n");
}

TEST(Progress, ALogBreaksItsSilenceWithPlainLines) {
  const std::string text = logged(true, [](Progress& progress) {
    progress.step(25);
    for (const double now : {4.0, 10.0, 14.0}) progress.refresh(now);
    progress.evaluating();
    for (const double now : {15.0, 4000.0, 4100.0}) progress.refresh(now);
  });
  EXPECT_EQ(text,
            " 25% (step 25 of 100, 0:30 left)\n 25% (evaluating, 0:15 so far)\n 25% (evaluating, 1:06:40 so far)\n");
}

TEST(Progress, OtherRanksAreSilent) {
  const std::string text = logged(false, [](Progress& progress) {
    progress.log("train:case");
    progress.refresh(10);
    progress.evaluation(example_row());
  });
  EXPECT_EQ(text, "");
}

TEST(Progress, ATerminalHasABarThatLeavesNoTrace) {
  const std::string text = shown([](Progress& progress) {
    progress.refresh(1);
    progress.begin(40, 100, /*counts_steps=*/false, 2);  // a resumed run, whose earlier steps took none of this time
    progress.step(50);
    progress.refresh(12);
    progress.log("a line");
    progress.refresh(22);
  });
  if (text == "no pseudo-terminal") GTEST_SKIP() << text;
  EXPECT_EQ(text,
            "\r\033[K  0% [....................] starting, 0:01 so far"
            "\r\033[K 50% [##########..........] step 50 of 100, 0:50 left"
            "\r\033[Ka line\r\n"
            "\r\033[K 50% [##########..........] step 50 of 100, 1:40 left"
            "\r\033[K");
}

}  // namespace skewbench::train::progress_test
