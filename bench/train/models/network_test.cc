// Tests of whole models: parameter counts, finite differences, host against reference, determinism and micro-batches.
#include "bench/train/models/network.h"

#include <gtest/gtest.h>

#include <cmath>
#include <limits>
#include <string>
#include <vector>

#include "base/compare.h"
#include "base/error.h"
#include "base/random.h"
#include "bench/train/testing/network_cases.h"
#include "kernels/base/aligned.h"
#include "kernels/sgd/sgd.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::network_test {

using namespace network_cases;

TEST(Network, ParameterCounts) {
  auto count = [](const char* model, const char* norm, Shape input) {
    return case_architecture({model, norm, input}).layout().parameters();
  };
  // Published, 32x32x3: non-IID quagmire, Caffe definitions.
  EXPECT_EQ(count("lenet", "none", {32, 32, 3}), 89578);
  EXPECT_EQ(count("lenet", "batch", {32, 32, 3}), 89450);
  EXPECT_EQ(count("lenet", "group", {32, 32, 3}), 89450);
  // Published, 28x28x1: DPA and NIID-Bench.
  EXPECT_EQ(count("lenet5", "none", {28, 28, 1}), 61706);
  EXPECT_EQ(count("lenet5_unpadded", "none", {28, 28, 1}), 44426);
  // Counted from the published structure; no source prints it.
  EXPECT_EQ(count("resnet20", "group", {32, 32, 3}), 272474);
  EXPECT_EQ(count("resnet20", "batch", {32, 32, 3}), 272474);
  EXPECT_EQ(count("alexnet", "none", {32, 32, 3}), 765738);
  EXPECT_EQ(count("googlenet", "none", {32, 32, 3}), 6401870);
  EXPECT_EQ(count("resnet20_quagmire", "batch", {32, 32, 3}), 280938);
  // Published, RelaySum.
  EXPECT_EQ(count("vgg11", "none", {32, 32, 3}), 9750922);
  EXPECT_EQ(count("vgg11_relaysum", "none", {32, 32, 3}), 9750922);
  // Published as 60.2 million, ScaDLES: torchvision's count, although the images are small and have 10 classes.
  EXPECT_EQ(count("resnet152_scadles", "batch", {32, 32, 3}), 60192808);
  // torchvision's.
  auto count_1000 = [](const char* model, const char* norm) {
    return make_architecture(model, {.input = {224, 224, 3}, .classes = 1000, .norm = norm}).layout().parameters();
  };
  EXPECT_EQ(count_1000("vgg19", "none"), 143667240);
  EXPECT_EQ(count_1000("resnet18", "batch"), 11689512);
  EXPECT_EQ(count_1000("resnet50", "batch"), 25557032);
  EXPECT_EQ(count_1000("resnet152", "evo_norm_first"), 60192808);
  EXPECT_EQ(count("mlp", "none", {28, 28, 1}), 784 * 128 + 128 + 128 * 10 + 10);
  EXPECT_EQ(count("logistic", "none", {28, 28, 1}), 7850);
}

TEST(Network, FlopsFollowTheConvention) {
  EXPECT_NEAR(case_architecture({"lenet", "group", {28, 28, 1}}).flops_per_sample(), 47.7e6, 0.05e6);
}

TEST(Network, RunningStatisticsAreTheLastRange) {
  const Architecture batch = case_architecture({"resnet20", "batch", {32, 32, 3}}),
                     group = case_architecture({"resnet20", "group", {32, 32, 3}});
  EXPECT_EQ(group.layout().statistics_begin(), group.layout().size());
  EXPECT_EQ(batch.layout().statistics_begin(), group.layout().size());
  EXPECT_EQ(batch.layout().size() - batch.layout().statistics_begin(), 2 * (7 * 16 + 7 * 32 + 7 * 64));
}

