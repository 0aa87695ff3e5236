// Spectra of mixing matrices. A circulant matrix has Fourier modes as eigenvectors, so each eigenvalue is a sum over
// one row. A chain's matrix is tridiagonal. Other matrices are reduced to tridiagonal form by the Lanczos method,
// with bounded work. The extreme eigenvalues of a tridiagonal matrix are found by bisection with Sturm counts.
#include <algorithm>
#include <cmath>
#include <complex>
#include <limits>
#include <numbers>
#include <numeric>
#include <utility>

#include "base/error.h"
#include "base/random.h"
#include "comm/topology/families.h"

namespace skewbench::topology {

namespace {

using Steps = std::span<const MixingMatrix>;
using Vector = std::vector<double>;

constexpr double kNan = std::numeric_limits<double>::quiet_NaN();
constexpr int64_t kMaxMultiplications = 200'000'000;  // scalar multiplications: about half a second

double row_weight(const MixingRow& row, int worker) {
  const auto at = std::lower_bound(row.worker.begin(), row.worker.end(), worker);
  return at != row.worker.end() && *at == worker ? row.weight[static_cast<size_t>(at - row.worker.begin())] : 0;
}

/// Whether entry(i, j, weight) holds for all stored entries.
template <class Entry>
bool all_entries(const MixingMatrix& matrix, Entry entry) {
  for (size_t i = 0; i < matrix.rows.size(); ++i)
    for (size_t k = 0; k < matrix.rows[i].worker.size(); ++k)
      if (!entry(static_cast<int>(i), matrix.rows[i].worker[k], matrix.rows[i].weight[k])) return false;
  return true;
}

std::optional<Grid> circulant_grid(Steps steps) {
  return find_invariant_grid(static_cast<int>(steps[0].rows.size()), [&](const Grid& grid, int worker) {
    return std::ranges::all_of(steps, [&](const MixingMatrix& matrix) {
      const MixingRow& first = matrix.rows[0];
      const MixingRow& row = matrix.rows[static_cast<size_t>(worker)];
      if (row.worker.size() != first.worker.size()) return false;
      for (size_t k = 0; k < first.worker.size(); ++k)
        if (row_weight(row, grid.moved(worker, first.worker[k])) != first.weight[k]) return false;
      return true;
    });
  });
}

/// The modes exp(2 pi i (a r / rows + b c / columns)) are eigenvectors of every step.
/// The eigenvalues are the Fourier transform of row 0.
Spectrum spectrum_on_grid(const std::vector<MixingRow>& steps, const Grid& grid, bool is_symmetric) {
  const int64_t n = int64_t{grid.rows} * grid.columns;
  const auto& weight = steps[0].weight;
  // Complete graph: all non-constant modes have the same eigenvalue.
  if (steps.size() == 1 && std::ssize(weight) == n &&
      std::all_of(weight.begin() + 1, weight.end(), [&](double each) { return each == weight[1]; }))
    return {true, weight[0] - weight[1], weight[0] - weight[1]};
  std::vector<std::complex<double>> roots;
  for (int64_t k = 0; k < n; ++k)
    roots.push_back(std::polar(1.0, 2 * std::numbers::pi * static_cast<double>(k) / static_cast<double>(n)));
  double largest = -std::numeric_limits<double>::infinity(), smallest = 1;  // the constant mode has eigenvalue 1
  for (int64_t mode = 1; mode < n; ++mode) {
    if (grid.opposite(static_cast<int>(mode)) < mode) continue;  // has the conjugate value
    const int64_t a = mode / grid.columns * grid.columns, b = mode % grid.columns * grid.rows;
    std::complex<double> value = 1;
    for (const MixingRow& row : steps) {
      std::complex<double> sum = 0;
      for (size_t k = 0; k < row.worker.size(); ++k)
        sum +=
            row.weight[k] *
            roots[static_cast<size_t>((a * (row.worker[k] / grid.columns) + b * (row.worker[k] % grid.columns)) % n)];
      value *= sum;
    }
    const double signed_value = is_symmetric ? value.real() : std::abs(value);  // normal matrices: |lambda| is sigma
    largest = std::max(largest, signed_value);
    smallest = std::min(smallest, signed_value);
  }
  return {is_symmetric, largest, is_symmetric ? smallest : kNan};
}

struct Tridiagonal {
  Vector diagonal;
  Vector below;  ///< below[i] couples i and i + 1
};

/// Counts the eigenvalues below x by counting the negative pivots of T - x I.
size_t eigenvalues_below(const Tridiagonal& t, double x) {
  constexpr double kTiny = std::numeric_limits<double>::min();  // replaces a zero pivot
  size_t count = 0;
  double pivot = 1;
  for (size_t i = 0; i < t.diagonal.size(); ++i) {
    const double coupling = i == 0 ? 0 : t.below[i - 1] * t.below[i - 1];
    pivot = t.diagonal[i] - x - coupling / pivot;
    if (std::fabs(pivot) < kTiny) pivot = -kTiny;
    count += pivot < 0;
  }
  return count;
}

/// The eigenvalue with `rank` others below it, counted with multiplicity.
double eigenvalue(const Tridiagonal& t, size_t rank) {
  double bound = 0;  // Gershgorin: no eigenvalue is larger in modulus
  for (size_t i = 0; i < t.diagonal.size(); ++i) {
    const double left = i == 0 ? 0 : std::fabs(t.below[i - 1]);
    const double right = i == t.below.size() ? 0 : std::fabs(t.below[i]);
    bound = std::max(bound, left + std::fabs(t.diagonal[i]) + right);
  }
  double low = -bound, high = bound;
  for (double middle = 0; low < middle && middle < high && high - low > 1e-17; middle = low + (high - low) / 2) {
    if (eigenvalues_below(t, middle) > rank)
      high = middle;
    else
      low = middle;
  }
  return high;
}

/// Bounds the distance from `value`, an eigenvalue of T, to the spectrum of the original matrix.
/// `beta` is the next Lanczos coupling. The bound is the residual of the eigenvector,
/// which is computed from the last entry upwards, the direction in which it grows.
double distance_to_spectrum(const Tridiagonal& t, double beta, double value) {
  double entry = 1, under = 0, last = 1, squares = 1;
  for (size_t i = t.diagonal.size() - 1; i > 0; --i) {
    const double coupled = i + 1 < t.diagonal.size() ? t.below[i] * under : 0;
    under = std::exchange(entry, ((value - t.diagonal[i]) * entry - coupled) / t.below[i - 1]);
    squares += entry * entry;
    if (squares < 1e200) continue;
    for (double* scaled : {&entry, &under, &last}) *scaled *= 1e-100;
    squares *= 1e-200;
  }
  const double first_row_residual = (t.diagonal[0] - value) * entry + (t.below.empty() ? 0 : t.below[0] * under);
  return (std::fabs(first_row_residual) + beta * last) / std::sqrt(squares);
}

/// y <- W x or W' x.
void multiply(const MixingMatrix& matrix, bool transposed, const double* x, double* y) {
  if (transposed) std::fill_n(y, matrix.rows.size(), 0.0);
  for (size_t i = 0; i < matrix.rows.size(); ++i) {
    const MixingRow& row = matrix.rows[i];
    double sum = 0;
    for (size_t k = 0; k < row.worker.size(); ++k) {
      if (transposed)
        y[row.worker[k]] += row.weight[k] * x[i];
      else
        sum += row.weight[k] * x[row.worker[k]];
    }
    if (!transposed) y[i] = sum;
  }
}

/// A symmetric matrix with the wanted eigenvalues: W itself, or [0 B'; B 0] for the product B of all steps,
/// whose eigenvalues are the singular values of B and their negatives.
struct Operator {
  Steps steps;
  bool is_symmetric;
  Vector scratch = Vector(steps[0].rows.size());

