#include "partitions/partition.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <map>
#include <set>

#include "base/compare.h"
#include "base/random.h"
#include "kernels/testing/test_arrays.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::partitions::partition_test {

// Returns shuffled labels. If `is_balanced`, class sizes differ by at most one.
// Otherwise class c is c + 1 times as likely as class 0.
std::vector<int32_t> make_labels(int64_t count, int classes, bool is_balanced = true) {
  std::vector<int32_t> labels;
  Random random(99, 0, 0, Purpose::probe);
  for (const int64_t i : permutation(count, Random(98, 0, 0, Purpose::probe))) {
    if (is_balanced) {
      labels.push_back(static_cast<int32_t>(i % classes));
    } else {
      const auto draw = static_cast<int64_t>(random.below(static_cast<uint64_t>(classes * (classes + 1) / 2)));
      int32_t c = 0;
      while ((c + 1) * (c + 2) / 2 <= draw) ++c;
      labels.push_back(c);
    }
  }
  return labels;
}

uint64_t hash(const Partition& partition) {
  std::vector<int64_t> all;
  for (const auto& shard : partition) {
    all.push_back(-std::ssize(shard));
    all.insert(all.end(), shard.begin(), shard.end());
  }
  return fingerprint(std::as_bytes(std::span(all)));
}

void expect_each_sample_once(const Partition& partition, int64_t samples, const std::string& what) {
  std::vector<int> seen(static_cast<std::size_t>(samples));
  for (const auto& shard : partition) {
    EXPECT_FALSE(shard.empty()) << what;
    for (const int64_t i : shard) {
      ASSERT_TRUE(i >= 0 && i < samples) << what;
      ++seen[static_cast<std::size_t>(i)];
    }
  }
  EXPECT_EQ(std::ranges::count(seen, 1), samples) << what;
}

void expect_equal_sizes(const Partition& partition, int64_t samples, const std::string& what) {
  const auto workers = std::ssize(partition);
  for (int64_t w = 0; w < workers; ++w) {
    EXPECT_EQ(std::ssize(partition[static_cast<std::size_t>(w)]), samples / workers + (w < samples % workers))
        << what << ", worker " << w;
  }
}

double skew_of(const std::string& spec, const std::vector<int32_t>& labels, int workers, uint64_t seed = 1) {
  return mean_skew(class_histogram(make_partition(spec, labels, 10, workers, seed), labels, 10));
}

class EverySplit : public testing::TestWithParam<std::string> {};

TEST_P(EverySplit, PutsEverySampleOnExactlyOneWorker) {
  for (const int workers : {1, 2, 3, 5, 10, 16, 32}) {
    for (const bool is_balanced : {true, false}) {
      constexpr int64_t kSamples = 10007;  // prime: no number of workers divides it
      const auto labels = make_labels(kSamples, 10, is_balanced);
      const std::string what = fmt::format("{} workers, balanced {}", workers, is_balanced);
      const bool has_equal_sizes =
          !GetParam().starts_with("label-mod") && !GetParam().starts_with("classes") && GetParam() != "quantity:0.5";
      if ((GetParam() == "classes:4" && workers < 3) || (GetParam() == "label-mod" && workers > 10)) {
        EXPECT_NE(refusal([&] { make_partition(GetParam(), labels, 10, workers, 7); }), "") << what;
        continue;
      }
      const Partition partition = make_partition(GetParam(), labels, 10, workers, 7);
      ASSERT_EQ(std::ssize(partition), workers) << what;
      expect_each_sample_once(partition, kSamples, what);
      if (has_equal_sizes) expect_equal_sizes(partition, kSamples, what);
      EXPECT_EQ(partition, make_partition(GetParam(), labels, 10, workers, 7)) << what;
      if (GetParam() != "label-mod" && workers > 1) {
        EXPECT_NE(partition, make_partition(GetParam(), labels, 10, workers, 8)) << what;
      }
    }
  }
}

INSTANTIATE_TEST_SUITE_P(Splits, EverySplit,
                         testing::Values("iid", "dirichlet:0.1", "dirichlet:0.0001", "dirichlet:1e-6", "dirichlet:1",
                                         "dirichlet:10000", "dirichlet:1e6", "dirichlet-published:0.1",
                                         "dirichlet-published:1", "dirichlet-published:10000", "label:0", "label:37.5",
                                         "label:100", "label-mod", "classes:4", "quantity:0.5", "noise:0.1",
                                         "rotation:90"));