TEST(Network, InitialParametersAreAsPublished) {
  const Architecture net = case_architecture({"lenet", "none", {32, 32, 3}});
  std::vector<float> parameters(static_cast<std::size_t>(net.layout().size()), -1), again = parameters;
  net.initial_parameters(1, parameters.data());
  net.initial_parameters(1, again.data());
  EXPECT_EQ(parameters, again);
  net.initial_parameters(2, again.data());
  EXPECT_NE(parameters, again);
  const Tensor &second = net.layout().tensor(2), &third = net.layout().tensor(4);  // the same deviation, other draws
  EXPECT_NE(parameters[static_cast<std::size_t>(second.offset)], parameters[static_cast<std::size_t>(third.offset)]);
  // Weight, bias of three convolutions and the linear layer.
  const double deviations[] = {1e-4, 0, 0.01, 0, 0.01, 0, 0.01, 0};
  int64_t next = 0;
  for (std::size_t t = 0; t < net.layout().tensors().size(); ++t) {
    const Tensor& tensor = net.layout().tensors()[t];
    for (; next < tensor.offset; ++next) EXPECT_EQ(parameters[static_cast<std::size_t>(next)], 0) << "gap";
    double squares = 0;
    for (; next < tensor.offset + tensor.length; ++next)
      squares += std::pow(parameters[static_cast<std::size_t>(next)], 2);
    // the standard deviation of an estimated deviation is 1 / sqrt(2 length): allow four of them
    const double deviation = std::sqrt(squares / static_cast<double>(tensor.length));
    EXPECT_NEAR(deviation, deviations[t], 4 * deviations[t] / std::sqrt(2.0 * static_cast<double>(tensor.length)))
        << tensor.name;
  }
}

// Central differences with the double reference. If the left and right slopes differ,
// the step crosses a kink of a ReLU or a maximum. Such coordinates are skipped, but must be rare.
TEST(Network, GradientMatchesFiniteDifferences) {
  // A ResNet has 40,000 ReLUs; with a larger step, a tenth of the coordinates would cross a kink.
  constexpr double kStep = 1e-7;
  constexpr int kCoordinates = 2;  // per tensor
  int64_t checked = 0, kinks = 0;
  for (const Case& c : kTiny) {
    BasicNetwork<double> network(case_architecture(c), transform_of(c), Kernels::ref);
    network.set_micro_batch(2);  // splits the three samples if the norm allows it
    const ExampleSamples samples(c, 3, 1);
    AlignedVector<double> parameters = random_parameters<double>(network.layout(), 1);
    const HostResult<double> result = run(network, parameters, samples);
    Random random(6, 0, 0, Purpose::probe);
    for (const Tensor& tensor : network.layout().tensors()) {
      if (tensor.kind == TensorKind::running_statistic) continue;
      double largest = 0;
      for (int64_t i = tensor.offset; i < tensor.offset + tensor.length; ++i)
        largest = std::max(largest, std::fabs(result.gradient[static_cast<std::size_t>(i)]));
      EXPECT_GT(largest, 0) << tensor.name << " of " << describe(c);
      for (int k = 0; k < kCoordinates; ++k) {
        const auto i = static_cast<std::size_t>(tensor.offset) + random.below(static_cast<uint64_t>(tensor.length));
        const double kept = parameters[i];
        parameters[i] = kept + kStep;
        const double above = run(network, parameters, samples).loss;
        parameters[i] = kept - kStep;
        const double below = run(network, parameters, samples).loss;
        parameters[i] = kept;
        ++checked;
        const double left = (result.loss - below) / kStep, right = (above - result.loss) / kStep,
                     slope = (left + right) / 2;
        // Allows for curvature times the step, and for a rounding error of about 1e-8 in the quotient.
        const double tolerance = 1e-4 * largest + 1e-7;
        if (std::fabs(left - right) > tolerance) {
          ++kinks;
          continue;
        }
        EXPECT_NEAR(slope, result.gradient[i], tolerance) << tensor.name << " of " << describe(c);
      }
    }
  }
  EXPECT_LE(kinks, checked / 20) << "of " << checked;
  RecordProperty("checked", static_cast<int>(checked));
  RecordProperty("kinks", static_cast<int>(kinks));
}

const std::vector<Case> kReal = cases_of_every_norm({28, 28, 1}, {16, 16, 3}, {28, 28, 1});

TEST(Network, HostMatchesReference) {
  for (const Case& c : kReal) expect_host_matches_reference(c, 6);
  expect_host_matches_reference({"lenet", "group", {32, 32, 3}}, 6);
}

