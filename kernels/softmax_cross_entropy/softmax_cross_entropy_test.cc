// Tests softmax cross-entropy: hand-computed values, central differences, host against reference, ties,
// NaN and invalid arguments.
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

#include <gtest/gtest.h>

#include <cmath>
#include <limits>
#include <vector>

#include "base/compare.h"
#include "base/error.h"
#include "base/random.h"
#include "kernels/device/queue.h"

namespace skewbench::softmax_cross_entropy::softmax_cross_entropy_test {

constexpr float kGuard = 12345;

template <class T>
struct Case {
  Case(int64_t n_, int64_t classes_, double spread) : n(n_), classes(classes_) {
    Random random(9, static_cast<uint32_t>(n), static_cast<uint32_t>(classes), Purpose::probe);
    for (int64_t i = 0; i < n * classes; ++i)
      logits.push_back(static_cast<T>(static_cast<float>(spread * random.normal())));
    for (int64_t i = 0; i < n; ++i) {
      labels.push_back(static_cast<int32_t>(random.below(static_cast<uint64_t>(classes))));
      weights.push_back(static_cast<T>(static_cast<float>(2 * random.uniform())));
    }
  }
  int64_t n, classes;
  std::vector<T> logits, weights;
  std::vector<int32_t> labels;
};

enum Implementation { kReference, kHost };

template <class T>
double total_loss(Implementation implementation, BasicLossAndGradient<T> a) {
  double total = -1;
  a.total = &total;
  implementation == kHost ? device::run({}, a) : run_ref(a);
  return total;
}

template <class T>
Evaluation evaluate(Implementation implementation, BasicEvaluate<T> a) {
  Evaluation result;
  a.result = &result;
  implementation == kHost ? device::run({}, a) : run_ref(a);
  return result;
}

TEST(SoftmaxCrossEntropy, HandComputed) {
  const double logits[] = {0, std::log(3.0), 5, 5};  // softmax: 1/4, 3/4 and 1/2, 1/2
  const int32_t labels[] = {0, 1};
  const double weights[] = {1, 3};
  double losses[2], gradient[4];
  const double total = total_loss<double>(kReference, {2, 2, logits, labels, weights, 2, losses, gradient, nullptr});
  EXPECT_NEAR(losses[0], std::log(4.0), 1e-15);
  EXPECT_NEAR(losses[1], std::log(2.0), 1e-15);
  EXPECT_NEAR(total, (std::log(4.0) + 3 * std::log(2.0)) / 2, 1e-15);
  const double want[] = {-0.375, 0.375, 0.75, -0.75};
  EXPECT_TRUE(compare(gradient, want, 1e-15, 0).ok);
}

TEST(SoftmaxCrossEntropy, ReferenceMatchesCentralDifferences) {
  Case<double> c(5, 7, 2);
  std::vector<double> losses(5), gradient(35), unused(35);
  total_loss<double>(kReference, {c.n, c.classes, c.logits.data(), c.labels.data(), c.weights.data(), 3.5,
                                  losses.data(), gradient.data(), nullptr});
  const double step = 1e-5;
  for (std::size_t i = 0; i < c.logits.size(); ++i) {
    auto at = [&](double shift) {
      std::vector<double> moved = c.logits;
      moved[i] += shift;
      return total_loss<double>(kReference, {c.n, c.classes, moved.data(), c.labels.data(), c.weights.data(), 3.5,
                                             losses.data(), unused.data(), nullptr});
    };
    // The error is step^2 / 6 times the third derivative (< 1), plus the loss's rounding error divided by the step.
    EXPECT_NEAR((at(step) - at(-step)) / (2 * step), gradient[i], 1e-9);
  }
}

TEST(SoftmaxCrossEntropy, HostAgainstReference) {
  for (int64_t n : {1, 2, 31, 32})
    for (int64_t classes : {1, 2, 10, 17, 100})
      for (double spread : {1.0, 30.0, 1e4}) {
        const Case<float> c(n, classes, spread);
        const Case<double> d(n, classes, spread);
        const auto size = static_cast<std::size_t>(n * classes);
        std::vector<float> losses(static_cast<std::size_t>(n) + 1, std::numeric_limits<float>::quiet_NaN());
        std::vector<float> gradient(size + 1, std::numeric_limits<float>::quiet_NaN());
        losses.back() = kGuard;
        gradient.back() = kGuard;
        std::vector<double> want_losses(static_cast<std::size_t>(n) + 1, kGuard), want_gradient(size + 1, kGuard);
        const double want =
            total_loss<double>(kReference, {n, classes, d.logits.data(), d.labels.data(), d.weights.data(), 32,
                                            want_losses.data(), want_gradient.data(), nullptr});
        const double got = total_loss<float>(kHost, {n, classes, c.logits.data(), c.labels.data(), c.weights.data(), 32,
                                                     losses.data(), gradient.data(), nullptr});
        // Errors come from rounding the difference from the maximum (2^-24 of at most 10 spreads) and from
        // summing `classes` terms.
        const double relative = (static_cast<double>(classes) + 4) * 0x1p-23, absolute = relative;
        const std::vector<double> losses_d(losses.begin(), losses.end()), gradient_d(gradient.begin(), gradient.end());
        EXPECT_TRUE(compare(losses_d, want_losses, absolute, relative).ok)
            << compare(losses_d, want_losses, absolute, relative).summary;
        const double gradient_bound = (relative + 10 * spread * 0x1p-24) * 2 / 32;
        EXPECT_TRUE(compare(gradient_d, want_gradient, gradient_bound, 0).ok)
            << compare(gradient_d, want_gradient, gradient_bound, 0).summary;
        EXPECT_NEAR(got, want, (absolute + relative * 10 * spread) * 2 * static_cast<double>(n) / 32);
        const Evaluation evaluation = evaluate<float>(kHost, {n, classes, c.logits.data(), c.labels.data(), nullptr});
        const Evaluation want_evaluation =
            evaluate<double>(kReference, {n, classes, d.logits.data(), d.labels.data(), nullptr});
        EXPECT_EQ(evaluation.correct, want_evaluation.correct);
        EXPECT_EQ(evaluation.correct_top5, want_evaluation.correct_top5);
        EXPECT_NEAR(evaluation.loss_sum, want_evaluation.loss_sum,
                    (absolute + relative * 10 * spread) * static_cast<double>(n));
      }
}

TEST(SoftmaxCrossEntropy, NoWeightsMeansOnes) {
  const Case<float> c(6, 10, 1);
  const std::vector<float> ones(6, 1);
  for (const auto version : {kReference, kHost}) {
    std::vector<float> losses(6), got(60), want(60);
    const double a = total_loss<float>(
        version, {6, 10, c.logits.data(), c.labels.data(), nullptr, 6, losses.data(), got.data(), nullptr});
    const double b = total_loss<float>(
        version, {6, 10, c.logits.data(), c.labels.data(), ones.data(), 6, losses.data(), want.data(), nullptr});
    EXPECT_EQ(a, b);
    EXPECT_TRUE(compare_bits(got, want).ok);
    std::vector<float> in_place = c.logits;
    total_loss<float>(version,
                      {6, 10, in_place.data(), c.labels.data(), nullptr, 6, losses.data(), in_place.data(), nullptr});
    EXPECT_TRUE(compare_bits(in_place, want).ok) << "in place";
  }
}

TEST(SoftmaxCrossEntropy, TiesGoToTheLowestClassAndNanIsWrong) {
  const float nan = std::numeric_limits<float>::quiet_NaN();
  const float logits[] = {2, 2, 1, /**/ 2, 2, 1, /**/ nan, 1, 5, /**/ 0, 1, nan};
  const int32_t labels[] = {0, 1, 2, 2};
  for (const auto version : {kReference, kHost}) {
    EXPECT_EQ(evaluate<float>(version, {2, 3, logits, labels, nullptr}).correct, 1);
    const Evaluation with_nan = evaluate<float>(version, {4, 3, logits, labels, nullptr});
    EXPECT_EQ(with_nan.correct, 1);
    EXPECT_TRUE(std::isnan(with_nan.loss_sum));
  }
  for (const auto version : {kReference, kHost}) {
    float losses[2], gradient[6];
    EXPECT_TRUE(
        std::isnan(total_loss<float>(version, {2, 3, logits + 6, labels + 2, nullptr, 1, losses, gradient, nullptr})));
    for (float value : gradient) EXPECT_TRUE(std::isnan(value));
  }
}

TEST(SoftmaxCrossEntropy, TopFive) {
  const float nan = std::numeric_limits<float>::quiet_NaN();
  const float logits[] = {7, 1, 6, 2, 5, 3, 4, /**/ 1, 1, 1, 1, 1, 1, 1, /**/ 9, nan, 0, 0, 0, 0, 0};
  const auto found = [&](auto version, int64_t row) {  // the labels that count as correct
    std::string labels;
    for (int32_t label = 0; label < 7; ++label)
      if (evaluate<float>(version, {1, 7, logits + 7 * row, &label, nullptr}).correct_top5 == 1)
        labels += std::to_string(label);
    return labels;
  };
  for (const auto version : {kReference, kHost}) {
    EXPECT_EQ(found(version, 0), "02456");
    EXPECT_EQ(found(version, 1), "01234") << "the lowest classes win a tie";
    EXPECT_EQ(found(version, 2), "") << "a NaN in any position counts as a miss";
    const int32_t labels[] = {1, 2};
    EXPECT_EQ(evaluate<float>(version, {2, 3, logits, labels, nullptr}).correct_top5, 2)
        << "with three classes, every label is in the top five";
    EXPECT_EQ(evaluate<float>(version, {1, 3, logits + 14, labels, nullptr}).correct_top5, 0);
  }
}

TEST(SoftmaxCrossEntropy, RejectsALabelOutsideTheClasses) {
  const float logits[] = {1, 2, 3};
  float losses[1], gradient[3];
  for (int32_t label : {-1, 3}) {
    EXPECT_THROW(total_loss<float>(kReference, {1, 3, logits, &label, nullptr, 1, losses, gradient, nullptr}), Error);
    EXPECT_THROW(total_loss<float>(kHost, {1, 3, logits, &label, nullptr, 1, losses, gradient, nullptr}), Error);
    EXPECT_THROW(evaluate<float>(kReference, {1, 3, logits, &label, nullptr}), Error);
    EXPECT_THROW(evaluate<float>(kHost, {1, 3, logits, &label, nullptr}), Error);
  }
}

}  // namespace skewbench::softmax_cross_entropy::softmax_cross_entropy_test
