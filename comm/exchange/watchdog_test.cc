// Tests the reports and exit codes of a rank that hangs or receives SIGTERM. Each test runs in a child process.
#include "comm/exchange/watchdog.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/progress_beacon.h"
#include "kernels/device/host_wait.h"

namespace skewbench::exchange {
namespace {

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
  explicit Rank(double patience) : watch(patience) {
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
              "watchdog_test: rank 1, step 412: worker 4 waits for worker 3 \\(edge 3 -> 4, 1048576 bytes missing\\), for 0.* s: "
              "timed out\n$");
}

TEST(Watchdog, TimesOutInAnMpiCall) {
  const auto hang = [] {
    Rank rank(0.2);
    const InMpi call("MPI_Barrier(everybody)");
    compute();
  };
  EXPECT_EXIT(hang(), testing::ExitedWithCode(kTimeoutExitCode), "rank 1, step 412: waits in MPI_Barrier, for 0.* s: timed out");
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

/// Stays in an MPI call for `seconds`, while a second rank runs `other`.
void wait_beside(void (*other)(), double patience, unsigned seconds) {
  auto own = std::make_unique<ProgressBeacon>(true), others = std::make_unique<ProgressBeacon>(true);
  own->peers = {others->address()};
  others->peers = {own->address()};
  const bool is_other = fork() == 0;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  Rank rank(patience);
  rank.watch.connect(std::move(is_other ? others : own));
  if (is_other) other();
  const InMpi call("MPI_Barrier(everybody)");
  sleep(seconds);
  _exit(0);
}

TEST(Watchdog, WaitsWhileAnotherRankComputes) { EXPECT_EXIT(wait_beside(compute, 2, 4), testing::ExitedWithCode(0), ""); }

TEST(Watchdog, EndsWhenTheOtherRankWaitsOrIsBlocked) {
  EXPECT_EXIT(wait_beside([] { wait_for({}); }, 0.2, 60), testing::ExitedWithCode(kTimeoutExitCode), "waits in MPI_Barrier");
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
    const auto signal_once = [is_sent = false]() mutable {  // signal inside the wait, or the watchdog may sample too early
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
  EXPECT_EXIT(end(many), testing::ExitedWithCode(kSigtermExitCode), "edge 7 -> 20, 1 bytes missing\\) and 4 more edges\n$");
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

TEST(Watchdog, DestructorRestoresSigterm) {
  const auto end = [] {
    {
      Rank rank(0.1);
    }
    kill(getpid(), SIGTERM);
  };
  EXPECT_EXIT(end(), testing::KilledBySignal(SIGTERM), "^$");
}

}  // namespace
}  // namespace skewbench::exchange
