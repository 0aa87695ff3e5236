// A running block of CUDA threads on one OS thread: its fibres and their scheduling state.
//
// A thread runs until it waits. The most recently woken thread then resumes, or a new one starts. This keeps a warp
// that exchanges values in the cache until it reaches a block barrier. settings.h controls the start and wake order.
#pragma once

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "tools/emulator/machine/block_checks.h"
#include "tools/emulator/machine/counts.h"
#include "tools/emulator/machine/fibre.h"
#include "tools/emulator/machine/findings.h"
#include "tools/emulator/machine/settings.h"
#include "tools/emulator/machine/thread.h"
#include "tools/emulator/machine/warp_trace.h"

namespace skewbench::cuda_on_cpu {

inline constexpr uint32_t kMaxThreads = 1024;
inline constexpr uint32_t kMaxSharedBytes = 227 << 10;
/// Size of the inaccessible address range that starts with shared memory. Any 32-bit offset stays within it.
inline constexpr uint64_t kSharedWindow = uint64_t{4} << 30;
inline constexpr uint32_t kBarriers = 16;
inline constexpr uint32_t kLanes = 32;

/// State common to all blocks of a launch.
struct Launch {
  const Kernel* kernel = nullptr;
  uint32_t grid[3] = {}, block[3] = {};
  uint32_t shared_bytes = 0;  ///< static and dynamic
  const std::byte* parameters = nullptr;
  uint32_t number = 0;            ///< sequence number within this process
  bool is_multithreaded = false;  ///< runs on several OS threads
  std::atomic<bool> has_finding = false, is_aborted = false;
  InterBlockOrder inter_block_order;  ///< only with checks

  uint64_t blocks() const { return uint64_t{grid[0]} * grid[1] * grid[2]; }
  uint32_t threads() const { return block[0] * block[1] * block[2]; }
};

struct ThreadFibre;

/// A pending cp.async.
struct AsyncCopy {
  uint32_t shared_address, bytes;
  uint64_t global_address;
  uint32_t source_bytes;  ///< the remainder is zero-filled
  const SourceLine* location;
};
struct AsyncCopies {
  std::vector<AsyncCopy> copies;        ///< oldest first
  std::vector<std::size_t> group_ends;  ///< end of each committed group in `copies`
};

struct LocalArray {
  uint64_t begin;
  uint32_t bytes;
};

/// Converts the linear index of a block or thread to x, y, z.
std::array<uint32_t, 3> position(const uint32_t (&size)[3], uint64_t number);

/// A thread with its scheduler state.
struct MachineThread : Thread {
  enum class State : uint8_t { unstarted, ready, at_barrier, at_collective, exited };
  uint32_t number;
  State state;
  uint8_t barrier;                               ///< barrier it is waiting at, if any
  uint32_t mask;                                 ///< mask of the pending collective
  const SourceLine* location;                    ///< location of the pending operation
  uint32_t barrier_arrived, barrier_true_count;  ///< from its last barrier: number of members, and of true predicates
  ThreadFibre* fibre;
  AsyncCopies async;
  std::vector<LocalArray> locals;
};

struct ThreadFibre : Fibre {
  using Fibre::Fibre;
  Block* block = nullptr;
};

/// The block that this OS thread executes, or null.
Block* running_block();

/// Threads that wait at one of the 16 barriers.
struct Barrier {
  uint32_t count = 0;         ///< arrivals required; 0 means all threads that have not returned
  uint32_t arrived = 0;       ///< arrivals so far
  bool has_arrivals = false;  ///< a thread arrived without waiting
  bool is_open = false;
  std::vector<uint16_t> waiting;
  uint32_t true_count = 0;  ///< number of true predicates, for bar.red
  struct {
    uint32_t lanes;              ///< lanes that have arrived
    const SourceLine* location;  ///< location of the first arrival
  } warp_arrivals[kMaxThreads / kLanes];
  std::vector<uint32_t> arrival_clocks;  ///< HappensBefore clocks of the threads that did not wait
};

/// State of a warp's collectives with one mask. Values are double-buffered. A lane reads one collective's values until
/// it arrives at the next, which cannot complete before all lanes have arrived.
struct Collective {
  uint32_t mask = 0;
  uint32_t arrived = 0;
  uint32_t phase = 0;
  const SourceLine* location = nullptr;
  uint32_t members[2];  ///< lanes that arrived; the rest of the mask had returned
  uint64_t values[2][kLanes];
};

struct Warp {
  uint32_t lanes = 0;  ///< lanes that exist
  uint32_t exited = 0;
  std::vector<std::unique_ptr<Collective>> collectives;  ///< one per mask; few enough for linear search
};

struct Block {
  Block();
  ~Block();
  Block(const Block&) = delete;
  Block& operator=(const Block&) = delete;

