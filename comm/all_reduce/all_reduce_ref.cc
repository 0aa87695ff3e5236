#include <cmath>

#include "comm/all_reduce/all_reduce.h"
#include "comm/all_reduce/encoded_all_reduce.h"

namespace skewbench::all_reduce {

template <class T>
std::vector<T> all_reduce_ref(const std::vector<double>& weight, const std::vector<std::vector<T>>& x) {
  std::vector<T> result(x[0].size());
  for (std::size_t e = 0; e < result.size(); ++e) {
    T sum = static_cast<T>(weight[0]) * x[0][e];
    for (std::size_t i = 1; i < x.size(); ++i) sum = std::fma(static_cast<T>(weight[i]), x[i][e], sum);
    result[e] = sum;
  }
  return result;
}

template <class T>
std::vector<T> encoded_all_reduce_ref(const low_precision::Encoding& encoding, const std::vector<double>& weight,
                                      std::vector<std::vector<T>> x, int64_t group_size) {
  const low_precision::Encoding sliced = with_slices(encoding, static_cast<int>(x.size()));
  return rounded_sum_ref(sliced, weight, std::move(x), group_size);
}

template <class T>
std::vector<T> rounded_sum_ref(const low_precision::Encoding& sliced, const std::vector<double>& weight,
                               std::vector<std::vector<T>> x, int64_t group_size) {
  const bool has_groups = group_size > 1 && x.size() > 1;
  if (has_groups) {
    std::vector<std::vector<T>> sums;
    for (int64_t first = 0; first < std::ssize(x); first += group_size) {
      const int64_t last = std::min<int64_t>(first + group_size, std::ssize(x));
      sums.push_back(
          all_reduce_ref<T>({weight.begin() + first, weight.begin() + last}, {x.begin() + first, x.begin() + last}));
    }
    x = sums;
  }
  for (std::vector<T>& vector : x) round_ref(sliced, vector.data());
  std::vector<T> result = all_reduce_ref(has_groups ? std::vector(x.size(), 1.0) : weight, x);
  round_ref(sliced, result.data());
  return result;
}

template std::vector<float> encoded_all_reduce_ref(const low_precision::Encoding&, const std::vector<double>&,
                                                   std::vector<std::vector<float>>, int64_t);
template std::vector<float> rounded_sum_ref(const low_precision::Encoding&, const std::vector<double>&,
                                            std::vector<std::vector<float>>, int64_t);
template std::vector<float> all_reduce_ref(const std::vector<double>&, const std::vector<std::vector<float>>&);
template std::vector<double> all_reduce_ref(const std::vector<double>&, const std::vector<std::vector<double>>&);

}  // namespace skewbench::all_reduce
