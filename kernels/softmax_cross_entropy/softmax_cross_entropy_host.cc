// Float arithmetic with one exponential per logit. Not tuned, since a batch's few hundred logits take 0.1 % of
// a training step.
#include <cmath>

#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

namespace skewbench::softmax_cross_entropy {
namespace {

float maximum(int64_t classes, const float* row) {
  float largest = row[0];
  for (int64_t c = 1; c < classes; ++c) largest = row[c] > largest ? row[c] : largest;
  return largest;
}

}  // namespace

void run_host(const LossAndGradient& a) {
  check(a.n, a.classes, a.labels);
  double total = 0;
  for (int64_t i = 0; i < a.n; ++i) {
    const float* row = a.logits + i * a.classes;
    float* drow = a.dlogits + i * a.classes;
    const double weight = (a.weights ? static_cast<double>(a.weights[i]) : 1.0) / a.normaliser;
    const float largest = maximum(a.classes, row), target_logit = row[a.labels[i]];
    float sum = 0;
    for (int64_t c = 0; c < a.classes; ++c) {
      drow[c] = std::exp(row[c] - largest);
      sum += drow[c];
    }
    const float loss = std::log(sum) + (largest - target_logit);
    const float scale = static_cast<float>(weight / sum);
    for (int64_t c = 0; c < a.classes; ++c) drow[c] *= scale;
    drow[a.labels[i]] -= static_cast<float>(weight);
    a.losses[i] = loss;
    total += weight * loss;
  }
  *a.total = total;
}

void run_host(const Evaluate& a) {
  check(a.n, a.classes, a.labels);
  Evaluation evaluation;
  for (int64_t i = 0; i < a.n; ++i) {
    const float* row = a.logits + i * a.classes;
    const float largest = maximum(a.classes, row), target_logit = row[a.labels[i]];
    float sum = 0;
    int64_t ahead = 0;  // classes ranked ahead of the label; a NaN counts as five
    for (int64_t c = 0; c < a.classes; ++c) {
      sum += std::exp(row[c] - largest);
      ahead += std::isunordered(row[c], target_logit) ? kTop
               : c < a.labels[i]                      ? row[c] >= target_logit
                                                      : row[c] > target_logit;
    }
    evaluation.loss_sum += std::log(sum) + (largest - target_logit);
    evaluation.correct += ahead == 0;
    evaluation.correct_top5 += ahead < kTop;
  }
  *a.result = evaluation;
}

}  // namespace skewbench::softmax_cross_entropy
