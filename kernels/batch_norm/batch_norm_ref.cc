// Reference batch normalisation with double accumulators. Two passes over x keep it accurate for large means.
#include "base/error.h"
#include "kernels/batch_norm/batch_norm.h"

#include <cmath>

namespace skewbench::batch_norm {

void Problem::validate(int64_t rows) const {
  REQUIRE(c > 0 && rows > 0, "batch norm: c={} and rows={} must be positive", c, rows);
  REQUIRE(std::isfinite(eps) && eps > 0, "batch norm: eps={} must be finite and positive", eps);
}

/// Adds residual[at], if there is a residual, and applies the ReLU. NaN propagates.
template <class T>
static T output(double normalised, bool relu, const T* residual, int64_t at) {
  if (!residual) return T(relu && normalised <= 0 ? 0.0 : normalised);
  const T sum = T(normalised) + residual[at];
  return relu && sum < 0 ? T(0) : sum;
}

template <class T>
void run_ref(const BasicForwardTraining<T>& a) {
  const auto [problem, rows, x, gamma, beta, residual, y, mean, variance] = a;
  problem.validate(rows);
  const int64_t c = problem.c;
  for (int64_t j = 0; j < c; ++j) {
    double sum = 0, squares = 0;
    for (int64_t i = 0; i < rows; ++i) sum += double(x[i * c + j]);
    const double centre = sum / double(rows);
    for (int64_t i = 0; i < rows; ++i) squares += (double(x[i * c + j]) - centre) * (double(x[i * c + j]) - centre);
    const double batch_variance = squares / double(rows),
                 scale = double(gamma[j]) / std::sqrt(batch_variance + problem.eps);
    for (int64_t i = 0; i < rows; ++i) {
      const double value = (double(x[i * c + j]) - centre) * scale + double(beta[j]);
      y[i * c + j] = output(value, problem.relu, residual, i * c + j);
    }
    mean[j] = T(centre);
    variance[j] = T(batch_variance);
  }
}

template <class T>
void run_ref(const BasicForwardInference<T>& a) {
  const auto [problem, rows, x, mean, variance, gamma, beta, residual, y] = a;
  problem.validate(rows);
  const int64_t c = problem.c;
  for (int64_t i = 0; i < rows; ++i)
    for (int64_t j = 0; j < c; ++j) {
      const double scale = double(gamma[j]) / std::sqrt(double(variance[j]) + problem.eps);
      const double value = (double(x[i * c + j]) - double(mean[j])) * scale + double(beta[j]);
      y[i * c + j] = output(value, problem.relu, residual, i * c + j);
    }
}

// With xhat = (x - mean) * rstd and g = dy where y > 0 (everywhere without relu):
//   dbeta = sum g,  dgamma = sum g * xhat,
//   dx = gamma * rstd * (g - dbeta/rows - xhat * dgamma/rows) with batch statistics, gamma * rstd * g with frozen ones.
template <class T>
void run_ref(const BasicBackward<T>& a) {
  a.problem.validate(a.rows);
  const int64_t c = a.problem.c;
  for (int64_t j = 0; j < c; ++j) {
    const double rstd = 1 / std::sqrt(double(a.variance[j]) + a.problem.eps);
    auto gradient = [&](int64_t i) { return a.problem.relu && !(a.y[i * c + j] > 0) ? 0.0 : double(a.dy[i * c + j]); };
    auto normalised = [&](int64_t i) { return (double(a.x[i * c + j]) - double(a.mean[j])) * rstd; };
    double sum = 0, product = 0;
    for (int64_t i = 0; i < a.rows; ++i) {
      sum += gradient(i);
      product += gradient(i) * normalised(i);
    }
    const double shift = a.frozen ? 0.0 : sum / double(a.rows), slope = a.frozen ? 0.0 : product / double(a.rows);
    for (int64_t i = 0; i < a.rows; ++i) {
      if (a.dresidual) a.dresidual[i * c + j] = T(gradient(i));
      a.dx[i * c + j] = T(double(a.gamma[j]) * rstd * (gradient(i) - shift - normalised(i) * slope));
    }
    a.dgamma[j] = T(product);
    a.dbeta[j] = T(sum);
    if (!a.mean_out) continue;
    a.mean_out[j] = a.mean[j];
    a.variance_out[j] = a.variance_factor * a.variance[j];
  }
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicForwardTraining);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicForwardInference);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackward);

}  // namespace skewbench::batch_norm
