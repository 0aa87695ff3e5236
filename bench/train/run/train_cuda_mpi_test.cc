// Trains small models for three steps on a device. Results must be bit-identical across rank counts and transports.
// They must equal the host's with the reference kernels, and be close to the host's with the device kernels.
// ranks: 1 2 3
// environment: SKEWBENCH_CUDA_CHECKS=0
#include <gtest/gtest.h>

#include <array>

#include "bench/train/testing/short_run.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::train::train_cuda_mpi_test {

/// Lists every registered algorithm. Five workers divide unevenly among 2 or 3 ranks.
std::vector<std::string> algorithms() {
  std::vector<std::string> all = {"double_binary_trees/n5/iid/d_psgd"};
  for (const AlgorithmEntry& entry : algorithm_table())
    all.push_back(fmt::format("{}/n5/label:60/{}", entry.default_topology, for_three_steps(entry.name)));
  all.push_back("complete/n5/label:60/streaming_diloco:every=2,fragments=2,delay=0,alpha=0.5");
  all.push_back("ring/n5/label:60/gradient_tracking:form=momentum");
  all.push_back("ring/n6/label:60/d_psgd:group=2");
  return all;
}

Outcome run(const std::string& case_string, const exchange::Communicator& communicator) {
  return train(parse_case(case_string), communicator);
}

std::string case_of(const std::string& model, const std::string& algorithm, const std::string& options) {
  return "train:" + model + "/" + algorithm + "/seed2/batch=3/eval-samples=20/lr=0.1/lr-schedule=warmup:1" + options;
}

// Only the gradients are computed on the host. Updates, mixing, messages and averages on the device must not
// change a bit.
TEST(TrainCuda, MatchesTheHostWithReferenceGradients) {
  NEEDS_DEVICE();
  const exchange::Communicator& world = *exchange::test_communicator();
  for (const std::string& algorithm : algorithms())
    for (const char* options : {"", "/momentum=0.9/running-stats=mixed"}) {
      if (algorithm.ends_with("splitnn")) continue;  // it needs the model on the device
      if (algorithm.ends_with("no_communication") && *options) continue;
      if (algorithm.ends_with("local_relaysgd") && *options) continue;  // it rejects mixed statistics
      const std::string model = *options ? "synthetic:12x12x1,3,60,20/lenet/batch" : "synthetic:6x6x1,3,60,20/mlp/none";
      SCOPED_TRACE(algorithm + options);
      const Outcome host = run(case_of(model, algorithm, std::string(options) + "/kernels=ref"), world);
      const Outcome device = run(case_of(model, algorithm, std::string(options) + "/kernels=ref/device=cuda"), world);
      expect_same_outcome(device, host);
      EXPECT_EQ(device.wire, host.wire);
      // The device sums the distance in a different order.
      EXPECT_NEAR(device.full.consensus_distance, host.full.consensus_distance, 1e-12 * host.full.consensus_distance);
    }
}

// A parameter may switch on code of its own, with arrays and messages in the wrong memory.
TEST(TrainCuda, EveryVariationMatchesTheHost) {
  NEEDS_DEVICE();
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const std::string& variation : variations(entry)) {
      if (variation == for_three_steps(entry.name) || entry.name == "splitnn") continue;
      SCOPED_TRACE(variation);
      const std::string host = case_of("synthetic:6x6x1,3,60,20/logistic/none",
                                       entry.default_topology + "/n5/iid/" + variation, "/kernels=ref");
      expect_same_outcome(run(host + "/device=cuda", *exchange::test_communicator()),
                          run(host, *exchange::test_communicator()));
    }
}

TEST(TrainCuda, AbsenceMatchesTheHost) {
  NEEDS_DEVICE();
  for (const char* algorithm : {"ring/n5/iid/d_psgd", "complete/n5/iid/scaffold:every=1"}) {
    const std::string host =
        case_of("synthetic:6x6x1,3,60,20/logistic/none", algorithm, "/kernels=ref/absence=random:4:1");
    expect_same_outcome(run(host + "/device=cuda", *exchange::test_communicator()),
                        run(host, *exchange::test_communicator()));
  }
}

TEST(TrainCuda, AStepInOneLaunchIsClippedToo) {
  NEEDS_DEVICE();
  const std::string text = case_of("synthetic:6x6x1,3,60,20/logistic/none", "none/n5/iid/no_communication",
                                   "/clip-norm=0.01/device=cuda/momentum=0/weight-decay=0");
  const Outcome got = train(parse_case(text), *exchange::test_communicator(), {.steps = 2, .evaluate = false});
  // The learning rates are 0 and 0.05.
  for (std::size_t k = 0; k < got.x.size(); ++k) EXPECT_NEAR(l2_distance(got.x[k], got.initial[k]), 0.05 * 0.01, 1e-6);
}

TEST(TrainCuda, CodecsMatchTheHost) {
  NEEDS_DEVICE();
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const char* codec : {"qsgd:estimate=contractive", "top_k:share=0.1", "int8"}) {
      if (!supports_codec(entry, codec::Choice(codec))) continue;
      const bool has_rounds = find_algorithm(entry.name).parameters.has("fraction");
      const std::string algorithm = entry.default_topology + "/n5/iid/" + entry.name + (has_rounds ? ":every=2" : "");
      SCOPED_TRACE(algorithm + " " + codec);
      const std::string host =
          case_of("synthetic:6x6x1,3,60,20/mlp/none", algorithm, std::string("/kernels=ref/codec=") + codec);
      expect_same_outcome(run(host + "/device=cuda", *exchange::test_communicator()),
                          run(host, *exchange::test_communicator()));
    }
}

