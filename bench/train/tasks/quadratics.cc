#include "bench/train/tasks/quadratics.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <cstring>
#include <filesystem>
#include <numbers>
#include <numeric>
#include <optional>
#include <random>
#include <span>
#include <utility>

#include "base/error.h"
#include "base/hdf5_handles.h"
#include "base/random.h"

namespace skewbench::train {
namespace {

using Vector = std::vector<double>;

constexpr int64_t kMaxDimension = 1024;
constexpr int64_t kMaxElements = int64_t{1} << 28;  // limit for all A_i together: 2 GiB
constexpr double kSingular = 1e-13;                 // a relative pivot below this is rounding error
constexpr double kSmallestSingularValue = 0.5, kLargestSingularValue = 1.0;
enum Draw : uint32_t { kFunctions, kOptimum };  // selects the random stream

std::size_t index(int64_t i) { return static_cast<std::size_t>(i); }

// y = A x and y = A^T x for a square row-major A.
void multiply(const double* a, const double* x, double* y, int64_t d) {
  for (int64_t r = 0; r < d; ++r) {
    double sum = 0;
    for (int64_t c = 0; c < d; ++c) sum += a[r * d + c] * x[c];
    y[r] = sum;
  }
}
void multiply_transposed(const double* a, const double* x, double* y, int64_t d) {
  std::fill(y, y + d, 0.0);
  for (int64_t r = 0; r < d; ++r)
    for (int64_t c = 0; c < d; ++c) y[c] += a[r * d + c] * x[r];
}

double dot(std::span<const double> a, std::span<const double> b) {
  double sum = 0;
  for (std::size_t i = 0; i < a.size(); ++i) sum += a[i] * b[i];
  return sum;
}

void scale(std::span<double> values, double factor) {
  for (double& value : values) value *= factor;
}

Vector normals(Random& random, int64_t count) {
  Vector values(index(count));
  for (double& value : values) value = random.normal();
  return values;
}

// Returns a uniformly random orthogonal matrix. Applying Gram-Schmidt twice makes the rows orthogonal up to rounding.
Vector random_orthogonal(Random& random, int64_t d) {
  Vector matrix = normals(random, d * d);
  for (int64_t r = 0; r < d; ++r) {
    const std::span<double> row(&matrix[index(r * d)], index(d));
    for (int pass = 0; pass < 2; ++pass)
      for (int64_t other = 0; other < r; ++other) {
        const std::span<const double> direction(&matrix[index(other * d)], index(d));
        const double part = dot(row, direction);
        for (std::size_t c = 0; c < row.size(); ++c) row[c] -= part * direction[c];
      }
    scale(row, 1 / std::sqrt(dot(row, row)));
  }
  return matrix;
}

// U diag(s) V with s evenly spaced and ascending.
Vector with_even_spectrum(const Vector& u, const Vector& v, int64_t d) {
  Vector a(index(d * d));
  for (int64_t k = 0; k < d; ++k) {
    const double position = d > 1 ? static_cast<double>(k) / static_cast<double>(d - 1) : 0;
    const double s = kSmallestSingularValue + position * (kLargestSingularValue - kSmallestSingularValue);
    for (int64_t r = 0; r < d; ++r)
      for (int64_t c = 0; c < d; ++c) a[index(r * d + c)] += u[index(r * d + k)] * s * v[index(k * d + c)];
  }
  return a;
}

// The random part of a problem.
struct Draws {
  Vector a;          // [n, d, d]
  Vector optima;     // [n, d], each worker's own optimum, before centring and scaling
  Vector direction;  // [d], from the start to the common optimum
};

Draws philox_draws(int workers, int64_t d, uint64_t seed) {
  Draws draws;
  for (int i = 0; i < workers; ++i) {
    Random random(seed, static_cast<uint32_t>(i), kFunctions, Purpose::synthetic_data);
    const Vector u = random_orthogonal(random, d), v = random_orthogonal(random, d);
    const Vector a = with_even_spectrum(u, v, d), optimum = normals(random, d);
    draws.a.insert(draws.a.end(), a.begin(), a.end());
    draws.optima.insert(draws.optima.end(), optimum.begin(), optimum.end());
  }
  Random random(seed, 0, kOptimum, Purpose::synthetic_data);
  draws.direction = normals(random, d);
  return draws;
}

// The float64 values of torch.randn on a CPU, after torch.manual_seed(seed).
class TorchNormals {
 public:
  explicit TorchNormals(uint64_t seed) : engine_(static_cast<uint32_t>(seed)) {}

