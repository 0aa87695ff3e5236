// How a rank waits for messages, and who says what it waits for when that lasts too long or the run is told to end.
//
// A thread beside the main one (Watch) makes no MPI call and sleeps. Once a second it looks whether the main thread is still in
// the same wait or the same MPI call. Ranks that make progress report it to all others (progress_beacon.h), so a rank may wait for a
// computation of any length. After `patience` seconds without a byte or a report it prints its wait, and the process ends with kTooLong;
// the launcher then ends the other ranks. On SIGTERM it prints at once what its rank is at, whatever the main thread does, and
// the process ends. So whoever kills one rank of a run that hangs reads from each other one where it stands:
//
//   train: rank 1, step 412: worker 4 waits for worker 3 (edge 3 -> 4, 1048576 bytes missing), for 600 s
//   train: rank 0, step 412: computes, waits for nobody
//
// The two share no lock and no list. The main thread notes in atomics where it is, and a wait polls: asked there, it answers itself.
#pragma once

#include <sched.h>
#include <time.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <vector>

namespace skewbench::exchange {

/// A message between a worker of this rank and one of another rank that has not arrived.
struct Missing {
  int from, to;
  int64_t bytes;
  bool is_sent = false;  ///< by this rank, which waits until the other one takes it
};

constexpr int kTooLong = 124;      ///< exit code of a rank that lost patience, as timeout(1) has it
constexpr double kPatience = 600;  ///< seconds

/// What the main thread is at. It alone writes, but for `is_asked`; relaxed, as a report needs no order among them.
struct Activity {
  std::atomic<int64_t> step{-1};             ///< of the training run, or round of a benchmark
  std::atomic<const char*> call{""};         ///< the last MPI call, in the words of the source
  std::atomic<uint64_t> calls{0}, waits{0};  ///< entries and exits: odd inside
  std::atomic<bool> is_asked{false};         ///< a wait is to say what is missing

  void answer(std::vector<Missing> missing);
};
inline Activity activity;

/// For as long as it lives, the main thread is inside what `count` counts.
class Inside {
 public:
  explicit Inside(std::atomic<uint64_t>& count) : count_(count) { add_one(); }
  ~Inside() { add_one(); }
  Inside(const Inside&) = delete;
  Inside& operator=(const Inside&) = delete;

 private:
  void add_one() { count_.store(count_.load(std::memory_order_relaxed) + 1, std::memory_order_relaxed); }
  std::atomic<uint64_t>& count_;
};

/// After so many polls a waiting rank gives its core away. Some microseconds where ranks share cores; MpiSession makes it about a
/// millisecond where they do not, as another program on that core may keep it for several.
inline int polls_before_yielding = 64;

/// Polls until is_done(), which drives the communication and must not block. `missing()` gives a std::vector<Missing>; it is called
/// between two polls, and only when somebody wants to know. Beside the polls a short wait costs some nanoseconds.
template <class IsDone, class TellMissing>
void wait_until(IsDone is_done, TellMissing missing) {
  const Inside inside(activity.waits);
  for (int polls = 1; !is_done(); ++polls) {
    if (activity.is_asked.load(std::memory_order_relaxed)) activity.answer(missing());
    if (polls >= polls_before_yielding) sched_yield(), polls = polls_before_yielding;
  }
}

/// From now on the signal waits until a thread asks for it, in this thread and those that it starts. No handler may run while oneDNN
/// computes: the AVX2 matrix product of 2.6 (Debian 12) points the stack pointer into memory of the heap, and the kernel writes the frame
/// of a handler there, over what lies before it.
void block_signal(int number);

class ProgressBeacon;

/// The thread. One in a process, for as long as MPI is in use: MpiSession has it.
class Watch {
 public:
  /// `patience` in seconds; 0: for ever.
  explicit Watch(double patience);
  ~Watch();
  Watch(const Watch&) = delete;
  Watch& operator=(const Watch&) = delete;

  /// Connects this watch to those of the other ranks. Call it once.
  void connect(std::unique_ptr<ProgressBeacon> beacon);

  std::atomic<int> rank{-1};  ///< -1: MPI has not said it yet

 private:
  struct Sight;
  Sight look(bool asks_all, const Sight& last) const;
  [[noreturn]] void end(const Sight& sight, double seconds, int code) const;
  void watch(clockid_t main_thread_clock) const;

  const double patience_;
  std::unique_ptr<ProgressBeacon> beacon_;
  std::atomic<bool> is_connected_{false}, is_over_{false};
  std::thread thread_;
};

}  // namespace skewbench::exchange
