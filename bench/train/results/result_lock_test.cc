// Names and locks of result files, as results/schema.md says: nothing is overwritten, and no file has two writers.
#include "bench/train/results/result_lock.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>

#include "bench/train/results/result_cases.h"
#include "kernels/base/liveness.h"
#include "kernels/base/partial_file.h"

namespace skewbench::train {
namespace {

using namespace result_cases;
using ResultLockTest = ResultFileTest;

TEST_F(ResultLockTest, CompleteFileIsNotOverwritten) {
  write_complete(in("run.h5"), 2);
  const std::string before = bytes_of(in("run.h5"));
  const std::string why = why_result_cannot_start(in("run.h5"));
  EXPECT_NE(why.find("run.h5 exists already and is not overwritten"), std::string::npos) << why;
  EXPECT_EQ(refusal([&] { ResultFile(in("run.h5"), example_run()); }), why);
  EXPECT_EQ(bytes_of(in("run.h5")), before);
  EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 1);
}

TEST_F(ResultLockTest, ResultThatAppearedMeanwhileIsNotOverwritten) {
  ResultFile file(in("run.h5"), example_run());
  std::ofstream(in("run.h5")) << "another's";
  EXPECT_NE(refusal([&] { file.finish("PASSED", "", {}); }).find("File exists"), std::string::npos);
  EXPECT_EQ(bytes_of(in("run.h5")), "another's");
  EXPECT_EQ(Opened(in("run.running.h5")).text("/", "status"), "complete");
}

TEST_F(ResultLockTest, LiveLockIsRefused) {
  const Child child = unfinished_run(in("run.h5"), 2);
  ASSERT_EQ(child.next_report(), 2);
  const std::string why = why_result_cannot_start(in("run.h5"));
  EXPECT_NE(why.find(fmt::format("is being written by process {} on this host", child.pid())), std::string::npos) << why;
  EXPECT_EQ(refusal([&] { ResultFile(in("run.h5"), example_run()); }), why);
  EXPECT_EQ(rows_checked(Opened(in("run.running.h5"), H5F_ACC_RDONLY | H5F_ACC_SWMR_READ)), 2);
  EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 1);
}

TEST_F(ResultLockTest, DeadLockIsMovedAside) {
  for (int n = 1; n <= 2; ++n) {
    Child child = unfinished_run(in("run.h5"), n);
    ASSERT_EQ(child.next_report(), n);
    child.kill_and_wait();
    EXPECT_EQ(why_result_cannot_start(in("run.h5")), "");
  }
  write_complete(in("run.h5"), 5);
  for (int n = 1; n <= 2; ++n)
    EXPECT_EQ(rows_checked(Opened(in(fmt::format("run.interrupted-{}.h5", n)), H5F_ACC_RDONLY | H5F_ACC_SWMR_READ)), n);
  EXPECT_EQ(rows_checked(Opened(in("run.h5"))), 5);
  EXPECT_FALSE(fs::exists(in("run.running.h5")));
}

// Its owners leave it, take it over, write rows and finish, while another run asks whose it is.
TEST_F(ResultLockTest, LockThatChangesHandsIsRead) {
  Child asking([&](auto) {
    for (std::string why;; why = why_result_cannot_start(in("run.h5")))
      if (!why.empty() && why.find("is being written") == why.npos && why.find("exists already") == why.npos) throw Error(why);
  });
  for (int n = 0; n < 200; ++n) {
    Child([&](auto) { ResultFile(in("run.h5"), example_run()); }).wait();
    write_complete(in("run.h5"), n % 3);
    fs::remove(in("run.h5"));
  }
  kill(asking.pid(), SIGKILL);
  EXPECT_TRUE(WIFSIGNALED(asking.wait())) << "it had ended, with a sentence that is not true";
}

TEST_F(ResultLockTest, ZombieIsDead) {
  Child child = unfinished_run(in("run.h5"), 1);
  ASSERT_EQ(child.next_report(), 1);
  kill(child.pid(), SIGKILL);
  siginfo_t info;
  ASSERT_EQ(waitid(P_PID, static_cast<id_t>(child.pid()), &info, WEXITED | WNOWAIT), 0);
  EXPECT_EQ(why_result_cannot_start(in("run.h5")), "");
}

// A running file with a lock of our choice.
void write_lock(const fs::path& path, const std::string& suite, const std::string& host, int64_t pid, const std::string& started,
                const std::string& job = "", const std::string& pids = pid_space()) {
  const Handle file(H5Fcreate(path.c_str(), H5F_ACC_TRUNC, H5P_DEFAULT, H5P_DEFAULT), H5Fclose);
  const Handle space(H5Screate(H5S_SCALAR), H5Sclose);
  const std::pair<const char*, std::string> texts[] = {
      {"suite", suite}, {"host", host}, {"started_utc", started}, {"job", job}, {"pid_space", pids}};
  for (const auto& [name, text] : texts) {
    const Handle type(H5Tcopy(H5T_C_S1), H5Tclose);
    H5Tset_size(type, text.size() + 1);
    const Handle attribute(H5Acreate2(file, name, type, space, H5P_DEFAULT, H5P_DEFAULT), H5Aclose);
    hdf5::check(H5Awrite(attribute, type, text.c_str()), "cannot be written");
  }
  const Handle attribute(H5Acreate2(file, "pid", H5T_NATIVE_INT64, space, H5P_DEFAULT, H5P_DEFAULT), H5Aclose);
  hdf5::check(H5Awrite(attribute, H5T_NATIVE_INT64, &pid), "cannot be written");
}

