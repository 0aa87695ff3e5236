// Counts the stream operations and the memory traffic of a training step.
// Only tools/emulator can count, so a GPU skips these tests.
// environment: SKEWBENCH_CUDA_CHECKS=0
#include <gtest/gtest.h>

#include "bench/train/models/network.h"
#include "bench/train/testing/network_cases.h"
#include "kernels/sgd/device_layout.h"
#include "kernels/testing/device_arrays.h"
#include "tools/emulator/machine/counts.h"

namespace skewbench::train::step_counts_cuda_test {

using namespace network_cases;

constexpr Shape kSmall{8, 8, 3}, kCifar{32, 32, 3};

struct StepCounts {
  uint64_t operations = 0;  // kernels, copies, fills and graph launches
  uint64_t distinct_bytes = 0, requested_bytes = 0;
};

/// Counts a worker's second step, from the upload of an augmented, weighted batch to the update with momentum.
/// The first step allocates. Bytes are counted only if the kernels are executed.
StepCounts count_step(const Case& c, int64_t n, bool executes = false, bool uses_graphs = false) {
  device::Queue queue;
  queue.use_graphs(uses_graphs);
  Network network(case_architecture(c), transform_of(c), queue);
  const Memory memory = network.memory();
  const int64_t size = network.layout().size();
  Buffer<float> x(memory, size), gradient(memory, size), momentum(memory, size);
  const sgd::DeviceLayout layout(network.layout());
  const ExampleSamples samples(c, n, 1);
  const std::vector<augment::Change> changes(static_cast<std::size_t>(n), {.mirror = 1, .down = 0, .right = 0});
  const LabelledImages<float> batch{n,
                                    samples.images.data(),
                                    samples.labels.data(),
                                    samples.weights.data(),
                                    changes.data(),
                                    {c.input.h, c.input.w, c.input.c}};

  static StepCounts counts;  // on_launch takes a plain function
  cuda_on_cpu::counts_launches = true;
  cuda_on_cpu::on_launch = [](const cuda_on_cpu::LaunchReport& launch) {
    counts.distinct_bytes += launch.counts.distinct_bytes_read + launch.counts.distinct_bytes_written;
    counts.requested_bytes += launch.counts.global_bytes_read + launch.counts.global_bytes_written;
  };
  for (const bool skips : {true, !executes}) {
    cuda_on_cpu::skips_kernels = skips;
    cuda_on_cpu::stream_operations = 0;
    counts = {};
    double loss = 0;
    const sgd::Step update{layout.table(), {}, x.data(), gradient.data(), momentum.data(), x.data(), true};
    EXPECT_TRUE(network.enqueue_step(batch, gradient.data(), update, loss));
    network.settle();
  }
  counts.operations = cuda_on_cpu::stream_operations;
  return counts;
}

/// The traffic of a residual model if every operation reads each input once and writes each output once.
/// Leaves out the statistics of norms, the images as bytes and the loss.
double min_bytes(const Architecture& network, int64_t n) {
  int64_t floats = network.shape(0).size();  // per sample
  for (const LayerNode& node : network.nodes()) {
    const int64_t x = network.shape(node.input).size(), y = network.shape(node.output).size();
    if (const auto* norm = std::get_if<NormLayer>(&node.kind)) {
      floats += (norm->relu ? 6 : 5) * y;  // x, y; x, dy, dx and the ReLU's y
      // The residual; its gradient, written here and read where the two paths split.
      if (node.residual >= 0) floats += 3 * y;
    } else {
      const auto* conv = std::get_if<ConvLayer>(&node.kind);
      const int64_t used = conv && conv->problem.r == 1 ? x / (conv->problem.stride * conv->problem.stride) : x;
      const int passes = node.input == 0 || std::holds_alternative<PoolLayer>(node.kind) ? 2 : 3;
      floats += passes * (used + y);
    }
  }
  return 4 * static_cast<double>(n * floats + 8 * network.layout().size());  // three passes, and five in the update
}

class StepCountsCuda : public testing::Test {
  void SetUp() override {
    NEEDS_DEVICE();
    if (!device::properties().is_on_cpu) GTEST_SKIP() << "only the emulator counts";
  }
};

// docs/gpu.md states this count.
TEST_F(StepCountsCuda, ResNet20TakesAtMost120OperationsAtAnySize) {
  const uint64_t operations = count_step({"resnet20", "group", kCifar}, 32).operations;
  fmt::print("{} stream operations\n", operations);
  EXPECT_LE(operations, 120u);
  EXPECT_GT(operations, 62u + 42u) << "convolutions and norms alone";
  EXPECT_EQ(count_step({"resnet20", "group", kSmall}, 2).operations, operations);
}

TEST_F(StepCountsCuda, ResNet20TakesOneOperationWithItsGraph) {
  EXPECT_EQ(count_step({"resnet20", "group", kCifar}, 32, /*executes=*/false, /*uses_graphs=*/true).operations, 1u);
}

TEST_F(StepCountsCuda, OtherNormsAndLeNet) {
  EXPECT_EQ(count_step({"resnet20", "evo_norm", kCifar}, 32).operations, 153u);
  EXPECT_EQ(count_step({"resnet20", "batch", kCifar}, 32).operations, 159u);
  EXPECT_EQ(count_step({"lenet", "group", kCifar}, 32).operations, 31u);
}

// Distinct bytes count once per launch, as with a perfect cache. Requested bytes count every access, as with none.
TEST_F(StepCountsCuda, ResNet20BytesAgainstTheLeast) {
  const Case c{"resnet20", "group", kSmall};
  const int64_t n = 2;
  const StepCounts counts = count_step(c, n, /*executes=*/true);
  const double least = min_bytes(case_architecture(c), n);
  const double distinct = static_cast<double>(counts.distinct_bytes) / least,
               requested = static_cast<double>(counts.requested_bytes) / least;
  fmt::print("least {:.1f} MB; distinct {:.3f} times that, requested {:.3f} times\n", least / 1e6, distinct, requested);
  EXPECT_GE(distinct, 1);
  EXPECT_LE(distinct, 1.1);
  EXPECT_LE(requested, 1.7);
}

}  // namespace skewbench::train::step_counts_cuda_test
