// Tests SkewScout against hand calculations: the sequence of thetas, the bytes of a probe,
// and that probes do not affect training.
// ranks: 1 2
#include <gtest/gtest.h>

#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::skewscout_mpi_test {

constexpr int kWorkers = 5;

/// Trains with one class per worker.
Outcome after(int steps, const std::string& algorithm) {
  return train(parse_case("train:synthetic:6x6x1,5,100,40/mlp/none/complete/n5/label:100/" + algorithm + "/seed3"),
               *exchange::test_communicator(), {.steps = steps, .steps_per_epoch = 5, .evaluate = false});
}

/// Expects `times` the payload of `extra`, plus for each probe one model to the next worker,
/// and two numbers to all others.
void expect_payload(const Outcome& got, int64_t probes, const Outcome& extra, int64_t times = 1) {
  for (std::size_t i = 0; i < kWorkers; ++i)
    EXPECT_EQ(got.payload[i], probes * (4 * std::ssize(got.x[0]) + (kWorkers - 1) * 2 * 8) + times * extra.payload[i]);
}

/// Expects theta to be want[t] in step t, and returns the outcome after the last step.
Outcome expect_thetas(const std::string& algorithm, const std::vector<double>& want) {
  Outcome got;
  for (int steps = 0; const double theta : want) {
    got = after(++steps, algorithm);
    EXPECT_EQ(got.recorded["theta"], std::vector<double>(kWorkers, theta)) << steps << " steps";
  }
  return got;
}

TEST(SkewScout, TightensWhileTheLossIsBeyondTheBound) {
  const std::vector<double> want = {50, 50, 50, 20, 20, 20, 20, 10, 10, 10, 10, 5, 5, 5, 5};
  // With one class each, every probe finds a loss.
  const Outcome got = expect_thetas("skewscout:over=fedavg,controller=climb,travel=4,bound=0", want);
  EXPECT_GT(got.recorded.at("accuracy_loss")[0], 0);
  expect_payload(got, 3, after(1, "fedavg:every=1"), 2);  // averages after 10 and 15 steps
}

TEST(SkewScout, LoosensWhileItIsWithin) {
  // Steps 4, 9 and 19 end with an average. The probes of steps 4 and 19 see no traffic, so no theta can be better.
  const std::vector<double> want = {5,  5,  5,  5,  5,  5,  5,  5,  5,  10, 10, 10, 10,
                                    10, 20, 20, 20, 20, 20, 20, 20, 20, 20, 20, 50};
  // The loss cannot exceed 1.
  const Outcome got = expect_thetas("skewscout:over=fedavg,controller=climb,travel=5,bound=1,every=5", want);
  expect_payload(got, 5, after(1, "fedavg:every=1"), 3);
}

TEST(SkewScout, TravellingChangesNothingButBytes) {
  for (const AlgorithmEntry& entry : algorithm_table()) {
    if (entry.tunable.values.empty()) continue;
    std::string parameters = entry.tunable.parameter + "=" + entry.tunable.values[0];
    for (const auto& [key, value] : entry.tunable.defaults) parameters += "," + key + "=" + value;
    const std::string name = entry.name, over = name + ":" + parameters;
    SCOPED_TRACE(over);
    const Outcome plain = after(12, over),
                  travelling = after(12, "skewscout:over=" + name + ",controller=none,travel=3," + parameters);
    expect_payload(travelling, 4, plain);
    expect_same_models(travelling, plain);
  }
}

TEST(SkewScout, SendsItsBudget) {
  const auto of_all_reduce = static_cast<double>(after(4, "all_reduce_sgd").payload[0]);
  // Before the first probe, L is 1.
  EXPECT_NEAR(static_cast<double>(after(4, "skewscout").payload[0]) / of_all_reduce, 0.22, 0.003);
  EXPECT_NEAR(static_cast<double>(after(4, "skewscout:spend=2").payload[0]) / of_all_reduce, 0.44, 0.003);
}

TEST(SkewScout, RunsBatchNormOnSixteenWorkersBitIdenticallyToOneRank) {
  const exchange::Communicator alone(MPI_COMM_SELF);
  for (const std::string statistics : {"local", "mixed"}) {
    const Settings settings = parse_case(
        "train:synthetic:12x12x1,4,128,16/lenet5/batch/complete/n16/label:100/skewscout:travel=2,probe=4/seed1/batch=4/"
        "running-stats=" +
        statistics);
    const Outcome got = train(settings, *exchange::test_communicator(), {.steps = 5, .evaluate = false});
    const Outcome want = train(settings, alone, {.steps = 5, .evaluate = false});
    EXPECT_EQ(got.x[0], want.x[static_cast<std::size_t>(got.first)]);
    EXPECT_EQ(got.payload, want.payload);
    EXPECT_EQ(want.x[0] == want.x[15], statistics == "mixed");
  }
}

TEST(SkewScout, RejectsUntunableAlgorithmsAndValues) {
  for (const auto& [text, description] :
       {std::pair{"skewscout:over=gaia,threshold=0.15", "Known: 0.02, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5"},
        {"skewscout:over=d_psgd", "'d_psgd'"},
        {"skewscout:over=fedavg,threshold=0.1", "parameter of skewscout 'threshold'"}}) {
    const std::string message = refusal([name = text] { find_algorithm(name); });
    EXPECT_NE(message.find(description), std::string::npos) << message;
  }
}

}  // namespace skewbench::train::skewscout_mpi_test
