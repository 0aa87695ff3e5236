#include "tools/emulator/machine/block.h"

#include <fmt/format.h>
#include <sys/mman.h>

#include <algorithm>
#include <cstring>
#include <map>
#include <utility>

#include "base/error.h"
#include "tools/emulator/machine/report.h"

namespace skewbench::cuda_on_cpu {
namespace {

thread_local Block* current_block = nullptr;  // on this OS thread

}  // namespace

Block* running_block() { return current_block; }

std::array<uint32_t, 3> position(const uint32_t (&size)[3], uint64_t number) {
  return {static_cast<uint32_t>(number % size[0]), static_cast<uint32_t>(number / size[0] % size[1]),
          static_cast<uint32_t>(number / (uint64_t{size[0]} * size[1]))};
}

// Entry point of every fibre. Runs new CUDA threads one after another until a woken thread is ready.
void run_threads() {
  for (;;) {
    Block& block = *current_block;
    MachineThread& me = *block.current;
    block.launch->kernel->body(me, block.launch->parameters);
    block.thread_returned(me);
    ThreadFibre& fibre = *me.fibre;
    MachineThread* const next = block.pick();
    if (next != nullptr && next->state == MachineThread::State::unstarted) {
      next->fibre = &fibre;
      block.current = next;
      continue;
    }
    if (next == nullptr && block.live > 0) block.deadlock();
    block.idle_.push_back(&fibre);
    block.current = next;
    switch_context(fibre.context, next != nullptr ? next->fibre->context : block.scheduler_);
  }
}

Block::Block() {
  void* const memory = mmap(nullptr, kSharedWindow, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  REQUIRE(memory != MAP_FAILED, "cannot reserve address space for shared memory");
  shared = static_cast<std::byte*>(memory);
  mprotect(shared, (kMaxSharedBytes + 4095) & ~4095u, PROT_READ | PROT_WRITE);
}

Block::~Block() { munmap(shared, kSharedWindow); }

uint32_t Block::random_below(uint32_t n) {
  random_ = random_ * 6364136223846793005u + 1442695040888963407u;  // Knuth's MMIX
  return static_cast<uint32_t>((random_ >> 32) * n >> 32);
}

void Block::prepare(Launch& given) {
  launch = &given;
  has_checks = (modes & kChecks) != 0;
  counts = {};
  if (has_checks) checks.start_launch();
  order_kind_ = settings().order;
  random_ = settings().seed;
  const uint32_t count = given.threads();
  threads.resize(count);
  for (uint32_t t = 0; t < count; ++t) {
    MachineThread& thread = threads[t];
    std::copy_n(position(given.block, t).begin(), 3, thread.tid);
    std::copy_n(given.block, 3, thread.ntid);
    std::copy_n(given.grid, 3, thread.nctaid);
    thread.lane = t % kLanes;
    thread.warp = t / kLanes;
    thread.shared = shared;
    thread.shared_bytes = given.shared_bytes;
    thread.block = this;
    thread.number = t;
  }
  warps.resize((count + kLanes - 1) / kLanes);
  for (uint32_t w = 0; w < warps.size(); ++w) {
    const uint32_t lanes = std::min(kLanes, count - w * kLanes);
    warps[w].lanes = lanes == kLanes ? ~0u : (1u << lanes) - 1;
  }
  order_.resize(count);
  for (uint32_t t = 0; t < count; ++t)
    order_[t] = static_cast<uint16_t>(order_kind_ == Order::reversed ? count - 1 - t : t);
}

void Block::shuffle_start_order() {
  if (order_kind_ != Order::random) return;
  for (uint32_t i = static_cast<uint32_t>(order_.size()); i > 1; --i) std::swap(order_[i - 1], order_[random_below(i)]);
}

void Block::thread_returned(MachineThread& me) {
  me.state = MachineThread::State::exited;
  --live;
  lane_returned(me);
  release_full_barriers();
}

bool Block::run(uint64_t linear_index) {
  number = linear_index;
  index = position(launch->grid, number);
  random_ += number * 0x9E3779B97F4A7C15u;
  for (MachineThread& thread : threads) {
    std::copy_n(index.begin(), 3, thread.ctaid);
    thread.state = MachineThread::State::unstarted;
    thread.async.copies.clear();
    thread.async.group_ends.clear();
    thread.locals.clear();
  }
  for (Warp& warp : warps) {
    warp.exited = 0;
    for (const auto& collective : warp.collectives) collective->arrived = 0;
  }
  for (Barrier& barrier : barriers) {
    barrier.is_open = false;
    barrier.waiting.clear();
    barrier.arrival_clocks.clear();
  }
  std::memset(shared, 0xFF, launch->shared_bytes);
  if (has_checks) checks.start_block(static_cast<uint32_t>(threads.size()), launch->shared_bytes);
  if ((modes & kWarpCounts) != 0) trace.start_block(threads.size());
  timed_out = false;
  runs.fetch_add(1, std::memory_order_relaxed);
  live = static_cast<uint32_t>(threads.size());
  started_ = 0;
  ready_.clear();
  shuffle_start_order();

  current_block = this;
  ThreadFibre& first = idle_fibre();
  current = pick();
  current->fibre = &first;
  is_in_fibre = true;
  switch_context(scheduler_, first.context);
  is_in_fibre = false;
  current_block = nullptr;
  if (is_ok_ && (modes & kWarpCounts) != 0) trace.replay(counts);
  if (is_ok_) return true;
  idle_.clear();  // abandons the work of the other fibres
  for (const auto& fibre : fibres_) {
    fibre->restart(run_threads);
    idle_.push_back(fibre.get());
  }
  is_ok_ = true;
  launch->is_aborted = true;
  return false;
}

ThreadFibre& Block::idle_fibre() {
  if (idle_.empty()) {
    fibres_.push_back(std::make_unique<ThreadFibre>(static_cast<uint32_t>(fibres_.size())));
    fibres_.back()->restart(run_threads);
    idle_.push_back(fibres_.back().get());
  }
  ThreadFibre& fibre = *idle_.back();
  idle_.pop_back();
  return fibre;
}

MachineThread* Block::pick() {
  const bool may_start = started_ < order_.size();
  if (order_kind_ == Order::random && !ready_.empty()) {
    if (may_start && random_below(2) == 0) return &threads[order_[started_++]];
    std::swap(ready_[random_below(static_cast<uint32_t>(ready_.size()))], ready_.back());
  }
  if (!ready_.empty()) {
    MachineThread& next = threads[ready_.back()];
    ready_.pop_back();
    return &next;
  }
  return may_start ? &threads[order_[started_++]] : nullptr;
}

void Block::wait(MachineThread& me) {
  if (timed_out.load(std::memory_order_relaxed)) stop_on_timeout(me, me.location);
  MachineThread* const next = pick();
  if (next == nullptr) deadlock();
  if (next->state == MachineThread::State::unstarted) {
    next->fibre = &idle_fibre();
    next->state = MachineThread::State::ready;
  }
  current = next;
  switch_context(me.fibre->context, next->fibre->context);
}

void Block::wake(std::vector<uint16_t>& group) {
  if (order_kind_ != Order::reversed) std::reverse(group.begin(), group.end());
  for (const uint16_t t : group) threads[t].state = MachineThread::State::ready;
  ready_.insert(ready_.end(), group.begin(), group.end());
}

void Block::abort_block() {
  is_in_fibre = false;
  is_ok_ = false;
  Context discarded;
  switch_context(discarded, scheduler_);
  std::unreachable();
}

void Block::stop_on_timeout(const MachineThread& me, const SourceLine* location) {
  fail_launch(
      me, cudaErrorLaunchTimeout, location,
      fmt::format("the block has run for {} seconds of CPU time without finishing: it may be in an infinite loop",
                  settings().watchdog_s));
}

void Block::fail_launch(const MachineThread& thread, cudaError_t error, const SourceLine* location,
                        const std::string& what) {
  // Report only once per launch, since blocks on other cores may have findings too.
  if (!launch->has_finding.exchange(true))
    record({error, demangled(launch->kernel->name), report(*launch, index, thread, location, what)});
  abort_block();
}

// Reports that no thread of the block can make progress.
void Block::deadlock() {
  struct Group {
    uint32_t threads = 0, first = 0;
  };
  std::map<std::string, Group> groups;  // keyed by wait reason
  const MachineThread* named = nullptr;
  for (const MachineThread& thread : threads) {
    if (thread.state != MachineThread::State::at_barrier && thread.state != MachineThread::State::at_collective)
      continue;
    const bool is_barrier = thread.state == MachineThread::State::at_barrier;
    const std::string what =
        is_barrier ? fmt::format("at barrier {}", thread.barrier)
                   : fmt::format("in a warp operation of warp {} with mask 0x{:08x}", thread.warp, thread.mask);
    Group& group = groups[what + ", " + at(thread.location)];
    if (group.threads++ == 0) group.first = thread.number;
    if (named == nullptr) named = &thread;
  }
  std::string text = fmt::format("deadlock: each of the {} remaining threads is waiting", live);
  for (const auto& [what, group] : groups)
    text +=
        fmt::format("\n    {} ({}{}) {}", group.threads == 1 ? "1 thread" : fmt::format("{} threads", group.threads),
                    group.threads == 1 ? "" : "first ", thread_name(*this, group.first), what);
  fail_launch(*named, cudaErrorLaunchTimeout, named->location, text);
}

}  // namespace skewbench::cuda_on_cpu
