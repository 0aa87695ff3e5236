// Tests every registered algorithm and parameter value against its reference formula (formulas.h).
// Each case runs 20 steps on quadratics in double, with a tolerance of 1e-12 of the largest element.
// The cases are derived from the registrations.
// ranks: 1 2 3
#include <gtest/gtest.h>

#include <cmath>
#include <memory>

#include "bench/train/testing/formula_problem.h"
#include "bench/train/testing/formulas.h"
#include "bench/train/testing/short_run.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::algorithms_mpi_test {

using formulas::kDimension, formulas::kFirstStatistic, formulas::kStepsPerEpoch, formulas::Matrix, formulas::Problem,
    formulas::Vector;

void expect_equal(const Matrix& got, const Matrix& want) {
  double largest = 0;
  for (const Vector& row : want)
    for (const double value : row) largest = std::max(largest, std::fabs(value));
  for (std::size_t i = 0; i < got.size(); ++i) {
    if (got[i].empty()) continue;
    const Comparison same = compare(std::span(got[i]), std::span(want[i]), 1e-12 * largest, 0);
    EXPECT_TRUE(same.ok) << "worker " << i << ": " << same.summary;
  }
}

std::string case_of(const AlgorithmEntry& entry, const std::string& algorithm, int workers,
                    const std::string& options) {
  return fmt::format("train:quadratics/quadratics/none/{}/n{}/iid/{}/seed1/weight-decay={}", entry.default_topology,
                     workers, algorithm, options);
}

class EveryAlgorithm : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Algorithms, EveryAlgorithm, testing::ValuesIn(algorithm_names()),
                         [](const auto& name) { return name.param; });

// Batch sizes may depend on the clock, and the formulas model only the time spent waiting for streams.
constexpr const char* kStreams = "/lr=0.002/stream=uniform:8:40/sample-time=0/latency=0/bandwidth=1e15";

bool rounds_in_scheme(const AlgorithmEntry& entry) {
  return entry.codecs == Codecs::low_precision || entry.codecs == Codecs::rounded_differences ||
         entry.name == "all_reduce_sgd";
}

TEST_P(EveryAlgorithm, MatchesItsFormula) {
  const AlgorithmEntry& entry = find_algorithm(GetParam()).entry;
  const auto formula = formulas::table().find(entry.name);
  if (formula == formulas::table().end()) GTEST_SKIP() << entry.name << " has no reference formula in formulas.h yet";
  constexpr const char* kSchedule = "/lr-schedule=warmup:2,decay:4:0.1";
  for (const auto& [algorithm, options] : cases_to_try(entry, /*with_every_parameter_of_codecs=*/true))
    for (const int workers : {3, 5, 7, 8}) {
      Problem changing(case_of(entry, algorithm, workers, "0.03/lr=0.05" + options + kSchedule), 0, {0.5, 2}, {1.5, 0});
      SCOPED_TRACE(changing.settings.case_string);
      if (rounds_in_scheme(entry) && changing.settings.hyper.codec.is_low_precision()) break;  // see the next two tests
      expect_equal(changing.run(20), changing.formula(formula->second, 20));
      Problem plain(case_of(entry, algorithm, workers, "0.03/lr=0.02/momentum=0.5" + options), 3);
      expect_equal(plain.run(20), plain.formula(formula->second, 20));
      if (entry.tolerates_message_loss) {
        Problem lossy(case_of(entry, algorithm, workers, "0/drop=0.2"), 3);
        expect_equal(lossy.run(20), lossy.formula(formula->second, 20));
      }
      if (workers != 5) continue;
      for (const std::string more :
           {"", "/optimizer=adam", entry.tolerates_message_loss ? "/drop=0.2" : "/clip-norm=2"}) {
        if (!entry.tolerates_absence || rejects(algorithm, more)) continue;
        Problem sparse(case_of(entry, algorithm, workers, "0.03/lr=0.01/epochs=20steps/absence=random:4:3" + more), 3);
        SCOPED_TRACE(sparse.settings.case_string);
        expect_equal(sparse.run(20), sparse.formula(formula->second, 20));
      }
      for (const char* of_optimizer : {"/momentum-kind=heavy_ball", "/lr=0.002/optimizer=adam",
                                       "/lr=0.002/optimizer=adamw", kStreams, "/clip-norm=2"}) {
        if (rejects(algorithm, of_optimizer)) {
          EXPECT_THROW(parse_case(case_of(entry, algorithm, workers, std::string("0.03") + of_optimizer)), Error);
          continue;
        }
        Problem other(case_of(entry, algorithm, workers, std::string("0.03") + of_optimizer), 3, {0.5, 2}, {1.5, 0});
        SCOPED_TRACE(other.settings.case_string);
        expect_equal(other.run(20), other.formula(formula->second, 20));
      }
    }
}

