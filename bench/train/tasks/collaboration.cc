#include "bench/train/tasks/collaboration.h"

#include <algorithm>
#include <cmath>
#include <functional>
#include <numeric>
#include <span>

#include "base/error.h"
#include "base/random.h"

namespace skewbench::train {
namespace {

constexpr int64_t kDimensions = 50, kAnchors = 500;
constexpr int64_t kMaxForMap = 200;  // images used to fit a worker's projection; the source's workers have 100
constexpr int kIterations = 5;       // subspace iterations; the last singular vectors need not be exact
constexpr double kMiddle = 128, kDeviation = 40;

struct Matrix {
  int64_t rows, columns;
  std::vector<double> values = std::vector<double>(static_cast<std::size_t>(rows * columns));
  double* operator[](int64_t row) { return values.data() + row * columns; }
  const double* operator[](int64_t row) const { return values.data() + row * columns; }
};

Matrix operator*(const Matrix& a, const Matrix& b) {
  Matrix c{a.rows, b.columns};
  for (int64_t i = 0; i < a.rows; ++i)
    for (int64_t k = 0; k < a.columns; ++k)
      for (int64_t j = 0; j < b.columns; ++j) c[i][j] += a[i][k] * b[k][j];
  return c;
}

Matrix transposed(const Matrix& a) {
  Matrix t{a.columns, a.rows};
  for (int64_t i = 0; i < a.rows; ++i)
    for (int64_t j = 0; j < a.columns; ++j) t[j][i] = a[i][j];
  return t;
}

/// Orthonormalises the columns by Gram-Schmidt, applied twice for numerical stability.
Matrix orthonormal(const Matrix& a) {
  Matrix t = transposed(a);
  const auto dot = [&](int64_t i, int64_t j) { return std::inner_product(t[i], t[i] + t.columns, t[j], 0.0); };
  for (int64_t i = 0; i < t.rows; ++i) {
    for (int64_t before = 0; before < 2 * i; ++before) {
      const double part = dot(i, before % i);
      for (int64_t k = 0; k < t.columns; ++k) t[i][k] -= part * t[before % i][k];
    }
    const double length = std::sqrt(dot(i, i));
    for (int64_t k = 0; k < t.columns; ++k) t[i][k] /= length;
  }
  return transposed(t);
}

/// Returns the first d left singular vectors of the concatenated `parts`, by subspace iteration from a random start.
Matrix leading(const std::vector<Matrix>& parts, int64_t d, Random random) {
  Matrix z{parts[0].rows, d};
  for (double& value : z.values) value = random.normal();
  for (int step = 0; step < kIterations; ++step) {
    Matrix sum{z.rows, d};
    for (const Matrix& part : parts) {
      const Matrix more = part * (transposed(part) * z);
      std::ranges::transform(sum.values, more.values, sum.values.begin(), std::plus<>());
    }
    z = orthonormal(sum);
  }
  return z;
}

/// argmin |a g - z|, by the normal equations.
Matrix least_squares(const Matrix& a, const Matrix& z) {
  const Matrix t = transposed(a);
  Matrix left = t * a, g = t * z;
  for (int64_t k = 0; k < left.rows; ++k)
    for (int64_t i = 0; i < left.rows; ++i) {
      const double factor = i == k ? 1 - 1 / left[k][k] : left[i][k] / left[k][k];
      for (int64_t j = 0; j < left.columns; ++j) left[i][j] -= factor * left[k][j];
      for (int64_t j = 0; j < g.columns; ++j) g[i][j] -= factor * g[k][j];
    }
  return g;
}

}  // namespace

void collaborate(partitions::Dataset& dataset, const partitions::Partition& partition, uint64_t seed) {
  const partitions::SampleShape shape = dataset.shape;
  REQUIRE(shape.type == partitions::SampleType::u8, "collaboration needs 8-bit images, but {} has none", dataset.name);
  REQUIRE(dataset.larger.empty(), "collaboration needs training and test images of one size, but those of {} differ",
          dataset.name);
  const int64_t size = shape.elements(), workers = std::ssize(partition);
  int64_t d = std::min(kDimensions, size);
  for (const auto& shard : partition) d = std::min(d, std::ssize(shard));
  const auto images = [&](const partitions::Split& split, std::span<const int64_t> numbers) {
    Matrix x{std::ssize(numbers), size};
    for (int64_t i = 0; i < x.rows; ++i)
      std::transform(split.sample(numbers[static_cast<std::size_t>(i)], shape),
                     split.sample(numbers[static_cast<std::size_t>(i)], shape) + size, x[i],
                     [](std::byte value) { return static_cast<double>(value); });
    return x;
  };
  const auto random = [&](int64_t worker, uint32_t draw) {
    return Random(seed, static_cast<uint32_t>(worker), draw, Purpose::anchors);
  };

  Matrix anchors{kAnchors, size};
  for (Random values = random(0, 0); double& value : anchors.values) value = static_cast<double>(values.below(256));
  std::vector<Matrix> maps, seen_anchors, seen;  // f_i, A f_i, X_i f_i
  for (int64_t i = 0; i < workers; ++i) {
    const auto& shard = partition[static_cast<std::size_t>(i)];
    const Matrix some = images(
        dataset.train, std::span(shard).first(static_cast<std::size_t>(std::min(kMaxForMap, std::ssize(shard)))));
    maps.push_back(leading({transposed(some)}, d, random(i, 1)));
    seen_anchors.push_back(anchors * maps.back());
    seen.push_back(images(dataset.train, shard) * maps.back());
  }
  const Matrix z = leading(seen_anchors, d, random(0, 2));

  // Worker 0 has all aligned representations, so it computes their scaling to bytes and folds it into its replies.
  std::vector<Matrix> alignments;
  Matrix moments{2, d};
  for (std::size_t i = 0; i < partition.size(); ++i) {
    alignments.push_back(least_squares(seen_anchors[i], z));
    const Matrix aligned = seen[i] * alignments[i];
    for (int64_t s = 0; s < aligned.rows; ++s)
      for (int64_t k = 0; k < d; ++k) {
        moments[0][k] += aligned[s][k];
        moments[1][k] += aligned[s][k] * aligned[s][k];
      }
  }
  const auto count = static_cast<double>(dataset.train.count);
  Matrix shift{1, d};
  for (int64_t k = 0; k < d; ++k) {
    const double mean = moments[0][k] / count, scale = kDeviation / std::sqrt(moments[1][k] / count - mean * mean);
    shift[0][k] = kMiddle - scale * mean;
    for (Matrix& alignment : alignments)
      for (int64_t row = 0; row < d; ++row) alignment[row][k] *= scale;
  }

  dataset.shape.dims = {1, 1, d};
  dataset.channel_mean.assign(static_cast<std::size_t>(d), kMiddle);
  dataset.channel_std.assign(static_cast<std::size_t>(d), kDeviation);
  const auto replace = [&](partitions::Split& split, AlignedVector<std::byte>& samples,
                           std::span<const int64_t> numbers, const Matrix& x) {
    samples.resize(static_cast<std::size_t>(split.count * d));
    for (int64_t i = 0; i < x.rows; ++i)
      for (int64_t k = 0; k < d; ++k)
        samples[static_cast<std::size_t>(numbers[static_cast<std::size_t>(i)] * d + k)] =
            static_cast<std::byte>(std::lround(std::clamp(x[i][k] + shift[0][k], 0.0, 255.0)));
  };
  AlignedVector<std::byte> train, test;
  for (std::size_t i = 0; i < partition.size(); ++i) {
    std::vector<int64_t> own;
    for (auto t = static_cast<int64_t>(i); t < dataset.test.count; t += workers) own.push_back(t);
    replace(dataset.train, train, partition[i], seen[i] * alignments[i]);
    replace(dataset.test, test, own, images(dataset.test, own) * (maps[i] * alignments[i]));

    std::vector<float>& request = dataset.setup_requests.emplace_back(seen[i].values.begin(), seen[i].values.end());
    request.insert(request.end(), seen_anchors[i].values.begin(), seen_anchors[i].values.end());
    for (const int64_t s : partition[i])
      request.push_back(static_cast<float>(dataset.train.labels[static_cast<std::size_t>(s)]));
    std::vector<float>& reply =
        dataset.setup_replies.emplace_back(alignments[i].values.begin(), alignments[i].values.end());
    reply.insert(reply.end(), shift.values.begin(), shift.values.end());
  }
  dataset.train.replace_samples(std::move(train));
  dataset.test.replace_samples(std::move(test));
  dataset.test.workers.clear();  // overrides the partition's assignment
  for (int64_t t = 0; t < dataset.test.count; ++t) dataset.test.workers.push_back(static_cast<int32_t>(t % workers));
}

}  // namespace skewbench::train
