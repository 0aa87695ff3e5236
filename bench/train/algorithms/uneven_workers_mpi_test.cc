// Tests sampled, absent and asynchronous workers and delayed means: bytes, simulated times,
// counts and references at uneven speeds.
// ranks: 1 2 3
#include <gtest/gtest.h>

#include <fstream>

#include "bench/train/testing/formula_problem.h"
#include "bench/train/testing/formulas.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::uneven_workers_mpi_test {

using formulas::Matrix, formulas::Problem, formulas::Vector;

constexpr int64_t kModelBytes = 32 * 8;
constexpr const char* kUnevenSpeeds = "/sample-time=uniform:0.001:0.02/latency=uniform:0:0.004/bandwidth=1e5";

std::string on_quadratics(const std::string& algorithm, int workers, const std::string& options = "",
                          std::string topology = "") {
  if (topology.empty()) topology = find_algorithm(algorithm).entry.default_topology;
  return fmt::format("train:quadratics/quadratics/none/{}/n{}/iid/{}/seed1/lr=0.01{}", topology, workers, algorithm,
                     options);
}

/// A run of some steps, whose records and bytes every rank can read.
struct SteppedRun {
  SteppedRun(const std::string& text, int steps)
      : problem(text, 3), trainer(problem.make_trainer(*exchange::test_communicator())) {
    for (int step = 0; step < steps; ++step) trainer.step(0);
  }
  Vector recorded(const std::string& name) {
    const auto& all = ctx.recorded();
    return ctx.collect(std::ranges::find(all, name, &Context<double>::Recorded::name)->value);
  }
  std::vector<int64_t> payload() {
    return ctx.collect([&](int i) { return ctx.meter().ledger.sent_by(i).payload; });
  }
  double seconds() { return std::ranges::max(recorded("virtual_seconds")); }

  Problem problem;
  Trainer<double> trainer;
  Context<double>& ctx = trainer.context();
};

/// A file for --absence, of which each rank has its own copy.
struct AbsenceFile {
  explicit AbsenceFile(const std::string& text) {
    std::filesystem::create_directory(folder);
    std::ofstream(folder / "absence.csv") << text;
  }
  ~AbsenceFile() { std::filesystem::remove_all(folder); }
  Absence read(int workers) const { return {"file:" + (folder / "absence.csv").string(), workers, 1}; }
  const std::filesystem::path folder =
      std::filesystem::temp_directory_path() / fmt::format("skewbench_absence_{}", getpid());
};

double sum_of(const Vector& values) { return std::accumulate(values.begin(), values.end(), 0.0); }

TEST(Participation, OnlyMembersComputeAndSend) {
  for (const auto& [algorithm, vectors] : {std::pair{"fedavg", 2}, {"diloco", 2}, {"scaffold", 4}}) {
    SteppedRun run(on_quadratics(std::string(algorithm) + ":every=4,fraction=0.1", 30), 20);
    const Vector rounds = run.recorded("rounds"), samples = run.recorded("samples_seen");
    const std::vector<int64_t> payload = run.payload();
    EXPECT_EQ(sum_of(rounds), 5 * 3);
    EXPECT_LT(std::ranges::max(rounds), 5) << "the members never change";
    EXPECT_NEAR(sum_of(run.recorded("share_of_updates")), 1, 1e-12);
    for (std::size_t i = 0; i < rounds.size(); ++i) {
      EXPECT_EQ(samples[i], 4 * rounds[i]);
      EXPECT_EQ(payload[i], vectors * kModelBytes * static_cast<int64_t>(rounds[i]));
    }
    EXPECT_EQ(run.ctx.samples().epoch_after(20), 2);
  }
}

