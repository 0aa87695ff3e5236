// SkewScout by hand: which theta follows which, what travelling weighs, and that nobody trains on other samples because of it.
// ranks: 1 2
#include <gtest/gtest.h>

#include "bench/train/settings/case_string.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/trainer.h"
#include "comm/exchange/mpi_test_main.h"
#include "kernels/base/compare.h"

namespace skewbench::train {
namespace {

constexpr int kWorkers = 5;

/// A case of one class a worker, and what it does on this rank.
struct Case {
  explicit Case(const std::string& algorithm)
      : settings(check_options(from_case_string("train:synthetic:6x6x1,5,100,40/mlp/none/complete/n5/label:100/" + algorithm + "/seed3"))),
        data(load_case(settings)), trainer(settings, data.dataset, data.partition, *exchange::test_communicator()) {}

  double recorded(const std::string& name) {
    const auto& all = trainer.context().recorded();
    return std::ranges::find(all, name, &Context<float>::Recorded::name)->of(trainer.context().first());
  }
  /// theta in each of so many steps.
  std::vector<double> thetas(int steps) {
    std::vector<double> all;
    for (int step = 0; step < steps; ++step) trainer.step(0), all.push_back(recorded("theta"));
    return all;
  }
  int64_t sent() { return trainer.context().meter().ledger.sent_by(trainer.context().first()).payload; }

  Settings settings;
  CaseData data;
  Trainer<float> trainer;
};

/// Models to the next worker, then two numbers of each worker to all others.
int64_t bytes_of_journeys(Case& of, int64_t count) { return count * (4 * of.trainer.context().layout().size() + (kWorkers - 1) * 2 * 8); }

int64_t bytes_of_an_average() {
  Case once("fedavg:every=1");
  once.trainer.step(0);
  return once.sent();
}

TEST(SkewScout, TightensWhileTheLossIsBeyondTheBound) {
  Case beyond("skewscout:over=fedavg,travel=4,bound=0");  // of one class each, models lose on every journey
  const std::vector<double> want = {50, 50, 50, 20, 20, 20, 20, 10, 10, 10, 10, 5, 5, 5, 5};
  EXPECT_EQ(beyond.thetas(15), want);
  EXPECT_GT(beyond.recorded("accuracy_loss"), 0);
  EXPECT_EQ(beyond.sent(), bytes_of_journeys(beyond, 3) + 2 * bytes_of_an_average());  // behind 10 and 15 steps
}

TEST(SkewScout, LoosensWhileItIsWithin) {
  Case within("skewscout:over=fedavg,travel=5,bound=1,every=5");  // nobody can lose more than all
  // An average ends steps 4, 9 and 19. Nothing was sent before the journeys of steps 4 and 19, and where nothing is sent nothing is better.
  const std::vector<double> want = {5, 5, 5, 5, 5, 5, 5, 5, 5, 10, 10, 10, 10, 10, 20, 20, 20, 20, 20, 20, 20, 20, 20, 20, 50};
  EXPECT_EQ(within.thetas(25), want);
  EXPECT_EQ(within.sent(), bytes_of_journeys(within, 5) + 3 * bytes_of_an_average());
}

TEST(SkewScout, TravellingChangesNothingButBytes) {
  for (const std::string over : {"gaia:threshold=0.1", "fedavg:every=5", "dgc:stage=0.5"}) {
    SCOPED_TRACE(over);
    const auto [name, parameters, has_parameters] = split_argument(over);
    Case plain(over), travelling("skewscout:over=" + name + ",controller=none,travel=3," + parameters);
    for (int step = 0; step < 12; ++step) plain.trainer.step(step / 5.0), travelling.trainer.step(step / 5.0);
    EXPECT_EQ(travelling.sent(), plain.sent() + bytes_of_journeys(plain, 4));
    EXPECT_TRUE(name != "dgc" || travelling.recorded("accuracy_loss") == 0) << "its models are equal at every step";
    plain.trainer.context().for_each_worker([&](int i) {
      const auto size = static_cast<std::size_t>(plain.trainer.context().layout().size());
      const Comparison same =
          compare_bits(std::span<const float>(travelling.trainer.context().x(i), size), {plain.trainer.context().x(i), size});
      EXPECT_TRUE(same.ok) << "worker " << i << ": " << same.summary;
    });
  }
}

TEST(SkewScout, RefusesWhatItCannotTurn) {
  for (const auto& [text, sentence] : {std::pair{"skewscout:threshold=0.15", "Known: 0.02, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5"},
                                       {"skewscout:over=d_psgd", "Known: dgc, fedavg, gaia"},
                                       {"skewscout:over=fedavg,threshold=0.1", "parameter of skewscout 'threshold'"}}) {
    try {
      find_algorithm(text);
      ADD_FAILURE() << text << " is accepted";
    } catch (const Error& error) {
      EXPECT_NE(std::string(error.what()).find(sentence), std::string::npos) << error.what();
    }
  }
}

}  // namespace
}  // namespace skewbench::train
