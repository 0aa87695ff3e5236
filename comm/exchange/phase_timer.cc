#include "comm/exchange/phase_timer.h"

#include <chrono>

#include "base/error.h"
#include "comm/exchange/watchdog.h"
#include "kernels/device/nvtx.h"

namespace skewbench::exchange {
namespace {

struct PhaseEntry {
  const char* name;
  double PhaseSeconds::* seconds;
};

// In the order of Phase.
constexpr PhaseEntry kPhaseEntries[] = {{"compute", &PhaseSeconds::compute},      {"encode", &PhaseSeconds::encode},
                                        {"exchange", &PhaseSeconds::exchange},    {"wait", &PhaseSeconds::wait},
                                        {"decode", &PhaseSeconds::decode},        {"mix", &PhaseSeconds::mix},
                                        {"evaluation", &PhaseSeconds::evaluation}};

const PhaseEntry& phase_entry(Phase phase) { return kPhaseEntries[static_cast<int>(phase)]; }

double sum_of_phases(const PhaseSeconds& seconds) {
  double sum = 0;
  for (const PhaseEntry& entry : kPhaseEntries) sum += seconds.*entry.seconds;
  return sum;
}

Timeline* recording_timeline = nullptr;

}  // namespace

const char* phase_name(Phase phase) { return phase_entry(phase).name; }

double timer_seconds() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

Timeline::Timeline(int64_t capacity) : capacity_(capacity) {
  REQUIRE(recording_timeline == nullptr, "a process can record only one timeline at a time");
  spans_.reserve(static_cast<std::size_t>(capacity));  // growing would pause the run that is measured
  recording_timeline = this;
}

Timeline::~Timeline() { recording_timeline = nullptr; }

void Timeline::add(const PhaseSpan& span) {
  if (std::ssize(spans_) < capacity_)
    spans_.push_back(span);
  else
    has_dropped_spans_ = true;
}

PhaseTimer::PhaseTimer(Meter& meter, Phase phase)
    : seconds_(meter.seconds), phase_(phase), counted_at_start_(sum_of_phases(meter.seconds)), start_(timer_seconds()) {
  device::push_range(phase_name(phase));
}

PhaseTimer::~PhaseTimer() {
  device::pop_range();
  const double end = timer_seconds();
  const double counted_within = sum_of_phases(seconds_) - counted_at_start_;
  seconds_.*phase_entry(phase_).seconds += end - start_ - counted_within;
  if (recording_timeline) recording_timeline->add({start_, end, activity.step.load(std::memory_order_relaxed), phase_});
}

}  // namespace skewbench::exchange
