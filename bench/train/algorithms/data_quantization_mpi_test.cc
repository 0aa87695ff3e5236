// Tests data_quantization against a softmax regression reference in double, against central_sgd,
// and against hand-counted bytes.
// ranks: 1 2 3
#include <gtest/gtest.h>

#include <cmath>

#include "base/random.h"
#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::data_quantization_mpi_test {

using Vector = std::vector<double>;

constexpr int kWorkers = 5, kValues = 36, kClasses = 3, kBatch = 12, kSteps = 6;  // a batch is a whole shard
constexpr double kRate = 0.1, kMomentum = 0.5, kDecay = 0.01;

Settings settings_of(const std::string& algorithm, const std::string& model = "logistic/none",
                     const std::string& codec = "none",
                     const std::string& optimizer = "/lr=0.1/momentum=0.5/weight-decay=0.01") {
  return parse_case("train:synthetic:6x6x1,3,60,20/" + model + "/star/n5/label:60/" + algorithm +
                    "/seed2/batch=12/codec=" + codec + optimizer);
}

Outcome outcome_of(const Settings& settings) {
  return train(settings, *exchange::test_communicator(), {.steps = kSteps, .evaluate = false});
}

/// Softmax regression. x holds the weights and then the bias of each class.
struct Regression {
  Vector x = Vector(kClasses * (kValues + 1));

  /// Returns the loss on a sample whose last value is 1, and adds its weighted gradient to g.
  double learn(const Vector& sample, int label, double weight, Vector& g) const {
    Vector score(kClasses);
    double sum = 0;
    for (int c = 0; c < kClasses; ++c) {
      for (int e = 0; e <= kValues; ++e) score[c] += x[c * (kValues + 1) + e] * sample[e];
      sum += std::exp(score[c]);
    }
    for (int c = 0; c < kClasses; ++c)
      for (int e = 0; e <= kValues; ++e)
        g[c * (kValues + 1) + e] += weight * (std::exp(score[c]) / sum - (c == label)) * sample[e];
    return std::log(sum) - score[label];
  }
};

/// The common model after some steps.
Vector formula(const Settings& settings, int bits, double select) {
  const CaseData data = load_case(settings);
  StateTable state(0, kWorkers);
  DataFeed feed(data.dataset, data.partition, state, settings.hyper.seed, {});
  const auto seen = [&](const std::byte* values, int in_bits) {  // the model's input
    Vector sample;
    const double step = 255 / (std::exp2(in_bits) - 1);
    for (int e = 0; e < kValues; ++e)
      sample.push_back(
          (std::round(std::round(std::to_integer<int>(values[e]) / step) * step) - data.dataset.channel_mean[0]) /
          data.dataset.channel_std[0]);
    sample.push_back(1);
    return sample;
  };
  Regression model;
  Vector m(model.x.size());
  for (uint32_t t = 0; t < kSteps; ++t) {
    Vector g(m.size()), unused(m.size());
    for (uint32_t i = 0; i < kWorkers; ++i) {
      const Batch& batch = feed.draw(static_cast<int>(i), kBatch);
      Vector loss;
      double mean = 0;
      for (int k = 0; k < kBatch; ++k) {
        loss.push_back(model.learn(seen(batch.samples + k * kValues, 8), batch.labels[k], 0, unused));
        mean += loss.back() / kBatch;
      }
      Random random(settings.hyper.seed, i, t, Purpose::importance);
      for (int k = 0; k < kBatch; ++k) {
        const double p = select < 1 ? std::min(1.0, select * (0.5 + 0.5 * loss[k] / mean)) : 1;
        if (random.uniform() < p)
          model.learn(seen(batch.samples + k * kValues, bits), batch.labels[k], 1 / (p * kBatch * kWorkers), g);
      }
    }
    for (std::size_t e = 0; e < g.size(); ++e) {
      g[e] += kDecay * model.x[e];
      m[e] = kMomentum * m[e] + g[e];
      model.x[e] -= kRate * (g[e] + kMomentum * m[e]);
    }
  }
  return model.x;
}

TEST(DataQuantization, MatchesItsFormula) {
  for (const auto& [algorithm, codec, bits, select] :
       {std::tuple{"data_quantization:bits=1", "none", 1, 1.0},
        {"data_quantization:bits=2", "none", 2, 1.0},
        {"data_quantization:bits=3", "none", 3, 1.0},
        {"data_quantization:bits=7", "none", 7, 1.0},
        {"data_quantization:bits=2,select=0.5", "none", 2, 0.5},
        {"data_quantization:bits=2,cache=on", "none", 2, 1.0},
        {"data_quantization:bits=2,select=0.5,cache=on", "none", 2, 0.5},
        {"data_quantization:bits=1", "top_k:share=1", 8, 1.0},  // exact correction
        {"data_quantization:bits=1,select=0.3", "top_k:share=1", 8, 1.0}}) {
    SCOPED_TRACE(std::string(algorithm) + " " + codec);
    const Settings settings = settings_of(algorithm, "logistic/none", codec);
    const Vector want = formula(settings, bits, select);
    for (const std::vector<float>& x : outcome_of(settings).x)
      for (int c = 0; c < kClasses; ++c)
        for (int e = 0; e <= kValues; ++e) {
          const int at = e < kValues ? c * kValues + e : 112 + c;  // tensors begin at multiples of 16
          EXPECT_NEAR(x[static_cast<std::size_t>(at)], want[c * (kValues + 1) + e], 1e-5)
              << "class " << c << ", value " << e;
        }
  }
}