double largest_magnitude(const Matrix& m) {
  double largest = 0;
  for (const Vector& row : m)
    for (const double value : row) largest = std::isnan(value) ? INFINITY : std::max(largest, std::fabs(value));
  return largest;
}

// The schemes' own tests have the exact bits. Here the steps are far smaller than the rounding error of a model,
// so an algorithm that simply rounded its models would lose them.
TEST_P(EveryAlgorithm, LowPrecisionKeepsSmallUpdates) {
  const AlgorithmEntry& entry = find_algorithm(GetParam()).entry;
  if (!rounds_in_scheme(entry)) return;
  const exchange::Communicator alone(MPI_COMM_SELF);
  for (const std::string& algorithm : variations(entry))
    for (const std::string codec : {"bf16", "int8"}) {
      SCOPED_TRACE(algorithm + " " + codec);
      Problem exact(case_of(entry, algorithm, 5, "0/lr=1e-6"), 3),
          rounded(case_of(entry, algorithm, 5, "0/lr=1e-6/codec=" + codec), 3);
      int64_t exact_bytes = 0, bytes = 0;
      const Matrix want = exact.run(20, false, &exact_bytes, "x", alone),
                   got = rounded.run(20, false, &bytes, "x", alone);
      const Matrix mean = exact.world.mean();
      EXPECT_LT(largest_magnitude(mean * (got - want)), 0.02 * largest_magnitude(mean * (want - exact.world.x0)));
      if (algorithm == "fedavg" || algorithm == "diloco") continue;  // by default, they first communicate later
      EXPECT_GT(bytes, 0);
      EXPECT_LT(2 * bytes, exact_bytes);  // those are doubles, so float32 would be half
    }
}

// Mixing preserves the mean, so the previous test would pass without any. This one compares every worker.
TEST_P(EveryAlgorithm, LowPrecisionMixesLikeFullPrecision) {
  const AlgorithmEntry& entry = find_algorithm(GetParam()).entry;
  if (!rounds_in_scheme(entry)) return;
  const exchange::Communicator alone(MPI_COMM_SELF);
  const auto train = [&](const std::string& algorithm, const std::string& codec) {
    Problem problem(case_of(find_algorithm(algorithm).entry, algorithm, 5, "0/lr=0.02/codec=" + codec), 3);
    return problem.run(20, false, nullptr, "x", alone);
  };
  const Matrix unmixed = train("no_communication", "none");
  for (const std::string& algorithm : variations(entry)) {
    const Matrix exact = train(algorithm, "none");
    const double tolerance = 0.05 * largest_magnitude(unmixed - exact);  // rounding reaches 0.02
    ASSERT_TRUE(std::isfinite(tolerance)) << algorithm;
    for (const std::string codec : {"bf16", "int8", "int4"}) {
      if (!supports_codec(entry, codec::Choice(codec))) continue;
      EXPECT_LE(largest_magnitude(train(algorithm, codec) - exact), tolerance) << algorithm << " " << codec;
    }
  }
}

