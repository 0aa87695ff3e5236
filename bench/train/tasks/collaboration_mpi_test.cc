// Tests that aligned representations agree across workers, that models learn from them,
// and that their messages are counted.
// ranks: 1 2
#include "bench/train/tasks/collaboration.h"

#include <gtest/gtest.h>

#include <cmath>

#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::collaboration_mpi_test {

TEST(Collaboration, ReplacesSharedSamplesWithAHoldout) {
  partitions::Dataset data = partitions::load_dataset("synthetic:12x12x1,10,400,50", "", 1);
  partitions::hold_out(data, 40, 1);
  partitions::share_dataset(data);
  collaborate(data, partitions::make_partition("iid", data.train.labels, 10, 2, 1), 1);
  for (const partitions::Split* split : {&data.train, &data.test}) {
    EXPECT_EQ(std::ssize(split->bytes()), split->count * data.shape.bytes());
    EXPECT_EQ(split->sample(split->count - 1, data.shape), split->bytes().last(50).data());
  }
}

/// Passes every test image through the projections of all four workers.
TEST(Collaboration, MapsAgree) {
  partitions::Dataset data = partitions::load_dataset("synthetic:12x12x1,10,2000,50", "", 1);
  const partitions::Partition partition = partitions::make_partition("label:50", data.train.labels, 10, 4, 1);
  partitions::Split& test = data.test;
  const partitions::Split once = test;
  test.count = 200;
  test.samples.clear();
  test.labels.clear();
  for (int64_t t = 0; t < 200; ++t) {
    const std::byte* image = once.sample(t / 4, data.shape);
    test.samples.insert(test.samples.end(), image, image + 144);
    test.labels.push_back(once.labels[static_cast<std::size_t>(t / 4)]);
  }
  collaborate(data, partition, 1);
  ASSERT_EQ(data.shape.dims, (std::vector<int64_t>{1, 1, 50}));
  const auto distance = [&](int64_t a, int64_t b) {
    double sum = 0;
    for (int64_t k = 0; k < 50; ++k)
      sum += std::pow(
          std::to_integer<int>(test.sample(a, data.shape)[k]) - std::to_integer<int>(test.sample(b, data.shape)[k]), 2);
    return sum;
  };
  double same = 0, others = 0;  // distances across workers, for the same image and for different images
  for (int64_t t = 0; t + 5 < 200; t += 4) {
    same += distance(t, t + 1);
    others += distance(t, t + 5);
  }
  EXPECT_LT(same, 0.5 * others);
}

TEST(Collaboration, SendsSetupMessagesOnceAndTrains) {
  const Settings settings = parse_case(
      "train:collaboration:synthetic:12x12x1,4,400,100/logistic/none/complete/n4/label:50/all_reduce_sgd/seed1/"
      "batch=10");
  const CaseData data = load_case(settings);
  const Outcome before = train(settings, data, *exchange::test_communicator(), {.steps = 0, .evaluate = false}),
                after = train(settings, data, *exchange::test_communicator(), {.steps = 100});
  // 100 samples each, 500 anchors, labels; a map and a shift.
  const int64_t up = 4 * ((100 + 500) * 50 + 100), down = 3 * 4 * (50 * 50 + 50);
  EXPECT_EQ(before.payload, (std::vector<int64_t>{down, up, up, up}));
  for (const double accuracy : after.full.accuracy) EXPECT_GT(accuracy, 0.7);
}

}  // namespace skewbench::train::collaboration_mpi_test
