#include "tools/emulator/machine/watchdog.h"

#include <fmt/format.h>
#include <signal.h>
#include <time.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <mutex>
#include <thread>
#include <vector>

#include "tools/emulator/machine/block.h"
#include "tools/emulator/machine/report.h"

namespace skewbench::cuda_on_cpu {
namespace {

/// CPU time between flagging a block and signalling it, and again before exiting the process.
/// A block that calls the emulator at all will do so within this time.
double grace_seconds() { return std::min(1.0, settings().watchdog_s); }

struct Entry {
  Block* block;
  pthread_t thread;
  clockid_t clock;
  uint64_t run = 0;  // run number of the block last seen
  double since = 0;  // on the thread's clock
  int warnings = 0;
};

double now(clockid_t clock) {
  timespec time{};
  clock_gettime(clock, &time);
  return static_cast<double>(time.tv_sec) + 1e-9 * static_cast<double>(time.tv_nsec);
}

class Watchdog {
 public:
  void add(Block& block) {
    const std::lock_guard lock(mutex_);
    Entry entry{&block, pthread_self(), {}};
    pthread_getcpuclockid(entry.thread, &entry.clock);
    entries_.push_back(entry);
    if (!is_started_) std::thread(&Watchdog::watch, this).detach();
    is_started_ = true;
  }
  void remove(Block& block) {
    const std::lock_guard lock(mutex_);
    std::erase_if(entries_, [&](const Entry& entry) { return entry.block == &block; });
  }

 private:
  [[noreturn]] void watch() {
    for (;;) {
      std::this_thread::sleep_for(std::chrono::duration<double>(std::clamp(settings().watchdog_s / 8, 0.01, 0.25)));
      const std::lock_guard lock(mutex_);
      for (Entry& entry : entries_) check_timeout(entry);
    }
  }

  void check_timeout(Entry& entry) {
    const uint64_t run = entry.block->runs;
    const double time = now(entry.clock);
    if (run != entry.run) {
      entry.run = run;
      entry.since = time;
      entry.warnings = 0;
    }
    const double limit = settings().watchdog_s + entry.warnings * grace_seconds();
    if (time - entry.since < limit) return;
    switch (entry.warnings++) {
      case 0:
        entry.block->timed_out = true;
        break;
      case 1:
        pthread_kill(entry.thread, timeout_signal());
        break;
      default:
        exit_on_timeout(*entry.block);
    }
  }

  [[noreturn]] static void exit_on_timeout(const Block& block) {
    const std::string text = report(*block.launch, block.index, *block.current, nullptr,
                                    "the block does not finish and cannot be interrupted");
    std::fputs(text.c_str(), stderr);
    std::_Exit(3);
  }

  std::mutex mutex_;
  std::vector<Entry> entries_;
  bool is_started_ = false;
};

Watchdog& watchdog() {
  static Watchdog& one = *new Watchdog;  // its thread outlives static objects
  return one;
}

}  // namespace

WatchdogGuard::WatchdogGuard(Block& block) : block_(block) { watchdog().add(block); }
WatchdogGuard::~WatchdogGuard() { watchdog().remove(block_); }

int timeout_signal() { return SIGURG; }

}  // namespace skewbench::cuda_on_cpu