TEST(Algorithms, GossipBetweenGroupsMatchesItsFormula) {
  for (const std::string algorithm : {"d_psgd:group=3", "d_psgd:every=3,group=2", "qg_dsgdm_n:group=3"})
    for (const char* graph : {"ring", "exponential_one_peer"}) {
      Problem problem(fmt::format("train:quadratics/quadratics/none/{}/n12/iid/{}/seed1/lr=0.02", graph, algorithm), 3);
      SCOPED_TRACE(problem.settings.case_string);
      expect_equal(problem.run(20), problem.formula(formulas::table().at(split_argument(algorithm).name), 20));
    }
  for (const char* refused : {"d_psgd:group=5/seed1", "d_psgd:group=2/seed1/absence=random:4:3"})
    EXPECT_THROW(parse_case(std::string("train:quadratics/quadratics/none/ring/n12/iid/") + refused), Error);
}

TEST(Algorithms, ScadlesParametersWorkTogether) {  // most of them have an effect only in combination
  for (const char* parts : {"cap=1000", "delta=0.6,share=0.3", "delta=0.5,form=code",
                            "cap=9,buffer=truncated,sharers=0.4,shared=0.3,delta=0.7,form=code",
                            "batch=arrived,buffer=truncated,sharers=0.6"}) {
    Problem problem(
        case_of(find_algorithm("scadles").entry, std::string("scadles:") + parts, 7, std::string("0.03") + kStreams), 3,
        {0.5, 2}, {1.5, 0});
    SCOPED_TRACE(problem.settings.case_string);
    expect_equal(problem.run(20), problem.formula(formulas::table().at("scadles"), 20));
    if (parts[0] != 'd') continue;
    double cut = 0;
    for (const Vector& row : problem.run(20, false, nullptr, "cut_off"))
      for (const double value : row) cut += std::fabs(value);
    EXPECT_GT(cut, 0);
  }
}

TEST(Algorithms, SkewScoutParametersWorkTogether) {  // with ten parameters, the default budget sends only one
  for (const std::string parts : {"spend=4,travel=4", "spend=9,travel=20", "over=gaia,controller=climb,travel=2",
                                  "over=fedavg,controller=climb,travel=3,every=5"}) {
    Problem problem(case_of(find_algorithm("skewscout").entry, "skewscout:" + parts, 3,
                            "0.03/lr=0.02/lr-schedule=warmup:2,decay:4:0.5"),
                    3);
    SCOPED_TRACE(problem.settings.case_string);
    expect_equal(problem.run(30), problem.formula(formulas::table().at("skewscout"), 30));
  }
}

TEST(Algorithms, InjectionThatCountsOnceLeavesTheMeanGradientAsItIs) {
  const auto models = [](const std::string& algorithm) {
    const Settings settings = parse_case("train:synthetic:6x6x1,4,200,40/mlp/none/complete/n4/label:100/" + algorithm +
                                         "/seed1/stream=8,9,20,13");
    return train(settings, *exchange::test_communicator(), {.evaluate = false}).x[0];
  };
  const std::vector<float> plain = models("scadles");
  const std::vector<float> once = models("scadles:sharers=0.5,count=once"), each = models("scadles:sharers=0.5");
  EXPECT_TRUE(compare(std::span(once), std::span(plain), 1e-6, 0).ok);
  EXPECT_FALSE(compare(std::span(each), std::span(plain), 1e-3, 0).ok);
}

TEST(Algorithms, PushSumNeedsNoDoublyStochasticWeights) {
  AlgorithmEntry entry = find_algorithm("sgp").entry;
  for (const char* graph : {"star", "binary_tree"}) {  // out-degrees differ, so the push-sum weights are not 1
    entry.default_topology = graph;
    for (const char* options : {"0.03/lr=0.05", "0/drop=0.2"}) {
      Problem problem(case_of(entry, "sgp", 7, options), 3);
      expect_equal(problem.run(20), problem.formula(formulas::table().at("sgp"), 20));
    }
  }
}

