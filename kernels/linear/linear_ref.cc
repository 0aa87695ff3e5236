// The fully connected layer in plain loops with double accumulators.
#include "base/error.h"
#include "kernels/linear/linear.h"

namespace skewbench::linear {

double Problem::flops_forward(int64_t n) const { return 2.0 * double(n) * double(c) * double(k); }

void Problem::validate() const {
  constexpr int64_t kLimit = int64_t{1} << 31;
  REQUIRE(c > 0 && k > 0 && c < kLimit && k < kLimit, "linear: c={} and k={} must be positive and below 2^31", c, k);
}

template <class T>
void run_ref(const BasicForward<T>& a) {
  const auto [problem, n, x, weights, bias, y, relu] = a;
  problem.validate();
  const auto [c, k] = problem;
  for (int64_t i = 0; i < n; ++i)
    for (int64_t ik = 0; ik < k; ++ik) {
      double sum = bias ? double(bias[ik]) : 0.0;
      for (int64_t ic = 0; ic < c; ++ic) sum += double(x[i * c + ic]) * double(weights[ik * c + ic]);
      y[i * k + ik] = relu && T(sum) < 0 ? T(0) : T(sum);
    }
}

template <class T>
void run_ref(const BasicBackwardInput<T>& a) {
  const auto [problem, n, dy, weights, dx] = a;
  problem.validate();
  const auto [c, k] = problem;
  for (int64_t i = 0; i < n; ++i)
    for (int64_t ic = 0; ic < c; ++ic) {
      double sum = 0;
      for (int64_t ik = 0; ik < k; ++ik) sum += double(dy[i * k + ik]) * double(weights[ik * c + ic]);
      dx[i * c + ic] = T(sum);
    }
}

template <class T>
void run_ref(const BasicBackwardWeights<T>& a) {
  const auto [problem, n, x, dy, dweights, dbias] = a;
  problem.validate();
  const auto [c, k] = problem;
  for (int64_t ik = 0; ik < k; ++ik) {
    for (int64_t ic = 0; ic < c; ++ic) {
      double sum = 0;
      for (int64_t i = 0; i < n; ++i) sum += double(dy[i * k + ik]) * double(x[i * c + ic]);
      dweights[ik * c + ic] = T(sum);
    }
    if (!dbias) continue;
    double sum = 0;
    for (int64_t i = 0; i < n; ++i) sum += double(dy[i * k + ik]);
    dbias[ik] = T(sum);
  }
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicForward);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackwardInput);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackwardWeights);

}  // namespace skewbench::linear
