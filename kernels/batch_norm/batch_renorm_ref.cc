#include <algorithm>
#include <cmath>

#include "kernels/batch_norm/batch_renorm.h"

namespace skewbench::batch_norm {

template <class T>
void run_ref(const BasicRenormalise<T>& a) {
  const auto [c, eps, limits, mean, variance, running_mean, running_variance, gamma, beta, r, d, scale, shift,
              uploaded_limits] = a;
  for (int64_t j = 0; j < c; ++j) {
    const double sigma = std::sqrt(double(variance[j]) + eps), running = std::sqrt(double(running_variance[j]) + eps);
    const double ratio = std::clamp(sigma / running, 1 / limits.r, limits.r);
    const double distance = std::clamp((double(mean[j]) - double(running_mean[j])) / running, -limits.d, limits.d);
    r[j] = T(ratio);
    d[j] = T(distance);
    scale[j] = T(double(gamma[j]) * ratio);
    shift[j] = T(double(beta[j]) + double(gamma[j]) * distance);
  }
}

template <class T>
void run_ref(const BasicRenormaliseBackward<T>& a) {
  const auto [c, r, d, dscale, dshift, dgamma] = a;
  for (int64_t j = 0; j < c; ++j) dgamma[j] = T(double(r[j]) * double(dscale[j]) + double(d[j]) * double(dshift[j]));
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicRenormalise);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicRenormaliseBackward);

void run_host(const Renormalise& a) { run_ref(a); }
void run_host(const RenormaliseBackward& a) { run_ref(a); }

}  // namespace skewbench::batch_norm