TEST(Algorithms, LocalStepsSkipNoGraphAndSaveTheirBytes) {  // as many steps as the graph has phases
  for (const auto& [name, graph] : {std::pair<std::string, std::string>{"d_psgd", "exponential_one_peer"},
                                    {"sgp", "exponential_one_peer"},
                                    {"sgp", "star"},
                                    {"choco", "ring"}}) {
    AlgorithmEntry entry = find_algorithm(name).entry;
    entry.default_topology = graph;
    Problem problem(case_of(entry, name + ":every=3", 8, "0.03"), 3);
    SCOPED_TRACE(problem.settings.case_string);
    int64_t bytes = 0, bytes_of_every_step = 0;
    expect_equal(problem.run(12, false, &bytes), problem.formula(formulas::table().at(name), 12));
    Problem(case_of(entry, name, 8, "0.03"), 3).run(12, false, &bytes_of_every_step);
    EXPECT_EQ(3 * bytes, bytes_of_every_step);
    EXPECT_EQ(problem.run(4, false, nullptr, name == "d_psgd" ? "half_step" : "x"), problem.run(4))
        << "--eval-point before_mixing";
  }
}

TEST(Algorithms, ClippingHidesNoInfiniteGradient) {
  Problem problem(case_of(find_algorithm("d_psgd").entry, "d_psgd", 5, "0/clip-norm=1"), 3);
  std::ranges::fill(problem.data.b, INFINITY);
  for (const Vector& row : problem.run(1)) EXPECT_TRUE(row.empty() || !std::isfinite(row[0]));
}

TEST(Algorithms, OnlyTheBaselineWithoutCommunicationHasNoTopology) {
  const auto parse = [](const std::string& part) {
    return parse_case("train:quadratics/quadratics/none/" + part + "/seed1");
  };
  EXPECT_EQ(parse("ring/n4/iid/no_communication").case_string, parse("none/n4/iid/no_communication").case_string);
  EXPECT_NE(refusal([&] { parse("star/n4/iid/no_communication"); }).find("try --topology none"), std::string::npos);
  EXPECT_NE(refusal([&] { parse("none/n4/iid/d_psgd"); }).find("it needs links"), std::string::npos);
}

TEST_P(EveryAlgorithm, UsesOrRejectsMixingWeights) {
  const AlgorithmEntry& entry = find_algorithm(GetParam()).entry;
  const std::string lazy = case_of(entry, entry.name, 8, "0/weights=lazy");
  if (entry.has_own_weights) {
    EXPECT_THROW(parse_case(lazy), Error);
  } else {
    EXPECT_NE(Problem(lazy, 3).run(3), Problem(case_of(entry, entry.name, 8, "0"), 3).run(3));
  }
}

// A formula that ignores an option agrees with code that ignores it, so MatchesItsFormula cannot
// see a missing rejection.
TEST_P(EveryAlgorithm, UsesOrRejectsOptimizers) {
  const AlgorithmEntry& entry = find_algorithm(GetParam()).entry;
  for (const std::string& algorithm : variations(entry)) {
    const auto run = [&](const std::string& option) {
      return Problem(case_of(entry, algorithm, 5, "0.03/lr=0.002" + option), 3).run(9);
    };
    for (const auto& [option, other] : {std::pair{"/momentum-kind=heavy_ball", ""},
                                        {"/optimizer=adam", ""},
                                        {"/optimizer=adamw", "/optimizer=adam"},
                                        {"/clip-norm=2", ""}}) {
      if (rejects(algorithm, option)) continue;
      EXPECT_FALSE(run(option) == run(other)) << algorithm << " ignores " << option + 1 << "; name it in .rejects";
    }
  }
}

/// s_i + (b_i[0] - s_i) / 10 each step, mixed by w afterwards.
Matrix statistics(const Problem& problem, const Matrix& w, int steps) {
  Matrix s(static_cast<std::size_t>(problem.settings.workers), 1, kFirstStatistic);
  for (int t = 0; t < steps; ++t)
    s = w * s.each([&](auto i, auto, double value) { return value + 0.1 * (problem.data.b[i * kDimension] - value); });
  return s;
}