// The server computes exactly the gradients that the workers would have sent.
TEST(DataQuantization, EightBitsLoseNothing) {
  for (const char* model : {"logistic/none", "mlp/none"}) {
    const Outcome samples = outcome_of(settings_of("data_quantization:bits=8", model)),
                  gradients = outcome_of(settings_of("central_sgd", model));
    expect_same_models(samples, gradients);
  }
}

TEST(DataQuantization, WorkersSendSamplesAndTheServerNothing) {
  for (const int bits : {1, 5, 8}) {
    const Outcome outcome = outcome_of(settings_of("data_quantization:bits=" + std::to_string(bits)));
    const int64_t up = (12 * (36 * bits + 2) + 7) / 8;  // 3 classes in 2 bits
    EXPECT_EQ(outcome.payload, (std::vector<int64_t>{0, kSteps * up, kSteps * up, kSteps * up, kSteps * up}));
  }
}

TEST(DataQuantization, SelectionAndCorrectionNeedTheBroadcast) {
  const int64_t down = 4 * 4 * 128;  // floats to 4 workers: 108 weights and 3 biases, padded to 16
  EXPECT_EQ(outcome_of(settings_of("data_quantization:select=0.5")).payload[0], kSteps * down);
  EXPECT_EQ(outcome_of(settings_of("data_quantization", "logistic/none", "sign")).payload[0], kSteps * down);
}

TEST(DataQuantization, TheServerAugmentsCachedSamplesToo) {
  const auto run = [](const std::string& parameters, const std::string& augment, const std::string& codec = "none") {
    return outcome_of(settings_of("data_quantization:" + parameters, "logistic/none", codec, "/augment=" + augment));
  };
  const Outcome cached = run("bits=8,cache=on", "mirror+crop:1"), plain = run("bits=8,cache=on", "none");
  expect_same_models(cached, run("bits=8", "mirror+crop:1"));
  EXPECT_NE(cached.x, plain.x);
  EXPECT_EQ(cached.payload, plain.payload);
  const Outcome corrected = run("bits=1", "mirror+crop:1", "top_k:share=1");
  for (std::size_t e = 0; e < cached.x[0].size(); ++e) EXPECT_NEAR(corrected.x[0][e], cached.x[0][e], 1e-5);
}

TEST(DataQuantization, ACachedSampleIsSentOnce) {
  // Each batch is the worker's whole shard.
  const Outcome outcome = outcome_of(settings_of("data_quantization:bits=8,cache=on"));
  // 60 indices take the minimum of 7 bits.
  const int64_t first = (12 * (1 + 2 + 36 * 8) + 7) / 8, later = 12 * (1 + 7) / 8;
  for (int i = 1; i < kWorkers; ++i)
    EXPECT_EQ(outcome.payload[static_cast<std::size_t>(i)], first + (kSteps - 1) * later);
}

/// The mean of many sampled steps from one point equals the step with all samples, within the sampling error.
TEST(DataQuantization, ImportanceSamplingIsUnbiased) {
  const auto steps_of = [](const std::string& algorithm, int count) {
    const Settings settings = settings_of(algorithm, "logistic/none", "none", "/lr=1/momentum=0/weight-decay=0");
    const CaseData data = load_case(settings);
    const exchange::Communicator alone(MPI_COMM_SELF);
    Trainer<float> trainer(settings, data.dataset, data.partition, alone);
    std::vector<Vector> steps;
    for (int t = 0; t < count; ++t) {
      const auto point = [](int64_t e) { return e < 108 ? static_cast<float>(e % 7 - 3) / 20 : 0; };
      trainer.context().for_each_worker([&](int i) {
        for (int64_t e = 0; e < 128; ++e) trainer.context().x(i)[e] = point(e);
      });
      trainer.step(0);
      for (Vector& step = steps.emplace_back(); std::ssize(step) < 108;)
        step.push_back(trainer.context().x(0)[step.size()] - point(std::ssize(step)));
    }
    return steps;
  };
  constexpr int kCount = 2000;
  const Vector want = steps_of("data_quantization:bits=8", 1)[0];
  const std::vector<Vector> got = steps_of("data_quantization:bits=8,select=0.3", kCount);
  double distance = 0, variance = 0;
  for (std::size_t e = 0; e < want.size(); ++e) {
    double mean = 0;
    for (const Vector& step : got) {
      mean += step[e] / kCount;
      variance += std::pow(step[e] - want[e], 2) / kCount;
    }
    distance += std::pow(mean - want[e], 2);
  }
  EXPECT_GT(variance, 0);
  EXPECT_LT(distance, 4 * variance / kCount);
}

TEST(DataQuantization, RejectsInvalidCombinations) {
  EXPECT_THROW(settings_of("data_quantization:bits=17"), Error);
  EXPECT_THROW(parse_case("train:quadratics/quadratics/none/star/n5/iid/data_quantization/seed1"), Error);
  EXPECT_THROW(parse_case("train:fashion_mnist/lenet/group/ring/n5/iid/data_quantization/seed1"), Error);
  const Settings settings =
      parse_case("train:synthetic:12x12x1,3,60,20/lenet/batch/star/n5/iid/data_quantization:select=0.5/seed1/batch=3");
  EXPECT_THROW(train(settings, *exchange::test_communicator()), Error);
}

}  // namespace skewbench::train::data_quantization_mpi_test
