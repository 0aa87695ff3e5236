// Benchmarks of the single-pass operations on activations, images and parameter vectors.
// Those on parameters do not depend on the batch size and run only for n = 1.
#include <deque>

#include "bench/kernels/onednn.h"
#include "bench/kernels/operations.h"
#include "kernels/augment/augment.h"
#include "kernels/elementwise/elementwise.h"
#include "kernels/mix/mix.h"
#include "kernels/pooling/pooling.h"
#include "kernels/sgd/device_layout.h"
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"
#include "kernels/squared_distance/squared_distance.h"

namespace skewbench::bench_kernels {
namespace {

using namespace elementwise;

void relu_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const int64_t count = n * s.extent("count");
  const auto forward = [=](Arrays& a) { return ReluForward{count, a.in("x", count), a.exact_out("y", count)}; };
  onednn::add_relu(benchmarks.add("forward", forward));
  benchmarks.add("backward", [=](Arrays& a) {
    return ReluBackward{count, a.in("y", count), a.in("dy", count), a.exact_out("dx", count)};
  });
}

void add_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const int64_t count = n * s.extent("count");
  const auto forward = [=](Arrays& a) {
    return Add{count, a.in("a", count), a.in("b", count), a.exact_out("out", count)};
  };
  onednn::add_addition(benchmarks.add("forward", forward));
}

void dropout_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const Mask mask(s.extent("size"), 0.5, {1, 0, 0, Purpose::dropout});
  benchmarks.add("forward", [=](Arrays& a) {
    return Dropout{mask, n, a.in("x", n * mask.size), a.exact_out("y", n * mask.size)};
  });
}

// Extracts c channels from the gradient of a concatenation.
void copy_channels_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const int64_t pixels = n * s.extent("pixels"), c = s.extent("c"), all = s.extent("of");
  benchmarks.add("backward", [=](Arrays& a) {
    return CopyChannels{pixels, c, a.in("x", pixels * all), all, a.exact_out("y", pixels * c), c};
  });
}

void image_to_real_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const int64_t pixels = n * s.extent("pixels"), c = s.extent("c");
  benchmarks.add("forward", [=](Arrays& a) {
    return ImageToReal{pixels,
                       c,
                       a.in<uint8_t>("images", pixels * c),
                       a.in("mean", c),
                       a.in("scale", c),
                       a.exact_out("out", pixels * c)};
  });
}

// Mirrors every other image and crops with four pixels of padding.
void augment_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const augment::Problem p{s.extent("h"), s.extent("w"), s.extent("bytes")};
  const int64_t bytes = n * p.image_bytes();
  const auto forward = [=](Arrays& a) {
    return augment::Augment{p, n, a.in<uint8_t>("images", bytes), a.in<augment::Change>("changes", n),
                            a.exact_out<uint8_t>("out", bytes)};
  };
  benchmarks.add("forward", forward, [](const augment::Augment& a) {
    for (int32_t i = 0; i < a.n; ++i) writable(a.changes)[i] = {i % 2, i % 9 - 4, (i + 3) % 9 - 4};
  });
}

void pooling_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  using namespace pooling;
  Problem p{Kind::global_average, s.extent("h"), s.extent("w"), s.extent("c")};
  if (s.extents.contains("global") && s.flag("global"))
    REQUIRE(!s.extents.contains("max") || !s.flag("max"), "pooling {}: global pooling only averages", s.name());
  else
    p = {s.flag("max") ? Kind::max : Kind::average,
         p.h,
         p.w,
         p.c,
         s.extent("window"),
         s.extent("stride"),
         s.extent("pad"),
         s.flag("ceil")};
  benchmarks.add("forward", [=](Arrays& a) {
    return Forward{p, n, a.in("x", p.x_size(n)), a.out("y", p.y_size(n), sum_tolerance(p.h * p.w)),
                   a.exact_out<uint8_t>("winners", p.workspace_bytes(n))};
  });
  const auto backward = [=](Arrays& a) {
    return Backward{p, n, a.in("dy", p.y_size(n)), a.in<uint8_t>("winners", p.workspace_bytes(n)),
                    a.out("dx", p.x_size(n), kRoundings)};
  };
  benchmarks.add("backward", backward, [](const Backward& a) {
    std::vector<float> x(static_cast<std::size_t>(a.problem.x_size(a.n))),
        y(static_cast<std::size_t>(a.problem.y_size(a.n)));
    for (std::size_t i = 0; i < x.size(); ++i) x[i] = a.dy[i % y.size()];
    run_ref(Forward{a.problem, a.n, x.data(), y.data(), writable(a.workspace)});
  });
}