// All but `dirichlet` were reproduced by a NumPy program that runs the published loop on the same random numbers.
TEST(Split, GoldenHashes) {
  const std::map<std::string, uint64_t> golden = {
      {"iid", 5672970016744946793u},
      {"dirichlet:0.1", 7192684706211529209u},
      {"dirichlet-published:0.1", 14094671674193412825u},
      {"label:80", 2437374190142590729u},
      {"label-mod", 11282429507316621277u},
      {"classes:2", 2082560958409052341u},
      {"quantity:0.5", 4298673409507910648u},
  };
  const auto labels = make_labels(5000, 10);
  for (const auto& [spec, expected] : golden) {
    const int workers = spec == "label-mod" ? 10 : 16;
    EXPECT_EQ(hash(make_partition(spec, labels, 10, workers, 1)), expected) << spec;
  }
}

TEST(Split, ManyWorkersWithOneSampleEach) {
  const auto labels = make_labels(64, 10);
  for (const std::string spec : {"iid", "dirichlet:0.01", "dirichlet-published:1", "label:50", "label:100"}) {
    const Partition partition = make_partition(spec, labels, 10, 64, 3);
    expect_each_sample_once(partition, 64, spec);
    expect_equal_sizes(partition, 64, spec);
  }
}

TEST(Split, ClassesWithoutSamples) {
  std::vector<int32_t> labels(1000);
  for (std::size_t i = 0; i < labels.size(); ++i) labels[i] = i % 2 ? 3 : 7;
  for (const std::string spec : {"iid", "dirichlet:0.1", "dirichlet:1e-4", "dirichlet-published:10", "label:100"}) {
    expect_each_sample_once(make_partition(spec, labels, 10, 7, 3), 1000, spec);
  }
  // With only these two classes, workers 3 and 7 would get all samples.
  EXPECT_NE(refusal([&] { make_partition("label-mod", labels, 10, 10, 3); }).find("without a sample"),
            std::string::npos);
}

TEST(Skew, HandComputed) {
  // Each class has half of the 8 samples. Worker 0 has proportions 3/4 and 1/4, and the others have one class each.
  const std::vector<double> distances = skew_per_worker({{3, 1}, {0, 3}, {1, 0}});
  EXPECT_DOUBLE_EQ(distances[0], 0.25);
  EXPECT_DOUBLE_EQ(distances[1], 0.5);
  EXPECT_DOUBLE_EQ(distances[2], 0.5);
  EXPECT_DOUBLE_EQ(mean_skew({{3, 1}, {0, 3}, {1, 0}}), 1.25 / 3);
  EXPECT_DOUBLE_EQ(mean_skew({{5, 5, 10}, {1, 1, 2}}), 0.0);
}

TEST(Skew, FallsWithAlpha) {
  const auto labels = make_labels(20000, 10);
  for (const std::string rule : {"dirichlet", "dirichlet-published"}) {
    double previous = 1.0;
    for (const char* alpha : {"0.01", "0.1", "1", "10", "100", "10000"}) {
      double sum = 0;
      for (const uint64_t seed : {1, 2, 3}) sum += skew_of(fmt::format("{}:{}", rule, alpha), labels, 16, seed) / 3;
      EXPECT_LT(sum, previous) << rule << ":" << alpha;
      previous = sum;
    }
    EXPECT_GT(skew_of(rule + ":0.01", labels, 16), 0.75) << rule;
    EXPECT_LT(skew_of(rule + ":10000", labels, 16), 0.03) << rule;
  }
}

TEST(Skew, RisesWithPercent) {
  const auto labels = make_labels(20000, 10);
  double previous = -1.0;
  for (const char* percent : {"0", "20", "40", "60", "80", "100"}) {
    const double skew = skew_of(fmt::format("label:{}", percent), labels, 16);
    EXPECT_GT(skew, previous) << percent;
    previous = skew;
  }
}

TEST(Dirichlet, LargeAlphaIsTheGlobalMix) {
  const auto labels = make_labels(16000, 10);
  const auto histogram = class_histogram(make_partition("dirichlet:1e6", labels, 10, 16, 1), labels, 10);
  for (const auto& row : histogram) {
    for (const int64_t count : row) EXPECT_NEAR(static_cast<double>(count), 100.0, 2.0);
  }
}