TEST_P(EveryAlgorithm, KeepsRunningStatisticsLocalOrFrozen) {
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
TEST_P(EveryAlgorithm, MixedStatisticsAreAveragedLikeParameters) {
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

// One step with tensors of 7 and 3 doubles and 7 receivers.
// An index has 4 bytes, and messages are padded to whole doubles.
TEST(Algorithms, SparseMessagesHaveTheExpectedSize) {
  for (const auto& [algorithm, doubles] :
       {std::pair{"dgc:share=0.5,stage=0", 4 + 2},           // 3 and 1, with 4 indices
        {"dgc:form=official,share=0.5,stage=0", 4 + 3 + 2},  // 4, and all of a bias without indices
        {"dgc:share=0.5,stage=0,top=model", 5 + 3},          // 5 of all 10
        {"gaia:threshold=0", 32},                            // the whole flat vector
        {"gaia:threshold=1e30", 0}}) {
    Problem problem(case_of(find_algorithm(algorithm).entry, algorithm, 8, "0"), 3);
    int64_t payload = 0;
    problem.run(1, false, &payload);
    EXPECT_EQ(payload, 7 * 8 * doubles) << algorithm;
  }
}

/// Gossip preserves the mean model despite compression error, so the mean moves by the mean of the local steps.
TEST(Algorithms, ChocoKeepsTheMeanWithEveryCodec) {
  const AlgorithmEntry& entry = find_algorithm("choco").entry;
  for (const auto& [algorithm, options] : cases_to_try(entry)) {
    Problem problem(case_of(entry, algorithm, 7, "0/lr=0.02/momentum=0" + options), 3);
    SCOPED_TRACE(problem.settings.case_string);
    const exchange::Communicator alone(MPI_COMM_SELF);
    const Matrix before = problem.run(9, false, nullptr, "x", alone),
                 after = problem.run(10, false, nullptr, "x", alone), mean = problem.world.mean();
    problem.world.lr = 0.02;
    expect_equal(mean * after, mean * (before - problem.world.times_lr(problem.world.gradient(before))));
  }
}

double largest_distance(const Matrix& x, const Vector& optimum) {
  double largest = 0;
  for (const Vector& row : x) {
    double square = 0;
    for (std::size_t k = 0; k < row.size(); ++k) square += (row[k] - optimum[k]) * (row[k] - optimum[k]);
    largest = std::max(largest, std::sqrt(square));
  }
  return largest;
}

TEST(Algorithms, HeterogeneityBiasesOnlyPlainGossip) {
  // All algorithms run to convergence at the same constant rate. Each worker's optimum is about zeta = 1 from the
  // common one. Gossip keeps an error of the order of lr zeta / gap; the others reach rounding error.
  const auto error = [](const std::string& name) {
    Problem problem(case_of(find_algorithm(name).entry, name, 8, "0/lr=0.1/momentum=0"));
    return largest_distance(problem.run(3000), quadratics_optimum(problem.data));
  };
  EXPECT_GT(error("d_psgd"), 0.01);
  for (const char* name :
       {"relaysgd", "d2", "gradient_tracking", "gradient_tracking:form=qg", "gradient_tracking:form=momentum"})
    EXPECT_LT(error(name), 1e-9) << name;
}

Problem federated(const std::string& algorithm, const std::string& options) {
  return Problem(case_of(find_algorithm(algorithm).entry, algorithm, 5, "0" + options), 3);
}

TEST(Algorithms, ScaffoldRemovesTheDriftOfLocalSteps) {
  const auto error = [](const std::string& algorithm) {
    Problem problem = federated(algorithm, "/lr=0.05/momentum=0.5");
    return largest_distance(problem.run(3000), quadratics_optimum(problem.data));
  };
  EXPECT_GT(error("fedavg:every=10"), 0.01);
  for (const std::string form : {"momentum=keep", "momentum=reset", "corrects=step"})
    EXPECT_LT(error("scaffold:every=10," + form), 1e-9) << form;
}

TEST(Algorithms, ALongRoundOfFedProxReachesTheProximalPoint) {  // where g_i(x_i) + mu (x_i - z) = 0
  Problem problem = federated("fedavg:every=1000,mu=2", "/lr=0.1/momentum=0.5");
  const Matrix x = problem.run(200, false, nullptr, "x", exchange::Communicator(MPI_COMM_SELF));
  expect_equal(x + 0.5 * problem.world.gradient(x), problem.world.x0);
}

TEST(Algorithms, DiLoCoSpansNesterovSgdAndFedAvg) {
  expect_equal(federated("diloco:every=1", "/lr=0.1/momentum=0").run(20),
               federated("all_reduce_sgd", "/lr=0.07/momentum=0.9").run(20));
  expect_equal(federated("diloco:every=5,outer_rate=1,outer_momentum=0", "").run(20),
               federated("fedavg:every=5", "").run(20));
}

TEST(Algorithms, AWholeRoundAtALearningRateOfZeroDoesNoHarm) {
  for (const char* algorithm : {"fedavg:every=1,nova=on", "scaffold:every=1", "scaffold:every=1,corrects=step"})
    expect_equal(federated(algorithm, "/lr-schedule=warmup:2").run(9),
                 federated("all_reduce_sgd", "/lr-schedule=warmup:2").run(9));
}

TEST_P(EveryAlgorithm, CorrectionsSumToZeroWhateverTheLearningRate) {  // so only gradients move the mean model
  for (const std::string& name : variations(find_algorithm(GetParam()).entry)) {
    if (name == "d2:form=difference") continue;  // it rescales an update that has already been applied
    Problem problem(case_of(find_algorithm(name).entry, name, 8, "0/lr=0.05/lr-schedule=warmup:2,decay:4:0.1"), 3);
    const auto has_correction = [](Trainer<double>&& trainer) {
      return std::ranges::count(trainer.context().state().arrays(), "correction", &StateTable::Array::name) > 0;
    };
    if (!has_correction(problem.make_trainer(*exchange::test_communicator()))) continue;
    Vector sum(2 * kDimension);  // the corrections, then their absolute values
    for (const Vector& row : problem.run(20, false, nullptr, "correction"))
      for (std::size_t k = 0; k < row.size(); ++k) {
        sum[k] += row[k];
        sum[kDimension + k] += std::fabs(row[k]);
      }
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, sum.data(), 2 * kDimension, MPI_DOUBLE, MPI_SUM,
                           exchange::test_communicator()->handle()));
    for (std::size_t k = 0; k < kDimension; ++k) EXPECT_LT(std::fabs(sum[k]), 1e-12 * sum[kDimension + k]) << name;
  }
}

