// make bench-cuda-on-cpu: times translated kernels against the same loops in C++, with checks off.
//
// Both compute the same convolution bit for bit, alternating on one core. CPU time is measured to limit the effect of other programs. The
// exit code is 1 if a median speed ratio is below 0.5 or the results differ.
#include <fmt/format.h>

#include <algorithm>
#include <ctime>

#include "kernels/cuda_on_cpu/machine/findings.h"
#include "kernels/cuda_on_cpu/tests/speed.h"

namespace skewbench::cuda_on_cpu {
namespace {

constexpr int kRuns = 9;
constexpr double kLeast = 0.5;

template <class Work>
double milliseconds_of(Work work) {
  const std::clock_t start = std::clock();
  work();
  return 1e3 * static_cast<double>(std::clock() - start) / CLOCKS_PER_SEC;
}

double median(std::vector<double> values) {
  std::sort(values.begin(), values.end());
  return values[values.size() / 2];
}

std::vector<float> values(int32_t count, unsigned seed) {
  std::vector<float> result(static_cast<size_t>(count));
  for (float& value : result) value = static_cast<float>((seed = seed * 1664525 + 1013904223) >> 8) * 0x1p-23f - 1;
  return result;
}

/// Prints a row; false if the ratio is too low or a result is wrong.
template <int channels>
bool measure(const char* name, void (*kernel)(Convolution), Convolution shape) {
  const int32_t pixels = shape.n * shape.h * shape.w, outputs = pixels * shape.k;
  const std::vector<float> x = values(pixels * shape.c, 1), filter = values(shape.k * 9 * shape.c, 2);
  std::vector<float> expected(static_cast<size_t>(outputs));
  const Device<float> device_x(x), device_filter(filter), device_y(expected);
  Convolution host = shape, device = shape;
  host.x = x.data(), host.filter = filter.data(), host.y = expected.data();
  device.x = device_x.get(), device.filter = device_filter.get(), device.y = device_y.get();
  std::vector<double> translated, loops, ratios;
  for (int run = 0; run <= kRuns; ++run) {
    const double a = milliseconds_of([&] {
      for (int32_t image = 0; image < host.n; ++image)
        for (int32_t p = 0; p < host.h; ++p)
          for (int32_t q = 0; q < host.w; ++q)
            for (int32_t k = 0; k < host.k; k += channels) convolve<channels>(host, image, p, q, k);
    });
    const double b = milliseconds_of([&] {
      launch(kernel, static_cast<unsigned>(outputs / channels / 128), 128, 0, device);
      CUDA_CALL(cudaDeviceSynchronize());
    });
    if (run == 0) continue;  // warms up
    loops.push_back(a), translated.push_back(b), ratios.push_back(a / b);
  }
  const bool same = device_y.read() == expected, quick = median(ratios) >= kLeast;
  fmt::print("{:<14} loops {:6.1f} ms   translated {:6.1f} ms   ratio {:.2f}   {}\n", name, median(loops), median(translated),
             median(ratios),
             !same   ? "INCORRECT"
             : quick ? "PASSED"
                     : fmt::format("FAILED: below {}", kLeast));
  return same && quick;
}

}  // namespace
}  // namespace skewbench::cuda_on_cpu

int main() {
  using namespace skewbench::cuda_on_cpu;
  set_checks(false);
  const Convolution shape{.n = 2, .h = 28, .w = 28, .c = 32, .k = 32, .x = nullptr, .filter = nullptr, .y = nullptr};
  fmt::print("convolution 3x3, n{} h{} w{} c{} k{}, median of {} runs, processor time of one core\n", shape.n, shape.h, shape.w, shape.c,
             shape.k, kRuns);
  const bool one = measure<1>("direct", convolve_one, shape), four = measure<4>("four channels", convolve_four, shape);
  return one && four ? 0 : 1;
}
