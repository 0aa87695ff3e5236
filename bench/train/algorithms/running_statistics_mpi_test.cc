// Tests how the algorithms treat running statistics, for each value of --running-stats.
// ranks: 1 2 3
#include <gtest/gtest.h>

#include <cmath>

#include "bench/train/testing/formula_cases.h"
#include "bench/train/testing/short_run.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::running_statistics_mpi_test {

using namespace formula_cases;

class StatisticsOfEveryAlgorithm : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Algorithms, StatisticsOfEveryAlgorithm, testing::ValuesIn(algorithm_names()),
                         [](const auto& name) { return name.param; });

/// s_i + (b_i[0] - s_i) / 10 each step, mixed by w afterwards.
Matrix statistics(const Problem& problem, const Matrix& w, int steps) {
  Matrix s(static_cast<std::size_t>(problem.settings.workers), 1, kFirstStatistic);
  for (int t = 0; t < steps; ++t)
    s = w * s.each([&](auto i, auto, double value) { return value + 0.1 * (problem.data.b[i * kDimension] - value); });
  return s;
}

TEST_P(StatisticsOfEveryAlgorithm, KeepsRunningStatisticsLocalOrFrozen) {
  const AlgorithmEntry& entry = find_algorithm(GetParam()).entry;
  for (const std::string& algorithm : variations(entry)) {
    SCOPED_TRACE(algorithm);
    Problem local(case_of(entry, algorithm, 8, "0"));
    Trainer<double> trainer = local.make_trainer(*exchange::test_communicator());
    Context<double>& ctx = trainer.context();
    for (int step = 0; step < 9; ++step) trainer.step(0);
    ctx.complete_models();
    const Matrix identity = Matrix(8, 8).each([](auto i, auto j, double) { return i == j ? 1 : 0; });
    ctx.for_each_worker([&](int i) {
      const int batches = ctx.samples().is_uneven() ? static_cast<int>(ctx.updates_so_far(i)) : 9;
      EXPECT_NEAR(ctx.x(i)[ctx.layout().statistics_begin()],
                  statistics(local, identity, batches)[static_cast<std::size_t>(i)][0], 1e-12);
    });
    expect_equal(Problem(case_of(entry, algorithm, 8, "0/running-stats=frozen")).run(9, true),
                 Matrix(8, 1, kFirstStatistic));
  }
}

/// Returns whether all workers, which must be local, have the same elements from `begin` to `end`.
template <class T>
bool all_agree(Context<T>& ctx, int64_t begin, int64_t end) {
  bool agree = true;
  ctx.for_each_worker([&](int i) { agree &= std::equal(ctx.x(i) + begin, ctx.x(i) + end, ctx.x(0) + begin); });
  return agree;
}

// The statistic is a variance whose batch value is 1 on one worker and 0 on the others.
// It must take part in every average of the parameters, but in no correction or momentum, which could make it negative.
TEST_P(StatisticsOfEveryAlgorithm, MixedStatisticsAreAveragedLikeParameters) {
  const AlgorithmEntry& entry = find_algorithm(GetParam()).entry;
  const exchange::Communicator alone(MPI_COMM_SELF);
  for (const auto& [algorithm, options] : cases_to_try(entry)) {
    const std::string text = case_of(entry, algorithm, 8, "0.03/lr=0.002/running-stats=mixed" + options);
    SCOPED_TRACE(text);
    if (rejects(algorithm, "/running-stats=mixed")) {
      EXPECT_THROW(parse_case(text), Error);
      continue;
    }
    Problem problem(text, 3);
    for (std::size_t i = 0; i < 8; ++i) problem.data.b[i * kDimension] = i == 5;
    Trainer<double> trainer = problem.make_trainer(alone);
    Context<double>& ctx = trainer.context();
    const int64_t at = ctx.layout().statistics_begin();
    const bool counts_all_batches = !ctx.samples().is_uneven() && entry.name != "streaming_diloco";
    double mean = 0, exact_mean = kFirstStatistic;
    for (int step = 0; step < 200 || trainer.algorithm().steps_since_average() > 0; ++step) {
      trainer.step(static_cast<double>(step) / kStepsPerEpoch);
      ctx.complete_models();
      exact_mean += 0.1 * (1. / 8 - exact_mean);
      mean = 0;
      for (int i = 0; i < 8; ++i) {
        ASSERT_GE(ctx.x(i)[at], 0) << "worker " << i << ", step " << step;
        mean += ctx.x(i)[at] / 8;
      }
      ASSERT_TRUE(step == 0 || !all_agree(ctx, 0, at) || all_agree(ctx, at, at + 1))
          << "only the parameters agree in step " << step;
      if (entry.runs_on == trees || !counts_all_batches) continue;  // relayed values arrive late
      ASSERT_NEAR(mean, exact_mean, 1e-6) << "step " << step;       // codecs send floats
    }
    EXPECT_NEAR(mean, 1. / 8, counts_all_batches ? 1e-3 : 0.13);
    EXPECT_LT(ctx.x(5)[at], 0.6) << "a local statistic would be 1";
  }
}

