// Benchmarks of convolutions and linear layers, in all three directions.
//
// A convolution's batch repeats three samples, because the reference would take minutes for 128 ImageNet images.
// The filter gradient of such a batch is that of the three samples, each weighted by its number of copies.
#include "bench/kernels/onednn.h"
#include "bench/kernels/operations.h"
#include "bench/kernels/pytorch.h"
#include "kernels/conv2d/conv2d_versions.h"
#include "kernels/linear/linear.h"

namespace skewbench::bench_kernels {
namespace {

constexpr int64_t kDistinct = 3;

/// Copies sample i % 3 to sample i.
void repeat(const float* batch, int64_t n, int64_t sample_size) {
  for (int64_t i = kDistinct * sample_size; i < n * sample_size; ++i)
    writable(batch)[i] = batch[i - kDistinct * sample_size];
}

template <class Arguments>
Arguments distinct_samples(Arguments a) {
  a.n = std::min(a.n, kDistinct);
  return a;
}

void repeated_forward(const conv2d::Forward& a) {
  run_ref(distinct_samples(a));
  repeat(a.x, a.n, a.problem.x_size(1));
  repeat(a.y, a.n, a.problem.y_size(1));
}

void repeated_backward_input(const conv2d::BackwardInput& a) {
  run_ref(distinct_samples(a));
  repeat(a.dx, a.n, a.problem.x_size(1));
  repeat(a.dy, a.n, a.problem.y_size(1));
}

void repeated_backward_filter(const conv2d::BackwardFilter& a) {
  const int64_t size = a.problem.y_size(1);
  conv2d::BackwardFilter distinct = distinct_samples(a);
  std::vector<float> weighted;
  for (int64_t i = 0; i < distinct.n * size; ++i)
    weighted.push_back(a.dy[i] * static_cast<float>(ceil_div(a.n - i / size, kDistinct)));
  distinct.dy = weighted.data();
  run_ref(distinct);
  repeat(a.x, a.n, a.problem.x_size(1));
  repeat(a.dy, a.n, size);
}

/// Names the host row after the kernel that run_host() selects. Null means oneDNN.
void label_host(Benchmark& bench, const conv2d::HostKernel* own) {
  Variant& variant = *std::ranges::find(bench.variants, "own", &Variant::back_end);
  variant.back_end = own ? "own" : "suite";
  variant.variant_name = own ? own->name : "onednn";
  // sum_tolerance() suffices up to 64.
  if (own) variant.tolerance_factor = std::max(1.0, own->error / 64);
}

void conv2d_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const conv2d::Problem p{s.extent("h"), s.extent("w"), s.extent("c"),      s.extent("k"),
                          s.extent("r"), s.extent("s"), s.extent("stride"), s.extent("pad")};
  const auto plan = std::make_shared<conv2d::HostPlan>(p, false, false);
  const auto forward = [=](Arrays& a) {
    return conv2d::Forward{p,
                           n,
                           a.in("x", p.x_size(n)),
                           a.in("filter", p.filter_size()),
                           nullptr,
                           a.out("y", p.y_size(n), sum_tolerance(p.r * p.s * p.c)),
                           false,
                           plan.get()};
  };
  const auto input = [=](Arrays& a) {
    return conv2d::BackwardInput{p,
                                 n,
                                 a.in("dy", p.y_size(n)),
                                 a.in("filter", p.filter_size()),
                                 a.out("dx", p.x_size(n), sum_tolerance(p.r * p.s * p.k)),
                                 plan.get()};
  };
  const auto filter = [=](Arrays& a) {
    return conv2d::BackwardFilter{p,
                                  n,
                                  a.in("x", p.x_size(n)),
                                  a.in("dy", p.y_size(n)),
                                  a.out("dfilter", p.filter_size(), sum_tolerance(n * p.p() * p.q())),
                                  nullptr,
                                  plan.get()};
  };
  const conv2d::HostKernel* const own = host_kernel_for(p);
  const bool has_own_dx = own && (own->rotates_filter || own->backward_input);
  label_host(benchmarks.add("forward", forward, nullptr, repeated_forward), own);
  label_host(benchmarks.add("backward_input", input, nullptr, repeated_backward_input), has_own_dx ? own : nullptr);
  label_host(benchmarks.add("backward_filter", filter, nullptr, repeated_backward_filter), own);
  for (Benchmark& bench : benchmarks.all) {
    bench.skippable_flops = p.flops_forward(n) - p.min_flops_forward(n);
    bench.skippable_host_flops = p.flops_forward(n) - p.min_host_flops_forward(n);
    bench.set_image_extents({"x", "dx"}, {n, p.c, p.h, p.w});
    bench.set_image_extents({"y", "dy"}, {n, p.k, p.p(), p.q()});
    bench.set_image_extents({"filter", "dfilter"}, {p.k, p.c, p.r, p.s});
    onednn::add_convolution(bench, p, n);
    pytorch::add(bench, pytorch::kHostNhwc, fmt::format("stride={} pad={}", p.stride, p.pad));
    if (!device::has_cudnn()) bench.on_device(0, "cudnn").why_not = "skewbench was built without cuDNN";
  }
}

void linear_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const linear::Problem p{s.extent("c"), s.extent("k")};
  benchmarks.add("forward", [=](Arrays& a) {
    return linear::Forward{p,
                           n,
                           a.in("x", n * p.c),
                           a.in("weights", p.k * p.c),
                           a.in("bias", p.k),
                           a.out("y", n * p.k, sum_tolerance(p.c))};
  });
  benchmarks.add("backward_input", [=](Arrays& a) {
    return linear::BackwardInput{p, n, a.in("dy", n * p.k), a.in("weights", p.k * p.c),
                                 a.out("dx", n * p.c, sum_tolerance(p.k))};
  });
  benchmarks.add("backward_weights", [=](Arrays& a) {
    return linear::BackwardWeights{p,
                                   n,
                                   a.in("x", n * p.c),
                                   a.in("dy", n * p.k),
                                   a.out("dweights", p.k * p.c, sum_tolerance(n)),
                                   a.out("dbias", p.k, sum_tolerance(n))};
  });
  for (Benchmark& bench : benchmarks.all) label_host(bench, nullptr);
}

}  // namespace

const BenchmarkTable kProductBenchmarks = {{"conv2d", conv2d_benchmarks}, {"linear", linear_benchmarks}};

}  // namespace skewbench::bench_kernels