TEST(Network, ResultsDoNotDependOnEarlierCalls) {
  for (const Case& c : kReal) {
    const ExampleSamples mine(c, 11, 3), other(c, 19, 4);
    Network network(case_architecture(c), transform_of(c), Kernels::host),
        untouched(case_architecture(c), transform_of(c), Kernels::host);
    const AlignedVector<float> parameters = random_parameters<float>(network.layout(), 3),
                               others = random_parameters<float>(network.layout(), 4);
    const HostResult<float> first = run(network, parameters, mine);
    run(network, others, other);
    network.evaluate(others.data(), other.n, other.images.data(), other.labels.data());
    const HostResult<float> second = run(network, parameters, mine), fresh = run(untouched, parameters, mine);
    for (const HostResult<float>& again : {second, fresh}) {
      EXPECT_EQ(again.loss, first.loss) << describe(c);
      EXPECT_TRUE(compare_bits(again.gradient, first.gradient).ok) << describe(c);
      EXPECT_TRUE(compare_bits(again.losses, first.losses).ok) << describe(c);
    }
  }
}

TEST(Network, GapsOfTheGradientAreZero) {
  for (const Case& c : kReal) {
    Network network(case_architecture(c), transform_of(c), Kernels::host);
    const HostResult<float> result =
        run(network, random_parameters<float>(network.layout(), 5), ExampleSamples(c, 5, 5));
    std::vector<bool> used(result.gradient.size());
    for (const Tensor& tensor : network.layout().tensors())
      std::fill_n(used.begin() + tensor.offset, tensor.length, true);
    for (std::size_t i = 0; i < used.size(); ++i) {
      ASSERT_FALSE(std::isnan(result.gradient[i])) << i << " of " << describe(c);
      ASSERT_TRUE(used[i] || result.gradient[i] == 0) << i << " of " << describe(c);
    }
  }
}

// Only the order of additions differs: of gradients over micro-batches,
// and of sums inside a plan for another batch size.
TEST(Network, MicroBatchesChangeOnlyTheRounding) {
  for (const Case& c : kReal) {
    if (case_architecture(c).couples_samples()) continue;
    const ExampleSamples samples(c, 7, 6);
    Network network(case_architecture(c), transform_of(c), Kernels::host);
    const AlignedVector<float> parameters = random_parameters<float>(network.layout(), 6);
    network.set_micro_batch(7);
    const HostResult<float> whole = run(network, parameters, samples);
    for (int64_t micro_batch : {1, 2, 4}) {
      network.set_micro_batch(micro_batch);
      const HostResult<float> cut = run(network, parameters, samples);
      EXPECT_LE(distance(cut.gradient, whole.gradient), 1e-5 * length(whole.gradient))
          << describe(c) << " micro-batch " << micro_batch;
      EXPECT_NEAR(cut.loss, whole.loss, 1e-5 * std::fabs(whole.loss)) << describe(c);
    }
  }
}

TEST(Network, ThreadsChangeNoBit) {
  for (const Case& c : kReal) {
    const ExampleSamples samples(c, 7, 6);
    Network alone(case_architecture(c), transform_of(c), Kernels::host);
    const AlignedVector<float> parameters = random_parameters<float>(alone.layout(), 6);
    alone.set_micro_batch(2);  // four micro-batches
    const HostResult<float> want = run(alone, parameters, samples);
    const auto want_sums = alone.evaluate(parameters.data(), samples.n, samples.images.data(), samples.labels.data());
    for (const int threads : {2, 3, 8}) {
      Network network(case_architecture(c), transform_of(c), Kernels::host, threads);
      network.set_micro_batch(2);
      const HostResult<float> got = run(network, parameters, samples);
      EXPECT_EQ(got.loss, want.loss) << describe(c) << " on " << threads;
      EXPECT_TRUE(compare_bits(got.gradient, want.gradient).ok) << describe(c) << " on " << threads;
      EXPECT_TRUE(compare_bits(got.losses, want.losses).ok) << describe(c) << " on " << threads;
      const auto sums = network.evaluate(parameters.data(), samples.n, samples.images.data(), samples.labels.data());
      EXPECT_EQ(sums.loss_sum, want_sums.loss_sum) << describe(c) << " on " << threads;
      EXPECT_EQ(sums.correct, want_sums.correct) << describe(c) << " on " << threads;
    }
  }
  const Case c{"lenet", "group", {28, 28, 1}};  // an exception on any thread reaches the caller
  Network network(case_architecture(c), transform_of(c), Kernels::host, 2);
  network.set_micro_batch(1);
  ExampleSamples samples(c, 2, 1);
  samples.labels[1] = 10;
  EXPECT_THROW(run(network, random_parameters<float>(network.layout(), 6), samples), Error);
}