TEST(TrainCuda, LowPrecisionMatchesTheHostOnDoubleTreesAndWithStatistics) {
  NEEDS_DEVICE();
  for (const auto& [algorithm, codec] : {std::pair{"double_binary_trees/n5/iid/d_psgd", "int4"},
                                         {"double_binary_trees/n5/iid/relaysgd", "bf16"},
                                         {"complete/n5/iid/fedavg:every=1,fraction=0.6", "bf16"},
                                         {"complete/n5/iid/all_reduce_sgd", "int8:group=2"}}) {
    SCOPED_TRACE(algorithm);
    const std::string host =
        case_of("synthetic:12x12x1,3,60,20/lenet5/batch", algorithm, "/kernels=ref/running-stats=mixed/codec=") + codec;
    expect_same_outcome(run(host + "/device=cuda", *exchange::test_communicator()),
                        run(host, *exchange::test_communicator()));
  }
}

TEST(TrainCuda, SparseStatisticsMatchTheHost) {
  NEEDS_DEVICE();
  for (const char* algorithm : {"complete/n3/iid/gaia", "complete/n3/iid/dgc"}) {
    SCOPED_TRACE(algorithm);
    const std::string host =
        case_of("synthetic:12x12x1,3,60,20/lenet5/batch", algorithm, "/kernels=ref/running-stats=sparse");
    expect_same_outcome(run(host + "/device=cuda", *exchange::test_communicator()),
                        run(host, *exchange::test_communicator()));
  }
}

TEST(TrainCuda, IsBitIdenticalOnAnyNumberOfRanks) {
  NEEDS_DEVICE();
  const exchange::Communicator alone(MPI_COMM_SELF);
  for (const std::string& algorithm : algorithms()) {
    SCOPED_TRACE(algorithm);
    const std::string device = case_of("synthetic:6x6x1,3,60,20/mlp/none", algorithm, "/device=cuda");
    const Outcome got = run(device, *exchange::test_communicator()), want = run(device, alone);
    expect_same_outcome(got, want);
    expect_same({got.full.consensus_distance}, {want.full.consensus_distance}, "consensus distance");
  }
}

TEST(TrainCuda, IsCloseToTheHost) {
  NEEDS_DEVICE();
  const exchange::Communicator& world = *exchange::test_communicator();
  // A device sums QG-Adam's norm in a different order.
  // Adam divides by gradients, so both runs use the host's gradients.
  const std::array<const char*, 3> cases[] = {
      {"synthetic:6x6x1,3,60,20/mlp/none", "d_psgd", ""},
      {"synthetic:6x6x1,3,60,20/mlp/none", "qg_dsgdm_n", "/kernels=ref/optimizer=adam"},
      {"synthetic:12x12x2,3,60,20/lenet/group", "d_psgd", "/augment=mirror+crop:2"},
      {"synthetic:12x12x1,3,60,20/lenet/batch", "d_psgd", ""}};
  for (const auto& [model, algorithm, options] : cases) {
    SCOPED_TRACE(std::string(model) + options);
    const std::string host =
        case_of(model, std::string("ring/n5/label:60/") + algorithm, std::string("/init=fan-in") + options);
    const Outcome got = run(host + "/device=cuda", world), want = run(host, world);
    for (std::size_t k = 0; k < got.x.size(); ++k) {
      EXPECT_LE(l2_distance(got.x[k], want.x[k]), 1e-4 * l2_distance(want.x[k])) << "worker " << k;
      EXPECT_NEAR(got.train_loss[k], want.train_loss[k], 1e-4 * want.train_loss[k]);
    }
    EXPECT_NEAR(got.full.loss_of_average, want.full.loss_of_average, 1e-4 * want.full.loss_of_average);
    EXPECT_NEAR(got.full.consensus_distance, want.full.consensus_distance, 1e-3 * want.full.consensus_distance);
    EXPECT_EQ(got.payload, want.payload);
    EXPECT_EQ(got.wire, want.wire);
  }
}

TEST(TrainCuda, IsBitIdenticalOverNccl) {
  NEEDS_DEVICE();
  const exchange::Communicator& world = *exchange::test_communicator();
  exchange::select_device_of_rank();  // the single-rank runs selected device 0
  {
    device::Queue queue;
    const std::string obstacle = exchange::why_no_nccl(world, Memory(queue));
    if (!obstacle.empty()) GTEST_SKIP() << obstacle;
  }
  for (const std::string& algorithm : algorithms()) {
    SCOPED_TRACE(algorithm);
    const std::string device = case_of("synthetic:6x6x1,3,60,20/mlp/none", algorithm, "/device=cuda/exchange=");
    const Outcome got = run(device + "nccl", world), want = run(device + "mpi", world);
    EXPECT_EQ(got.transport.substr(0, 4), "NCCL");
    expect_same_outcome(got, want);
    EXPECT_EQ(got.wire, want.wire);
  }
}

}  // namespace skewbench::train::train_cuda_mpi_test