void softmax_cross_entropy_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  using namespace softmax_cross_entropy;
  const int64_t classes = s.extent("classes");
  const auto loss = [=](Arrays& a) {
    return LossAndGradient{n,
                           classes,
                           a.in("logits", n * classes),
                           a.in<int32_t>("labels", n),
                           nullptr,
                           double(n),
                           a.out("losses", n, sum_tolerance(classes)),
                           a.out("dlogits", n * classes, sum_tolerance(classes)),
                           a.unchecked_out<double>("total", 1)};
  };
  benchmarks.add("loss_and_gradient", loss, [](const LossAndGradient& a) {
    for (int64_t i = 0; i < a.n * a.classes; ++i) writable(a.logits)[i] *= 3;
    for (int64_t i = 0; i < a.n; ++i) writable(a.labels)[i] = static_cast<int32_t>(7 * i % a.classes);
  });
  // One logit per row is 200 and the rest are 0. Every loss is then exactly 0 or 200,
  // so the result can be compared bitwise.
  const auto evaluate = [=](Arrays& a) {
    return Evaluate{n, classes, a.in("logits", n * classes), a.in<int32_t>("labels", n),
                    a.exact_out<Evaluation>("result", 1)};
  };
  benchmarks.add("evaluate", evaluate, [](const Evaluate& a) {
    for (int64_t i = 0; i < a.n; ++i) {
      for (int64_t c = 0; c < a.classes; ++c) writable(a.logits)[i * a.classes + c] = c == 5 * i % a.classes ? 200 : 0;
      writable(a.labels)[i] = static_cast<int32_t>((i % 3 == 0 ? 5 * i : 7 * i) % a.classes);
    }
  });
}

// The weights are unequal and sum to one. The tolerance allows for oneDNN's order of operations.
void mix_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const int64_t count = s.extent("count"), vectors = s.extent("vectors");
  std::vector<float> weights;
  for (int64_t i = 1; i <= vectors; ++i)
    weights.push_back(2.0f * static_cast<float>(i) / static_cast<float>(vectors * (vectors + 1)));
  // Mix does not own its list of inputs.
  const auto lists = std::make_shared<std::deque<std::vector<mix::Input<float>>>>();
  const auto forward = [=](Arrays& a) {
    auto& inputs = lists->emplace_back();
    for (const float weight : weights) inputs.push_back({a.in("x", count), 1, weight});
    return mix::Mix<float>{inputs, count, a.out("out", count, kRoundings), 1};
  };
  onednn::add_weighted_sum(benchmarks.add("forward", forward), weights);
}

// A single tensor holds all parameters, because per-tensor multipliers do not change the memory traffic.
void sgd_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const auto layout = std::make_shared<Layout>();
  layout->add("all", TensorKind::weight, 1, s.extent("count"));
  const auto tensors = std::make_shared<sgd::DeviceLayout>(*layout, device::why_unusable().empty());
  const sgd::Options options{.lr = 1e-3, .momentum = 0.9, .weight_decay = 1e-4};
  for (const bool is_adam : {false, true}) {
    const auto step = [=](Arrays& a) {
      const int64_t size = layout->size();
      float *x = a.in_out("x", size, kRoundings), *momentum = a.in_out("momentum", size, kRoundings);
      float* const second_moment = a.in_out("second_moment", is_adam ? size : 0, kRoundings);
      return sgd::Step{tensors->table(), options, x, a.in("gradient", size), momentum, x, true, second_moment};
    };
    benchmarks.add(is_adam ? "adam" : "step", step, [](const sgd::Step& a) {
      for (int64_t i = 0; a.second_moment && i < a.table.size; ++i) a.second_moment[i] = std::fabs(a.second_moment[i]);
    });
  }
}

// The inputs are multiples of 1/16, so the sum of squares is exact in any order.
void squared_distance_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const int64_t count = s.extent("count");
  const auto forward = [=](Arrays& a) {
    return squared_distance::Distance{count, a.in("a", count), a.in("b", count), a.exact_out<double>("out", 1)};
  };
  benchmarks.add("forward", forward, [](const squared_distance::Distance& d) {
    for (int64_t i = 0; i < d.count; ++i) {
      writable(d.a)[i] = float(i % 97 - 48) / 16;
      writable(d.b)[i] = float(i % 89 - 44) / 16;
    }
  });
}

}  // namespace

const BenchmarkTable kElementwiseBenchmarks = {{"relu", relu_benchmarks},
                                               {"add", add_benchmarks},
                                               {"dropout", dropout_benchmarks},
                                               {"copy_channels", copy_channels_benchmarks},
                                               {"image_to_real", image_to_real_benchmarks},
                                               {"augment", augment_benchmarks},
                                               {"pooling", pooling_benchmarks},
                                               {"softmax_cross_entropy", softmax_cross_entropy_benchmarks},
                                               {"mix", mix_benchmarks},
                                               {"sgd", sgd_benchmarks},
                                               {"squared_distance", squared_distance_benchmarks}};

}  // namespace skewbench::bench_kernels
