// Softmax and cross-entropy of class logits, with a weight per sample.
//
//   loss_i = log(sum_c exp(z_ic)) - z_i,label     (the row's maximum is subtracted first)
//   total  = sum_i w_i * loss_i / normaliser,     d total / d z_ic = w_i / normaliser * (softmax_ic - [c == label_i])
#pragma once

#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench::softmax_cross_entropy {

/// Throws if a label is outside [0, classes), n < 0 or classes < 1. The reference and the host call it.
void check(int64_t n, int64_t classes, const int32_t* labels);

/// Sums over samples. Classes are ranked by logit, and ties go to the lower class.
/// A sample with a NaN logit counts as misclassified.
struct Evaluation {
  double loss_sum = 0;       ///< NaN if any logit is NaN
  int64_t correct = 0;       ///< top-1 hits
  int64_t correct_top5 = 0;  ///< top-5 hits

  Evaluation& operator+=(const Evaluation& other) {
    loss_sum += other.loss_sum;
    correct += other.correct;
    correct_top5 += other.correct_top5;
    return *this;
  }
};
inline constexpr int kTop = 5;

/// A NaN logit makes its row NaN. CUDA kernels cannot throw, so call check() before uploading labels.
/// A kernel never indexes with an invalid label: that sample gets a NaN loss and gradient and counts as misclassified.
template <class T>
struct BasicLossAndGradient {
  int64_t n, classes;
  const T* logits;        ///< [n, classes]
  const int32_t* labels;  ///< [n]
  const T* weights;       ///< [n], or null for all 1
  double normaliser;      ///< > 0
  T* losses;              ///< [n], unweighted
  T* dlogits;             ///< [n, classes]; may alias logits
  double* total;          ///< one number: sum of weight * loss / normaliser, in double and in a fixed order
  int64_t bytes_read() const { return 4 * n * (classes + (weights ? 2 : 1)); }
  int64_t bytes_written() const { return 4 * n * (classes + 1) + 8; }
};
SKEWBENCH_OPERATION(LossAndGradient, loss_and_gradient_versions);

/// Loss and accuracy, without a gradient.
template <class T>
struct BasicEvaluate {
  int64_t n, classes;
  const T* logits;
  const int32_t* labels;
  Evaluation* result;  ///< overwritten; summed in double, in a fixed order
  int64_t bytes_read() const { return 4 * n * (classes + 1); }
  int64_t bytes_written() const { return sizeof(Evaluation); }
};
SKEWBENCH_OPERATION(Evaluate, evaluate_versions);

inline constexpr int64_t kMaxClassesInRegisters = 1024;  ///< v3 keeps a row in the registers of one warp

}  // namespace skewbench::softmax_cross_entropy
