// Tests the locking of results: nothing is overwritten, and no file has two writers.
#include "bench/train/io/result_lock.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>
#include <thread>

#include "base/liveness.h"
#include "base/partial_file.h"
#include "bench/train/testing/result_cases.h"

namespace skewbench::train::result_lock_test {

using namespace result_cases;
using ResultLockTest = ResultFileTest;

std::string start_error(const std::string& path) {
  return refusal([&] { require_startable(ResultPaths(path)); });
}

TEST_F(ResultLockTest, CompleteFileIsNotOverwritten) {
  write_complete(in("run.h5"), 2);
  const std::string before = bytes_of(in("run.h5"));
  const std::string why = start_error(in("run.h5"));
  EXPECT_NE(why.find("run.h5 exists already and will not be overwritten"), std::string::npos) << why;
  EXPECT_EQ(refusal([&] { ResultFile(in("run.h5"), example_run()); }), why);
  EXPECT_EQ(bytes_of(in("run.h5")), before);
  EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 1);
}

TEST_F(ResultLockTest, ResultThatAppearedMeanwhileIsNotOverwritten) {
  ResultFile file(in("run.h5"), example_run());
  std::ofstream(in("run.h5")) << "foreign";
  EXPECT_NE(refusal([&] { file.finish("PASSED", "", {}); }).find("File exists"), std::string::npos);
  EXPECT_EQ(bytes_of(in("run.h5")), "foreign");
  EXPECT_EQ(check_text_rows(in("run.running.txt")), 0);
}

TEST_F(ResultLockTest, RejectsASecondWriter) {
  const Child child = unfinished_run(in("run.h5"), 2);
  ASSERT_EQ(child.next_report(), 2);
  const std::string why = start_error(in("run.h5"));
  EXPECT_NE(why.find(fmt::format("is being written by process {} on this host", child.pid())), std::string::npos)
      << why;
  EXPECT_EQ(refusal([&] { ResultFile(in("run.h5"), example_run()); }), why);
  EXPECT_EQ(check_text_rows(in("run.running.txt")), 2);
  EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 1);
}

TEST_F(ResultLockTest, StaleLockIsMovedAside) {
  for (int n = 1; n <= 2; ++n) {
    Child child = unfinished_run(in("run.h5"), n);
    ASSERT_EQ(child.next_report(), n);
    child.kill_and_wait();
    EXPECT_EQ(start_error(in("run.h5")), "");
  }
  write_complete(in("run.h5"), 5);
  for (int n = 1; n <= 2; ++n) EXPECT_EQ(check_text_rows(in(fmt::format("run.interrupted-{}.txt", n))), n);
  EXPECT_EQ(check_hdf5_rows(in("run.h5")), 5);
  EXPECT_FALSE(fs::exists(in("run.running.txt")));
}

// One process polls the lock while others abandon it, take it over and finish.
TEST_F(ResultLockTest, LockIsReadableWhileItsOwnerChanges) {
  Child poller([&](auto) {
    for (std::string why;; why = start_error(in("run.h5")))
      if (!why.empty() && why.find("is being written") == why.npos && why.find("exists already") == why.npos)
        throw Error(why);
  });
  for (int n = 0; n < 100; ++n) {
    Child([&](auto) { ResultFile(in("run.h5"), example_run()); }).wait();
    write_complete(in("run.h5"), n % 3);
    fs::remove(in("run.h5"));
  }
  kill(poller.pid(), SIGKILL);
  EXPECT_TRUE(WIFSIGNALED(poller.wait())) << "the poller saw a spurious error";
}

TEST_F(ResultLockTest, OneOfSimultaneousStartsFinishes) {
  for (int n = 0; n < 30; ++n) {
    const fs::path path = in(fmt::format("run{}.h5", n));
    const bool has_stale_lock = n % 3 > 0;
    std::vector<EvaluationRow> resumed_rows;
    if (n % 3 == 2) resumed_rows.push_back(make_row(0));
    if (has_stale_lock) Child([&](auto) { ResultFile(path, example_run()); }).wait();
    const auto start = std::chrono::steady_clock::now() + std::chrono::milliseconds(5);
    const auto run = [&](auto report) {
      std::this_thread::sleep_until(start);
      report(refusal([&] { ResultFile(path, example_run(), resumed_rows).finish("PASSED", "", {}); }).empty());
    };
    const Child first(run), second(run);
    ASSERT_EQ(first.next_report() + second.next_report(), 1) << "round " << n;
  }
}

TEST_F(ResultLockTest, ZombieIsDead) {
  Child child = unfinished_run(in("run.h5"), 1);
  ASSERT_EQ(child.next_report(), 1);
  kill(child.pid(), SIGKILL);
  siginfo_t info;
  ASSERT_EQ(waitid(P_PID, static_cast<id_t>(child.pid()), &info, WEXITED | WNOWAIT), 0);
  EXPECT_EQ(start_error(in("run.h5")), "");
}

// Writes a text file with the given owner.
void write_lock(const fs::path& path, const std::string& suite, const std::string& host, int64_t pid,
                const std::string& started, const std::string& job = "", const std::string& pids = pid_space()) {
  std::ofstream(path) << fmt::format("suite\t{}\nhost\t{}\npid\t{}\nstarted_utc\t{}\njob\t{}\npid_space\t{}\n\n", suite,
                                     host, pid, started, job, pids);
}

