// Tests edge cases of whole runs: few workers, evaluation steps and verdicts.
// ranks: 1 2
#include "bench/train/run/case_runner.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <utility>

#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/temporary_folder.h"

namespace skewbench::train::case_runner_mpi_test {

using Choices = std::vector<std::pair<const char*, const char*>>;

/// Trains a small model on small images with these options in place of the defaults; returns the verdict.
std::string verdict_of(const Choices& choices) {
  const auto& communicator = *exchange::test_communicator();
  Options options;
  for (const auto& [name, value] :
       Choices{{"dataset", "synthetic:4x4x1,2,64,16"}, {"model", "logistic"}, {"batch", "4"}})
    set_option(options, name, value);
  for (const auto& [name, value] : choices) set_option(options, name, value);
  const TemporaryFolder folder;  // only rank 0 writes
  const Settings settings = check_options(options);
  Progress progress(stdout, communicator.rank() == 0);
  const auto runner = start_case(settings, folder.path("result.h5"), "test", communicator, progress);
  for (; runner->begin_step(); runner->end_step()) runner->algorithm().step();
  EXPECT_TRUE(communicator.rank() != 0 || std::filesystem::exists(folder.path("result.h5")));
  return runner->verdict();
}

TEST(CaseRunner, OneOrTwoWorkersOnEveryTopologyAndAlgorithm) {
  for (const char* workers : {"1", "2"}) {
    if (exchange::test_communicator()->size() > std::stoi(workers)) continue;
    for (const char* topology : {"ring", "chain", "star", "complete", "binary_tree", "double_binary_trees",
                                 "exponential", "exponential_one_peer", "none"}) {
      for (const AlgorithmEntry& algorithm : algorithm_table()) {
        try {
          check_topology_support(find_algorithm(algorithm.name), topology::make_topology(topology, std::stoi(workers)));
        } catch (const Error&) {
          continue;  // the algorithm does not support this topology
        }
        EXPECT_EQ(
            verdict_of(
                {{"workers", workers}, {"topology", topology}, {"algorithm", algorithm.name.c_str()}, {"epochs", "1"}}),
            "PASSED")
            << algorithm.name << " with " << workers << " workers on " << topology;
      }
    }
  }
}

TEST(CaseRunner, StatisticsOfOneValueAreRejectedAtTheStart) {  // the last maps of this ResNet have one pixel
  const auto reason = [](Choices choices) {
    choices.insert(choices.begin(), {{"dataset", "synthetic:8x8x1,2,18,33"},
                                     {"model", "resnet18"},
                                     {"norm", "batch"},
                                     {"workers", "2"},
                                     {"epochs", "1steps"},
                                     {"eval-samples", "2"},
                                     {"eval-full", "0"}});
    return refusal([&] { verdict_of(choices); });
  };
  const std::vector<std::pair<Choices, const char*>> refused = {
      {{{"batch", "1"}}, "--batch 1: the batch statistics"},
      {{{"batch", "1"}, {"norm", "batch_renorm"}, {"kernels", "ref"}}, "--batch 1: the batch statistics"},
      {{{"algorithm", "data_quantization:select=0.5"}, {"topology", "star"}, {"norm", "evo_norm_first"}},
       "batches of one sample"},
      {{{"norm", "evo_norm_first"}, {"eval-full", "1"}}, "evaluation on 33 test samples"},
      {{{"norm", "group:64"}, {"dataset", "synthetic:1x1x1,2,18,33"}}, "each of 64 groups"}};
  for (const auto& [choices, part] : refused) {
    const std::string description = reason(choices);
    EXPECT_NE(description.find(part), std::string::npos) << description;
  }
  EXPECT_EQ(verdict_of({{"dataset", "synthetic:8x8x1,2,18,4"},
                        {"model", "resnet20"},
                        {"norm", "batch"},
                        {"workers", "2"},
                        {"batch", "1"},
                        {"epochs", "1steps"}}),
            "PASSED")
      << "its maps have four pixels";
}

// The only loss of this run is taken before its only update, and is finite.
TEST(CaseRunner, AModelThatIsNotFiniteDoesNotPass) {
  EXPECT_EQ(verdict_of({{"workers", "16"}, {"epochs", "1"}, {"lr", "1e38"}, {"eval-samples", "16"}}), "DIVERGED");
  EXPECT_EQ(verdict_of({{"workers", "16"}, {"epochs", "1"}, {"lr", "1e-3"}, {"eval-samples", "16"}}), "PASSED");
}

TEST(ChanceLevel, IsTheShareOfAnyClass) {
  const std::vector<double> equal(10, 0.1), unequal = class_shares(std::vector<int32_t>{0, 0, 0, 0, 0, 0, 0, 2, 2, 5});
  for (const double accuracy : {0.0, 0.07, 0.1, 0.105}) EXPECT_TRUE(is_at_chance_level(accuracy, equal)) << accuracy;
  for (const double accuracy : {0.12, 0.9, std::nan("")}) EXPECT_FALSE(is_at_chance_level(accuracy, equal)) << accuracy;
  for (const double accuracy : {0.1, 0.2, 0.7}) EXPECT_TRUE(is_at_chance_level(accuracy, unequal)) << accuracy;
  for (const double accuracy : {0.65, 0.72}) EXPECT_FALSE(is_at_chance_level(accuracy, unequal)) << accuracy;
  EXPECT_FALSE(is_at_chance_level(1, std::vector<double>{1}));
}

TEST(Evaluation, EachWorkerUsesItsOwnTestSamples) {
  const Settings settings = parse_case(
      "train:synthetic:6x6x1,8,800,200/logistic/none/ring/n4/similar:1/d_psgd/seed1/batch=10/eval-samples=80");
  const CaseData data = load_case(settings);
  const Outcome outcome = train(settings, data, *exchange::test_communicator(), {.steps = 20});
  const auto task = make_task<float>(settings, data.dataset);
  for (std::size_t k = 0; k < outcome.x.size(); ++k) {
    const std::size_t i = k + static_cast<std::size_t>(outcome.first);
    double count = 0, correct = 0;
    for (int64_t s = 0; s < data.dataset.test.count; ++s) {
      if (data.dataset.test.workers[static_cast<std::size_t>(s)] != static_cast<int>(i)) continue;
      const Batch sample{1, data.dataset.test.sample(s, data.dataset.shape),
                         &data.dataset.test.labels[static_cast<std::size_t>(s)]};
      correct += static_cast<double>(task->evaluate(outcome.x[k].data(), sample).correct);
      ++count;
    }
    EXPECT_GT(count, 0);
    EXPECT_EQ(outcome.full.accuracy[i], correct / count);
  }
}

// The subset lacks most of the 1000 classes. The whole test set has three blocks.
TEST(Evaluation, AccuracyByClassIsThatOfSingleSamples) {
  const Settings settings = parse_case(
      "train:synthetic:4x4x1,1000,2000,1100/logistic/none/complete/n2/iid/all_reduce_sgd/seed1/batch=30/"
      "eval-samples=20/lr=0.5");
  const CaseData data = load_case(settings);
  const Outcome outcome = train(settings, data, *exchange::test_communicator(), {.steps = 20});
  const auto task = make_task<float>(settings, data.dataset);
  const partitions::Split& test = data.dataset.test;
  std::vector<double> want(static_cast<std::size_t>(data.dataset.classes)), sizes(want.size());
  for (int64_t s = 0; s < test.count; ++s) {
    const int32_t* const label = test.labels.data() + s;
    want[static_cast<std::size_t>(*label)] +=
        task->evaluate(outcome.x[0].data(), {1, test.sample(s, data.dataset.shape), label}).correct;
    ++sizes[static_cast<std::size_t>(*label)];
  }
  for (std::size_t c = 0; c < want.size(); ++c) want[c] /= sizes[c];
  EXPECT_LT(std::ranges::min(want), std::ranges::max(want));
  EXPECT_EQ(outcome.full.accuracy_by_class, want);
  const auto without_samples =
      std::ranges::count_if(outcome.subset.accuracy_by_class, [](double value) { return std::isnan(value); });
  EXPECT_EQ(without_samples, 1000 - 20);
}

TEST(EvaluationSteps, AtMostOnceAStepAndAlwaysAfterTheLast) {
  using Steps = std::vector<int64_t>;
  EXPECT_EQ(evaluation_steps(10, 30), (Steps{10, 20, 30}));
  EXPECT_EQ(evaluation_steps(2.5, 10), (Steps{3, 5, 8, 10}));
  EXPECT_EQ(evaluation_steps(2.5, 7), (Steps{3, 5, 7}));
  EXPECT_EQ(evaluation_steps(10, 25), (Steps{10, 20, 25}));
  EXPECT_EQ(evaluation_steps(1e9, 25), (Steps{25}));
  EXPECT_EQ(evaluation_steps(1e-299, 4), (Steps{1, 2, 3, 4})) << "an interval below a step";
}

TEST(EvaluationSteps, GrowByAShareAndLieAtTheSameSamplesForAnyBatch) {
  using Steps = std::vector<int64_t>;
  EXPECT_EQ(growing_evaluation_steps(1, 24), (Steps{1, 2, 3, 6, 12, 24}));
  EXPECT_EQ(growing_evaluation_steps(1, 48), (Steps{1, 2, 3, 6, 12, 24, 48}));
  EXPECT_EQ(growing_evaluation_steps(1e-299, 4), (Steps{1, 2, 3, 4})) << "a share below a step";
  EXPECT_EQ(growing_evaluation_steps(0.1, 1), (Steps{1}));
}

}  // namespace skewbench::train::case_runner_mpi_test