TEST(Algorithms, ThoseThatSendSamplesShareTheirStatistics) {  // they train a single model
  const exchange::Communicator alone(MPI_COMM_SELF);
  for (const AlgorithmEntry& entry : algorithm_table()) {
    if (!entry.sends_samples) continue;
    const Settings settings = parse_case(
        fmt::format("train:synthetic:12x12x1,3,60,20/lenet5/batch/{}/n3/iid/{}/seed1/batch=3/running-stats=mixed",
                    entry.default_topology, entry.name));
    const CaseData data = load_case(settings);
    Trainer<float> trainer(settings, data.dataset, data.partition, alone);
    trainer.step(0);
    Context<float>& ctx = trainer.context();
    ctx.complete_models();
    EXPECT_TRUE(all_agree(ctx, 0, ctx.layout().size())) << entry.name;
    EXPECT_NE(ctx.x(0)[ctx.layout().statistics_begin()], ctx.initial()[ctx.layout().statistics_begin()]) << entry.name;
  }
}

TEST(Algorithms, GossipMixesStatisticsWithTheMixingWeights) {
  Problem mixed(case_of(find_algorithm("d_psgd").entry, "d_psgd", 8, "0/running-stats=mixed"));
  expect_equal(mixed.run(9, true), statistics(mixed, mixed.world.w(), 9));
}

// The reference has the form of the authors' code: a sum S <- 0.999 S + batch value, whose count has reached 1000.
// The learning rate is so small that no parameter is significant.
TEST(Algorithms, GaiaSendsSparseStatisticsAboveItsThreshold) {
  Problem problem(case_of(find_algorithm("gaia").entry, "gaia:threshold=0.01", 5, "0/lr=1e-9/running-stats=sparse"), 3);
  for (std::size_t i = 0; i < 5; ++i) problem.data.b[i * kDimension] = 3.0 * static_cast<double>(i);
  Matrix sums(5, 1, 1000 * kFirstStatistic);
  Vector unsent(5);
  int messages_of_first = 0;
  for (int step = 0; step < 40; ++step) {
    Vector sent(5);
    for (std::size_t i = 0; i < 5; ++i) {
      const double change = problem.data.b[i * kDimension] - 0.001 * sums[i][0];
      sums[i][0] += change;
      unsent[i] += change;
      if (std::fabs(unsent[i] / sums[i][0]) > 0.01) std::swap(sent[i], unsent[i]);
    }
    for (std::size_t i = 0; i < 5; ++i)
      for (std::size_t j = 0; j < 5; ++j)
        if (j != i) sums[i][0] += sent[j];
    messages_of_first += sent[0] != 0;
  }
  int64_t payload = 0;
  expect_equal(problem.run(40, true, &payload, "x", exchange::Communicator(MPI_COMM_SELF)),
               sums.each([](auto, auto, double sum) { return sum / 1000; }));
  EXPECT_GT(messages_of_first, 0);
  EXPECT_EQ(payload, messages_of_first * 4 * 16) << "a value and an index for 4 receivers";
}

TEST(Algorithms, DgcSumsSparseStatistics) {  // the top-k of a single number always takes it
  Problem problem(case_of(find_algorithm("dgc").entry, "dgc", 5, "0/running-stats=sparse"), 3);
  double sum = 1000 * kFirstStatistic, batch_values = 0;
  for (std::size_t i = 0; i < 5; ++i) batch_values += problem.data.b[i * kDimension];
  for (int step = 0; step < 9; ++step) sum += batch_values - 5 * 0.001 * sum;
  expect_equal(problem.run(9, true), Matrix(5, 1, sum / 1000));
}

TEST(Algorithms, DgcSendsOnlyTheTopOfSparseStatistics) {
  const Settings settings = parse_case(
      "train:synthetic:12x12x1,3,60,20/lenet5/batch/complete/n2/iid/dgc:stage=0/seed1/batch=3/running-stats=sparse");
  const CaseData data = load_case(settings);
  const exchange::Communicator alone(MPI_COMM_SELF);
  Trainer<float> trainer(settings, data.dataset, data.partition, alone);
  trainer.step(0);
  Context<float>& ctx = trainer.context();
  int64_t coordinates = 0;
  for (const Tensor& tensor : ctx.layout().tensors()) {
    coordinates += std::max<int64_t>(1, tensor.length / 1000);
    if (tensor.kind != TensorKind::running_statistic) continue;
    int changed = 0;
    for (int64_t k = tensor.offset; k < tensor.offset + tensor.length; ++k) changed += ctx.x(0)[k] != ctx.initial()[k];
    EXPECT_TRUE(changed == 1 || changed == 2) << "each worker sends one value of " << tensor.name;
  }
  EXPECT_EQ(ctx.meter().ledger.sent_by(0).payload, 8 * coordinates);
}

}  // namespace skewbench::train::running_statistics_mpi_test