  Vector draw(int64_t count) {
    Vector values(index(count));
    if (values.size() < kBlock) {
      for (double& value : values) value = single();
      return values;
    }
    for (std::size_t first = 0; first + kBlock <= values.size(); first += kBlock) fill_block(&values[first]);
    const std::size_t rest = values.size() % kBlock;
    if (rest > 0) {  // PyTorch discards the uniforms of a partial block, and draws the last 16 values again
      for (std::size_t k = 0; k < rest; ++k) uniform();
      fill_block(&values[values.size() - kBlock]);
    }
    return values;
  }

 private:
  static constexpr std::size_t kBlock = 16;

  // In [0, 1), from the low 53 bits of two words.
  double uniform() {
    const uint64_t high = engine_(), low = engine_();
    return std::ldexp(static_cast<double>((high << 32 | low) % (uint64_t{1} << 53)), -53);
  }

  static std::pair<double, double> box_muller(double for_radius, double for_angle) {
    const double radius = std::sqrt(-2 * std::log1p(-for_radius));
    const double angle = 2 * std::numbers::pi * for_angle;
    return {radius * std::cos(angle), radius * std::sin(angle)};
  }

  double single() {
    if (spare_) return *std::exchange(spare_, std::nullopt);
    const double for_angle = uniform(), for_radius = uniform();
    const auto [first, second] = box_muller(for_radius, for_angle);
    spare_ = second;
    return first;
  }

  void fill_block(double* block) {
    for (std::size_t k = 0; k < kBlock; ++k) block[k] = uniform();
    for (std::size_t k = 0; k < kBlock / 2; ++k) {
      const auto [first, second] = box_muller(block[k], block[k + kBlock / 2]);
      block[k] = first;
      block[k + kBlock / 2] = second;
    }
  }

