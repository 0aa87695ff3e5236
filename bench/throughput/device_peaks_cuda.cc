#include <algorithm>

#include "bench/throughput/device_peaks.h"
#include "kernels/device/capabilities.h"
#include "kernels/squared_distance/squared_distance.h"

namespace skewbench::train {
namespace {

constexpr int kBlock = 256, kRepetitions = 10;

/// Returns the best of several rates. amount() launches the work and returns its size.
template <class Launch>
double best_rate(Launch amount) {
  device::Event start, end;
  double best = 0;
  for (int i = 0; i <= kRepetitions; ++i) {  // the first one warms up
    start.record(nullptr);
    const double done = amount();
    end.record(nullptr);
    end.wait();
    if (i > 0) best = std::max(best, done / end.seconds_since(start));
  }
  return best;
}

}  // namespace

Peaks device_peaks() {
  const int64_t count = 1 << 26;  // three arrays of 256 MiB, several times any second-level cache
  device::Array<float> a(count), b(count), out(count);
  device::fill_bytes(a.data(), 0, a.bytes(), nullptr);
  device::fill_bytes(b.data(), 0, b.bytes(), nullptr);
  const int blocks = 16 * device::properties().multiprocessors;
  device::Array<float> sums(int64_t{blocks} * kBlock);
  device::Array<double> distance(1);
  const squared_distance::Distance reading{count, a.data(), b.data(), distance.data()};
  Peaks peaks;
  const double triad_rate = best_rate([&] {
    launch_triad(a.data(), b.data(), out.data(), count, nullptr);
    return 12.0 * static_cast<double>(count);
  });
  // A read-only stream is expected to be faster: no bus turnarounds.
  const double read_rate = best_rate([&] {
    squared_distance::launch<1>(reading, out.data(), nullptr);
    return 8.0 * static_cast<double>(count);
  });
  peaks.bytes_per_second = std::max(triad_rate, read_rate);
  peaks.flops_per_second = best_rate([&] { return launch_fma(sums.data(), blocks, 4096, nullptr); });
  if (device::why_no_tf32().empty())
    peaks.tensor_flops_per_second = best_rate([&] { return launch_tensor(sums.data(), blocks, 2048, nullptr); });
  peaks.measure = device_peaks;
  return peaks;
}

}  // namespace skewbench::train