TEST(Algorithms, D2WithMuIsGlobalUpdateTracking) {
  Problem problem(case_of(find_algorithm("d2").entry, "d2:mu=0.9", 8, "0.03/momentum=0"), 3);
  expect_equal(problem.run(20), problem.formula(formulas::qg_gutm, 20));
  expect_equal(problem.run(20, false, nullptr, "half_step"), problem.world.keep("x"));
}

// W x - x is not exactly 0, and these rules divide it by the learning rate, or by its own length.
TEST(Algorithms, ALearningRateOfZeroPutsNoRoundingErrorIntoTheMomentum) {
  const std::pair<const char*, std::string> cases[] = {
      {"decentlam", ""}, {"dpa", ""}, {"qg_gutm", ""}, {"qg_dsgdm_n", ""}, {"qg_dsgdm_n", "/optimizer=adam"}};
  for (const auto& [name, options] : cases) {
    AlgorithmEntry entry = find_algorithm(name).entry;
    entry.default_topology = "star";
    Problem problem(case_of(entry, name, 7, "0/lr-schedule=warmup:2" + options), 3);
    SCOPED_TRACE(name + options);
    expect_equal(problem.run(20), problem.formula(formulas::table().at(name), 20));
  }
}

TEST(Algorithms, MomentumTrackingPaysForOneAllReduce) {
  const auto payload = [](const char* name, int steps) {
    int64_t bytes = 0;
    Problem(case_of(find_algorithm(name).entry, name, 8, "0")).run(steps, false, &bytes);
    return bytes;
  };
  EXPECT_EQ(payload("gradient_tracking:form=momentum", 3), 2 * payload("d_psgd", 3) + payload("all_reduce_sgd", 1));
}