// Dir(α) with K classes has E[Σ p_c²] = (α + 1) / (Kα + 1).
// Fitting to equal sums changes that little for many workers.
TEST(Dirichlet, SecondMomentMatchesTheDistribution) {
  const auto labels = make_labels(100000, 10);
  for (const double alpha : {0.1, 1.0, 10.0}) {
    const auto histogram =
        class_histogram(make_partition(fmt::format("dirichlet:{}", alpha), labels, 10, 500, 1), labels, 10);
    double sum = 0;
    for (const auto& row : histogram) {
      for (const int64_t count : row) sum += static_cast<double>(count * count) / (200.0 * 200.0) / 500.0;
    }
    EXPECT_NEAR(sum / ((alpha + 1) / (10 * alpha + 1)), 1.0, 0.07) << alpha;
  }
}

TEST(DirichletPublished, GroupsOfTenAreIndependentOfEachOther) {
  // With 32 workers and 32,000 samples, a group has int(10 / 32 * 32000) = 10,000.
  // Groups are consecutive parts of the iid permutation, and the final cut falls on their boundaries.
  const auto labels = make_labels(32000, 10);
  const Partition whole = make_partition("iid", labels, 10, 1, 5);
  const Partition partition = make_partition("dirichlet-published:0.5", labels, 10, 32, 5);
  for (int group = 0; group < 4; ++group) {
    std::vector<int64_t> held;
    for (int w = 10 * group; w < std::min(32, 10 * group + 10); ++w) {
      const auto& shard = partition[static_cast<std::size_t>(w)];
      held.insert(held.end(), shard.begin(), shard.end());
    }
    std::vector<int64_t> expected(whole[0].begin() + 10000 * group,
                                  whole[0].begin() + std::min(32000, 10000 * (group + 1)));
    std::ranges::sort(held);
    std::ranges::sort(expected);
    EXPECT_EQ(held, expected) << group;
  }
}

// With two workers, two classes and a tiny alpha, each class goes entirely to a random worker.
// If the second class draws the full worker, its row is all zero and the last worker gets it. That draw is accepted if
// worker 0 was full and repeated if worker 1 was. Worker 0 therefore has class 0 in two of three accepted draws.
TEST(DirichletPublished, AllZeroRowGoesToTheLastWorker) {
  std::vector<int32_t> labels(20);
  for (std::size_t i = 0; i < labels.size(); ++i) labels[i] = i % 2;
  int with_class_0 = 0;
  for (uint64_t seed = 0; seed < 900; ++seed) {
    const auto histogram = class_histogram(make_partition("dirichlet-published:1e-6", labels, 2, 2, seed), labels, 2);
    EXPECT_TRUE(histogram == (Histogram{{10, 0}, {0, 10}}) || histogram == (Histogram{{0, 10}, {10, 0}}));
    with_class_0 += histogram[0][0] == 10;
  }
  EXPECT_NEAR(with_class_0, 600, 4 * 14.1);  // four standard deviations
}

TEST(DirichletPublished, GivesUpInsteadOfDrawingForEver) {
  std::vector<int32_t> labels(1000, 0);  // one class at a tiny alpha goes to one worker; nine stay empty
  EXPECT_NE(refusal([&] { make_partition("dirichlet-published:1e-6", labels, 1, 10, 1); }).find("draws"),
            std::string::npos);
}

TEST(Label, ZeroPercentIsIid) {
  const auto labels = make_labels(1003, 10);
  EXPECT_EQ(make_partition("label:0", labels, 10, 16, 4), make_partition("iid", labels, 10, 16, 4));
}

TEST(Label, HundredPercentOnTenWorkersIsOneClassEach) {
  const auto labels = make_labels(5000, 10);
  const Partition sorted = make_partition("label:100", labels, 10, 10, 4);
  const auto histogram = class_histogram(sorted, labels, 10);
  for (std::size_t w = 0; w < 10; ++w) EXPECT_EQ(histogram[w][w], 500);
  // Samples of a class are in permutation order, not in file order.
  EXPECT_FALSE(std::ranges::is_sorted(sorted[0]));
}

// Applies the documented rule by hand to eight samples, using the permutation from `iid`.
TEST(Label, FollowsItsRuleOnASmallCase) {
  const std::vector<int32_t> labels = {0, 1, 0, 1, 2, 2, 0, 1};
  const std::vector<int64_t> order = make_partition("iid", labels, 3, 1, 9)[0];
  std::vector<int64_t> sorted(order.begin(), order.begin() + 5);  // 62.5 % of 8
  std::ranges::stable_sort(sorted, {}, [&](int64_t i) { return labels[static_cast<std::size_t>(i)]; });
  // The five sorted samples split 2, 2, 1 and the shard sizes are 3, 3, 2, so each worker gets one more.
  const Partition expected = {
      {sorted[0], sorted[1], order[5]}, {sorted[2], sorted[3], order[6]}, {sorted[4], order[7]}};
  EXPECT_EQ(make_partition("label:62.5", labels, 3, 3, 9), expected);
}

