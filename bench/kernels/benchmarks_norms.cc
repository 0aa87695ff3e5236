// Benchmarks of the normalisations. Backward passes get their y and statistics from the reference's forward pass.
#include <cmath>

#include "bench/kernels/onednn.h"
#include "bench/kernels/operations.h"
#include "bench/kernels/pytorch.h"
#include "kernels/batch_norm/batch_norm_cudnn.h"
#include "kernels/batch_norm/batch_renorm.h"
#include "kernels/evo_norm/evo_norm.h"
#include "kernels/group_norm/group_norm.h"
#include "kernels/local_response_norm/local_response_norm.h"

namespace skewbench::bench_kernels {
namespace {

std::vector<float> zeros(int64_t count) { return std::vector<float>(static_cast<std::size_t>(count)); }

void make_positive(const float* variance, int64_t count) {
  for (int64_t i = 0; i < count; ++i) writable(variance)[i] = 0.5f + variance[i] * variance[i];
}

/// The libraries get square images if possible, as in the models.
void set_images(Benchmark& bench, int64_t n, int64_t pixels, int64_t c) {
  int64_t h = std::llround(std::sqrt(static_cast<double>(pixels)));
  if (h == 0 || h * h != pixels) h = 1;
  bench.set_image_extents({"x", "y", "residual", "dx", "dy", "dresidual"}, {n, c, h, pixels / h});
}

/// The libraries sum `length` elements of a statistic in float32, and their other outputs inherit that error.
/// With oneDNN 2.6, it is 6e-5 at 1.6 million elements.
void allow_float_statistics(Benchmark& bench, int64_t length) {
  for (Variant& variant : bench.variants)
    if (variant.is_baseline()) variant.min_tolerance = sum_tolerance(length);
}

void group_norm_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  using namespace group_norm;
  const Problem p{s.extent("pixels"), s.extent("c"),  s.extent("groups"), 1e-5f,
                  s.flag("affine"),   s.flag("relu"), s.flag("add")};
  const int64_t size = n * p.pixels * p.c, groups = n * p.groups, residual = p.add ? size : 0,
                parameters = p.affine ? p.c : 0;
  benchmarks.add("forward", [=](Arrays& a) {
    return Forward{p,
                   n,
                   a.in("x", size),
                   a.in("gamma", p.c),
                   a.in("beta", p.c),
                   a.in("residual", residual),
                   a.out("y", size, sum_tolerance(1)),
                   a.out("mean", groups, sum_tolerance(size / groups)),
                   a.out("rstd", groups, kRoundings)};
  });
  const auto backward = [=](Arrays& a) {
    return Backward{p,
                    n,
                    a.in("x", size),
                    a.in("y", size),
                    a.in("dy", size),
                    a.in("gamma", p.c),
                    a.in("mean", groups),
                    a.in("rstd", groups),
                    a.out("dx", size, sum_tolerance(4)),
                    a.out("dresidual", residual, kRoundings),
                    a.out("dgamma", parameters, sum_tolerance(n * p.pixels)),
                    a.out("dbeta", parameters, sum_tolerance(n * p.pixels))};
  };
  benchmarks.add("backward", backward, [](const Backward& a) {
    const auto zero = zeros(a.size());
    run_ref(Forward{a.problem, a.n, a.x, a.gamma, zero.data(), zero.data(), writable(a.y), writable(a.mean),
                    writable(a.rstd)});
  });
  for (Benchmark& bench : benchmarks.all) set_images(bench, n, p.pixels, p.c);
  onednn::add_group_norm_forward(benchmarks.all[0], p);
  for (Benchmark& bench : benchmarks.all)  // on a GPU, PyTorch would convert NHWC to NCHW in every call
    pytorch::add(bench, pytorch::kHostNhwc | pytorch::kHostNchw | pytorch::kDeviceNchw,
                 fmt::format("groups={} eps={} affine={:d} relu={:d}", p.groups, p.eps, p.affine, p.relu));
  allow_float_statistics(benchmarks.all[0], size / groups);
}

/// `untimed` is the step that transfers the saved statistics.
template <class Arguments>
void add_cudnn(Benchmark& bench, const batch_norm::SavedPass<Arguments>* pass, decltype(&Variant::stage) untimed) {
  if (!pass) return;
  add_version(bench, pass->version).*
      untimed = [pass](const Addresses& at) { pass->transfer_statistics(at.as<Arguments>(), at.workspace()); };
}

void batch_norm_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  using namespace batch_norm;
  const Problem p{.c = s.extent("c"), .relu = s.flag("relu")};
  const int64_t rows = n * s.extent("pixels"), size = rows * p.c;
  const double column_sum = sum_tolerance(rows);
  const auto forward = [=](Arrays& a) {
    return ForwardTraining{p,
                           rows,
                           a.in("x", size),
                           a.in("gamma", p.c),
                           a.in("beta", p.c),
                           nullptr,
                           a.out("y", size, sum_tolerance(4)),
                           a.out("mean", p.c, column_sum),
                           a.out("variance", p.c, column_sum)};
  };
  add_cudnn(benchmarks.add("forward", forward), &kCudnnSavedForward, &Variant::unstage);
  // The given statistics differ from the batch's, which exposes a version that uses the wrong ones.
  const auto inference = [=](Arrays& a) {
    return ForwardInference{p,
                            rows,
                            a.in("x", size),
                            a.in("mean", p.c),
                            a.in("variance", p.c),
                            a.in("gamma", p.c),
                            a.in("beta", p.c),
                            nullptr,
                            a.out("y", size, sum_tolerance(4))};
  };
  benchmarks.add("inference", inference, [](const ForwardInference& a) { make_positive(a.variance, a.problem.c); });
  for (const bool frozen : {false, true}) {
    const auto backward = [=](Arrays& a) {
      return Backward{p,
                      rows,
                      a.in("x", size),
                      a.in("y", size),
                      a.in("dy", size),
                      a.in("mean", p.c),
                      a.in("variance", p.c),
                      a.in("gamma", p.c),
                      a.out("dx", size, frozen ? kRoundings : sum_tolerance(4)),
                      nullptr,
                      a.out("dgamma", p.c, column_sum),
                      a.out("dbeta", p.c, column_sum),
                      frozen};
    };
    benchmarks.add(frozen ? "backward_frozen" : "backward", backward, [](const Backward& a) {
      const auto beta = zeros(a.problem.c);
      float* const y = writable(a.y);
      make_positive(a.variance, a.problem.c);
      if (a.frozen)
        run_ref(ForwardInference{a.problem, a.rows, a.x, a.mean, a.variance, a.gamma, beta.data(), nullptr, y});
      else
        run_ref(ForwardTraining{a.problem, a.rows, a.x, a.gamma, beta.data(), nullptr, y, writable(a.mean),
                                writable(a.variance)});
    });
    if (!frozen) add_cudnn(benchmarks.all.back(), &kCudnnSavedBackward, &Variant::stage);
  }
  for (Benchmark& bench : benchmarks.all) {
    set_images(bench, n, s.extent("pixels"), p.c);
    onednn::add_batch_norm(bench, p);
    pytorch::add(bench, pytorch::kEverywhere, fmt::format("eps={} relu={:d}", p.eps, p.relu));
  }
  allow_float_statistics(benchmarks.all[0], rows);
}

