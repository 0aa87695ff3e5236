// Tests every registered algorithm and parameter value against its reference formula (formulas.h).
// Each case runs 20 steps on quadratics in double, with a tolerance of 1e-12 of the largest element.
// The cases are derived from the registrations.
// ranks: 1 2 3
#include <gtest/gtest.h>

#include <cmath>

#include "bench/train/testing/formula_cases.h"
#include "bench/train/testing/formulas.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::algorithms_mpi_test {

using namespace formula_cases;

class EveryAlgorithm : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Algorithms, EveryAlgorithm, testing::ValuesIn(algorithm_names()),
                         [](const auto& name) { return name.param; });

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

}  // namespace skewbench::train::algorithms_mpi_test
