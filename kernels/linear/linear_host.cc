// Fully connected layer on the CPU, using oneDNN's matrix product without repacking.
#include "kernels/linear/linear.h"
#include "kernels/products/dnnl_support.h"

namespace skewbench::linear {
namespace {

/// c [m,n] = a * b + beta * c with a [m,k], or [k,m] if 'T', and b [k,n], or [n,k] if 'T'; all row-major and dense.
void multiply(char a_transposed, char b_transposed, int64_t m, int64_t n, int64_t k, const float* a, const float* b,
              float beta, float* c) {
  const int64_t a_columns = a_transposed == 'T' ? m : k, b_columns = b_transposed == 'T' ? k : n;
  dnnl_support::engine();  // limits OpenMP to this thread
  const dnnl_status_t status =
      dnnl_sgemm(a_transposed, b_transposed, m, n, k, 1.0f, a, a_columns, b, b_columns, beta, c, n);
  REQUIRE(status == dnnl_success, "oneDNN: a {}x{}x{} matrix product failed (status {})", m, n, k,
          static_cast<int>(status));
}

void check(const Problem& problem, int64_t n) {
  problem.validate();
  REQUIRE(n > 0, "linear: batch size {} must be positive", n);
}

}  // namespace

void run_host(const Forward& a) {
  const auto [problem, n, x, weights, bias, y, relu] = a;
  check(problem, n);
  const int64_t k = problem.k;
  // Initialise y with the bias and accumulate the product into it.
  if (bias)
    for (int64_t i = 0; i < n; ++i)
      for (int64_t j = 0; j < k; ++j) y[i * k + j] = bias[j];
  multiply('N', 'T', n, k, problem.c, x, weights, bias ? 1.0f : 0.0f, y);
  if (relu)
    for (int64_t i = 0; i < n * k; ++i) y[i] = y[i] <= 0 ? 0 : y[i];  // NaN propagates
}

void run_host(const BackwardInput& a) {
  const auto [problem, n, dy, weights, dx] = a;
  check(problem, n);
  multiply('N', 'N', n, problem.c, problem.k, dy, weights, 0.0f, dx);
}

void run_host(const BackwardWeights& a) {
  const auto [problem, n, x, dy, dweights, dbias] = a;
  check(problem, n);
  const int64_t k = problem.k;
  multiply('T', 'N', k, problem.c, n, dy, x, 0.0f, dweights);
  if (!dbias) return;
  for (int64_t j = 0; j < k; ++j) dbias[j] = 0;
  for (int64_t i = 0; i < n; ++i)
    for (int64_t j = 0; j < k; ++j) dbias[j] += dy[i * k + j];
}

}  // namespace skewbench::linear