TEST_F(ResultLockTest, LocksOfOthers) {
  const fs::path running = in("run.running.h5");
  write_lock(running, "skewbench", host_name(), getpid(), "2999-01-01T00:00:00Z");
  EXPECT_NE(why_result_cannot_start(in("run.h5")).find("is being written"), std::string::npos);
  write_lock(running, "skewbench", host_name(), getpid(), "2001-01-01T00:00:00Z");
  EXPECT_EQ(why_result_cannot_start(in("run.h5")), "") << "this process began after the file: the pid was given out again";
}

TEST_F(ResultLockTest, ThePidSpaceDecidesAndNotTheHostName) {
  const fs::path running = in("run.running.h5");
  const int64_t no_process = 1 << 30;
  for (const std::string& space : {pid_space() + "0", "0" + pid_space(), std::string()}) {  // other container, other boot, older file
    write_lock(running, "skewbench", host_name(), no_process, "2999-01-01T00:00:00Z", "", space);
    EXPECT_NE(why_result_cannot_start(in("run.h5")).find("another container or boot"), std::string::npos) << space;
    write_lock(running, "skewbench", host_name(), getpid(), "2999-01-01T00:00:00Z", "", space);
    fs::last_write_time(running, fs::file_time_type::clock::now() - std::chrono::hours(1));
    EXPECT_EQ(why_result_cannot_start(in("run.h5")), "") << space;
  }
  write_lock(running, "skewbench", "renamed-host", no_process, "2999-01-01T00:00:00Z");
  EXPECT_EQ(why_result_cannot_start(in("run.h5")), "");
}

TEST_F(ResultLockTest, PartialFilesOfOtherContainersStayUntilTheyAreSilent) {
  const fs::path other = in(fmt::format(".skewbench-{}0-{}.partial", pid_space(), 1 << 30));
  std::ofstream(other).close();
  write_complete(in("one.h5"), 1);
  ASSERT_TRUE(fs::exists(other));
  fs::last_write_time(other, fs::file_time_type::clock::now() - std::chrono::hours(1));
  write_complete(in("two.h5"), 1);
  EXPECT_FALSE(fs::exists(other));
}

// Its processes cannot be seen from here, but the file's time of change and the scheduler tell.
TEST_F(ResultLockTest, LocksOfOtherHostsEndWithTheirHeartbeatOrTheirJob) {
  const fs::path running = in("run.running.h5");
  const auto why_with = [&](const std::string& job) {
    write_lock(running, "skewbench", "another-host", 1, "2024-05-01T10:00:00Z", job, "another-boot-1");
    return why_result_cannot_start(in("run.h5"));
  };
  EXPECT_NE(why_with("").find("on host another-host since"), std::string::npos);
  fs::last_write_time(running, fs::file_time_type::clock::now() - std::chrono::seconds(61));
  EXPECT_EQ(why_result_cannot_start(in("run.h5")), "");

  setenv("SLURM_JOB_ID", "4711", 1);
  setenv("SLURM_RESTART_COUNT", "2", 1);
  EXPECT_EQ(why_with("4711 restart 1"), "") << "Slurm has started the same job anew";
  for (const char* job : {"4712 restart 1", "471 restart 0", "4711 restart 2", ""})
    EXPECT_NE(why_with(job).find("on host another-host"), std::string::npos) << job;
  unsetenv("SLURM_JOB_ID");
  unsetenv("SLURM_RESTART_COUNT");
}

TEST_F(ResultLockTest, ALivingWriterBeats) {
  const fs::path path = in("file");
  std::ofstream(path).close();
  const auto old = fs::file_time_type::clock::now() - std::chrono::hours(1);
  fs::last_write_time(path, old);
  const std::jthread heartbeat = start_heartbeat(path, std::chrono::milliseconds(1));
  for (int wait = 0; wait < 10'000 && fs::last_write_time(path) == old; ++wait) usleep(1000);
  EXPECT_GT(fs::last_write_time(path), old + std::chrono::minutes(59));
}

TEST_F(ResultLockTest, ForeignFileUnderTheRunningName) {
  const fs::path running = in("run.running.h5");
  const auto is_refused = [&] {
    const std::string before = bytes_of(running), why = why_result_cannot_start(in("run.h5"));
    EXPECT_NE(why.find("is no result file of this suite"), std::string::npos) << why;
    EXPECT_EQ(refusal([&] { ResultFile(in("run.h5"), example_run()); }), why);
    EXPECT_EQ(bytes_of(running), before);
  };
  std::ofstream(running) << "notes";
  is_refused();
  std::ofstream(running, std::ios::trunc).close();
  is_refused();
  write_lock(running, "another suite", host_name(), 1, "");
  is_refused();
  fs::remove(running);
  fs::create_directory(running);
  is_refused();
}

TEST_F(ResultLockTest, BadPaths) {
  const auto refuses = [&](const fs::path& path, const std::string& part) {
    const std::string why = why_result_cannot_start(path);
    EXPECT_NE(why.find(part), std::string::npos) << "'" << why << "'";
    EXPECT_EQ(refusal([&] { ResultFile(path, example_run()); }), why);
  };
  refuses(in("missing") / "run.h5", "there is no folder");
  refuses(in("run.hdf5"), "must be named NAME.h5");
  refuses(in(".h5"), "must be named NAME.h5");
  refuses("", "must be named NAME.h5");
  refuses(in("run.running.h5"), "the name of an unfinished one");
  refuses(in("run.interrupted-2.h5"), "the name of an unfinished one");
  refuses(in(std::string(240, 'x') + ".h5"), "longer than");
  EXPECT_EQ(why_result_cannot_start(in("run.2.h5")), "");
  EXPECT_TRUE(fs::is_empty(folder_));
}

}  // namespace
}  // namespace skewbench::train
