// Small networks, images and parameters for the tests of networks, on every device. Included by tests only.
#pragma once

#include <cmath>
#include <limits>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "bench/train/models/models.h"
#include "kernels/base/aligned.h"
#include "kernels/base/error.h"
#include "kernels/base/random.h"

namespace skewbench::train::network_cases {

struct Case {
  const char* model;
  Norm norm;
  Shape input;
  bool frozen = false;
};

inline std::string describe(const Case& c) {
  return fmt::format("{} norm {} {}x{}x{}{}", c.model, static_cast<int>(c.norm), c.input.h, c.input.w, c.input.c,
                     c.frozen ? " frozen" : "");
}

inline Architecture architecture_of(const Case& c) {
  return make_architecture(c.model, {.input = c.input, .classes = 10, .norm = c.norm, .frozen_statistics = c.frozen});
}

inline InputTransform transform_of(const Case& c) {
  const auto channels = static_cast<std::size_t>(c.input.c);
  return {std::vector<float>(channels, 120), std::vector<float>(channels, 1 / 64.0f)};
}

struct Samples {
  Samples(const Case& c, int64_t n_, uint32_t stream) : n(n_), size(c.input.size()) {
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

// Parameters under which every layer has work to do: weights N(0, 2 / fan in), norms and statistics spread around 1.
template <class T>
AlignedVector<T> lively_parameters(const Layout& layout, uint32_t stream) {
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
  for (std::size_t i = 0; i < a.size(); ++i) sum += (static_cast<double>(a[i]) - b[i]) * (static_cast<double>(a[i]) - b[i]);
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
HostResult<T> run(BasicNetwork<T>& network, const AlignedVector<T>& parameters, const Samples& samples, bool weighted = true) {
  HostResult<T> result;
  result.gradient.assign(parameters.size(), std::numeric_limits<T>::quiet_NaN());
  result.losses.assign(static_cast<std::size_t>(samples.n), std::numeric_limits<T>::quiet_NaN());
  const std::vector<T> weights(samples.weights.begin(), samples.weights.end());
  result.loss = network.loss_and_gradient(parameters.data(), samples.n, samples.images.data(), samples.labels.data(),
                                          weighted ? weights.data() : nullptr, result.gradient.data(), result.losses.data());
  return result;
}

/// Whether loss, losses and gradient of float are as near to plain loops in double as rounding lets them be.
/// The reference in float rounds every activation once; production rounds every partial sum, up to 800 of them (5x5x32), which as a random
/// walk is sqrt(800) < 32 times as much. How rounding grows from layer to layer is the same for both, and the reference in double shows it.
template <class Got>
testing::AssertionResult is_rounding(const Got& got, const HostResult<float>& close, const HostResult<double>& want) {
  const double size = length(want.gradient), floor = 0x1p-22;
  const double error = distance(got.gradient, want.gradient), allowed = 32 * distance(close.gradient, want.gradient) + floor * size;
  const auto compare = [&](const char* what, double off, double most) {
    return off <= most ? testing::AssertionSuccess()
                       : testing::AssertionFailure() << fmt::format("{} off by {:.3g}, not {:.3g}", what, off, most);
  };
  for (const auto& result :
       {compare("gradient", error, std::min(allowed, 1e-3 * size)),  // whatever the reference allows
        compare("loss", std::fabs(got.loss - want.loss), 32 * std::fabs(close.loss - want.loss) + 16 * floor * std::fabs(want.loss)),
        compare("losses", distance(got.losses, want.losses), 32 * distance(close.losses, want.losses) + 16 * floor * length(want.losses))})
    if (!result) return result;
  return testing::AssertionSuccess() << fmt::format("{:.2g} of {:.2g}", error / size, allowed / size);
}

/// check(stream of the samples), for others where it fails: a unit whose input is within rounding of 0 may be on in one computation and off
/// in the other, and no bound allows for that. The error of a kernel shows with all.
template <class Check>
testing::AssertionResult with_some_samples(Check check) {
  testing::AssertionResult result = check(uint32_t{1});
  for (uint32_t stream = 2; !result && stream <= 3; ++stream) result = check(stream);
  return result;
}

/// The host's production kernels with n samples.
inline void expect_production(const Case& c, int64_t n) {
  Network production(architecture_of(c), transform_of(c), Kernels::host), plain(architecture_of(c), transform_of(c), Kernels::ref);
  BasicNetwork<double> exact(architecture_of(c), transform_of(c), Kernels::ref);
  const AlignedVector<float> parameters = lively_parameters<float>(production.layout(), 2);
  const AlignedVector<double> x(parameters.begin(), parameters.end());
  const testing::AssertionResult result = with_some_samples([&](uint32_t stream) {
    const Samples samples(c, n, stream);
    return is_rounding(run(production, parameters, samples), run(plain, parameters, samples), run(exact, x, samples));
  });
  EXPECT_TRUE(result) << describe(c);
  testing::Test::RecordProperty(describe(c), result.message());
}

inline const Case kTiny[] = {
    {"lenet", Norm::none, {12, 13, 2}},        {"lenet", Norm::group, {12, 12, 2}},           {"lenet", Norm::batch, {12, 12, 2}},
    {"lenet", Norm::batch, {12, 12, 2}, true}, {"resnet20", Norm::none, {8, 8, 3}},           {"resnet20", Norm::group, {8, 6, 3}},
    {"resnet20", Norm::batch, {8, 8, 3}},      {"lenet", Norm::evo_norm, {12, 12, 2}},        {"lenet", Norm::batch_renorm, {12, 12, 2}},
    {"resnet20", Norm::evo_norm, {8, 6, 3}},   {"resnet20", Norm::evo_norm_first, {8, 8, 3}}, {"mlp", Norm::none, {4, 4, 1}},
    {"logistic", Norm::none, {4, 4, 3}}};

/// The papers' networks, on images that are hardly larger than they need.
inline const Case kPublished[] = {{"vgg11", Norm::none, {17, 17, 3}},     {"vgg11_half", Norm::none, {17, 17, 1}},
                                  {"vgg19", Norm::none, {17, 17, 1}},     {"alexnet", Norm::none, {12, 12, 3}},
                                  {"googlenet", Norm::none, {17, 17, 3}}, {"resnet18", Norm::evo_norm_first, {9, 9, 3}},
                                  {"resnet50", Norm::group, {8, 8, 3}},   {"resnet152", Norm::group, {4, 4, 3}},
                                  {"lenet5", Norm::none, {12, 16, 1}},    {"lenet5_unpadded", Norm::batch, {16, 16, 3}}};

}  // namespace skewbench::train::network_cases
