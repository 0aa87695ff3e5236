// Tests the reports and exit codes of a rank that hangs or receives SIGTERM. Each test runs in a child process.
#include "comm/exchange/watchdog.h"

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/progress_beacon.h"
#include "kernels/device/host_wait.h"

namespace skewbench::exchange::watchdog_test {

constexpr int kSigtermExitCode = 128 + SIGTERM;

/// Spins until the watchdog ends the process.
[[noreturn]] void compute() {
  for (std::atomic<int> i = 0;; ++i) {
  }
}

[[noreturn]] void wait_for(const std::vector<PendingMessage>& missing) {
  wait_until([] { return false; }, [&] { return missing; });
  std::abort();
}

/// A simulated rank in the child of a death test.
struct Rank {
  explicit Rank(double timeout) : watch(timeout) {
    watch.rank = 1;
    activity.step = 412;
  }
  Watchdog watch;
};

TEST(Watchdog, TimeoutReportsThePendingEdge) {
  const auto hang = [] {
    Rank rank(0.2);
    wait_for({{3, 4, 1048576}});
  };
  EXPECT_EXIT(hang(), testing::ExitedWithCode(kTimeoutExitCode),
              "watchdog_test: rank 1, step 412: worker 4 waits for worker 3 \\(edge 3 -> 4, 1048576 bytes missing\\), "
              "for 0.* s: timed out\n$");
}

TEST(Watchdog, TimesOutInAnMpiCall) {
  const auto hang = [] {
    Rank rank(0.2);
    const InMpi call("MPI_Barrier(everybody)");
    compute();
  };
  EXPECT_EXIT(hang(), testing::ExitedWithCode(kTimeoutExitCode),
              "rank 1, step 412: waits in MPI_Barrier, for 0.* s: timed out");
}

TEST(Watchdog, ProgressAndComputationPreventATimeout) {
  const auto crawl = [] {
    Rank rank(0.4);
    const auto start = std::chrono::steady_clock::now();
    const auto is_over = [&] { return std::chrono::steady_clock::now() - start > std::chrono::seconds(1); };
    int64_t bytes = 1'000'000;
    wait_until(is_over, [&] { return std::vector<PendingMessage>{{3, 4, --bytes}}; });
    const auto later = std::chrono::steady_clock::now() + std::chrono::milliseconds(700);
    while (std::chrono::steady_clock::now() < later) {
    }
    _exit(bytes < 1'000'000 ? 0 : 1);
  };
  EXPECT_EXIT(crawl(), testing::ExitedWithCode(0), "");
}

TEST(Watchdog, WithNcclPendingOnlyFinishedWaitsAreProgress) {
  const auto work_then_hang = [] {
    Rank rank(0.4);
    ++activity.pending_nccl;
    for (activity.step = 0; activity.step < 100; ++activity.step) {
      const device::HostWait waiting;
      usleep(10'000);
    }
    sleep(60);
  };
  EXPECT_EXIT(work_then_hang(), testing::ExitedWithCode(kTimeoutExitCode), "step 100: waits for NCCL on the GPU");
}

TEST(Watchdog, EndsAStuckRankOnAPolledError) {
  const auto hang = [] {
    Rank rank(0);
    {
      const ErrorPoll removed([] { return "a stale error"; });
    }
    const ErrorPoll healthy([] { return ""; }), failing([] { return "the link is down"; });
    ++activity.pending_nccl;
    sleep(20);
  };
  EXPECT_EXIT(hang(), testing::ExitedWithCode(1), "rank 1, step 412: the link is down\n$");
}

enum class Direction { in, out };

/// Stays in one wait or MPI call for 2 s, while a TCP connection to another process carries `bytes` every 50 ms.
void wait_beside_tcp(Direction direction, std::size_t bytes, bool is_in_call) {
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address{AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
  socklen_t length = sizeof address;
  auto* const name = reinterpret_cast<sockaddr*>(&address);
  if (bind(listener, name, length) != 0 || listen(listener, 1) != 0 || getsockname(listener, name, &length) != 0)
    std::abort();
  const bool is_other = fork() == 0;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  const int connection = is_other ? socket(AF_INET, SOCK_STREAM, 0) : accept(listener, nullptr, nullptr);
  if (is_other && connect(connection, name, length) != 0) std::abort();

  std::vector<char> data(bytes);
  const bool sends = is_other == (direction == Direction::in);
  int rounds = 0;
  const auto is_over = [&] {
    if (sends)
      send(connection, data.data(), bytes, MSG_NOSIGNAL);
    else
      recv(connection, data.data(), bytes, MSG_WAITALL);
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
    return ++rounds == 40;
  };
  Rank rank(is_other ? 0 : 1);
  if (is_in_call) {
    const InMpi call("MPI_Bcast(much)");
    while (!is_over()) continue;
  } else {
    wait_until(is_over, [] { return std::vector<PendingMessage>{{3, 4, 1048576}}; });
  }
  _exit(0);
}

TEST(Watchdog, BytesOnTcpAreProgressButChatterIsNot) {
  EXPECT_EXIT(wait_beside_tcp(Direction::in, 1500, /*is_in_call=*/false), testing::ExitedWithCode(0), "");
  EXPECT_EXIT(wait_beside_tcp(Direction::out, 1500, /*is_in_call=*/true), testing::ExitedWithCode(0), "");
  EXPECT_EXIT(wait_beside_tcp(Direction::in, 16, /*is_in_call=*/false), testing::ExitedWithCode(kTimeoutExitCode),
              "waits for worker 3");
}

/// Stays in an MPI call for `seconds`, while a second rank runs `other`.
void wait_beside(void (*other)(), double timeout, unsigned seconds) {
  auto own = std::make_unique<ProgressBeacon>(true), others = std::make_unique<ProgressBeacon>(true);
  own->peers = {others->address()};
  others->peers = {own->address()};
  const bool is_other = fork() == 0;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  Rank rank(timeout);
  rank.watch.connect(std::move(is_other ? others : own));
  if (is_other) other();
  const InMpi call("MPI_Barrier(everybody)");
  sleep(seconds);
  _exit(0);
}

TEST(Watchdog, WaitsWhileAnotherRankComputes) {
  EXPECT_EXIT(wait_beside(compute, 2, 4), testing::ExitedWithCode(0), "");
}

TEST(Watchdog, EndsWhenTheOtherRankWaitsOrIsBlocked) {
  EXPECT_EXIT(wait_beside([] { wait_for({}); }, 0.2, 60), testing::ExitedWithCode(kTimeoutExitCode),
              "waits in MPI_Barrier");
  const auto spin_on_device = [] {
    const device::HostWait waiting;
    compute();
  };
  EXPECT_EXIT(wait_beside(spin_on_device, 0.2, 60), testing::ExitedWithCode(kTimeoutExitCode), "waits in MPI_Barrier");
  EXPECT_EXIT(wait_beside([] { pause(); }, 0.2, 60), testing::ExitedWithCode(kTimeoutExitCode), "waits in MPI_Barrier");
}

TEST(Sigterm, ReportsPendingMessages) {
  const auto end = [](const std::vector<PendingMessage>& missing) {
    Rank rank(0);
    // Signal inside the wait, or the watchdog may sample too early.
    const auto signal_once = [is_sent = false]() mutable {
      if (!is_sent && activity.waits % 2 == 1) is_sent = kill(getpid(), SIGTERM) == 0;
      return false;
    };
    wait_until(signal_once, [&] { return missing; });
  };
  EXPECT_EXIT(end({{4, 9, 8, /*is_sent=*/true}, {3, 4, 8}, {3, 4, 5}}), testing::ExitedWithCode(kSigtermExitCode),
              "412: worker 4 waits for worker 3 \\(edge 3 -> 4, 13 bytes missing\\), "
              "worker 4 waits for worker 9 to take its message \\(edge 4 -> 9, 8 bytes missing\\)\n$");
  EXPECT_EXIT(end({{3, 4, 8, /*is_sent=*/false, /*is_certain=*/false}}), testing::ExitedWithCode(kSigtermExitCode),
              "412: worker 4 may wait for worker 3 \\(edge 3 -> 4, 8 bytes missing\\)\n$");
  std::vector<PendingMessage> many;
  for (int i = 0; i < 12; ++i) many.push_back({i, 20, 1});
  EXPECT_EXIT(end(many), testing::ExitedWithCode(kSigtermExitCode),
              "edge 7 -> 20, 1 bytes missing\\) and 4 more edges\n$");
}

TEST(Sigterm, ReportsComputationOrMpiCall) {
  const auto end = [] {
    Rank rank(0);
    kill(getpid(), SIGTERM);
    compute();
  };
  EXPECT_EXIT(end(), testing::ExitedWithCode(kSigtermExitCode), "rank 1, step 412: is computing, not waiting\n$");
  const auto end_in_call = [] {
    Rank rank(0);
    const InMpi call("MPI_Allreduce(a, b)");
    kill(getpid(), SIGTERM);
    compute();
  };
  EXPECT_EXIT(end_in_call(), testing::ExitedWithCode(kSigtermExitCode), "rank 1, step 412: waits in MPI_Allreduce\n$");
}

void request_stop() {
  activity.can_checkpoint = true;
  kill(getpid(), SIGTERM);
}

TEST(Sigterm, AStepMayTakeLongerThanTheTimeout) {
  const auto long_step = [] {
    Rank rank(0.05);
    request_stop();
    usleep(500'000);
    _exit(0);
  };
  EXPECT_EXIT(long_step(), testing::ExitedWithCode(0), "is computing, not waiting\n$");
}

/// These tests outlast the timeout of 15 s that follows SIGTERM.
class SlowStop : public testing::Test {
  void SetUp() override {
    const char* const full = std::getenv("SKEWBENCH_TEST_FULL");
    if (!full || !*full) GTEST_SKIP() << "only in make test-full";
  }
};

TEST_F(SlowStop, WaitsForAComputingRankThatGotNoSignal) {
  const auto signal_first_rank = [] {
    sleep(1);  // until its watchdog is connected
    kill(getppid(), SIGTERM);
    while (true) usleep(10'000);  // any processor time counts as progress
  };
  const auto wait = [&] {
    activity.can_checkpoint = true;
    wait_beside(signal_first_rank, kTimeout, 20);
  };
  EXPECT_EXIT(wait(), testing::ExitedWithCode(0), "waits in MPI_Barrier");
}

TEST_F(SlowStop, AHungSaveIsReportedAndTimesOut) {
  const auto hang = [] {
    Rank rank(16);
    const ScopeCounter saving(activity.saves);
    request_stop();
    sleep(40);
  };
  EXPECT_EXIT(hang(), testing::ExitedWithCode(kTimeoutExitCode), "to be written, for 15 s\n.*to be written.*timed out");
}

TEST(Watchdog, DestructorRestoresSigterm) {
  const auto end = [] {
    {
      Rank rank(0.1);
    }
    kill(getpid(), SIGTERM);
  };
  EXPECT_EXIT(end(), testing::KilledBySignal(SIGTERM), "^$");
}

}  // namespace skewbench::exchange::watchdog_test
