#include "bench/train/step/streams.h"

#include <cmath>
#include <map>

namespace skewbench::train {

SpreadValues parse_stream(const std::string& text, int workers, uint64_t seed) {
  // Means and standard deviations from the paper's table I.
  // A uniform distribution extends sqrt(3) deviations to each side.
  static const std::map<std::string, std::string> published = {{"uniform38", "uniform:-3.57:79.57"},
                                                               {"uniform300", "uniform:106:494"},
                                                               {"normal64", "normal:64:24"},
                                                               {"normal256", "normal:256:28"}};
  const auto named = published.find(text);
  return SpreadValues("--stream", named == published.end() ? text : named->second, {8, 1024}, workers, seed,
                      Purpose::stream);
}

Streams::Streams(const SpreadValues& rates, exchange::SimulatedClock& clock, StateTable& state)
    : rates_(rates), clock_(clock), state_(state),
      handle_(state.declare_worker("streams", ScalarType::f64, 2, Location::host)) {}

int64_t Streams::buffered(int worker) const {
  // After waiting for sample k the clock reads k / rate, and the product may round to just below k.
  return std::llround(std::floor(rate(worker) * clock_.now(worker) + 1e-6) - consumed(worker));
}

void Streams::take(int worker, int64_t count) {
  consumed(worker) += static_cast<double>(count);
  const double before = clock_.now(worker);
  clock_.wait_until(worker, consumed(worker) / rate(worker));
  wait_seconds(worker) += clock_.now(worker) - before;
}

void Streams::empty(int worker) { consumed(worker) += static_cast<double>(buffered(worker)); }

}  // namespace skewbench::train