TEST_F(ResultLockTest, DetectsAReusedPid) {
  const fs::path running = in("run.running.txt");
  write_lock(running, "skewbench", host_name(), getpid(), "2999-01-01T00:00:00Z");
  EXPECT_NE(start_error(in("run.h5")).find("is being written"), std::string::npos);
  write_lock(running, "skewbench", host_name(), getpid(), "2001-01-01T00:00:00Z");
  EXPECT_NE(start_error(in("run.h5")), "") << "the clock may have been set forward";
  fs::last_write_time(running, fs::file_time_type::clock::now() - std::chrono::hours(1));
  EXPECT_EQ(start_error(in("run.h5")), "") << "this process is younger than the file";
}

TEST_F(ResultLockTest, ThePidSpaceDecidesAndNotTheHostName) {
  const fs::path running = in("run.running.txt");
  const int64_t no_process = 1 << 30;
  for (const std::string& space :
       {pid_space() + "0", "0" + pid_space(), std::string()}) {  // other container, other boot, no /proc
    write_lock(running, "skewbench", host_name(), no_process, "2999-01-01T00:00:00Z", "", space);
    EXPECT_NE(start_error(in("run.h5")).find("another container or boot"), std::string::npos) << space;
    write_lock(running, "skewbench", host_name(), getpid(), "2999-01-01T00:00:00Z", "", space);
    fs::last_write_time(running, fs::file_time_type::clock::now() - std::chrono::hours(1));
    EXPECT_EQ(start_error(in("run.h5")), "") << space;
  }
  write_lock(running, "skewbench", "renamed-host", no_process, "2999-01-01T00:00:00Z");
  EXPECT_EQ(start_error(in("run.h5")), "");
}

TEST_F(ResultLockTest, PartialFilesOfOtherContainersStayUntilTheirHeartbeatStops) {
  const fs::path other = in(fmt::format(".skewbench-{}0-{}.partial", pid_space(), 1 << 30));
  std::ofstream(other).close();
  write_complete(in("one.h5"), 1);
  ASSERT_TRUE(fs::exists(other));
  fs::last_write_time(other, fs::file_time_type::clock::now() - std::chrono::hours(1));
  write_complete(in("two.h5"), 1);
  EXPECT_FALSE(fs::exists(other));
}

// Remote processes cannot be inspected, so the modification time and the Slurm restart count decide.
TEST_F(ResultLockTest, LocksOfOtherHostsEndWithTheirHeartbeatOrTheirJob) {
  const fs::path running = in("run.running.txt");
  const auto why_with = [&](const std::string& job) {
    write_lock(running, "skewbench", "another-host", 1, "2024-05-01T10:00:00Z", job, "another-boot-1");
    return start_error(in("run.h5"));
  };
  EXPECT_NE(why_with("").find("on host another-host (started"), std::string::npos);
  fs::last_write_time(running, fs::file_time_type::clock::now() - std::chrono::seconds(int(kSilenceSeconds) + 1));
  EXPECT_EQ(start_error(in("run.h5")), "");

  setenv("SLURM_JOB_ID", "4711", 1);
  setenv("SLURM_RESTART_COUNT", "2", 1);
  EXPECT_EQ(why_with("4711 restart 1"), "") << "Slurm has requeued the same job";
  for (const char* job : {"4712 restart 1", "471 restart 0", "4711 restart 2", ""})
    EXPECT_NE(why_with(job).find("on host another-host"), std::string::npos) << job;
  unsetenv("SLURM_JOB_ID");
  unsetenv("SLURM_RESTART_COUNT");
}

TEST_F(ResultLockTest, HeartbeatUpdatesTheModificationTime) {
  const fs::path path = in("file");
  std::ofstream(path).close();
  const auto old = fs::file_time_type::clock::now() - std::chrono::hours(1);
  fs::last_write_time(path, old);
  const std::jthread heartbeat = start_heartbeat(path, std::chrono::milliseconds(1));
  for (int wait = 0; wait < 10'000 && fs::last_write_time(path) == old; ++wait) usleep(1000);
  EXPECT_GT(fs::last_write_time(path), old + std::chrono::minutes(59));
}

TEST_F(ResultLockTest, ForeignFileUnderTheRunningName) {
  const fs::path running = in("run.running.txt");
  const auto expect_rejected = [&] {
    const std::string before = bytes_of(running), why = start_error(in("run.h5"));
    EXPECT_NE(why.find("is not a readable skewbench result"), std::string::npos) << why;
    EXPECT_EQ(refusal([&] { ResultFile(in("run.h5"), example_run()); }), why);
    EXPECT_EQ(bytes_of(running), before);
  };
  std::ofstream(running) << "notes";
  expect_rejected();
  std::ofstream(running, std::ios::trunc).close();
  expect_rejected();
  write_lock(running, "another suite", host_name(), 1, "");
  expect_rejected();
  fs::remove(running);
  fs::create_directory(running);
  expect_rejected();
}

TEST_F(ResultLockTest, BadPaths) {
  const auto expect_rejected = [&](const fs::path& path, const std::string& part) {
    const std::string why = start_error(path);
    EXPECT_NE(why.find(part), std::string::npos) << "'" << why << "'";
    EXPECT_EQ(refusal([&] { ResultFile(path, example_run()); }), why);
  };
  expect_rejected(in("missing") / "run.h5", "there is no folder");
  expect_rejected(in("run.hdf5"), "must be named NAME.h5");
  expect_rejected(in(".h5"), "must be named NAME.h5");
  expect_rejected("", "must be named NAME.h5");
  expect_rejected(in("run.running.h5"), "reserved for unfinished runs");
  expect_rejected(in("run.interrupted-2.h5"), "reserved for unfinished runs");
  expect_rejected(in(std::string(240, 'x') + ".h5"), "longer than");
  EXPECT_EQ(start_error(in("run.2.h5")), "");
  EXPECT_TRUE(fs::is_empty(folder_));
}

}  // namespace skewbench::train::result_lock_test