TEST(Participation, ARoundTakesItsSlowestMemberAndTheWayThroughTheHub) {
  const std::string speeds = "/sample-time=1,2,4,8,16,32/latency=0.25/bandwidth=256/mean-route=hub:5";
  SteppedRun run(on_quadratics("fedavg:every=3,fraction=0.5", 6, speeds), 3);
  const Vector took_part = run.recorded("rounds");
  double slowest = 0;
  for (std::size_t i = 0; i < 6; ++i) slowest = std::max(slowest, took_part[i] * std::pow(2, i));
  // A model takes the hub's links one second.
  EXPECT_DOUBLE_EQ(run.seconds(), 3 * slowest + 2 * (0.25 + 3 - took_part[5]));
}

TEST(Participation, EpochsCountTheSamplesThatUnequalShardsDraw) {
  const Settings settings = parse_case(
      "train:synthetic:6x6x1,3,300,40/logistic/none/complete/n9/dirichlet:0.5/fedavg:epochs=2,fraction=0.4/seed2/"
      "batch=7/epochs=6"
      "/absence=random:40:4");
  const CaseData data = load_case(settings);
  const exchange::Communicator alone(MPI_COMM_SELF);
  Trainer<float> trainer(settings, data.dataset, data.partition, alone);
  Context<float>& ctx = trainer.context();
  for (int64_t step = 0; step < trainer.planned_steps(); ++step) {
    trainer.step(0);
    ASSERT_EQ(ctx.samples().after(step + 1), ctx.feed().samples_drawn());
  }
  EXPECT_NEAR(ctx.feed().samples_drawn(), 6 * 300, 40);
  const std::vector<int64_t> evaluations = trainer.evaluation_steps();
  ASSERT_EQ(evaluations.size(), 6);
  for (std::size_t k = 0; k < 6; ++k) EXPECT_NEAR(ctx.samples().epoch_after(evaluations[k]), k + 1, 40. / 300);
}

TEST(Participation, ScaffoldStillReachesTheOptimum) {
  Problem problem(on_quadratics("scaffold:every=10,fraction=0.4", 5, "/momentum=0/weight-decay=0"), 3);
  const Vector optimum = quadratics_optimum(problem.data);
  for (const Vector& x : problem.run(8000, false, nullptr, "x", exchange::Communicator(MPI_COMM_SELF)))
    for (std::size_t k = 0; k < x.size(); ++k) EXPECT_NEAR(x[k], optimum[k], 1e-7);
}

