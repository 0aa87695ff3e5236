// Compares every CUDA version with the reference: rows shorter and longer than a warp, exact cases, ties, NaN,
// infinities, invalid labels, and in-place gradients.
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

#include <bit>

#include "kernels/testing/device_arrays.h"

namespace skewbench::softmax_cross_entropy::softmax_cross_entropy_cuda_test {

using namespace test_arrays;
using Floats = AlignedVector<float>;
using Labels = std::vector<int32_t>;

constexpr double kNormaliser = 24;

struct Shape {
  int64_t n, classes;
};

// Class counts near the warp size, near each register boundary of v3, and larger.
// Sample counts near the block sizes, and large enough for several rounds of the summing block.
std::vector<Shape> shapes() {
  std::vector<Shape> result = {{1, 1},   {3, 2},  {4, 10}, {5, 33},  {127, 3}, {128, 4},  {129, 1},   {701, 6},
                               {701, 5}, {3, 31}, {2, 32}, {1, 100}, {2, 999}, {1, 1000}, {32, 1024}, {1, 1028}};
  for (int64_t registers = 0; registers < 8; ++registers) {
    result.push_back({1, 128 * registers + 20});
    result.push_back({1, 128 * registers + 128});
  }
  for (int64_t i = 0; i < random_case_count(4, 200); ++i) {
    Draw draw(i);
    result.push_back({draw.from(1, 20), draw.from(1, 150)});
  }
  return result;
}

struct Inputs {
  int64_t n, classes;
  Floats logits, weights;
  Labels labels;
};

// Labels include the last class and spread over the rest.
// With 32 samples of 1,024 classes they hit every register position.
Labels labels_of(Shape shape) {
  Labels labels;
  for (int64_t i = 0; i < shape.n; ++i)
    labels.push_back(static_cast<int32_t>(shape.classes - 1 - (128 * i + i / 8) % shape.classes));
  return labels;
}

Inputs draw(Shape shape, float spread) {
  Inputs in{shape.n, shape.classes, normals<float>(shape.n * shape.classes, 1), normals<float>(shape.n, 2),
            Labels(static_cast<std::size_t>(shape.n))};
  for (float& value : in.logits) value *= spread;
  in.labels = labels_of(shape);
  // Every second sample has a logit so large that the exponential overflows if a version misses the maximum.
  for (int64_t i = in.classes / 4 % 2; i < in.n; i += 2)
    in.logits[static_cast<std::size_t>(i * in.classes + in.labels[static_cast<std::size_t>(i)])] += 200;
  return in;
}

struct Outputs {
  Floats losses, dlogits;
  double total = 0;
};

Outputs reference(const Inputs& in, bool is_weighted) {
  Outputs out{Floats(in.labels.size()), Floats(in.logits.size())};
  run_ref(LossAndGradient{in.n, in.classes, in.logits.data(), in.labels.data(),
                          is_weighted ? in.weights.data() : nullptr, kNormaliser, out.losses.data(), out.dlogits.data(),
                          &out.total});
  return out;
}

template <class T>
AlignedVector<T> copied(const DeviceArray<T>& array) {
  const auto values = array.download();
  return {values.begin(), values.end()};
}

// Returns false if the version rejects the problem.
bool run(const device::Version<LossAndGradient>& version, const Inputs& in, bool is_weighted, bool is_in_place,
         Outputs& out) {
  DeviceArray<float> dlogits(std::ssize(in.logits)), losses(in.n), in_place(in.n * in.classes);
  device::copy_to_device(in_place.data(), in.logits.data(), 4 * in.n * in.classes, nullptr);
  const DeviceArray<float> logits(in.logits), weights(in.weights);
  const DeviceArray<int32_t> labels(in.labels);
  DeviceArray<double> total(1);
  const LossAndGradient arguments{in.n,
                                  in.classes,
                                  is_in_place ? in_place.data() : logits.data(),
                                  labels.data(),
                                  is_weighted ? weights.data() : nullptr,
                                  kNormaliser,
                                  losses.data(),
                                  is_in_place ? in_place.data() : dlogits.data(),
                                  total.data()};
  if (!version.why_not(arguments).empty()) return false;
  run_version(version, "loss", arguments);
  EXPECT_TRUE(logits.intact() && weights.intact() && labels.intact() && losses.intact() && dlogits.intact() &&
              in_place.intact() && total.intact());
  out = {copied(losses), copied(is_in_place ? in_place : dlogits), total.download()[0]};
  return true;
}

bool run(const device::Version<Evaluate>& version, const Inputs& in, Evaluation& out) {
  const DeviceArray<float> logits(in.logits);
  const DeviceArray<int32_t> labels(in.labels);
  DeviceArray<double> result(3);  // an Evaluation between guards
  const Evaluate arguments{in.n, in.classes, logits.data(), labels.data(),
                           reinterpret_cast<Evaluation*>(result.data())};
  if (!version.why_not(arguments).empty()) return false;
  run_version(version, "evaluation", arguments);
  EXPECT_TRUE(logits.intact() && labels.intact() && result.intact());
  const auto words = result.download();
  out = {words[0], std::bit_cast<int64_t>(words[1]), std::bit_cast<int64_t>(words[2])};
  return true;
}

// Error scales of a row. An exponential's error grows with its exponent, and a loss's with its terms.
// A sum of C positive terms makes C random roundings of half an ulp, so its error grows with sqrt(C).
struct Magnitudes {
  Floats losses, dlogits;
};
Magnitudes magnitudes_of(const Inputs& in, bool is_weighted, const Outputs& want) {
  Magnitudes result{Floats(want.losses.size()), Floats(want.dlogits.size())};
  const float of_sum = std::sqrt(static_cast<float>(in.classes)) / 4;
  for (std::size_t i = 0; i < want.losses.size(); ++i) {
    const std::size_t begin = i * static_cast<std::size_t>(in.classes);
    const float largest = *std::max_element(in.logits.begin() + static_cast<int64_t>(begin),
                                            in.logits.begin() + static_cast<int64_t>(begin) + in.classes);
    const float weight = std::fabs(is_weighted ? in.weights[i] : 1.0f) / static_cast<float>(kNormaliser);
    result.losses[i] =
        1 + of_sum + 2 * (largest - in.logits[begin + static_cast<std::size_t>(in.labels[i])]) + want.losses[i];
    for (std::size_t c = 0; c < static_cast<std::size_t>(in.classes); ++c) {
      const bool is_label = static_cast<int32_t>(c) == in.labels[i];
      const float softmax =
          std::fabs(want.dlogits[begin + c] +
                    (is_label ? (is_weighted ? in.weights[i] : 1.0f) / static_cast<float>(kNormaliser) : 0));
      result.dlogits[begin + c] = softmax * (2 + of_sum + largest - in.logits[begin + c]) + (is_label ? weight : 0) +
                                  std::numeric_limits<float>::min();
    }
  }
  return result;
}

VERSION_SUITE(LossAndGradientCuda, loss_and_gradient_versions());
VERSION_SUITE(EvaluateCuda, evaluate_versions());

TEST_P(LossAndGradientCuda, EqualsTheReference) {
  int taken = 0;
  for (const Shape shape : shapes()) {
    SCOPED_TRACE(fmt::format("{} samples of {} classes", shape.n, shape.classes));
    const bool is_weighted = (shape.n + shape.classes) % 2 == 1;
    const Inputs in = draw(shape, taken % 3 == 0 ? 20.0f : 1.0f);
    Outputs got, again;
    if (!run(GetParam(), in, is_weighted, false, got)) continue;
    ++taken;
    ASSERT_TRUE(run(GetParam(), in, is_weighted, true, again));
    const Outputs want = reference(in, is_weighted);
    const Magnitudes magnitudes = magnitudes_of(in, is_weighted, want);
    EXPECT_TRUE(within(got.losses, want.losses, magnitudes.losses));
    EXPECT_TRUE(within(got.dlogits, want.dlogits, magnitudes.dlogits));
    EXPECT_TRUE(same_bits(again.losses, got.losses) && same_bits(again.dlogits, got.dlogits)) << "in place";
    double total = 0, size = 0;
    for (std::size_t i = 0; i < got.losses.size(); ++i) {
      const double term = (is_weighted ? double(in.weights[i]) : 1.0) / kNormaliser * double(got.losses[i]);
      total += term;
      size += std::fabs(term);
    }
    EXPECT_NEAR(got.total, total, 1e-13 * size);
    EXPECT_EQ(again.total, got.total);
  }
  EXPECT_GT(taken, 10);
}

TEST_P(EvaluateCuda, EqualsTheReference) {
  int taken = 0;
  for (const Shape shape : shapes()) {
    SCOPED_TRACE(fmt::format("{} samples of {} classes", shape.n, shape.classes));
    const Inputs in = draw(shape, taken % 3 == 0 ? 20.0f : 1.0f);
    Evaluation got, again;
    if (!run(GetParam(), in, got)) continue;
    ++taken;
    ASSERT_TRUE(run(GetParam(), in, again));
    Evaluation want;
    run_ref(Evaluate{in.n, in.classes, in.logits.data(), in.labels.data(), &want});
    EXPECT_EQ(got.correct, want.correct);
    EXPECT_EQ(got.correct_top5, want.correct_top5);
    EXPECT_NEAR(got.loss_sum, want.loss_sum, 1e-6 * (want.loss_sum + static_cast<double>(in.n)));
    EXPECT_EQ(got.loss_sum, again.loss_sum);
  }
  EXPECT_GT(taken, 10);
}

// With equal logits and 2^k classes, every exponential is 1, every quotient is exact, and the logarithm is k ln 2.
TEST_P(LossAndGradientCuda, IsExactForEqualLogits) {
  for (const int64_t classes : {1, 4, 32, 128, 1024}) {
    Inputs in = draw({3, classes}, 1);
    in.logits.assign(in.logits.size(), -1000.25f);
    Outputs got;
    if (!run(GetParam(), in, false, false, got)) continue;
    for (std::size_t i = 0; i < got.dlogits.size(); ++i) {
      const auto sample = i / static_cast<std::size_t>(classes), c = i % static_cast<std::size_t>(classes);
      const float weight = static_cast<float>(1 / kNormaliser), share = weight / static_cast<float>(classes);
      EXPECT_EQ(got.dlogits[i], static_cast<int32_t>(c) == in.labels[sample] ? share - weight : share)
          << classes << " classes";
      EXPECT_FLOAT_EQ(got.losses[sample], std::log(static_cast<float>(classes)));
    }
  }
}

TEST_P(EvaluateCuda, IsExactForEqualLogits) {
  for (const int64_t classes : {4, 32, 128, 1024}) {
    Evaluation got;
    ASSERT_TRUE(
        run(GetParam(), {3, classes, Floats(static_cast<std::size_t>(3 * classes), -1000.25f), {}, {0, 1, 2}}, got));
    EXPECT_EQ(got.loss_sum, 3 * double(std::log2(static_cast<float>(classes)) * 0.693147181f));
    EXPECT_EQ(got.correct, 1);
  }
}

TEST_P(LossAndGradientCuda, NanInfinityAndInvalidLabelsAreVisible) {
  for (const int64_t classes : {4, 40}) {
    Inputs in = draw({7, classes}, 1);
    const auto c = static_cast<std::size_t>(classes);
    constexpr float kInfinity = std::numeric_limits<float>::infinity();
    in.logits[1 * c + 2] = std::nanf("");
    in.logits[2 * c + 1] = kInfinity;
    in.logits[3 * c + 0] = -kInfinity;  // an impossible class with probability 0
    in.labels = {0, 0, 0, 1, -1, static_cast<int32_t>(classes), 0};
    Outputs got;
    ASSERT_TRUE(run(GetParam(), in, false, false, got));
    for (std::size_t sample = 0; sample < 7; ++sample) {
      const bool is_lost = sample == 1 || sample == 2 || sample == 4 || sample == 5;
      EXPECT_EQ(std::isnan(got.losses[sample]), is_lost) << sample;
      for (std::size_t k = 0; k < c; ++k)
        EXPECT_EQ(std::isnan(got.dlogits[sample * c + k]), is_lost) << sample << " " << k;
    }
    EXPECT_EQ(got.dlogits[3 * c], 0);
    EXPECT_TRUE(std::isnan(got.total));
  }
}

// Evaluates 32 rows of equal logits after applying change(row, label) to each.
template <class Change>
Evaluation evaluation_after(const device::Version<Evaluate>& version, int64_t classes, Change change) {
  Inputs in{32, classes, Floats(static_cast<std::size_t>(32 * classes), 1.5f), {}, labels_of({32, classes})};
  for (int64_t i = 0; i < in.n; ++i) {
    int32_t& label = in.labels[static_cast<std::size_t>(i)];
    label = std::max(label, 1);  // ensure that a lower class exists
    change(in.logits.data() + i * classes, label);
  }
  Evaluation got;
  EXPECT_TRUE(run(version, in, got));
  return got;
}

TEST_P(EvaluateCuda, TiesGoToTheLowestClassAndNanIsWrong) {
  for (const int64_t classes : {4, 68, 1024}) {
    const auto correct = [&](auto change) { return evaluation_after(GetParam(), classes, change).correct; };
    const auto loss_sum = [&](auto change) { return evaluation_after(GetParam(), classes, change).loss_sum; };
    const auto last = static_cast<int32_t>(classes) - 1;
    EXPECT_EQ(correct([](float* z, int32_t label) { z[label] = 2; }), 32);
    const auto tie_above = [&](float* z, int32_t label) {
      z[label] = 2;
      z[std::min(label + 1, last)] = 2;
    };
    EXPECT_EQ(correct(tie_above), 32) << "a tie with the class above";
    const auto tie_below = [](float* z, int32_t label) {
      z[label] = 2;
      z[label - 1] = 2;
    };
    EXPECT_EQ(correct(tie_below), 0) << "a tie with the class below";
    const auto larger_below = [](float* z, int32_t label) {
      z[label] = 1;
      z[label - 1] = 2;
    };
    EXPECT_EQ(correct(larger_below), 0);
    EXPECT_EQ(correct([](float*, int32_t& label) { label = 0; }), 32) << "all are equal";
    const auto nan_in_last = [&](float* z, int32_t& label) {
      label = 0;
      z[last] = std::nanf("");
    };
    EXPECT_EQ(correct(nan_in_last), 0);
    EXPECT_EQ(correct([](float* z, int32_t label) { z[label] = std::nanf(""); }), 0);
    const auto all_minus_infinity = [&](float* z, int32_t& label) {
      label = 0;
      std::fill_n(z, classes, -std::numeric_limits<float>::infinity());
    };
    EXPECT_EQ(correct(all_minus_infinity), 32);
    EXPECT_EQ(correct([](float*, int32_t& label) { label = -1; }), 0);
    EXPECT_EQ(correct([&](float*, int32_t& label) { label = last + 1; }), 0);
    EXPECT_TRUE(std::isnan(loss_sum([](float*, int32_t& label) { label = -1; })));
    EXPECT_TRUE(std::isnan(loss_sum([&](float*, int32_t& label) { label = last + 1; })));
    EXPECT_TRUE(std::isnan(loss_sum([](float* z, int32_t) { z[0] = std::nanf(""); })));
  }
}

TEST_P(EvaluateCuda, TopFive) {
  for (const int64_t classes : {4, 8, 68, 1024}) {
    const auto top = [&](auto change) { return evaluation_after(GetParam(), classes, change).correct_top5; };
    const auto none = classes > 5 ? 0 : 32;  // with four classes, every label is in the top five
    EXPECT_EQ(top([](float*, int32_t& label) { label = std::min(label, 3); }), 32);
    EXPECT_EQ(top([&](float*, int32_t& label) { label = static_cast<int32_t>(classes) - 1; }), none)
        << "the lowest classes win a tie";
    const auto three_ahead = [](float* z, int32_t& label) {
      label = 0;
      z[1] = 2;
      z[2] = 2;
      z[3] = 2;
    };
    EXPECT_EQ(top(three_ahead), 32);
    const auto up_to_five_ahead = [&](float* z, int32_t& label) {
      label = 0;
      std::fill_n(z + 1, std::min(classes - 1, int64_t{5}), 2.0f);
    };
    EXPECT_EQ(top(up_to_five_ahead), none);
    const auto nan_in_other = [](float* z, int32_t& label) {
      label = 0;
      z[1] = std::nanf("");
    };
    EXPECT_EQ(top(nan_in_other), 0);
    EXPECT_EQ(top([](float* z, int32_t label) { z[label] = std::nanf(""); }), 0);
    EXPECT_EQ(top([](float*, int32_t& label) { label = -1; }), 0);
  }
}

TEST(SoftmaxCrossEntropyCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  DeviceArray<float> a(64);
  DeviceArray<int32_t> labels(1);
  DeviceArray<double> total(1);
  const auto rejection_message = [&](std::size_t version, int64_t n, int64_t classes, const float* logits) {
    const LossAndGradient arguments{n, classes, logits, labels.data(), nullptr, 1, a.data(), a.data(), total.data()};
    return refusal([&] { device::launch(loss_and_gradient_versions()[version], "loss", arguments, nullptr, nullptr); });
  };
  EXPECT_EQ(rejection_message(0, 0, 3, a.data()),
            "loss v1 thread_per_sample: 0 samples of 3 classes: sizes must be positive");
  EXPECT_EQ(rejection_message(0, 1, 1 << 30 | 1, a.data()),
            "loss v1 thread_per_sample: 1073741825 classes: the limit is 268435456");
  EXPECT_EQ(rejection_message(1, int64_t{1} << 31, 4, a.data()),
            "loss v2 warp_per_sample: 2147483648 samples of 4 classes: too many for a grid");
  EXPECT_EQ(rejection_message(2, 1, 10, a.data()), "loss v3 row_in_registers: 10 classes are not a multiple of 4");
  EXPECT_EQ(rejection_message(2, 1, 1028, a.data()),
            "loss v3 row_in_registers: 1028 classes: the registers of a warp hold 1024");
  EXPECT_NE(rejection_message(2, 1, 4, a.data() + 1).find("is not a multiple of 16"), std::string::npos);
}

}  // namespace skewbench::softmax_cross_entropy::softmax_cross_entropy_cuda_test