  /// Sets the threads up for a launch's blocks.
  void prepare(Launch& launch);
  /// Runs the block with this linear index. Returns false if a finding aborted the launch.
  bool run(uint64_t index);

  // --- for the operations (barriers.cc, warp.cc ...)

  MachineThread& self(Thread& thread) { return static_cast<MachineThread&>(thread); }
  /// Suspends `me` until it is woken. Its state gives the reason for waiting.
  void wait(MachineThread& me);
  /// Makes these threads ready. `group` must be in ascending order and may be reordered.
  void wake(std::vector<uint16_t>& group);
  /// Reports a finding and aborts all threads of the block.
  [[noreturn]] void fail_launch(const MachineThread& thread, cudaError_t error, const SourceLine* location,
                                const std::string& what);
  [[noreturn]] void abort_block();

  void thread_returned(MachineThread& me);
  /// Reports that the block timed out while `me` was running, and aborts it.
  [[noreturn]] void stop_on_timeout(const MachineThread& me, const SourceLine* location);

  Launch* launch = nullptr;
  std::vector<MachineThread> threads;
  std::vector<Warp> warps;
  Barrier barriers[kBarriers];
  uint32_t live = 0;  ///< threads that have not returned
  MachineThread* current = nullptr;
  std::byte* shared;    ///< kMaxSharedBytes, followed by inaccessible addresses
  uint64_t number = 0;  ///< linear index in the grid, x varying fastest
  std::array<uint32_t, 3> index{};
  bool has_checks = false;
  Counts counts;    ///< summed over the launch's blocks on this OS thread
  WarpTrace trace;  ///< only with kWarpCounts
  BlockChecks checks{kMaxSharedBytes};
  std::atomic<bool> timed_out = false;   ///< set by the watchdog
  std::atomic<uint64_t> runs = 0;        ///< number of blocks run, for the watchdog
  bool is_in_fibre = false;              ///< a thread is being executed, not the scheduler
  std::vector<uint16_t> woken;           ///< scratch, for wake()
  std::vector<uint32_t> arrival_clocks;  ///< scratch, for HappensBefore

 private:
  friend void run_threads();
  void release_full_barriers();           // barriers.cc
  void lane_returned(MachineThread& me);  // warp.cc
  MachineThread* pick();
  ThreadFibre& idle_fibre();
  void shuffle_start_order();
  [[noreturn]] void deadlock();

  std::vector<std::unique_ptr<ThreadFibre>> fibres_;
  std::vector<ThreadFibre*> idle_;
  std::vector<uint16_t> ready_;  ///< resumed last in, first out
  std::vector<uint16_t> order_;  ///< start order of the threads
  uint32_t started_ = 0;
  Context scheduler_;
  bool is_ok_ = true;  ///< no finding so far
  Order order_kind_ = Order::forward;
  uint64_t random_ = 0;
  uint32_t random_below(uint32_t n);
};

/// The values contributed to a collective. Lanes that do not exist or have returned are not members.
struct Gathered {
  const uint64_t* values;  ///< by lane; valid until the thread's next collective
  uint32_t members;
};

/// Publishes `value` and waits for all members. They must all pass the same mask, and it must include the caller.
/// The last lane to arrive calls complete() before any lane resumes.
Gathered gather(Thread& thread, uint32_t mask, uint64_t value, const SourceLine* location,
                void (*complete)(Block& block, Warp& warp, const uint64_t* values) = nullptr);

/// Runs every block with the configured order and number of OS threads.
/// Returns when all are done or a finding aborts the launch. Only one launch runs at a time.
void run_grid(Launch& launch);

}  // namespace skewbench::cuda_on_cpu
