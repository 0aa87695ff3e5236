// Compares whole models on a device with the references, and checks that results do not depend on earlier calls.
// environment: SKEWBENCH_CUDA_CHECKS=0
// full environment: SKEWBENCH_CUDA_CHECKS=1
#include <gtest/gtest.h>

#include <limits>

#include "base/compare.h"
#include "bench/train/testing/network_cases.h"
#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::train::network_cuda_test {

using namespace network_cases;

struct Result {
  double loss = 0;
  AlignedVector<float> gradient, losses;
  Evaluation evaluation;
};

/// Gradient and evaluation with parameters, gradient and activations in the model's memory.
Result run(Network& network, const AlignedVector<float>& parameters, const ExampleSamples& samples) {
  const int64_t bytes = std::ssize(parameters) * static_cast<int64_t>(sizeof(float));
  const Memory memory = network.memory();
  Buffer<float> x(memory, std::ssize(parameters)), gradient(memory, std::ssize(parameters));
  Result result;
  result.gradient.assign(parameters.size(), std::numeric_limits<float>::quiet_NaN());
  result.losses.assign(static_cast<std::size_t>(samples.n), std::numeric_limits<float>::quiet_NaN());
  memory.upload(x.data(), parameters.data(), bytes);
  memory.upload(gradient.data(), result.gradient.data(), bytes);
  result.loss = network.loss_and_gradient(x.data(), samples.n, samples.images.data(), samples.labels.data(),
                                          samples.weights.data(), gradient.data(), result.losses.data());
  memory.download(result.gradient.data(), gradient.data(), bytes);
  result.evaluation = network.evaluate(x.data(), samples.n, samples.images.data(), samples.labels.data());
  return result;
}

/// Compares with the references on the host.
testing::AssertionResult is_close(const Case& c, const Result& got, const AlignedVector<float>& parameters,
                                  const ExampleSamples& samples) {
  Network plain(case_architecture(c), transform_of(c), Kernels::ref);
  BasicNetwork<double> exact(case_architecture(c), transform_of(c), Kernels::ref);
  const AlignedVector<double> x(parameters.begin(), parameters.end());
  const auto rounding =
      within_rounding(got, network_cases::run(plain, parameters, samples), network_cases::run(exact, x, samples));
  if (!rounding) return rounding;
  const auto close = plain.evaluate(parameters.data(), samples.n, samples.images.data(), samples.labels.data());
  const auto want = exact.evaluate(x.data(), samples.n, samples.images.data(), samples.labels.data());
  const double off = std::fabs(got.evaluation.loss_sum - want.loss_sum);
  if (off <= 32 * std::fabs(close.loss_sum - want.loss_sum) + 0x1p-18 * want.loss_sum &&
      got.evaluation.correct == want.correct && got.evaluation.correct_top5 == want.correct_top5)
    return rounding;
  return testing::AssertionFailure() << fmt::format("evaluation: loss off by {:.3g}, {} and {} right, not {} and {}",
                                                    off, got.evaluation.correct, got.evaluation.correct_top5,
                                                    want.correct, want.correct_top5);
}

class NetworkCuda : public testing::TestWithParam<Case> {};
INSTANTIATE_TEST_SUITE_P(Tiny, NetworkCuda, testing::ValuesIn(kTiny));

TEST_P(NetworkCuda, MatchesReference) {
  NEEDS_DEVICE();
  const Case& c = GetParam();
  device::Queue queue;
  Network network(case_architecture(c), transform_of(c), queue);
  const auto parameters = random_parameters<float>(network.layout(), 2),
             others = random_parameters<float>(network.layout(), 4);
  EXPECT_TRUE(passes_on_some_batch([&](uint32_t stream) {
    const ExampleSamples samples(c, 3, stream);
    return is_close(c, run(network, parameters, samples), parameters, samples);
  })) << describe(c);
  const ExampleSamples samples(c, 3, 2);
  const Result first = run(network, parameters, samples);
  run(network, others, ExampleSamples(c, 5, 4));
  const Result again = run(network, parameters, samples);
  EXPECT_EQ(again.loss, first.loss) << "after another batch";
  EXPECT_TRUE(compare_bits(again.gradient, first.gradient).ok && compare_bits(again.losses, first.losses).ok);
}

