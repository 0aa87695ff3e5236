// Times the phases of a step. One scope feeds the meter's seconds, the timeline of `train --trace`, and an NVTX range:
//
//   const PhaseTimer timer(meter, Phase::mix);
//
// Timers nest, and only the main thread may use them.
#pragma once

#include <cstdint>
#include <vector>

#include "comm/exchange/meter.h"

namespace skewbench::exchange {

enum class Phase { compute, encode, exchange, wait, decode, mix, evaluation };  ///< the members of PhaseSeconds

const char* phase_name(Phase phase);

/// Seconds on the timers' clock, from an arbitrary origin.
double timer_seconds();

/// The scope of one timer.
struct PhaseSpan {
  double start, end;  ///< in timer_seconds()
  int64_t step;       ///< activity.step at the end
  Phase phase;
};

/// While it exists, it records the spans of all timers in this process, in the order in which they end.
/// Throws if another one exists.
class Timeline {
 public:
  /// Keeps the first `capacity` spans.
  explicit Timeline(int64_t capacity);
  ~Timeline();
  Timeline(const Timeline&) = delete;
  Timeline& operator=(const Timeline&) = delete;

  void add(const PhaseSpan& span);
  const std::vector<PhaseSpan>& spans() const { return spans_; }
  bool has_dropped_spans() const { return has_dropped_spans_; }

 private:
  const int64_t capacity_;
  std::vector<PhaseSpan> spans_;
  bool has_dropped_spans_ = false;
};

/// Adds the time of its scope to a phase of the meter, less what timers within that scope add to the same meter.
class PhaseTimer {
 public:
  PhaseTimer(Meter& meter, Phase phase);
  ~PhaseTimer();
  PhaseTimer(const PhaseTimer&) = delete;
  PhaseTimer& operator=(const PhaseTimer&) = delete;

 private:
  PhaseSeconds& seconds_;
  const Phase phase_;
  const double counted_at_start_;  // the sum over all phases
  const double start_;
};

}  // namespace skewbench::exchange