TEST(LabelMod, TakesLabelsModuloWorkers) {
  const std::vector<int32_t> labels = {0, 1, 2, 3, 4, 0, 1, 2, 3, 4};
  EXPECT_EQ(make_partition("label-mod", labels, 5, 2, 1), (Partition{{0, 2, 4, 5, 7, 9}, {1, 3, 6, 8}}));
}

TEST(Classes, EveryWorkerHasKClassesAndAllAreCovered) {
  const auto labels = make_labels(16000, 10);
  for (const int workers : {5, 10, 16, 40}) {
    const auto histogram = class_histogram(make_partition("classes:2", labels, 10, workers, 3), labels, 10);
    std::vector<int64_t> holders(10);
    for (const auto& row : histogram) {
      EXPECT_EQ(std::ranges::count_if(row, [](int64_t count) { return count > 0; }), 2) << workers;
      for (std::size_t c = 0; c < 10; ++c) holders[c] += row[c] > 0;
    }
    const auto [least, most] = std::ranges::minmax(holders);
    EXPECT_GE(least, 1);
    EXPECT_LE(most - least, 1) << workers;
  }
  // Ten workers with all ten classes can have equal shards, up to rounding in each class.
  for (const auto& shard : make_partition("classes:10", labels, 10, 10, 3))
    EXPECT_NEAR(static_cast<double>(shard.size()), 1600, 10);
}

// Dir(α) over n workers: the mean of Σ p² is (α + 1) / (nα + 1).
TEST(Quantity, SizesMatchTheDistribution) {
  const auto labels = make_labels(20000, 10);
  double sum = 0;
  for (uint64_t seed = 0; seed < 200; ++seed)
    for (const auto& shard : make_partition("quantity:0.5", labels, 10, 10, seed))
      sum += std::pow(static_cast<double>(shard.size()) / 20000, 2) / 200;
  EXPECT_NEAR(sum / (1.5 / 6), 1.0, 0.1);
  for (const auto& shard : make_partition("quantity:1e6", labels, 10, 10, 1))
    EXPECT_NEAR(static_cast<double>(shard.size()), 2000, 20);
  expect_each_sample_once(make_partition("quantity:1e-6", labels, 10, 10, 1), 20000,
                          "a tiny ALPHA leaves everyone a sample");
}

TEST(DealAlike, GivesEachWorkerItsShareOfEachKind) {
  const std::vector<int64_t> training = {5, 5, 5, 5, -1, 8}, test = {5, -1, 5, 9, 5, 5, -1, 5, 5, 5, 5};
  const Partition dealt = partition_test_set({{0, 1, 2}, {3, 4}, {5}}, training, test, 1);
  std::vector<std::multiset<int64_t>> kinds;
  for (const auto& shard : dealt) {
    kinds.emplace_back();
    for (const int64_t i : shard) kinds.back().insert(test[static_cast<std::size_t>(i)]);
  }
  EXPECT_EQ(kinds, (std::vector<std::multiset<int64_t>>{{5, 5, 5, 5, 5, 5}, {-1, -1, 5, 5}, {}}));
}

TEST(Groups, StayTogetherOnTheLeastLoadedWorker) {
  const std::vector<int32_t> labels(12);
  Dataset data;
  data.train.groups = {7, 7, -3, 7, 9, 9, 7, 2, 9, -3, 7, 4};  // sizes 5, 3, 2, 1, 1
  const auto split = [&](int workers, uint64_t seed) {
    return make_partition("groups", labels, 1, workers, seed, "", &data);
  };
  std::set<Partition> seen;
  for (uint64_t seed = 0; seed < 20; ++seed) seen.insert(split(2, seed));
  const Partition one = {{0, 1, 3, 6, 10, 7}, {4, 5, 8, 2, 9, 11}}, other = {{0, 1, 3, 6, 10, 11}, {4, 5, 8, 2, 9, 7}};
  EXPECT_EQ(seen, (std::set{one, other}));
  EXPECT_EQ(refusal([&] { split(6, 1); }), "5 groups are too few for 6 workers; try --workers 5");
  EXPECT_NE(refusal([&] { make_partition("groups", labels, 1, 2, 1); }).find("needs a group for each sample"),
            std::string::npos);
}

