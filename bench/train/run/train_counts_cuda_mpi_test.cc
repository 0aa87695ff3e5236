// Counts the stream operations, host waits and graph captures of a round of 16 workers on one rank.
// The emulator counts them without executing the kernels, so a GPU skips these tests.
// ranks: 1
// environment: SKEWBENCH_CUDA_CHECKS=0
#include <gtest/gtest.h>

#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "kernels/device/host_wait.h"
#include "kernels/testing/device_arrays.h"
#include "tools/emulator/machine/counts.h"

namespace skewbench::train::train_counts_cuda_mpi_test {

constexpr uint64_t kWorkers = 16;
constexpr int kWarmUpRounds = 4;

struct RoundCounts {
  uint64_t operations;  // kernels, copies, fills and graph launches
  uint64_t waits;       // downloads, and synchronisations with streams or events
  int64_t captures;
};

struct Method {
  std::string topology, algorithm, options = "";
};

RoundCounts count_round(const std::string& model, const Method& method) {
  const Settings settings = parse_case(
      fmt::format("train:synthetic:12x12x3,10,320,20/{}/{}/n{}/iid/{}/seed1/batch=2/device=cuda/momentum=0.9{}", model,
                  method.topology, kWorkers, method.algorithm, method.options));
  const CaseData data = load_case(settings);
  Trainer<float> trainer(settings, data.dataset, data.partition, *exchange::test_communicator());
  const auto so_far = [&] {
    return RoundCounts{cuda_on_cpu::stream_operations, device::HostWait::count / 2, trainer.queue()->counts().captures};
  };
  for (int step = 0; step < kWarmUpRounds; ++step) trainer.step(step);
  const RoundCounts before = so_far();
  trainer.step(kWarmUpRounds);
  const RoundCounts after = so_far();
  return {after.operations - before.operations, after.waits - before.waits, after.captures - before.captures};
}

void expect_few_calls(const Method& method, bool reads_results = false, const std::string& norm = "group") {
  SCOPED_TRACE(method.algorithm + method.options);
  const RoundCounts counts = count_round("resnet20/" + norm, method);
  fmt::print("{}{}: {} operations, {} waits\n", method.algorithm, method.options, counts.operations, counts.waits);
  EXPECT_GT(counts.operations, kWorkers);
  EXPECT_LE(counts.operations, 20 * kWorkers);
  EXPECT_EQ(counts.operations, count_round("lenet/" + norm, method).operations) << "LeNet has far fewer tensors";
  EXPECT_EQ(counts.captures, 0);
  if (reads_results) return;
  EXPECT_EQ(counts.waits, kWorkers) << "a worker waits only for the staging buffer of its last step but one";
}

class RoundCountsCuda : public testing::Test {
  void SetUp() override {
    NEEDS_DEVICE();
    if (!device::properties().is_on_cpu) GTEST_SKIP() << "only the emulator counts";
    cuda_on_cpu::skips_kernels = true;
  }
  void TearDown() override { cuda_on_cpu::skips_kernels = false; }
};

TEST_F(RoundCountsCuda, MatchTheKnownCounts) {
  const auto operations = [](const Method& method) { return count_round("lenet/group", method).operations; };
  EXPECT_EQ(operations({"complete", "all_reduce_sgd"}), 18u);
  EXPECT_EQ(operations({"ring", "d_psgd"}), 32u);
  EXPECT_EQ(operations({"binary_tree", "relaysgd"}), 62u);
  EXPECT_EQ(operations({"complete", "all_reduce_sgd", "/codec=qsgd"}), 98u);
  EXPECT_EQ(operations({"complete", "powersgd"}), 136u);
  EXPECT_EQ(operations({"ring", "choco", "/codec=sign"}), 192u);
  EXPECT_EQ(operations({"complete", "dgc:stage=0"}), 209u);
  EXPECT_EQ(operations({"ring", "choco", "/codec=top_k"}), 288u);
}

// DGC runs without its warm-up stages, each of which uploads new tables once.
TEST_F(RoundCountsCuda, WithoutACodec) {
  expect_few_calls({"ring", "d_psgd"});
  expect_few_calls({"binary_tree", "relaysgd"});
  for (const char* algorithm : {"all_reduce_sgd", "powersgd", "dgc:stage=0", "dgc:form=official,stage=0"})
    expect_few_calls({"complete", algorithm});
}

TEST_F(RoundCountsCuda, WithEveryCodec) {
  expect_few_calls({"complete", "all_reduce_sgd", "/codec=qsgd"});
  expect_few_calls({"complete", "all_reduce_sgd", "/codec=ternary"}, /*reads_results=*/true);
  for (const codec::Description& entry : codec::list_codecs())
    if (entry.name != "qsgd" && entry.name != "ternary") expect_few_calls({"ring", "choco", "/codec=" + entry.name});
}

TEST_F(RoundCountsCuda, WithLowPrecisionInEveryScheme) {
  expect_few_calls({"ring", "d_psgd", "/codec=bf16"});
  expect_few_calls({"binary_tree", "relaysgd", "/codec=int8"});
  expect_few_calls({"complete", "all_reduce_sgd", "/codec=int8"});
}

TEST_F(RoundCountsCuda, WithRunningStatistics) {
  expect_few_calls({"ring", "choco", "/codec=top_k/running-stats=mixed"}, /*reads_results=*/false, "batch");
  expect_few_calls({"complete", "dgc:stage=0", "/running-stats=mixed"}, /*reads_results=*/false, "batch");
  expect_few_calls({"ring", "d_psgd"}, /*reads_results=*/false, "batch_renorm");
}

}  // namespace skewbench::train::train_counts_cuda_mpi_test