  std::mt19937 engine_;
  std::optional<double> spare_;
};

std::span<double> matrix_row(std::span<double> matrix, int64_t r, int64_t d) {
  return matrix.subspan(index(r * d), index(d));
}

void rotate(std::span<double> x, std::span<double> y, double angle) {
  const double cosine = std::cos(angle), sine = std::sin(angle);
  for (std::size_t k = 0; k < x.size(); ++k) {
    const double rotated = cosine * x[k] + sine * y[k];
    y[k] = cosine * y[k] - sine * x[k];
    x[k] = rotated;
  }
}

// One-sided Jacobi SVD (Hestenes, 1958) of M = U diag(s) V. Replaces M by diag(s) V, with s unsorted, and returns U^T.
Vector jacobi_svd(std::span<double> matrix, int64_t d) {
  constexpr double kOrthogonal = 1e-14;  // largest cosine between two finished rows
  Vector u_transposed(index(d * d));
  for (int64_t r = 0; r < d; ++r) u_transposed[index(r * d + r)] = 1;
  for (bool converged = false; !converged;) {
    converged = true;
    for (int64_t r = 0; r < d; ++r)
      for (int64_t other = 0; other < r; ++other) {
        const auto x = matrix_row(matrix, r, d), y = matrix_row(matrix, other, d);
        const double xx = dot(x, x), yy = dot(y, y), xy = dot(x, y);
        if (std::abs(xy) <= kOrthogonal * std::sqrt(xx * yy)) continue;
        const double angle = std::atan(2 * xy / (xx - yy)) / 2;
        rotate(x, y, angle);
        rotate(matrix_row(u_transposed, r, d), matrix_row(u_transposed, other, d), angle);
        converged = false;
      }
  }
  return u_transposed;
}

// Keeps the singular vectors of a matrix. As in the source, its largest singular value becomes the smallest.
void replace_spectrum(std::span<double> matrix, int64_t d) {
  const Vector u_transposed = jacobi_svd(matrix, d);
  const auto singular_value = [&](int64_t r) {
    return std::sqrt(dot(matrix_row(matrix, r, d), matrix_row(matrix, r, d)));
  };
  std::vector<int64_t> descending(index(d));
  std::iota(descending.begin(), descending.end(), 0);
  std::ranges::sort(descending, std::greater(), singular_value);
  Vector u(index(d * d)), v(index(d * d));
  for (int64_t k = 0; k < d; ++k) {
    const int64_t r = descending[index(k)];
    const double s = singular_value(r);
    for (int64_t c = 0; c < d; ++c) {
      u[index(c * d + k)] = u_transposed[index(r * d + c)];
      v[index(k * d + c)] = matrix[index(r * d + c)] / s;
    }
  }
  std::ranges::copy(with_even_spectrum(u, v, d), matrix.begin());
}

Draws relaysum_draws(int workers, int64_t d, uint64_t seed) {
  TorchNormals torch(seed);
  Draws draws;
  draws.a = torch.draw(workers * d * d);
  draws.optima = torch.draw(workers * d);
  draws.direction = torch.draw(d);
  for (int i = 0; i < workers; ++i) replace_spectrum(matrix_row(draws.a, i, d * d), d);
  return draws;
}

// The squared factor on the workers' optima that turns `unscaled` into zeta2, as the source's bisection finds it.
double bisected_square_of_scale(double zeta2, double unscaled) {
  constexpr double kTolerance = 1e-5;
  if (zeta2 <= kTolerance) return 0;
  double low = 0, high = std::numeric_limits<double>::infinity(), factor = 1;
  while (low < factor && factor < high) {  // a huge zeta2 exhausts the precision before it meets the tolerance
    const double excess = factor * factor * unscaled - zeta2;
    if (std::abs(excess) <= kTolerance) break;
    if (excess < 0) {
      low = factor;
    } else {
      high = factor;
    }
    factor = std::isinf(high) ? 2 * factor : (low + high) / 2;
  }
  return factor * factor;
}

// Solves H x = y for a symmetric positive definite H by Cholesky factorisation, H = L L^T.
Vector solve(Vector h, Vector x) {
  const auto d = std::ssize(x);
  const auto at = [&](int64_t r, int64_t c) -> double& { return h[index(r * d + c)]; };
  for (int64_t r = 0; r < d; ++r)
    for (int64_t c = 0; c <= r; ++c) {
      const double start = at(r, c);
      double rest = start;
      for (int64_t k = 0; k < c; ++k) rest -= at(r, k) * at(c, k);
      if (r == c)
        REQUIRE(rest > kSingular * start,
                "the quadratics have no unique optimum: sum of A^T A is not positive definite");
      at(r, c) = r == c ? std::sqrt(rest) : rest / at(c, c);
    }
  for (int64_t r = 0; r < d; ++r) {
    for (int64_t k = 0; k < r; ++k) x[index(r)] -= at(r, k) * x[index(k)];
    x[index(r)] /= at(r, r);
  }
  for (int64_t r = d - 1; r >= 0; --r) {
    for (int64_t k = r + 1; k < d; ++k) x[index(r)] -= at(k, r) * x[index(k)];
    x[index(r)] /= at(r, r);
  }
  return x;
}

// Reads a float64 dataset of `rank` dimensions and its extent.
std::pair<Vector, std::vector<hsize_t>> read(hid_t file, const std::string& path, const char* name, int rank) {
  REQUIRE(H5Lexists(file, name, H5P_DEFAULT) > 0, "{} holds no quadratics: it has no dataset '{}'", path, name);
  const auto set = hdf5::take(H5Dopen2(file, name, H5P_DEFAULT), H5Dclose, "'{}' of {} is not a dataset", name, path);
  const auto type = hdf5::take(H5Dget_type(set), H5Tclose, "dataset '{}' of {} cannot be read", name, path);
  const auto space = hdf5::take(H5Dget_space(set), H5Sclose, "dataset '{}' of {} cannot be read", name, path);
  REQUIRE(H5Tget_class(type) == H5T_FLOAT && H5Tget_size(type) == sizeof(double),
          "dataset '{}' of {} is not of type float64", name, path);
  const int found = H5Sget_simple_extent_ndims(space);
  REQUIRE(found == rank, "dataset '{}' of {} has {} dimensions instead of {}", name, path, found, rank);
  std::vector<hsize_t> dims(index(rank));
  hdf5::check(H5Sget_simple_extent_dims(space, dims.data(), nullptr), "dataset '{}' of {} cannot be read", name, path);
  const auto count = H5Sget_simple_extent_npoints(space);
  REQUIRE(count > 0 && count <= kMaxElements, "dataset '{}' of {} has {} elements; 1 to {} can be read", name, path,
          count, kMaxElements);
  Vector values(index(count));
  hdf5::check(H5Dread(set, H5T_NATIVE_DOUBLE, H5S_ALL, H5S_ALL, H5P_DEFAULT, values.data()),
              "dataset '{}' of {} cannot be read", name, path);
  const auto bad = std::ranges::find_if(values, [](double value) { return !std::isfinite(value); });
  if (bad == values.end()) return {std::move(values), std::move(dims)};
  std::vector<hsize_t> position(dims.size());
  auto rest = static_cast<hsize_t>(bad - values.begin());
  for (std::size_t axis = dims.size(); axis-- > 0; rest /= dims[axis]) position[axis] = rest % dims[axis];
  fail("dataset '{}' of {} is not finite: element {} is {}, at {}[{}]", name, path, bad - values.begin(), *bad, name,
       fmt::join(position, ", "));
}

}  // namespace

// The defaults are those of figure 2 of the paper (results/published/relaysum_fig2_quadratics.csv).
const std::vector<Parameter>& quadratics_parameters() {
  static const std::vector<Parameter> table = {
      {"zeta2", "1", "[0, inf)", "heterogeneity, the mean of |grad f_i|^2 at the common optimum"},
      {"distance", "100", "[0, inf)", "distance from the start to the common optimum"},
      {"dimension", "10", "1 ..", "length of x"},
      {"noise", "0", "[0, inf)", "root mean square norm of the Gaussian gradient noise"},
      {"generator", "philox", "philox | relaysum",
       "our random problems, or the RelaySum paper's, which match zeta2 to within 1e-5"},
  };
  return table;
}

QuadraticsData random_quadratics(int workers, int64_t dimension, double zeta2, double r0, uint64_t seed,
                                 QuadraticsGenerator generator) {
  REQUIRE(workers >= 1 && dimension >= 1 && dimension <= kMaxDimension,
          "quadratics need at least 1 worker and 1 to {} dimensions, not {} and {}", kMaxDimension, workers, dimension);
  REQUIRE(std::isfinite(zeta2) && zeta2 >= 0 && std::isfinite(r0) && r0 >= 0,
          "zeta2 = {} and r0 = {} of quadratics must be finite and not negative", zeta2, r0);
  REQUIRE(workers > 1 || zeta2 == 0, "one worker has no gradient at its own optimum: zeta2 must be 0, not {}", zeta2);
  const int64_t d = dimension;
  REQUIRE(workers * d * d <= kMaxElements, "quadratics of {} workers in {} dimensions are too large", workers, d);
  const bool as_published = generator == QuadraticsGenerator::relaysum;
  Draws draws = as_published ? relaysum_draws(workers, d, seed) : philox_draws(workers, d, seed);
  QuadraticsData data{workers, d, std::move(draws.a), Vector(index(workers * d)), Vector(index(d)), 0};
  Vector& optima = draws.optima;
  const auto set_b = [&] {
    for (int64_t i = 0; i < workers; ++i)
      multiply(&data.a[index(i * d * d)], &optima[index(i * d)], &data.b[index(i * d)], d);
  };

  // With the common optimum at 0, the gradients there are -A_i^T b_i.
  set_b();
  const Vector common = quadratics_optimum(data);
  for (std::size_t k = 0; k < optima.size(); ++k) optima[k] -= common[k % common.size()];
  set_b();
  double mean_square = 0;  // mean squared gradient norm; the loss at the optimum is half the mean of |b_i|^2
  Vector gradient(index(d));
  for (int64_t i = 0; i < workers; ++i) {
    multiply_transposed(&data.a[index(i * d * d)], &data.b[index(i * d)], gradient.data(), d);
    mean_square += dot(gradient, gradient) / workers;
    const std::span<const double> b(&data.b[index(i * d)], index(d));
    data.lowest_loss += dot(b, b) / (2 * workers);
  }
  double square_of_scale = 0;
  if (zeta2 > 0) square_of_scale = as_published ? bisected_square_of_scale(zeta2, mean_square) : zeta2 / mean_square;
  scale(optima, std::sqrt(square_of_scale));
  data.lowest_loss *= square_of_scale;

  Vector& target = draws.direction;
  scale(target, r0 / std::sqrt(dot(target, target)));
  for (std::size_t k = 0; k < optima.size(); ++k) optima[k] += target[k % target.size()];
  set_b();
  return data;
}

QuadraticsData load_quadratics(const std::string& path) {
  REQUIRE(std::filesystem::is_regular_file(path), "{} is missing", path);
  const auto file = hdf5::open_input(path);
  auto [a, a_dims] = read(file, path, "A", 3);
  auto [b, b_dims] = read(file, path, "b", 2);
  auto [x0, x0_dims] = read(file, path, "x0", 1);
  const hsize_t n = a_dims[0], d = a_dims[1];
  REQUIRE(a_dims[2] == d && d <= kMaxDimension,
          "dataset 'A' of {} has shape {} x {} x {}: its matrices must be square and of at most {} rows", path, n, d,
          a_dims[2], kMaxDimension);
  REQUIRE(b_dims[0] == n && b_dims[1] == d, "dataset 'b' of {} has shape {} x {} instead of {} x {}, as A has", path,
          b_dims[0], b_dims[1], n, d);
  REQUIRE(x0_dims[0] == d, "dataset 'x0' of {} has {} elements instead of {}, as A has", path, x0_dims[0], d);
  QuadraticsData data{static_cast<int64_t>(n), static_cast<int64_t>(d), std::move(a), std::move(b), std::move(x0)};
  if (H5Lexists(file, "batches", H5P_DEFAULT) <= 0) return data;
  const Vector batches = read(file, path, "batches", 1).first;
  REQUIRE(batches.size() == n, "dataset 'batches' of {} has {} elements instead of {}, as A has", path, batches.size(),
          n);
  for (const double count : batches) {
    REQUIRE(count >= 1 && count <= 10'000 && count == std::floor(count),
            "dataset 'batches' of {} must hold integers from 1 to 10000, not {}", path, count);
    data.batches.push_back(static_cast<int64_t>(count));
  }
  return data;
}

Vector quadratics_optimum(const QuadraticsData& data) {
  const int64_t d = data.dimension;
  Vector h(index(d * d)), y(index(d)), part(index(d));
  for (int64_t i = 0; i < data.workers; ++i) {
    const double* a = &data.a[index(i * d * d)];
    multiply_transposed(a, &data.b[index(i * d)], part.data(), d);
    for (int64_t c = 0; c < d; ++c) y[index(c)] += part[index(c)];
    for (int64_t k = 0; k < d; ++k)
      for (int64_t r = 0; r < d; ++r)
        for (int64_t c = 0; c < d; ++c) h[index(r * d + c)] += a[k * d + r] * a[k * d + c];
  }
  return solve(std::move(h), std::move(y));
}

partitions::Dataset quadratics_dataset(const QuadraticsData& data, const std::string& name, const std::string& source) {
  const int64_t d = data.dimension;
  partitions::Dataset dataset;
  dataset.name = name;
  dataset.source = source;
  dataset.shape = {partitions::SampleType::f64, {d * d + d}};
  dataset.train.count = data.workers;
  dataset.train.labels.assign(index(data.workers), 0);
  dataset.train.samples.resize(index(data.workers * dataset.shape.bytes()));
  const std::size_t a_bytes = index(d * d) * sizeof(double), b_bytes = index(d) * sizeof(double);
  std::byte* to = dataset.train.samples.data();
  for (int64_t i = 0; i < data.workers; ++i, to += a_bytes + b_bytes) {
    std::memcpy(to, &data.a[index(i * d * d)], a_bytes);
    std::memcpy(to + a_bytes, &data.b[index(i * d)], b_bytes);
  }
  dataset.test = dataset.train;
  return dataset;
}

Quadratics::Quadratics(const QuadraticsData& data, double noise, uint64_t seed)
    : x0_(data.x0), residual_(x0_.size()), lowest_loss_(data.lowest_loss), noise_(noise), seed_(seed) {
  layout_.add("x", TensorKind::weight, 1, std::ssize(x0_));
}

double Quadratics::flops_per_sample() const { return 4.0 * static_cast<double>(x0_.size() * x0_.size()); }

void Quadratics::initial_parameters(uint64_t, double* parameters) const {
  std::fill(parameters, parameters + layout_.size(), 0.0);
  std::copy(x0_.begin(), x0_.end(), parameters);
}

double Quadratics::loss(const double* parameters, const double* sample) {
  const auto d = std::ssize(x0_);
  multiply(sample, parameters, residual_.data(), d);
  for (int64_t r = 0; r < d; ++r) residual_[index(r)] -= sample[d * d + r];
  return 0.5 * dot(residual_, residual_);
}

const double* Quadratics::sample(const Batch& batch, int64_t i) const {
  const auto d = std::ssize(x0_);
  return reinterpret_cast<const double*>(batch.samples) + i * (d * d + d);
}

double Quadratics::loss_and_gradient(const double* parameters, const Batch& batch, double* gradient) {
  const auto d = std::ssize(x0_);
  std::fill(gradient, gradient + layout_.size(), 0.0);
  double sum = 0;
  for (int64_t i = 0; i < batch.count; ++i) {
    const double* a = sample(batch, i);
    const double own_weight = batch.weights != nullptr ? static_cast<double>(batch.weights[i]) : 1.0;
    const double weight = own_weight / static_cast<double>(batch.count);
    sum += weight * loss(parameters, a);
    for (int64_t r = 0; r < d; ++r)
      for (int64_t c = 0; c < d; ++c) gradient[c] += weight * residual_[index(r)] * a[r * d + c];
  }
  if (noise_ > 0) {
    Random random(seed_, static_cast<uint32_t>(batch.worker), static_cast<uint32_t>(batch.before),
                  Purpose::gradient_noise);
    for (int64_t c = 0; c < d; ++c) gradient[c] += noise_ / std::sqrt(static_cast<double>(d)) * random.normal();
  }
  return sum;
}

Evaluation Quadratics::evaluate(const double* parameters, const Batch& samples) {
  Evaluation result = Evaluation::from_sums(samples.count, 0);
  for (int64_t i = 0; i < samples.count; ++i) result.loss_sum += loss(parameters, sample(samples, i));
  return result;
}

}  // namespace skewbench::train