void renormalise_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;  // independent of the batch size
  const int64_t c = s.extent("c");
  const auto forward = [=](Arrays& a) {
    return batch_norm::Renormalise{c,
                                   1e-5,
                                   {4, 6},
                                   a.in("mean", c),
                                   a.in("variance", c),
                                   a.in("running_mean", c),
                                   a.in("running_variance", c),
                                   a.in("gamma", c),
                                   a.in("beta", c),
                                   a.out("r", c, kRoundings),
                                   a.out("d", c, kRoundings),
                                   a.out("scale", c, kRoundings),
                                   a.out("shift", c, kRoundings)};
  };
  benchmarks.add("forward", forward, [](const auto& a) {
    make_positive(a.variance, a.c);
    make_positive(a.running_variance, a.c);
  });
  benchmarks.add("backward", [=](Arrays& a) {
    return batch_norm::RenormaliseBackward{
        c, a.in("r", c), a.in("d", c), a.in("dscale", c), a.in("dshift", c), a.out("dgamma", c, kRoundings)};
  });
}

void evo_norm_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  using namespace evo_norm;
  const Problem p{s.extent("pixels"), s.extent("c"), s.extent("groups")};
  const int64_t size = n * p.pixels * p.c, groups = n * p.groups;
  benchmarks.add("forward", [=](Arrays& a) {
    return Forward{p,
                   n,
                   a.in("x", size),
                   a.in("gamma", p.c),
                   a.in("beta", p.c),
                   a.out("y", size, kRoundings),
                   a.out("mean", groups, sum_tolerance(p.group_size())),
                   a.out("rstd", groups, kRoundings)};
  });
  const auto backward = [=](Arrays& a) {
    return Backward{p,
                    n,
                    a.in("x", size),
                    a.in("dy", size),
                    a.in("gamma", p.c),
                    a.in("mean", groups),
                    a.in("rstd", groups),
                    a.out("dx", size, sum_tolerance(4)),
                    a.out("dgamma", p.c, sum_tolerance(n * p.pixels)),
                    a.out("dbeta", p.c, sum_tolerance(n * p.pixels))};
  };
  benchmarks.add("backward", backward, [](const Backward& a) {
    run_ref(Forward{a.problem, a.n, a.x, a.gamma, zeros(a.problem.c).data(), zeros(a.size()).data(), writable(a.mean),
                    writable(a.rstd)});
  });
}

void local_response_norm_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  using namespace local_response_norm;
  const Problem p{.h = 1, .w = s.extent("pixels"), .c = s.extent("c"), .size = s.extent("region")};
  const int64_t size = n * p.w * p.c;
  // oneDNN does not write `scale`: its backward pass has its own format.
  const auto forward = [=](Arrays& a) {
    return Forward{p, n, a.in("x", size), a.out("y", size, kRoundings), a.unchecked_out("scale", size)};
  };
  Benchmark& bench = benchmarks.add("forward", forward);
  bench.set_image_extents({"x", "y"}, {n, p.c, p.h, p.w});
  onednn::add_local_response_norm(bench, p.size, p.alpha, p.beta);
  const auto backward = [=](Arrays& a) {
    return Backward{p,
                    n,
                    a.in("x", size),
                    a.in("y", size),
                    a.in("scale", size),
                    a.in("dy", size),
                    a.out("dx", size, sum_tolerance(p.size))};
  };
  benchmarks.add("backward", backward,
                 [](const Backward& a) { run_ref(Forward{a.problem, a.n, a.x, writable(a.y), writable(a.scale)}); });
}

}  // namespace

const BenchmarkTable kNormBenchmarks = {{"group_norm", group_norm_benchmarks},
                                        {"batch_norm", batch_norm_benchmarks},
                                        {"renormalise", renormalise_benchmarks},
                                        {"evo_norm", evo_norm_benchmarks},
                                        {"local_response_norm", local_response_norm_benchmarks}};

}  // namespace skewbench::bench_kernels
