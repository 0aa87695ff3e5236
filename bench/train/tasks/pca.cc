#include "bench/train/tasks/pca.h"

#include <cmath>
#include <numeric>

#include "base/error.h"
#include "base/random.h"

namespace skewbench::train {

const std::vector<Parameter>& pca_parameters() {
  static const std::vector<Parameter> table = {{"dimension", "5", "2 ..", "sample length"},
                                               {"samples", "1000000", "1 ..", "total count"}};
  return table;
}

partitions::Dataset pca_dataset(const Parameters& parameters, uint64_t seed) {
  const int64_t d = parameters.count("dimension"), n = parameters.count("samples");
  constexpr int64_t kMaxNumbers = int64_t{1} << 32;
  REQUIRE(n <= kMaxNumbers / d, "pca: {} samples of {} values exceed the limit of {} values", n, d, kMaxNumbers);
  partitions::Dataset dataset;
  dataset.name = "pca";
  dataset.source = fmt::format("{} with seed {}", parameters.canonical_name(), seed);
  dataset.shape = {partitions::SampleType::f32, {d}};
  dataset.classes = 1;
  dataset.train.count = n;
  dataset.train.labels.resize(static_cast<std::size_t>(n));
  dataset.train.samples.resize(static_cast<std::size_t>(n * dataset.shape.bytes()));
  auto* z = reinterpret_cast<float*>(dataset.train.samples.data());
  Random random(seed, 0, 0, Purpose::synthetic_data);
  for (int64_t i = 0; i < n * d; ++i)
    z[i] = static_cast<float>(std::sqrt(static_cast<double>(i % d + 1) / static_cast<double>(d)) * random.normal());
  dataset.test.count = 1;
  dataset.test.labels = {0};
  dataset.test.samples.resize(static_cast<std::size_t>(dataset.shape.bytes()));
  return dataset;
}

void Pca::initial_parameters(uint64_t seed, float* v) const {
  std::fill(v, v + layout_.size(), 0.0f);
  Random random(seed, 0, 0, Purpose::initial_parameters);
  for (int64_t k = 0; k < layout_.parameters(); ++k) v[k] = static_cast<float>(random.normal());
}

double Pca::loss_and_gradient(const float* v, const Batch& batch, float* gradient) {
  const int64_t d = layout_.parameters();
  const auto* z = reinterpret_cast<const float*>(batch.samples);
  std::vector<double> cv(static_cast<std::size_t>(d));
  for (int64_t i = 0; i < batch.count; ++i, z += d) {
    const double weight = (batch.weights ? batch.weights[i] : 1.0) / static_cast<double>(batch.count);
    const double along = weight * std::inner_product(z, z + d, v, 0.0);
    for (int64_t k = 0; k < d; ++k) cv[static_cast<std::size_t>(k)] += along * z[k];
  }
  const double quotient = std::inner_product(cv.begin(), cv.end(), v, 0.0) / std::inner_product(v, v + d, v, 0.0);
  std::fill(gradient, gradient + layout_.size(), 0.0f);
  for (int64_t k = 0; k < d; ++k) gradient[k] = static_cast<float>(quotient * v[k] - cv[static_cast<std::size_t>(k)]);
  return error(v);
}

double Pca::error(const float* v) const {  // avoids the cancellation in 1 - cos^2
  const int64_t last = layout_.parameters() - 1;
  const double others = std::inner_product(v, v + last, v, 0.0);
  return others / (others + static_cast<double>(v[last]) * v[last]);
}

}  // namespace skewbench::train
