#include <cmath>

#include "base/error.h"
#include "kernels/evo_norm/evo_norm.h"

namespace skewbench::evo_norm {

void check(const Problem& problem) {
  REQUIRE(problem.pixels > 0 && problem.c > 0 && problem.groups > 0,
          "EvoNorm of {} pixels, {} channels, {} groups: sizes must be positive", problem.pixels, problem.c,
          problem.groups);
  REQUIRE(problem.c % problem.groups == 0, "EvoNorm: {} channels are not divisible by {} groups", problem.c,
          problem.groups);
  REQUIRE(problem.group_size() > 1, "EvoNorm: {} pixels of {} channels in {} groups: one element has no variance",
          problem.pixels, problem.c, problem.groups);
  REQUIRE(problem.eps > 0, "EvoNorm: eps is {}, it must be positive", problem.eps);
}

namespace {

double sigmoid(double x) { return 1 / (1 + std::exp(-x)); }

// Calls visit(offset, channel) for the elements of group g of sample i.
template <class Visit>
void for_group(const Problem& problem, int64_t i, int64_t g, Visit visit) {
  const int64_t k = problem.c / problem.groups;
  for (int64_t p = 0; p < problem.pixels; ++p)
    for (int64_t channel = g * k; channel < (g + 1) * k; ++channel)
      visit((i * problem.pixels + p) * problem.c + channel, channel);
}

}  // namespace

template <class T>
void run_ref(const BasicForward<T>& a) {
  check(a.problem);
  const auto size = static_cast<double>(a.problem.group_size());
  for (int64_t i = 0; i < a.n; ++i)
    for (int64_t g = 0; g < a.problem.groups; ++g) {
      double sum = 0, squares = 0;
      for_group(a.problem, i, g, [&](int64_t at, int64_t) { sum += a.x[at]; });
      const double m = sum / size;
      for_group(a.problem, i, g, [&](int64_t at, int64_t) { squares += (a.x[at] - m) * (a.x[at] - m); });
      const double r = 1 / std::sqrt(squares / (size - 1) + a.problem.eps);
      a.mean[i * a.problem.groups + g] = static_cast<T>(m);
      a.rstd[i * a.problem.groups + g] = static_cast<T>(r);
      for_group(a.problem, i, g, [&](int64_t at, int64_t channel) {
        a.y[at] = static_cast<T>(a.x[at] * sigmoid(a.x[at]) * r * a.gamma[channel] + a.beta[channel]);
      });
    }
}

template <class T>
void run_ref(const BasicBackward<T>& a) {
  check(a.problem);
  const auto size = static_cast<double>(a.problem.group_size());
  if (a.dgamma) {
    for (int64_t c = 0; c < a.problem.c; ++c) {
      a.dgamma[c] = 0;
      a.dbeta[c] = 0;
    }
  }
  for (int64_t i = 0; i < a.n; ++i)
    for (int64_t g = 0; g < a.problem.groups; ++g) {
      const double m = a.mean[i * a.problem.groups + g], r = a.rstd[i * a.problem.groups + g];
      double sum = 0;  // group sum of dy * gamma * s
      const int64_t k = a.problem.c / a.problem.groups;
      for (int64_t channel = g * k; channel < (g + 1) * k; ++channel) {
        double dbeta_c = 0, sum_c = 0;
        for (int64_t p = 0; p < a.problem.pixels; ++p) {
          const int64_t at = (i * a.problem.pixels + p) * a.problem.c + channel;
          dbeta_c += a.dy[at];
          sum_c += a.dy[at] * (a.x[at] * sigmoid(a.x[at]));
        }
        sum += a.gamma[channel] * sum_c;
        if (!a.dgamma) continue;
        a.dgamma[channel] += static_cast<T>(sum_c * r);
        a.dbeta[channel] += static_cast<T>(dbeta_c);
      }
      const double slope = r * r * r / (size - 1) * sum;
      for_group(a.problem, i, g, [&](int64_t at, int64_t channel) {
        const double sigma = sigmoid(a.x[at]), ds = sigma * (1 + a.x[at] * (1 - sigma));
        a.dx[at] = static_cast<T>(a.dy[at] * a.gamma[channel] * r * ds - (a.x[at] - m) * slope);
      });
    }
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicForward);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackward);

}  // namespace skewbench::evo_norm