TEST(Algorithms, D2CorrectionsAccumulateNoRoundingBias) {
  const Settings settings =
      parse_case("train:synthetic:6x6x1,3,840,40/mlp/none/ring/n8/iid/d2/seed1/batch=2/momentum=0/weight-decay=0");
  const CaseData data = load_case(settings);
  const exchange::Communicator alone(MPI_COMM_SELF);
  Trainer<float> trainer(settings, data.dataset, data.partition, alone);
  for (int step = 0; step < 1000; ++step) trainer.step(0);
  auto& ctx = trainer.context();
  double corrections = 0, models = 0;  // 64 times the squared norms of the means
  for (std::size_t k = 0; k < static_cast<std::size_t>(ctx.layout().statistics_begin()); ++k) {
    double correction = 0, x = 0;
    ctx.for_each_worker([&](int i) {
      correction += Vectors<float>(ctx.state(), "correction")(i)[k];
      x += ctx.x(i)[k];
    });
    corrections += correction * correction;
    models += x * x;
  }
  EXPECT_LT(std::sqrt(corrections / models), 2e-6);  // 2e-5 with weights of 1/3
}

TEST(Algorithms, EigenvaluesAtTheLimitOfD2GiveAWarning) {
  const auto warning = [](const std::string& topology, const std::string& algorithm, const std::string& options = "") {
    return parse_case("train:quadratics/quadratics/none/" + topology + "/iid/" + algorithm + "/seed1" + options)
        .warning;
  };
  EXPECT_NE(warning("ring/n8", "d2").find("go down to -0.3333; with --weights lazy none is negative"),
            std::string::npos)
      << warning("ring/n8", "d2");
  EXPECT_NE(warning("exponential/n8", "d2").find("are not symmetric"), std::string::npos);
  EXPECT_NE(warning("torus/n16", "d2:mu=0.5").find("above -0.5."), std::string::npos);  // its smallest is -0.6
  EXPECT_EQ(warning("torus/n16", "d2:mu=0.3") + warning("ring/n8", "d2:mu=0.9"), "");
  EXPECT_EQ(warning("ring/n7", "d2") + warning("ring/n8", "d2", "/weights=lazy") + warning("ring/n8", "d_psgd"), "");
}

TEST(Algorithms, UnknownNamesSuggestTheNearest) {
  EXPECT_NE(refusal([] { find_algorithm("d_pgsd"); }).find("did you mean 'd_psgd'"), std::string::npos);
}

TEST(Algorithms, MomentumOverGossipWarnsWhereItDiverges) {
  for (const char* name : {"decentlam", "dpa", "qg_gutm"})
    for (const std::string graph : {"ring", "torus", "exponential", "base"}) {
      AlgorithmEntry entry = find_algorithm(name).entry;
      // The first is rejected, and the second is stable despite the warning.
      if (entry.name == "dpa" && (graph == "base" || graph == "exponential")) continue;
      entry.default_topology = graph;
      Problem problem(case_of(entry, name, 16, "0/lr=0.01/momentum=0.95"), 3);
      const Matrix x = problem.run(600, false, nullptr, "x", exchange::Communicator(MPI_COMM_SELF));
      EXPECT_EQ(std::abs(x[0][0]) < 100, problem.settings.warning.empty())
          << name << " on " << graph << " reaches " << x[0][0];
    }
}

TEST(Algorithms, UnsupportedTopologiesAreRejected) {
  for (const auto& [algorithm, topology, workers] : {std::tuple{"relaysgd", "ring", 4},
                                                     {"relaysgd", "complete", 3},
                                                     {"all_reduce_sgd", "ring", 4},
                                                     {"all_reduce_sgd", "exponential_one_peer", 4}})
    EXPECT_THROW(check_topology_support(find_algorithm(algorithm), topology::make_topology(topology, workers)), Error)
        << algorithm << " on " << topology;
  for (const auto& [algorithm, topology, workers] : {std::tuple{"relaysgd", "chain", 4},
                                                     {"relaysgd", "double_binary_trees", 4},
                                                     {"all_reduce_sgd", "complete", 4},
                                                     {"d_psgd", "ring", 4}})
    EXPECT_NO_THROW(check_topology_support(find_algorithm(algorithm), topology::make_topology(topology, workers)));
}

}  // namespace skewbench::train::algorithms_mpi_test
