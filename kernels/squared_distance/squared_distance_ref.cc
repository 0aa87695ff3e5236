#include "kernels/squared_distance/squared_distance.h"

namespace skewbench::squared_distance {

template <class T>
void run_ref(const BasicDistance<T>& arguments) {
  const auto [count, a, b, out] = arguments;
  double sum = 0;
  for (int64_t i = 0; i < count; ++i) {
    const double difference = static_cast<double>(a[i]) - static_cast<double>(b[i]);
    sum += difference * difference;
  }
  *out = sum;
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicDistance);

void run_host(const Distance& a) { run_ref(a); }

}  // namespace skewbench::squared_distance
