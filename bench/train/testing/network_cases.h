// Small models, images and parameters for the tests of models, on every device. Included by tests only.
#pragma once

#include <cmath>
#include <limits>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "base/error.h"
#include "base/random.h"
#include "bench/train/models/models.h"
#include "kernels/base/aligned.h"

namespace skewbench::train::network_cases {

struct Case {
  const char* model;
  const char* norm;
  Shape input;
  bool frozen = false;
};

inline std::string describe(const Case& c) {
  return fmt::format("{} norm {} {}x{}x{}{}", c.model, c.norm, c.input.h, c.input.w, c.input.c,
                     c.frozen ? " frozen" : "");
}

inline Architecture case_architecture(const Case& c) {
  return make_architecture(c.model, {.input = c.input, .classes = 10, .norm = c.norm, .frozen_statistics = c.frozen});
}

inline InputTransform transform_of(const Case& c) {
  const auto channels = static_cast<std::size_t>(c.input.c);
  return {std::vector<float>(channels, 120), std::vector<float>(channels, 1 / 64.0f)};
}

struct ExampleSamples {
  ExampleSamples(const Case& c, int64_t n_, uint32_t stream) : n(n_), size(c.input.size()) {
    Random random(3, stream, 0, Purpose::probe);
    for (int64_t i = 0; i < n * size; ++i) images.push_back(static_cast<uint8_t>(random.bits()));
    for (int64_t i = 0; i < n; ++i) {
      labels.push_back(static_cast<int32_t>(random.below(10)));
      weights.push_back(static_cast<float>(0.5 + random.uniform()));
    }
  }
  int64_t n, size;
  std::vector<uint8_t> images;
  std::vector<int32_t> labels;
  std::vector<float> weights;
};

// Parameters that exercise every layer: weights are N(0, 2 / fan-in), and scales and variances are near 1.
template <class T>
AlignedVector<T> random_parameters(const Layout& layout, uint32_t stream) {
  AlignedVector<T> parameters(static_cast<std::size_t>(layout.size()));
  Random random(5, stream, 0, Purpose::probe);
  for (const Tensor& tensor : layout.tensors())
    for (int64_t i = tensor.offset; i < tensor.offset + tensor.length; ++i) {
      const double draw = random.normal();
      double value = 0.1 * draw;
      if (tensor.kind == TensorKind::weight) value = draw * std::sqrt(2.0 / static_cast<double>(tensor.columns));
      if (tensor.kind == TensorKind::norm_scale) value = 1 + 0.2 * draw;
      if (tensor.name.ends_with("variance")) value = 1 + 0.5 * random.uniform();
      parameters[static_cast<std::size_t>(i)] = static_cast<T>(static_cast<float>(value));
    }
  return parameters;
}

template <class A, class B>
double distance(const A& a, const B& b) {  // L2; NaN if either has one
  double sum = 0;
  for (std::size_t i = 0; i < a.size(); ++i)
    sum += (static_cast<double>(a[i]) - b[i]) * (static_cast<double>(a[i]) - b[i]);
  return std::sqrt(sum);
}

template <class A>
double length(const A& a) {
  return distance(a, A(a.size()));
}

template <class T>
struct HostResult {
  double loss = 0;
  AlignedVector<T> gradient, losses;
};

template <class T>
HostResult<T> run(BasicNetwork<T>& network, const AlignedVector<T>& parameters, const ExampleSamples& samples,
                  bool weighted = true) {
  HostResult<T> result;
  result.gradient.assign(parameters.size(), std::numeric_limits<T>::quiet_NaN());
  result.losses.assign(static_cast<std::size_t>(samples.n), std::numeric_limits<T>::quiet_NaN());
  const std::vector<T> weights(samples.weights.begin(), samples.weights.end());
  result.loss =
      network.loss_and_gradient(parameters.data(), samples.n, samples.images.data(), samples.labels.data(),
                                weighted ? weights.data() : nullptr, result.gradient.data(), result.losses.data());
  return result;
}

/// Checks that a float result differs from the double reference only by rounding.
/// The float reference rounds each activation once. The kernels round up to 800 partial sums (5x5x32),
/// which as a random walk gives sqrt(800) < 32 times the error. Errors grow alike from layer to layer in both.
template <class Got>
testing::AssertionResult within_rounding(const Got& got, const HostResult<float>& close,
                                         const HostResult<double>& want) {
  const double size = length(want.gradient), floor = 0x1p-22;
  const double error = distance(got.gradient, want.gradient),
               allowed = 32 * distance(close.gradient, want.gradient) + floor * size;
  const auto compare = [&](const char* what, double off, double most) {
    return off <= most ? testing::AssertionSuccess()
                       : testing::AssertionFailure() << fmt::format("{} off by {:.3g}, not {:.3g}", what, off, most);
  };
  for (const auto& result :
       {compare("gradient", error, std::min(allowed, 1e-3 * size)),  // a cap, however inexact the float reference is
        compare("loss", std::fabs(got.loss - want.loss),
                32 * std::fabs(close.loss - want.loss) + 16 * floor * std::fabs(want.loss)),
        compare("losses", distance(got.losses, want.losses),
                32 * distance(close.losses, want.losses) + 16 * floor * length(want.losses))})
    if (!result) return result;
  return testing::AssertionSuccess() << fmt::format("{:.2g} of {:.2g}", error / size, allowed / size);
}

/// Tries check(stream) on up to three batches. A ReLU input within rounding of 0 can flip between two computations,
/// and no bound covers that. A faulty kernel fails on all batches.
template <class Check>
testing::AssertionResult passes_on_some_batch(Check check) {
  testing::AssertionResult result = check(uint32_t{1});
  for (uint32_t stream = 2; !result && stream <= 3; ++stream) result = check(stream);
  return result;
}

/// Compares the host kernels with the references on n samples.
inline void expect_host_matches_reference(const Case& c, int64_t n) {
  Network production(case_architecture(c), transform_of(c), Kernels::host),
      plain(case_architecture(c), transform_of(c), Kernels::ref);
  BasicNetwork<double> exact(case_architecture(c), transform_of(c), Kernels::ref);
  const AlignedVector<float> parameters = random_parameters<float>(production.layout(), 2);
  const AlignedVector<double> x(parameters.begin(), parameters.end());
  const testing::AssertionResult result = passes_on_some_batch([&](uint32_t stream) {
    const ExampleSamples samples(c, n, stream);
    return within_rounding(run(production, parameters, samples), run(plain, parameters, samples),
                           run(exact, x, samples));
  });
  EXPECT_TRUE(result) << describe(c);
  testing::Test::RecordProperty(describe(c), result.message());
}

/// Every norm of the table, and the models that have none. The ResNets cover norms before a residual addition.
inline std::vector<Case> cases_of_every_norm(Shape lenet, Shape resnet, Shape flat) {
  std::vector<Case> cases = {{"lenet", "batch", lenet, true}, {"mlp", "none", flat}, {"logistic", "none", flat}};
  for (const Norm& norm : norm_table()) {
    // Batch renormalisation runs the kernels of batch norm, so the cheaper model is enough.
    if (norm.name != std::string("batch_renorm")) cases.push_back({"resnet20", norm.name, resnet});
    cases.push_back({"lenet", norm.name, lenet});
  }
  return cases;
}

inline const std::vector<Case> kTiny = cases_of_every_norm({12, 13, 2}, {8, 6, 3}, {4, 4, 3});

/// The papers' models, on nearly the smallest images that they accept.
inline const Case kPublished[] = {{"vgg11", "none", {17, 17, 3}},           {"vgg11_half", "none", {17, 17, 1}},
                                  {"vgg19", "none", {17, 17, 1}},           {"alexnet", "none", {12, 12, 3}},
                                  {"googlenet", "none", {17, 17, 3}},       {"resnet18", "evo_norm_first", {9, 9, 3}},
                                  {"resnet50", "group", {8, 8, 3}},         {"resnet152", "group", {4, 4, 3}},
                                  {"lenet5", "none", {12, 16, 1}},          {"lenet5_unpadded", "batch", {16, 16, 3}},
                                  {"resnet20_quagmire", "group", {8, 8, 3}}};

}  // namespace skewbench::train::network_cases
