// The polling loop in which a rank waits for messages, and the watchdog thread that reports hangs.
//
// Once a second the watchdog checks whether the main thread is still in the same wait, MPI call or NCCL call.
// It makes no MPI calls itself. Ranks that make progress notify all others (progress_beacon.h),
// so a long computation is not a hang. After `timeout` seconds without a byte or a notification,
// the watchdog prints a report and exits with kTimeoutExitCode. The launcher then terminates the other ranks.
// SIGTERM and SIGINT trigger the same report, so killing one rank of a hung run shows the state of all others:
//
//   train: rank 1, step 412: worker 4 waits for worker 3 (edge 3 -> 4, 1048576 bytes missing), for 600 s
//   train: rank 0, step 412: is computing, not waiting
//
// The rank then exits, unless it can write a checkpoint. For that it gets at least kTimeout, unless it hangs.
//
// NCCL waits on the device, and can then block any CUDA call, even a kernel launch. So while NCCL has work pending,
// a rank makes progress only if it enters or leaves such a wait or call, or a wait for the device.
// For the same reason, it is the watchdog that polls NCCL's asynchronous errors while the main thread is stuck.
//
// The main thread publishes its state in atomics. On request, it lists its pending messages between two polls.
#pragma once

#include <sched.h>
#include <time.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <vector>

namespace skewbench::exchange {

/// An undelivered message between a local and a remote worker.
struct PendingMessage {
  int from, to;
  int64_t bytes;
  bool is_sent = false;    ///< true if this rank is the sender
  bool is_certain = true;  ///< false if it is part of an unfinished collective, and may have arrived
};

constexpr int kTimeoutExitCode = 124;  ///< exit code after a timeout, as in timeout(1)
constexpr double kTimeout = 600;       ///< seconds

/// Part of every message about an error or a hang in NCCL.
constexpr char kNcclRemedies[] =
    "set NCCL_DEBUG=WARN for details; try NCCL_P2P_DISABLE=1, or avoid NCCL with --exchange staged, "
    "in bench comm --transports staged";

/// The main thread's current state. Only the main thread writes it, except for the requests.
/// Relaxed ordering suffices for a report.
struct Activity {
  std::atomic<int64_t> step{-1};              ///< training step or benchmark round
  std::atomic<const char*> call{""};          ///< source text of the last MPI or NCCL call
  std::atomic<uint64_t> calls{0}, waits{0};   ///< count entries and exits, so odd means inside
  std::atomic<int> pending_nccl{0};           ///< above 0 while NCCL work on the device is not known to be complete
  std::atomic<bool> report_requested{false};  ///< the watchdog requests the pending messages
  std::atomic<bool> can_checkpoint{false};    ///< the main thread polls `stop_requested`
  std::atomic<bool> stop_requested{false};    ///< SIGTERM or SIGINT has arrived
  std::atomic<uint64_t> saves{0};  ///< odd while a checkpoint or result is written, which may look like a hang

  void answer(std::vector<PendingMessage> missing);
};
inline Activity activity;

/// Increments `count` on entering and on leaving a scope.
class ScopeCounter {
 public:
  explicit ScopeCounter(std::atomic<uint64_t>& count) : count_(count) { add_one(); }
  ~ScopeCounter() { add_one(); }
  ScopeCounter(const ScopeCounter&) = delete;
  ScopeCounter& operator=(const ScopeCounter&) = delete;

 private:
  void add_one() { count_.store(count_.load(std::memory_order_relaxed) + 1, std::memory_order_relaxed); }
  std::atomic<uint64_t>& count_;
};

/// The number of polls before a waiting rank yields its core. The default is a few microseconds. If every rank has
/// a core, MpiSession raises it to about a millisecond, because another program could keep a yielded core for several.
inline int polls_before_yielding = 64;

/// Polls is_done(), which drives communication and must not block. `missing()` returns a std::vector<PendingMessage>
/// and is called only at the watchdog's request. The overhead of a short wait is a few nanoseconds.
template <class IsDone, class ListPending>
void wait_until(IsDone is_done, ListPending missing) {
  const ScopeCounter inside(activity.waits);
  for (int polls = 1; !is_done(); ++polls) {
    if (activity.report_requested.load(std::memory_order_relaxed)) activity.answer(missing());
    if (polls >= polls_before_yielding) {
      sched_yield();
      polls = polls_before_yielding;
    }
  }
}

/// Blocks a signal in this thread and in threads that it starts later. No signal handler may run inside oneDNN:
/// the AVX2 matrix product of version 2.6 (Debian 12) points the stack pointer into the heap,
/// where a handler's frame would overwrite other data.
void block_signal(int number);

/// While it exists, the watchdog calls `poll` whenever it finds the main thread stuck. `poll` must not block.
/// If it returns an error message, the watchdog prints that and exits with 1.
class ErrorPoll {
 public:
  explicit ErrorPoll(std::function<std::string()> poll);
  ~ErrorPoll();
  ErrorPoll(const ErrorPoll&) = delete;
  ErrorPoll& operator=(const ErrorPoll&) = delete;

  /// Calls all polls. Returns the first error message, or "".
  static std::string first_error();

 private:
  const std::function<std::string()> poll_;
};

class ProgressBeacon;

/// The watchdog thread. MpiSession owns the only instance in a process.
class Watchdog {
 public:
  /// `timeout` is in seconds. 0 disables it.
  explicit Watchdog(double timeout);
  ~Watchdog();
  Watchdog(const Watchdog&) = delete;
  Watchdog& operator=(const Watchdog&) = delete;

  /// Connects this watchdog to those of the other ranks. Call it once.
  void connect(std::unique_ptr<ProgressBeacon> beacon);

  /// Call it before printing a local error and aborting. If several ranks fail, it returns on one,
  /// and holds the others until that one has ended the run. No rank then reports its state on SIGTERM.
  void await_turn_to_fail() const;

  std::atomic<int> rank{-1};  ///< -1 until MPI is initialised

 private:
  struct Snapshot;
  Snapshot sample(bool always_query, const Snapshot& last) const;
  std::string prefix() const;
  void end_on_polled_error() const;
  void report(const Snapshot& snapshot, double seconds, bool is_timeout) const;
  void handle_signal(int number, const Snapshot& snapshot, double seconds) const;
  [[noreturn]] void end(const Snapshot& snapshot, double seconds, int code) const;
  void watch(clockid_t main_thread_clock) const;

  const double timeout_;
  std::unique_ptr<ProgressBeacon> beacon_;
  std::atomic<bool> is_connected_{false}, is_over_{false};
  std::thread thread_;
};

}  // namespace skewbench::exchange
