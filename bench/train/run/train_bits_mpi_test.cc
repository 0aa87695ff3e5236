// Three steps of training are bit-identical on any number of ranks: vectors, evaluation, training loss, payload.
// ranks: 1 2 3
// full ranks: 1 2 3 4 5 6 7
#include <gtest/gtest.h>

#include "bench/train/testing/short_run.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::train_bits_mpi_test {

void expect_same_bits(const std::string& case_string) {
  SCOPED_TRACE(case_string);
  const Settings settings = parse_case(case_string);
  const exchange::Communicator& world = *exchange::test_communicator();
  const CaseData data = load_case(settings);
  const Outcome got = train(settings, data, world), want = train(settings, data, exchange::Communicator(MPI_COMM_SELF));
  expect_same_outcome(got, want);
  EXPECT_GT(want.full.consensus_distance, settings.options.text("algorithm") == "d_psgd" ? 1e-6 : -1);
  const auto runs_on = find_algorithm(settings.options.text("algorithm")).entry.runs_on;
  EXPECT_EQ(got.subset.consensus_distance, want.subset.consensus_distance);
  EXPECT_EQ(got.full.consensus_distance, want.full.consensus_distance);
  EXPECT_EQ(got.subset.evaluated_samples, settings.eval_samples);
  EXPECT_EQ(got.full.evaluated_samples, got.test_samples);
  int64_t wire = 0;
  const bool all_take_part = !want.recorded.contains("share_of_updates");
  for (std::size_t i = 0; i < want.wire.size(); ++i) {
    EXPECT_EQ(want.wire[i], 0) << "a single rank sends no wire bytes";
    wire += got.wire[i];
    if (i == 0 && settings.options.text("algorithm").starts_with("data_quantization")) continue;  // may only receive
    EXPECT_TRUE((want.payload[i] > 0) == (runs_on != no_edges) || runs_on == complete_graph || !all_take_part)
        << "fedavg's first average may come later";
  }
  if (all_take_part) {
    EXPECT_EQ(wire > 0, world.size() > 1 && want.payload.back() > 0);
  }
}

/// Tests every registered algorithm, with message loss if supported. Seven workers divide unevenly among 2 to 6 ranks.
void expect_same_bits_of(const std::string& model, const std::string& options = "", bool with_variations = false) {
  for (const AlgorithmEntry& entry : algorithm_table())
    for (const auto& [algorithm, own] :
         with_variations ? cases_to_try(entry) : std::vector<Tried>{{for_three_steps(entry.name), ""}})
      if (!rejects(algorithm, options))
        expect_same_bits(
            fmt::format("train:{}/{}/n7/label:60/{}/seed2/batch=3/eval-samples=20/lr=0.1/lr-schedule=warmup:1{}{}{}",
                        model, entry.default_topology, algorithm, options, own,
                        with_variations && entry.tolerates_message_loss && own.empty() ? "/drop=0.2" : ""));
}

TEST(TrainBits, GroupNorm) { expect_same_bits_of("synthetic:12x12x2,3,84,40/lenet/group"); }
TEST(TrainBits, EveryParameter) {
  expect_same_bits_of("synthetic:6x6x1,3,84,40/logistic/none", "", /*with_variations=*/true);
}
TEST(TrainBits, WithClipping) { expect_same_bits_of("synthetic:6x6x1,3,84,40/logistic/none", "/clip-norm=0.5"); }
TEST(TrainBits, OnStreams) {
  const std::string model = "synthetic:6x6x1,3,84,40/logistic/none", rates = "/stream=uniform:8:40";
  expect_same_bits_of(model, rates);
  expect_same_bits(
      "train:" + model +
      "/complete/n7/label:60/scadles:batch=arrived,buffer=truncated,sharers=0.4,delta=0.7,form=code/seed2" +
      "/batch=3/eval-samples=20" + rates);
}
TEST(TrainBits, WithAbsentOrSlowWorkers) {
  for (const char* algorithm :
       {"ring/n7/iid/d_psgd/seed2/absence=random:9:1", "double_binary_trees/n7/iid/qg_dsgdm_n/seed2/absence=random:9:1",
        "complete/n7/iid/scaffold:every=1/seed2/absence=random:3:2",
        "double_binary_trees/n7/iid/d_psgd/seed2/absence=random:9:1/codec=int8",
        "ring/n7/iid/ad_psgd/seed2/sample-time=uniform:1:2", "star/n7/iid/fedbuff:every=1,buffer=3/seed2/network=edge"})
    expect_same_bits(std::string("train:synthetic:6x6x1,3,84,40/logistic/none/") + algorithm +
                     "/batch=3/eval-samples=20");
}
TEST(TrainBits, GossipBetweenGroups) {
  for (const std::string algorithm :
       {"ring/n12/iid/d_psgd:group=3/seed2/drop=0.3", "double_binary_trees/n8/iid/qg_dsgdm_n:group=2/seed2/codec=int4"})
    expect_same_bits("train:synthetic:12x12x2,3,84,40/lenet/batch/" + algorithm + "/batch=3/eval-samples=20");
}
TEST(TrainBits, AResidualNetwork) {
  expect_same_bits(
      "train:synthetic:8x8x2,3,84,40/resnet20/group:4/social_network_tree/n32/iid/relaysgd/seed2/batch=1/"
      "eval-samples=20"
      "/eval-workers=2");
}
TEST(TrainBits, NoNorm) { expect_same_bits_of("synthetic:12x12x2,3,84,40/lenet/none", "/init=fan-in"); }
TEST(TrainBits, BatchNormWithLocalStatistics) { expect_same_bits_of("synthetic:12x12x2,3,84,40/lenet/batch"); }
TEST(TrainBits, BatchNormWithMixedStatistics) {
  expect_same_bits_of("synthetic:12x12x2,3,84,40/lenet/batch", "/running-stats=mixed");
}
TEST(TrainBits, BatchNormWithSparseStatistics) {
  for (const std::string algorithm : {"gaia", "dgc"})
    expect_same_bits("train:synthetic:12x12x2,3,84,40/lenet/batch/complete/n7/label:60/" + algorithm +
                     "/seed2/batch=3/eval-samples=20/running-stats=sparse");
}
TEST(TrainBits, BatchNormWithFrozenStatistics) {
  expect_same_bits_of("synthetic:12x12x2,3,84,40/lenet/batch", "/running-stats=frozen");
}
TEST(TrainBits, PlainLoops) { expect_same_bits_of("synthetic:12x12x2,3,84,40/mlp/none", "/kernels=ref"); }
TEST(TrainBits, ATestSetThatRanksShare) {  // the averaged model is evaluated in blocks of 500 samples
  expect_same_bits("train:synthetic:6x6x1,3,84,2300/logistic/none/star/n7/iid/d_psgd/seed2/batch=3/eval-samples=1201");
}
TEST(TrainBits, TestSamplesAssignedToWorkers) {
  expect_same_bits(
      "train:synthetic:6x6x1,3,84,40/logistic/none/ring/n7/similar:1/d_psgd/seed2/batch=3/eval-samples=20");
}
TEST(TrainBits, WithoutMomentumWithAugmentation) {
  for (const char* algorithm :
       {"complete/n8/iid/all_reduce_sgd", "exponential_one_peer/n8/iid/d_psgd", "double_binary_trees/n8/iid/relaysgd"})
    expect_same_bits(std::string("train:synthetic:12x12x2,3,84,40/lenet/group/") + algorithm +
                     "/seed2/augment=mirror+crop:2/batch=4/eval-samples=20/eval-workers=3/lr=0.1/momentum=0");
}

}  // namespace skewbench::train::train_bits_mpi_test
