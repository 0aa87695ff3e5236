#include <cmath>

#include "base/error.h"
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

namespace skewbench::softmax_cross_entropy {
namespace {

// log(sum_c exp(z_c)); NaN if any logit is.
template <class T>
double log_sum_exp(int64_t classes, const T* row) {
  double largest = row[0];
  for (int64_t c = 1; c < classes; ++c)
    if (row[c] > largest) largest = row[c];
  double sum = 0;
  for (int64_t c = 0; c < classes; ++c) sum += std::exp(static_cast<double>(row[c]) - largest);
  return largest + std::log(sum);
}

}  // namespace

void check(int64_t n, int64_t classes, const int32_t* labels) {
  REQUIRE(n >= 0 && classes >= 1, "cross-entropy of {} samples and {} classes: sizes must be positive", n, classes);
  for (int64_t i = 0; i < n; ++i)
    REQUIRE(labels[i] >= 0 && labels[i] < classes, "label {} of sample {} is outside the {} classes", labels[i], i,
            classes);
}

template <class T>
void run_ref(const BasicLossAndGradient<T>& a) {
  check(a.n, a.classes, a.labels);
  double total = 0;
  for (int64_t i = 0; i < a.n; ++i) {
    const T* row = a.logits + i * a.classes;
    const double weight = (a.weights ? static_cast<double>(a.weights[i]) : 1.0) / a.normaliser;
    const double log_sum = log_sum_exp(a.classes, row);
    const double loss = log_sum - row[a.labels[i]];
    for (int64_t c = 0; c < a.classes; ++c) {
      const double softmax = std::exp(static_cast<double>(row[c]) - log_sum);
      a.dlogits[i * a.classes + c] = static_cast<T>(weight * (softmax - (c == a.labels[i] ? 1 : 0)));
    }
    a.losses[i] = static_cast<T>(loss);
    total += weight * loss;
  }
  *a.total = total;
}

template <class T>
void run_ref(const BasicEvaluate<T>& a) {
  check(a.n, a.classes, a.labels);
  Evaluation evaluation;
  for (int64_t i = 0; i < a.n; ++i) {
    const T* row = a.logits + i * a.classes;
    const T target_logit = row[a.labels[i]];
    evaluation.loss_sum += log_sum_exp(a.classes, row) - target_logit;
    int64_t ahead = 0, numbers = 0;
    for (int64_t c = 0; c < a.classes; ++c) {
      ahead += row[c] > target_logit || (row[c] == target_logit && c < a.labels[i]);
      numbers += !std::isnan(row[c]);
    }
    evaluation.correct += numbers == a.classes && ahead == 0;
    evaluation.correct_top5 += numbers == a.classes && ahead < kTop;
  }
  *a.result = evaluation;
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicLossAndGradient);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicEvaluate);

}  // namespace skewbench::softmax_cross_entropy