TEST(Absence, RandomIntervalsHaveTheirMeansInAnyOrderOfAsking) {
  const Absence forward("random:30:10", 200, 1), backward("random:30:10", 200, 1);
  double absent = 0, departures = 0, at_start = 0;
  for (int i = 0; i < 200; ++i) {
    backward.is_absent(i, 2000);
    at_start += forward.is_absent(i, 0);
    for (int step = 1; step <= 1000; ++step) {
      ASSERT_EQ(forward.is_absent(i, step), backward.is_absent(i, step));
      absent += forward.is_absent(i, step);
      departures += forward.is_absent(i, step) && !forward.is_absent(i, step - 1);
    }
  }
  EXPECT_NEAR(absent / 200'000, 0.25, 0.015);
  EXPECT_NEAR(absent / departures, 10, 0.5);
  EXPECT_NEAR(at_start / 200, 0.25, 0.1);
}

TEST(Absence, AFileGivesTheStepsOrNamesItsWrongLine) {
  const Absence absence = AbsenceFile("worker,from,until\n1,8.0,0.9E1\n1,2,4  # sorted here\n\n2,5\n").read(3);
  std::string steps;
  for (int i = 0; i < 3; ++i)
    for (int step = 0; step < 10; ++step) steps += absence.is_absent(i, step) ? '-' : 'x';
  EXPECT_EQ(steps, std::string("xxxxxxxxxx") + "xx--xxxx-x" + "xxxxx-----");
  EXPECT_FALSE(absence.misses_any(1, 4, 8));
  for (const auto& [text, reason] : {std::pair{"", "is empty"},
                                     {"0,1,2\n", "line 1: the first row"},
                                     {"worker,from,until\n3,1,2\n", "line 2: the worker must be from 0 to 2, not 3"},
                                     {"worker,from,until\n0,2,#N/A\n", "line 2: in column 'until'"},
                                     {"worker;from;until\n0;0;1.000\n", "must be an integer, not '1.000'"},
                                     {"worker,from,until\n0,4,4\n", "`from` is 4 and `until` is 4"},
                                     {"worker,from,until\n0,4,8\n0,1,5\n", "line 3: it overlaps"}})
    EXPECT_NE(refusal([&text = text] { AbsenceFile(text).read(3); }).find(reason), std::string::npos) << text;
}

TEST(Absence, GossipSendsNothingToOrFromAnAbsentWorkerWhichReturnsInThePresent) {
  Problem problem(on_quadratics("d_psgd", 5, "/sample-time=1/latency=0/bandwidth=1e15"), 3);
  problem.settings.hyper.absence = AbsenceFile("worker,from,until\n2,0,6\n").read(5);
  Trainer<double> trainer = problem.make_trainer(*exchange::test_communicator());
  Context<double>& ctx = trainer.context();
  for (int step = 0; step < 7; ++step) trainer.step(0);
  EXPECT_EQ(ctx.collect([&](int i) { return ctx.meter().ledger.sent_by(i).payload / kModelBytes; }),
            (std::vector<int64_t>{14, 8, 2, 8, 14}));
  EXPECT_EQ(ctx.samples().after(7), 4 * 7 + 1);
  trainer.begin_step(0);
  for (const double seconds : ctx.collect([&](int i) { return ctx.clock().now(i); })) EXPECT_NEAR(seconds, 7, 1e-9);
}

TEST(Absence, AWorkerWithoutNeighboursReturnsInThePresentToo) {
  Problem problem(on_quadratics("no_communication", 3, "/sample-time=1"), 3);
  problem.settings.hyper.absence = AbsenceFile("worker,from,until\n2,0,6\n").read(3);
  Trainer<double> trainer = problem.make_trainer(*exchange::test_communicator());
  Context<double>& ctx = trainer.context();
  for (int step = 0; step < 7; ++step) trainer.step(0);
  for (const double seconds : ctx.collect([&](int i) { return ctx.clock().now(i); })) EXPECT_NEAR(seconds, 7, 1e-9);
}

TEST(Absence, AnOutageTakesTimeButNoPartOfTheSchedule) {
  for (const char* algorithm : {"d_psgd", "fedavg:every=2"}) {
    Problem problem(
        on_quadratics(algorithm, 3,
                      "/epochs=8/lr-schedule=ramp:2,cosine/sample-time=1/latency=0/bandwidth=1e15/absence=random:1:1"),
        3);
    problem.settings.hyper.absence = AbsenceFile("worker,from,until\n0,4,24\n1,4,24\n2,4,24\n").read(3);
    Trainer<double> trainer = problem.make_trainer(*exchange::test_communicator());
    Context<double>& ctx = trainer.context();
    ASSERT_EQ(trainer.planned_steps(), 28);
    for (int step = 0; step < 28; ++step) {
      trainer.step(ctx.samples().epoch_after(step));
      const int update = step < 4 ? step : step - 20;
      if (step >= 4 && step < 24) continue;
      EXPECT_NEAR(ctx.lr(), problem.settings.learning_rate.at(update, update, 1.0, 8), 1e-15) << "step " << step;
    }
    EXPECT_NEAR(ctx.clock().now(ctx.first()), 28, 1e-9);
    EXPECT_EQ(trainer.algorithm().closing_warning().starts_with("in 10 of 14 rounds"), algorithm[0] == 'f');
  }
}

TEST(Absence, ARunThatCannotEndIsRejected) {
  Problem problem(on_quadratics("d_psgd", 3, "/epochs=10"), 3);
  problem.settings.hyper.absence = AbsenceFile("worker,from,until\n0,2\n1,3\n2,4\n").read(3);
  const exchange::Communicator alone(MPI_COMM_SELF);
  EXPECT_NE(refusal([&] { problem.make_trainer(alone).planned_steps(); }).find("stays at epoch 3 of 10"),
            std::string::npos);
}

TEST(Absence, WhatHasNoRuleIsRejected) {
  for (const auto& [text, reason] :
       {std::pair{on_quadratics("relaysgd", 4, "/absence=random:5:2"), "has no rule for absent workers"},
        {on_quadratics("d_psgd", 8, "/absence=random:5:2", "exponential_one_peer"), "only on undirected graphs"},
        {on_quadratics("d_psgd", 4, "/absence=random:5:0"), "both means"},
        {on_quadratics("skewscout:over=fedavg,fraction=0.5", 4), "omit fraction"},
        {on_quadratics("fedavg:fraction=0.5", 4, "/mean-route=ring"), "uses a hub"},
        {on_quadratics("fedavg:fraction=0.5", 4, "/all-reduce=library"), "needs all workers"},
        {on_quadratics("ad_psgd", 8, "", "exponential"), "both directions"}})
    EXPECT_NE(refusal([&text = text] { parse_case(text); }).find(reason), std::string::npos) << text;
}

TEST(Asynchrony, WavesEqualTheEventsOneByOneAtUnevenSpeeds) {
  for (const auto& [algorithm, topology] : {std::pair{"ad_psgd", "ring"},
                                            {"ad_psgd:rate=step_time", "binary_tree"},
                                            {"ad_psgd", "complete"},
                                            {"fedbuff:every=1,buffer=1", "star"},
                                            {"fedbuff:every=3,buffer=4,discount=1", "star"},
                                            {"fedbuff:every=1,buffer=9,busy=4,server_rate=0.7", "star"}})
    for (const char* options : {"/lr-schedule=warmup:2", "/optimizer=adamw"}) {
      const std::string text = on_quadratics(algorithm, 7, std::string(kUnevenSpeeds) + options, topology);
      SCOPED_TRACE(text);
      Problem problem(text, 3);
      const Matrix got = problem.run(30),
                   want = problem.formula(formulas::table().at(find_algorithm(algorithm).entry.name), 30);
      SteppedRun run(text, 30);
      const Vector staleness = run.recorded("staleness"), samples = run.recorded("samples_seen");
      EXPECT_EQ(run.seconds(), problem.world.now);
      EXPECT_EQ(sum_of(samples), run.ctx.samples().after(30));
      for (std::size_t i = 0; i < 7; ++i) {
        EXPECT_TRUE(got[i].empty() || compare(std::span(got[i]), std::span(want[i]), 1e-11, 0).ok) << "worker " << i;
        EXPECT_EQ(samples[i], problem.world.number("batches", i));
        EXPECT_EQ(staleness[i], problem.world.number("staleness", i) / problem.world.number("updates", i));
      }
    }
}

TEST(Asynchrony, AWorkerCountsByItsSpeedAndWavesShareRounds) {
  SteppedRun run(on_quadratics("ad_psgd", 6, "/sample-time=1,10,1,10,1,10/latency=0/bandwidth=1e15"), 110);
  const Vector share = run.recorded("share_of_updates");
  for (std::size_t i = 0; i < 6; ++i) EXPECT_NEAR(share[i], i % 2 == 0 ? 10. / 33 : 1. / 33, 1e-12);
  EXPECT_NEAR(run.seconds(), 200, 1e-6);
  const std::vector<int64_t> payload = run.payload();
  EXPECT_EQ(std::accumulate(payload.begin(), payload.end(), int64_t{0}), 2 * 660 * kModelBytes);
  EXPECT_LT(run.ctx.exchange().rounds(), 500) << "of 660 events";
}

TEST(Asynchrony, ALearningRateByStepTimeRemovesTheBiasOfUnevenSpeeds) {
  const auto error = [](const std::string& algorithm) {
    Problem problem(
        on_quadratics(algorithm, 4, "/momentum=0/weight-decay=0/lr-schedule=inverse:100/sample-time=1,10,1,10",
                      "complete"),
        3);
    const Matrix x = problem.run(6000, false, nullptr, "x", exchange::Communicator(MPI_COMM_SELF));
    const Vector optimum = quadratics_optimum(problem.data), mean = (problem.world.mean() * x)[0];
    double square = 0;
    for (std::size_t k = 0; k < mean.size(); ++k) square += std::pow(mean[k] - optimum[k], 2);
    return std::sqrt(square);
  };
  EXPECT_LT(5 * error("ad_psgd:rate=step_time"), error("ad_psgd"));
}

TEST(Asynchrony, FedBuffsMessagesQueueAtTheServer) {
  // Workers 1 and 2 send at 1 s, and their models arrive at 2 and 3 s.
  // The answers take until 3 and 4 s, the next batches until 4 and 5 s.
  SteppedRun run(on_quadratics("fedbuff:every=1,buffer=2", 3, "/sample-time=1000,1,1/latency=0/bandwidth=256"), 1);
  EXPECT_EQ(run.seconds(), 4);
  EXPECT_EQ(run.payload(), (std::vector<int64_t>{2 * kModelBytes, kModelBytes, kModelBytes}));
}

TEST(Asynchrony, AMessageFromAfarKeepsNoLinkWaiting) {
  SteppedRun run(
      on_quadratics("fedbuff:every=1,buffer=1", 3, "/sample-time=1000,0.01,0.01/latency=0.001,0.001,1/bandwidth=1e15"),
      100);
  EXPECT_EQ(run.recorded("samples_seen"), (Vector{0, 296, 4}));  // a round takes 0.012 and 1.011 s
}

TEST(Asynchrony, AStepHasABatchForEachBusyWorker) {
  SteppedRun run(on_quadratics("fedbuff:busy=3", 40), 5);
  EXPECT_EQ(sum_of(run.recorded("samples_seen")), 15);
}

TEST(Asynchrony, BatchesWithoutTimeAreRejected) {
  const exchange::Communicator alone(MPI_COMM_SELF);
  Problem problem(on_quadratics("ad_psgd", 3, "/sample-time=1,0,1"));
  EXPECT_NE(refusal([&] { problem.make_trainer(alone); }).find("gives worker 1 0 s"), std::string::npos);
}

TEST(StreamingDiLoCo, OneFragmentWithoutDelayIsBitIdenticalToDiLoCo) {
  const auto run = [](const std::string& algorithm) {
    return train(parse_case("train:synthetic:12x12x1,3,60,20/lenet5/batch/complete/n5/label:60/" + algorithm +
                            "/seed2/batch=3/eval-samples=20/optimizer=adamw/lr=0.01/running-stats=mixed"),
                 *exchange::test_communicator(), {.steps = 7});
  };
  const Outcome got = run("streaming_diloco:every=3,fragments=1,delay=0"), want = run("diloco:every=3");
  expect_same_outcome(got, want);
  EXPECT_EQ(got.recorded.at("virtual_seconds"), want.recorded.at("virtual_seconds"));
}

TEST(StreamingDiLoCo, AFragmentTravelsWhileTheWorkersCompute) {
  const auto seconds = [](int delay) {  // a step takes 1 s, and the way through the hub 2.5 s
    const std::string algorithm = fmt::format("streaming_diloco:every=8,fragments=2,delay={}", delay);
    return SteppedRun(on_quadratics(algorithm, 4, "/sample-time=1/latency=1.25/bandwidth=1e15/mean-route=hub"), 16)
        .seconds();
  };
  EXPECT_NEAR(seconds(0), 16 + 4 * 2.5, 1e-9);
  EXPECT_NEAR(seconds(2), 16 + 4 * 0.5, 1e-9);
  EXPECT_NEAR(seconds(3), 16, 1e-9);
}

}  // namespace skewbench::train::uneven_workers_mpi_test
