// Batch norm on the CPU. Every pass takes a few rows at a time, and in those one register of channels after another.
// So it streams through the arrays once, even if they exceed the cache.
//
// Numerics: rows are processed in chunks of kChunk.
// A chunk sums d = x minus its first row in float, and chunks are merged in double (Chan, Golub & LeVeque, 1983).
// The first row is within sqrt(kChunk - 1) standard deviations of the chunk's mean (Samuelson's inequality).
// So sum(d^2) - sum(d)^2/kChunk loses at most a factor kChunk of precision for any mean: 1e4 +- 0.01 is as accurate as
// 0 +- 0.01. The batch mean is kept as a high and a low part, since a float represents 1e4 only to within 5e-4.
//
// Traffic: x twice and y once forward; x, dy (and y with relu) twice and dx once backward.
#include "kernels/base/lanes.h"
#include "kernels/batch_norm/batch_norm.h"

#include <algorithm>
#include <cmath>
#include <vector>

namespace skewbench::batch_norm {
namespace {

using lanes::load;
using lanes::store;

constexpr int64_t kChunk = 64;  // rows
constexpr int64_t kBand = 8;    // rows of an elementwise pass that share the loads of their coefficients
constexpr int kChains = 4;      // independent sums: a fused multiply-add takes four cycles and two start per cycle

/// N channels of a [rows, c] array; `at(i)` is row i.
template <int N>
struct Column {
  const float* first;
  int64_t c;
  SKEWBENCH_INLINE lanes::Float<N> at(int64_t i) const { return load<lanes::Float<N>>(first + i * c); }
};

/// Calls visit(begin, end, first channel, integral_constant<int, lanes>) for runs of kHeight rows.
template <int64_t kHeight, class Visit>
SKEWBENCH_INLINE void for_each_tile(int64_t rows, int64_t c, Visit visit) {
  for (int64_t begin = 0; begin < rows; begin += kHeight)
    lanes::for_each_block(c, [&](int64_t first, auto width) __attribute__((always_inline)) {
      visit(begin, std::min(begin + kHeight, rows), first, width);
    });
}

/// A value for each channel, initially 0.
template <class T>
class PerChannel {
 public:
  explicit PerChannel(int64_t c) : values_(static_cast<std::size_t>(c)) {}
  T& operator[](int64_t channel) { return values_[static_cast<std::size_t>(channel)]; }