TEST(Network, WeightsScaleTheSamples) {
  const Case c{"lenet", "group", {28, 28, 1}};
  Network network(case_architecture(c), transform_of(c), Kernels::host);
  const AlignedVector<float> parameters = random_parameters<float>(network.layout(), 7);
  ExampleSamples two(c, 2, 7);
  two.weights = {3, 0};
  ExampleSamples one = two;
  one.n = 1;
  const HostResult<float> weighted = run(network, parameters, two), alone = run(network, parameters, one, false);
  EXPECT_NEAR(weighted.loss, 1.5 * alone.loss, 1e-5 * alone.loss);  // 3 * l / 2 against l / 1
  AlignedVector<float> scaled = alone.gradient;
  for (float& value : scaled) value *= 1.5f;
  EXPECT_LE(distance(weighted.gradient, scaled), 1e-5 * length(scaled));
}

TEST(Network, EvaluationAgreesWithTraining) {
  for (const Case& c : kReal) {
    const ExampleSamples samples(c, 9, 8);
    Network network(case_architecture(c), transform_of(c), Kernels::host);
    AlignedVector<float> parameters = random_parameters<float>(network.layout(), 8);
    const HostResult<float> result = run(network, parameters, samples, false);
    double tolerance = 1e-5;
    if (network.architecture().couples_samples() && !network.architecture().couples_evaluated_samples()) {
      // With the batch statistics as running ones, evaluation equals training except for the variance's
      // factor 1 + 1 / (rows - 1). These cases have at least 9 * 16 rows.
      std::copy(result.gradient.begin() + network.layout().statistics_begin(), result.gradient.end(),
                parameters.begin() + network.layout().statistics_begin());
      tolerance = 0.05;
    }
    const auto evaluation =
        network.evaluate(parameters.data(), samples.n, samples.images.data(), samples.labels.data());
    EXPECT_NEAR(evaluation.loss_sum / 9, result.loss, tolerance * result.loss) << describe(c);
    EXPECT_GE(evaluation.correct, 0);
    EXPECT_LE(evaluation.correct, 9);
  }
}

TEST(Network, EvaluationTakesEachSampleByItself) {
  for (const Case& c : kReal) {
    if (case_architecture(c).couples_evaluated_samples()) continue;
    const ExampleSamples samples(c, 3, 12);
    Network network(case_architecture(c), transform_of(c), Kernels::host);
    const AlignedVector<float> parameters = random_parameters<float>(network.layout(), 12);
    double sum = 0;
    for (int64_t i = 0; i < 3; ++i)
      sum += network
                 .evaluate(parameters.data(), 1, samples.images.data() + i * samples.size,
                           &samples.labels[static_cast<std::size_t>(i)])
                 .loss_sum;
    EXPECT_NEAR(network.evaluate(parameters.data(), 3, samples.images.data(), samples.labels.data()).loss_sum, sum,
                1e-5 * sum)
        << describe(c);
  }
}

TEST(Network, RunningStatisticsAreThoseOfTheBatch) {
  // With an identity filter, the input of LeNet's first norm is the maximum of each pooling window,
  // which is easy to compute here.
  const Case c{"lenet", "batch", {12, 12, 1}};
  Network network(case_architecture(c), transform_of(c), Kernels::host);
  AlignedVector<float> parameters = random_parameters<float>(network.layout(), 9);
  const Tensor& filter = network.layout().tensor(0);
  std::fill_n(parameters.begin() + filter.offset, filter.length, 0.0f);
  parameters[static_cast<std::size_t>(filter.offset) + 12] = 64;  // channel 0, tap (2, 2): undoes the input's scale
  const ExampleSamples samples(c, 4, 9);
  const HostResult<float> result = run(network, parameters, samples);
  std::vector<double> maxima;
  for (int64_t n = 0; n < 4; ++n)
    for (int64_t p = 0; p < 6; ++p)
      for (int64_t q = 0; q < 6; ++q) {
        double largest = -1e9;
        for (int64_t h = 2 * p; h < std::min<int64_t>(2 * p + 3, 12); ++h)
          for (int64_t w = 2 * q; w < std::min<int64_t>(2 * q + 3, 12); ++w)
            largest = std::max(largest, samples.images[static_cast<std::size_t>((n * 12 + h) * 12 + w)] - 120.0);
        maxima.push_back(largest);
      }
  double mean = 0, variance = 0;
  for (double value : maxima) mean += value / 144;
  for (double value : maxima) variance += (value - mean) * (value - mean) / 143;
  const auto at = static_cast<std::size_t>(network.layout().statistics_begin());
  EXPECT_NEAR(result.gradient[at], mean, 1e-4 * mean);
  EXPECT_NEAR(result.gradient[at + 32], variance, 1e-4 * variance);
}

