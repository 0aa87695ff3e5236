// Tests what holds for particular algorithms: their identities, fixed points, message sizes and warnings.
// ranks: 1 2 3
#include <gtest/gtest.h>

#include <cmath>

#include "bench/train/testing/formula_cases.h"
#include "bench/train/testing/formulas.h"
#include "bench/train/testing/short_run.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::single_algorithms_mpi_test {

using namespace formula_cases;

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

}  // namespace skewbench::train::single_algorithms_mpi_test