 private:
  std::vector<T> values_;
};

/// Calls add(row, a chain's sums) for the rows [begin, end), round-robin over kChains chains, then adds up the chains.
template <int N, class Add>
SKEWBENCH_INLINE void sum_rows(int64_t begin, int64_t end, lanes::Float<N>& first, lanes::Float<N>& second, Add add) {
  lanes::Float<N> a[kChains] = {}, b[kChains] = {};
  int64_t i = begin;
  for (; i + kChains <= end; i += kChains)
    lanes::unrolled<kChains>([&](auto chain) { add(i + chain, a[chain], b[chain]); });
  for (; i < end; ++i) add(i, a[0], b[0]);
  first = (a[0] + a[1]) + (a[2] + a[3]);
  second = (b[0] + b[1]) + (b[2] + b[3]);
}

struct Statistics {
  PerChannel<double> mean, squares;  // squares: sum of squared deviations from the mean
};

Statistics statistics(const float* all, int64_t rows, int64_t c) {
  Statistics total{PerChannel<double>(c), PerChannel<double>(c)};
  for_each_tile<kChunk>(rows, c, [&](int64_t begin, int64_t end, int64_t first, auto width) {
    constexpr int N = width;
    using Float = lanes::Float<N>;
    const Column<N> x{all + first, c};
    const Float shift = x.at(begin);
    Float sum, squares;
    sum_rows<N>(begin, end, sum, squares, [&](int64_t i, Float& s, Float& t) {
      const Float d = x.at(i) - shift;
      s += d;
      t = lanes::fma(d, d, t);
    });
    const double count = double(end - begin), before = double(begin), weight = count / double(end),
                 both = before * weight;
    double *const mean = &total.mean[first], *const all_squares = &total.squares[first];
#pragma omp simd
    for (int j = 0; j < N; ++j) {
      const double offset = double(sum[j]) / count, delta = double(shift[j]) + offset - mean[j];
      const double centred = double(squares[j]) - double(sum[j]) * offset;
      all_squares[j] += (centred < 0 ? 0 : centred) + delta * delta * both;
      mean[j] += delta * weight;
    }
  });
  return total;
}

template <bool kRelu, class Float>
SKEWBENCH_INLINE Float after_relu(Float value) {
  if constexpr (kRelu)
    return value <= 0.0f ? Float{} : value;  // NaN propagates
  else
    return value;
}

/// y = (x - mean) * scale + shift
template <bool kRelu>
void normalise(const float* x, int64_t rows, int64_t c, const float* mean, const float* scale, const float* shift,
               float* y) {
  for_each_tile<kBand>(rows, c,
                       [=](int64_t begin, int64_t end, int64_t first, auto width) __attribute__((always_inline)) {
                         using Float = lanes::Float<width>;
                         const Float centre = load<Float>(mean + first), factor = load<Float>(scale + first),
                                     offset = load<Float>(shift + first);
                         for (int64_t at = begin * c + first; at < end * c; at += c)
                           store(y + at, after_relu<kRelu>(lanes::fma(load<Float>(x + at) - centre, factor, offset)));
                       });
}

template <bool kRelu>
void forward_training(const ForwardTraining& a) {
  const int64_t c = a.problem.c;
  Statistics batch = statistics(a.x, a.rows, c);
  PerChannel<float> scale(c), shift(c);
#pragma omp simd
  for (int64_t j = 0; j < c; ++j) {
    const double batch_variance = batch.squares[j] / double(a.rows),
                 factor = double(a.gamma[j]) / std::sqrt(batch_variance + a.problem.eps);
    const float high = float(batch.mean[j]);
    scale[j] = float(factor);
    shift[j] = float(double(a.beta[j]) - (batch.mean[j] - double(high)) * factor);
    a.mean[j] = high;
    a.variance[j] = float(batch_variance);
  }
  normalise<kRelu>(a.x, a.rows, c, a.mean, &scale[0], &shift[0], a.y);
}

template <bool kRelu>
void forward_inference(const ForwardInference& a) {
  PerChannel<float> scale(a.problem.c);
  for (int64_t j = 0; j < a.problem.c; ++j)
    scale[j] = float(double(a.gamma[j]) / std::sqrt(double(a.variance[j]) + a.problem.eps));
  normalise<kRelu>(a.x, a.rows, a.problem.c, a.mean, &scale[0], a.beta, a.y);
}

template <bool kRelu, class Float>
SKEWBENCH_INLINE Float masked_gradient(const float* y, const float* dy, int64_t at) {
  if constexpr (kRelu)
    return load<Float>(y + at) > 0.0f ? load<Float>(dy + at) : Float{};
  else
    return load<Float>(dy + at);
}

/// With g = dy where y > 0 (everywhere without relu) and d = x - mean:
/// dbeta = sum g, dgamma = rstd * sum g*d, dx = a*g + b*d + e with a, b, e constant per channel.
template <bool kRelu>
void backward(const Backward& args, const float* dy) {
  const int64_t rows = args.rows, c = args.problem.c;
  const bool batch_statistics = !args.frozen;
  const float *const x = args.x, *const y = args.y, *const mean = args.mean;
  float* const dx = args.dx;

  PerChannel<double> sum(c), product(c);
  for_each_tile<kChunk>(rows, c, [&](int64_t begin, int64_t end, int64_t first, auto width) {
    constexpr int N = width;
    using Float = lanes::Float<N>;
    const Float centre = load<Float>(mean + first);
    Float chunk_sum, chunk_product;
    sum_rows<N>(begin, end, chunk_sum, chunk_product, [&](int64_t i, Float& s, Float& t) {
      const Float g = masked_gradient<kRelu, Float>(y, dy, i * c + first);
      s += g;
      t = lanes::fma(g, load<Float>(x + i * c + first) - centre, t);
    });
#pragma omp simd
    for (int j = 0; j < N; ++j) {
      sum[first + j] += double(chunk_sum[j]);
      product[first + j] += double(chunk_product[j]);
    }
  });

  PerChannel<float> all_a(c), all_b(c), all_e(c);
#pragma omp simd
  for (int64_t j = 0; j < c; ++j) {
    const double rstd = 1 / std::sqrt(double(args.variance[j]) + args.problem.eps),
                 scale = double(args.gamma[j]) * rstd;
    all_a[j] = float(scale);
    all_b[j] = float(-scale * rstd * rstd * product[j] / double(rows));
    all_e[j] = float(-scale * sum[j] / double(rows));
    args.dgamma[j] = float(product[j] * rstd);
    args.dbeta[j] = float(sum[j]);
  }

  const float *const as = &all_a[0], *const bs = &all_b[0], *const es = &all_e[0];
  for_each_tile<kBand>(
      rows, c, [=](int64_t begin, int64_t end, int64_t first, auto width) __attribute__((always_inline)) {
        using Float = lanes::Float<width>;
        const Float centre = load<Float>(mean + first), a = load<Float>(as + first), b = load<Float>(bs + first),
                    e = load<Float>(es + first);
        for (int64_t at = begin * c + first; at < end * c; at += c) {
          const Float g = masked_gradient<kRelu, Float>(y, dy, at);
          store(dx + at, batch_statistics ? lanes::fma(a, g, lanes::fma(b, load<Float>(x + at) - centre, e)) : a * g);
        }
      });
}

/// A separate pass that adds the residual and then applies the ReLU.
void add_residual(int64_t count, bool relu, const float* residual, float* y) {
#pragma omp simd
  for (int64_t i = 0; i < count; ++i) {
    const float sum = y[i] + residual[i];
    y[i] = relu && sum < 0 ? 0.0f : sum;
  }
}

/// The gradient of add_residual().
void residual_gradient(int64_t count, bool relu, const float* y, const float* dy, float* dresidual) {
#pragma omp simd
  for (int64_t i = 0; i < count; ++i) {
    const float gradient = dy[i];
    dresidual[i] = !relu || y[i] > 0 ? gradient : 0.0f;
  }
}

}  // namespace

void run_host(const ForwardTraining& a) {
  a.problem.validate(a.rows);
  if (a.problem.relu && !a.residual)
    forward_training<true>(a);
  else
    forward_training<false>(a);
  if (a.residual) add_residual(a.rows * a.problem.c, a.problem.relu, a.residual, a.y);
}

void run_host(const ForwardInference& a) {
  a.problem.validate(a.rows);
  if (a.problem.relu && !a.residual)
    forward_inference<true>(a);
  else
    forward_inference<false>(a);
  if (a.residual) add_residual(a.rows * a.problem.c, a.problem.relu, a.residual, a.y);
}

void run_host(const Backward& a) {
  a.problem.validate(a.rows);
  if (a.dresidual) {
    residual_gradient(a.rows * a.problem.c, a.problem.relu, a.y, a.dy, a.dresidual);
    backward<false>(a, a.dresidual);
  } else if (a.problem.relu) {
    backward<true>(a, a.dy);
  } else {
    backward<false>(a, a.dy);
  }
  if (!a.mean_out) return;
  for (int64_t j = 0; j < a.problem.c; ++j) {
    a.mean_out[j] = a.mean[j];
    a.variance_out[j] = a.variance_factor * a.variance[j];
  }
}

}  // namespace skewbench::batch_norm