TEST(BadInput, IsRejectedWithAMessage) {
  const auto labels = make_labels(100, 10);
  const auto message = [&](const std::string& spec, int workers = 4) {
    return refusal([&] { make_partition(spec, labels, 10, workers, 1); });
  };
  EXPECT_EQ(message("dirichlet:0"), "ALPHA of skew 'dirichlet' must be from 1e-06 to 1000000, not 0");
  EXPECT_TRUE(
      message("dirichlet").starts_with("skew 'dirichlet' requires ALPHA, as in dirichlet:ALPHA (class proportions of"));
  EXPECT_EQ(message("iid:3"), "skew 'iid' takes no argument, but '3' was given");
  EXPECT_EQ(message("iid", 0), "the number of workers must be at least 1, not 0");
  EXPECT_EQ(message("iid", 101), "100 samples are too few for 101 workers; lower --workers");
  EXPECT_EQ(
      message("label-mod", 11),
      "label-mod gives every worker a class of its own, so 10 classes are too few for 11 workers; try --workers 10");
  EXPECT_NE(message("dirichle:0.1").find("did you mean 'dirichlet'"), std::string::npos);
  for (const char* bad : {"dirichlet:",
                          "dirichlet:-1",
                          "dirichlet:nan",
                          "dirichlet:inf",
                          "dirichlet:0.1x",
                          "dirichlet:1e-7",
                          "dirichlet-published:0",
                          "dirichlet-published:-0.1",
                          "label:-1",
                          "label:100.5",
                          "label:",
                          "label",
                          "label:ten",
                          "label-mod:2",
                          "classes:0",
                          "classes:2.5",
                          "classes:11",
                          "classes:2",
                          "quantity:0",
                          "noise:2",
                          "rotation:",
                          "",
                          ":",
                          "iid "}) {
    EXPECT_NE(message(bad), "") << bad;
  }
  EXPECT_NE(message("iid", -1), "");
  EXPECT_NE(refusal([&] { make_partition("iid", std::vector<int32_t>{0, 10}, 10, 1, 1); }), "");
  EXPECT_NE(refusal([&] { make_partition("iid", std::vector<int32_t>{0, -1}, 10, 1, 1); }), "");
  EXPECT_NE(refusal([&] { make_partition("iid", std::vector<int32_t>{}, 10, 1, 1); }), "");
}

TEST(StratifiedSubset, KeepsBalancedClassesBalanced) {
  const auto labels = make_labels(10000, 10);
  const auto subset = stratified_subset(labels, 10, 2003, 1);
  ASSERT_EQ(std::ssize(subset), 2003);
  EXPECT_TRUE(std::ranges::is_sorted(subset));
  EXPECT_EQ(std::ranges::adjacent_find(subset), subset.end());
  const Histogram histogram = class_histogram({subset}, labels, 10);
  for (const int64_t count : histogram[0]) EXPECT_TRUE(count == 200 || count == 201) << count;
  EXPECT_EQ(subset, stratified_subset(labels, 10, 2003, 1));
  EXPECT_NE(subset, stratified_subset(labels, 10, 2003, 2));
}

TEST(StratifiedSubset, KeepsTheShareOfARareClassAndOfALongTail) {
  std::vector<int32_t> labels(1000, 0);
  std::fill_n(labels.begin(), 50, 1);
  std::iota(labels.begin() + 800, labels.end(), 2);
  const auto counts = class_histogram({stratified_subset(labels, 202, 100, 1)}, labels, 202)[0];
  EXPECT_EQ(counts[0], 75);
  EXPECT_EQ(counts[1], 5);
  EXPECT_EQ(std::count(counts.begin() + 102, counts.end(), 1), 10);
}

TEST(StratifiedSubset, CanLeaveASampleOfEachClass) {
  const std::vector<int32_t> labels = {0, 0, 0, 0, 0, 0, 1, 2, 2, 2};
  for (uint64_t seed = 0; seed < 10; ++seed)
    EXPECT_EQ(class_histogram({stratified_subset(labels, 3, 7, seed, true)}, labels, 3)[0],
              (std::vector<int64_t>{5, 0, 2}));
  EXPECT_NE(refusal([&] { stratified_subset(labels, 3, 8, 1, true); }), "");
  EXPECT_EQ(std::ssize(stratified_subset(labels, 3, 10, 1)), 10);
  EXPECT_NE(refusal([&] { stratified_subset(labels, 3, 11, 1); }), "");
  EXPECT_NE(refusal([&] { stratified_subset(labels, 3, 0, 1); }), "");
}

}  // namespace skewbench::partitions::partition_test