class PublishedNetworksCuda : public testing::TestWithParam<Case> {};
INSTANTIATE_TEST_SUITE_P(Smallest, PublishedNetworksCuda, testing::ValuesIn(kPublished),
                         [](const auto& at) { return std::string(at.param.model); });

TEST_P(PublishedNetworksCuda, OneStepMatchesReference) {
  NEEDS_DEVICE();
  const Case& c = GetParam();
  device::Queue queue;
  Network network(case_architecture(c), transform_of(c), queue);
  const auto parameters = random_parameters<float>(network.layout(), 2);
  EXPECT_TRUE(passes_on_some_batch([&](uint32_t stream) {
    const ExampleSamples samples(c, network.architecture().couples_samples() ? 3 : 1, stream);
    return is_close(c, run(network, parameters, samples), parameters, samples);
  })) << describe(c);
}

// Three samples, two at a time: the second part is added to the first.
TEST(NetworkCudaParts, MicroBatchesMatchTheWholeBatch) {
  NEEDS_DEVICE();
  for (const Case& c : {Case{"mlp", "none", {4, 4, 1}}, Case{"lenet", "group", {12, 12, 1}}}) {
    device::Queue queue;
    Network network(case_architecture(c), transform_of(c), queue);
    const ExampleSamples samples(c, 3, 6);
    const auto parameters = random_parameters<float>(network.layout(), 6);
    const Result whole = run(network, parameters, samples);
    network.set_micro_batch(2);
    const Result cut = run(network, parameters, samples);
    EXPECT_LE(distance(cut.gradient, whole.gradient), 1e-5 * length(whole.gradient)) << describe(c);
    EXPECT_NEAR(cut.loss, whole.loss, 1e-6 * std::fabs(whole.loss)) << describe(c);
    EXPECT_NEAR(cut.evaluation.loss_sum, whole.evaluation.loss_sum, 1e-6 * whole.evaluation.loss_sum) << describe(c);
    EXPECT_EQ(cut.evaluation.correct, whole.evaluation.correct);
    EXPECT_EQ(cut.evaluation.correct_top5, whole.evaluation.correct_top5);
  }
}

TEST(NetworkCudaParts, SeveralGradientsInFlight) {
  NEEDS_DEVICE();
  const Case c{"logistic", "none", {4, 4, 3}};
  device::Queue queue;
  Network network(case_architecture(c), transform_of(c), queue);
  const auto parameters = random_parameters<float>(network.layout(), 7);
  Buffer<float> x(network.memory(), std::ssize(parameters)), gradient(network.memory(), std::ssize(parameters));
  network.memory().upload(x.data(), parameters.data(), std::ssize(parameters) * static_cast<int64_t>(sizeof(float)));
  std::vector<double> losses(20, -1), want;
  for (uint32_t i = 0; i < 20; ++i) {
    ExampleSamples samples(c, 2 + i % 3, 100 + i);
    want.push_back(network.loss_and_gradient(x.data(), samples.n, samples.images.data(), samples.labels.data(), nullptr,
                                             gradient.data(), nullptr));
  }
  for (uint32_t i = 0; i < 20; ++i) {
    ExampleSamples samples(c, 2 + i % 3, 100 + i);
    network.enqueue_gradient(x.data(), {samples.n, samples.images.data(), samples.labels.data(), nullptr},
                             gradient.data(), losses[i]);
    samples.images.assign(samples.images.size(), 0);  // the caller may change them at once
    samples.labels.assign(samples.labels.size(), 0);
  }
  network.settle();
  EXPECT_EQ(losses, want);
}

TEST(NetworkCudaParts, RejectsInvalidLabelsBeforeUpload) {
  NEEDS_DEVICE();
  const Case c{"logistic", "none", {4, 4, 1}};
  device::Queue queue;
  Network network(case_architecture(c), transform_of(c), queue);
  ExampleSamples samples(c, 2, 8);
  samples.labels[1] = 10;
  EXPECT_THROW(run(network, random_parameters<float>(network.layout(), 8), samples), Error);
}

}  // namespace skewbench::train::network_cuda_test
