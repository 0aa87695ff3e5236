// Tests that a split model matches the whole model, trained on the workers' batches in turn, bit for bit.
// Also checks byte counts.
// ranks: 1 2 3
#include <gtest/gtest.h>

#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::splitnn_mpi_test {

constexpr int kWorkers = 4, kBatch = 5, kSteps = 3;

Settings settings_of(const std::string& model, int layers, const std::string& options = "") {
  return parse_case(fmt::format("train:synthetic:{}/star/n{}/label:60/splitnn:layers={}/seed2/batch={}/lr=0.05{}",
                                model, kWorkers, layers, kBatch, options));
}

/// Trains a single model with a single set of moments.
std::vector<float> train_unsplit(const Settings& settings, const CaseData& data) {
  const auto task = make_task<float>(settings, data.dataset);
  const Layout& layout = task->layout();
  StateTable state(0, kWorkers);
  DataFeed feed(data.dataset, data.partition, state, settings.hyper.seed, settings.augmentation);
  std::vector<float> x(static_cast<std::size_t>(layout.size())), gradient = x, momentum = x, second_moment = x;
  task->initial_parameters(settings.hyper.seed, x.data());
  for (int turn = 0; turn < kSteps * kWorkers; ++turn) {
    task->loss_and_gradient(x.data(), feed.draw(turn % kWorkers, kBatch), gradient.data());
    sgd::Options optimizer{
        .lr = settings.hyper.lr, .momentum = settings.hyper.momentum, .weight_decay = settings.hyper.weight_decay};
    optimizer.correct_moments(turn);
    run_host(sgd::Step{{&layout},
                       optimizer,
                       x.data(),
                       gradient.data(),
                       momentum.data(),
                       x.data(),
                       true,
                       settings.hyper.is_adam ? second_moment.data() : nullptr});
  }
  return x;
}

TEST(SplitNN, MatchesTheWholeNetwork) {
  for (const auto& [model, layers, options] :
       {std::tuple{"6x6x1,3,60,20/logistic/none", 1, ""},
        {"6x6x1,3,60,20/mlp/none", 1, "/optimizer=adam"},
        {"12x12x2,3,60,20/lenet/none", 5, "/augment=mirror+crop:2"},
        {"12x12x2,3,60,20/lenet/batch", 3, ""},
        {"8x8x2,3,60,20/resnet20/batch", 11, ""}}) {  // within a block, so that the cut is before it
    const Settings settings = settings_of(model, layers, std::string("/init=fan-in") + options);
    SCOPED_TRACE(settings.case_string);
    const CaseData data = load_case(settings);
    const Outcome outcome = train(settings, data, *exchange::test_communicator(), {.steps = kSteps});
    if (outcome.first == 0) expect_same(outcome.x[0], train_unsplit(settings, data), "the server's model");
    EXPECT_EQ(outcome.full.consensus_distance, 0) << "every worker is evaluated with the whole model";
    EXPECT_EQ(outcome.full.loss, std::vector<double>(kWorkers, outcome.full.loss_of_average));
  }
}

TEST(SplitNN, SendsActivationsTheirGradientsAndTheFirstLayers) {
  for (const auto& [layers, activation, first_layers] :
       {std::tuple{1, 128, 36 * 128 + 128}, {2, 3, 4736 + 3 * 128 + 3}})
    for (const int moments : {0, 1}) {
      const Settings settings = settings_of("6x6x1,3,60,20/mlp/none", layers, moments ? "" : "/momentum=0");
      const Outcome outcome = train(settings, *exchange::test_communicator(), {.steps = kSteps, .evaluate = false});
      const int64_t handed_over = 4 * (1 + moments) * first_layers, down = 4 * kBatch * activation + handed_over,
                    up = down + 4 * kBatch;  // labels
      EXPECT_EQ(outcome.payload, (std::vector<int64_t>{kSteps * 3 * down, kSteps * up, kSteps * up, kSteps * up}));
    }
}

}  // namespace skewbench::train::splitnn_mpi_test