  void apply(const Vector& x, Vector& y) {
    if (is_symmetric) return multiply(steps[0], false, x.data(), y.data());
    const size_t n = scratch.size();
    std::copy_n(x.begin(), n, y.begin() + static_cast<int64_t>(n));
    for (const MixingMatrix& step : steps) {
      multiply(step, false, y.data() + n, scratch.data());
      std::copy_n(scratch.begin(), n, y.begin() + static_cast<int64_t>(n));
    }
    std::copy_n(x.begin() + static_cast<int64_t>(n), n, y.begin());
    for (size_t k = steps.size(); k-- > 0;) {
      multiply(steps[k], true, y.data(), scratch.data());
      std::copy_n(scratch.begin(), n, y.begin());
    }
  }
};

double dot(const Vector& a, const Vector& b) { return std::inner_product(a.begin(), a.end(), b.begin(), 0.0); }

/// Projects out the constant eigenvector, whose eigenvalue is always 1, from each block of n entries.
void remove_means(Vector& x, size_t n) {
  for (auto part = x.begin(); part != x.end(); part += static_cast<int64_t>(n)) {
    const double mean = std::accumulate(part, part + static_cast<int64_t>(n), 0.0) / static_cast<double>(n);
    for (size_t i = 0; i < n; ++i) part[static_cast<int64_t>(i)] -= mean;
  }
}

/// Runs Lanczos without reorthogonalisation. This can duplicate eigenvalues but does not affect the extreme ones.
Spectrum spectrum_by_lanczos(Steps steps, bool is_symmetric) {
  const size_t n = steps[0].rows.size();
  Operator matrix{steps, is_symmetric};
  int64_t per_product = 0;
  for (const MixingMatrix& step : steps)
    for (const MixingRow& row : step.rows) per_product += (is_symmetric ? 1 : 2) * std::ssize(row.worker);

  // The start vector only needs a component along every eigenvector.
  Vector v(is_symmetric ? n : 2 * n), previous(v.size()), next(v.size());
  Random random(0, 0, 0, Purpose::probe);
  for (double& entry : v) entry = random.uniform();
  remove_means(v, n);
  const double length = std::sqrt(dot(v, v));
  for (double& entry : v) entry /= length;

  Tridiagonal t;
  Spectrum found{is_symmetric, kNan, kNan};
  double beta = 0;
  const int64_t max_products = kMaxMultiplications / per_product;
  for (int64_t products = 1, next_check = 8; products <= max_products; ++products) {
    matrix.apply(v, next);
    const double alpha = dot(next, v);
    for (size_t i = 0; i < v.size(); ++i) next[i] -= alpha * v[i] + beta * previous[i];
    remove_means(next, n);
    t.diagonal.push_back(alpha);
    beta = std::sqrt(dot(next, next));
    found.multiplications += per_product;

    const bool is_exhausted = beta < 1e-14;  // the Krylov space is complete
    if (is_exhausted || products == next_check || products == max_products) {
      next_check += next_check / 4;
      const auto resolved = [&](size_t rank) {
        const double value = eigenvalue(t, rank);
        found.residual = distance_to_spectrum(t, beta, value);
        return found.residual <= std::max(1e-7 * (1 - std::fabs(value)), 1e-13) ? value : kNan;
      };
      if (is_symmetric) found.smallest = resolved(0);
      found.second = resolved(t.diagonal.size() - 1);
      if (is_exhausted || !(std::isnan(found.second) || (is_symmetric && std::isnan(found.smallest)))) break;
    }
    t.below.push_back(beta);
    for (size_t i = 0; i < v.size(); ++i) previous[i] = std::exchange(v[i], next[i] / beta);
  }
  return found;
}

}  // namespace

bool has_symmetric_weights(const MixingMatrix& matrix) {
  return all_entries(matrix, [&](int i, int j, double weight) {
    return row_weight(matrix.rows[static_cast<size_t>(j)], i) == weight;
  });
}

Spectrum spectrum(std::span<const MixingMatrix> steps) {
  const size_t n = steps[0].rows.size();
  for (const MixingMatrix& step : steps)
    REQUIRE(step.rows.size() == n, "steps of {} and {} workers have no common spectrum", n, step.rows.size());
  if (n == 1) return {};
  const bool is_symmetric = steps.size() == 1 && has_symmetric_weights(steps[0]);
  if (const auto grid = circulant_grid(steps)) {
    std::vector<MixingRow> rows;
    for (const MixingMatrix& step : steps) rows.push_back(step.rows[0]);
    return spectrum_on_grid(rows, *grid, is_symmetric);
  }
  if (is_symmetric && all_entries(steps[0], [](int i, int j, double) { return std::abs(i - j) <= 1; })) {
    Tridiagonal t;
    for (int i = 0; i < static_cast<int>(n); ++i) {
      const MixingRow& row = steps[0].rows[static_cast<size_t>(i)];
      t.diagonal.push_back(row_weight(row, i));
      if (i > 0) t.below.push_back(row_weight(row, i - 1));
    }
    return {true, eigenvalue(t, n - 2), eigenvalue(t, 0)};
  }
  return spectrum_by_lanczos(steps, is_symmetric);
}

Spectrum spectrum(const std::vector<Circulant>& phases, const std::string& weights) {
  if (phases[0].workers() == 1) return {};
  std::vector<MixingRow> rows;
  for (const Circulant& phase : phases) rows.push_back(mixing_row(phase, weights));
  return spectrum_on_grid(rows, phases[0].grid, phases.size() == 1 && phases[0].senders() == phases[0].receivers);
}

Spectrum spectrum(const Topology& topology) {
  if (topology.name == "complete") return spectrum(std::vector{complete(topology.workers)}, topology.weight_rule);
  Spectrum slowest;
  for (int lane = 0; lane < topology.lanes; ++lane) {
    std::vector<MixingMatrix> steps;
    for (int phase = 0; phase < topology.period; ++phase) steps.push_back(topology.mixing(phase, lane));
    const Spectrum each = spectrum(steps);
    if (lane == 0 || std::isnan(each.second) || each.second > slowest.second) slowest = each;
  }
  return slowest;
}

}  // namespace skewbench::topology