TEST(Network, MemorisesAFewImages) {
  for (const Case& c : {Case{"lenet", "group", {28, 28, 1}}, Case{"resnet20", "group", {16, 16, 3}},
                        Case{"resnet20", "batch", {16, 16, 3}}, Case{"mlp", "none", {28, 28, 1}},
                        Case{"logistic", "none", {28, 28, 1}}}) {
    const ExampleSamples samples(c, 16, 10);
    Network task(case_architecture(c), transform_of(c), Kernels::host);
    const auto size = static_cast<std::size_t>(task.layout().size());
    AlignedVector<float> x(size), gradient(size), momentum(size);
    task.initial_parameters(1, x.data());
    const Batch batch{samples.n, reinterpret_cast<const std::byte*>(samples.images.data()), samples.labels.data(),
                      nullptr};
    const sgd::Options options{.lr = 0.02, .momentum = 0.9, .statistic_momentum = 0.5};
    double loss = 0;
    for (int step = 0; step < 60; ++step) {
      loss = task.loss_and_gradient(x.data(), batch, gradient.data());
      run_host(sgd::Step{{&task.layout()}, options, x.data(), gradient.data(), momentum.data(), x.data(), true});
    }
    EXPECT_LT(loss, 0.1) << describe(c);
    const Evaluation evaluation = task.evaluate(x.data(), batch);
    EXPECT_EQ(evaluation.correct, 16) << describe(c);
    EXPECT_EQ(evaluation.correct_top5, 16);
  }
}

TEST(Network, RejectsInvalidOptions) {
  EXPECT_THROW(case_architecture({"lenett", "group", {28, 28, 1}}), Error);
  EXPECT_THROW(case_architecture({"mlp", "group", {28, 28, 1}}), Error);
  EXPECT_THROW(case_architecture({"logistic", "batch", {28, 28, 1}}), Error);
  EXPECT_THROW(make_architecture("lenet", {.input = {28, 28, 1}, .norm = "group", .groups = 5}), Error);
  EXPECT_THROW(make_architecture("lenet", {.input = {28, 28, 1}, .classes = 1}), Error);
  EXPECT_THROW(case_architecture({"lenet", "group", {0, 28, 1}}), Error);
  EXPECT_THROW(case_architecture({"lenet", "group", {6, 6, 1}}), Error);  // nothing is left for the last pooling
  EXPECT_EQ(refusal([] { case_architecture({"vgg11", "none", {16, 40, 3}}); }),
            "images of 16x40 are too small for this model: pool5 gets 1x3 pixels but needs 2x2; try --model mlp");
  EXPECT_THROW(case_architecture({"alexnet", "none", {11, 11, 3}}), Error);
  for (const char* norm : {"evo_norm_first", "batch_renorm"})
    EXPECT_THROW(case_architecture({"resnet18", norm, {8, 8, 3}, true}), Error);
  for (const char* norm : {"none", "evo_norm"})
    EXPECT_THROW(case_architecture({"resnet20_quagmire", norm, {8, 8, 3}}), Error);
  EXPECT_THROW(case_architecture({"resnet20_quagmire", "batch", {8, 6, 3}}), Error);
  EXPECT_THROW(make_architecture("resnet152_scadles", {.input = {32, 32, 3}, .classes = 1001}), Error);
  EXPECT_THROW(find_norm("groups"), Error);
  const Case c{"logistic", "none", {4, 4, 1}};
  EXPECT_THROW(Network(case_architecture(c), {{1, 2}, {1, 2}}, Kernels::host), Error);
  Network network(case_architecture(c), transform_of(c), Kernels::host);
  const AlignedVector<float> parameters(static_cast<std::size_t>(network.layout().size()));
  ExampleSamples samples(c, 2, 11);
  samples.labels[1] = 10;
  EXPECT_THROW(run(network, parameters, samples), Error);
  samples.n = 0;
  EXPECT_THROW(run(network, parameters, samples), Error);
}

}  // namespace skewbench::train::network_test
