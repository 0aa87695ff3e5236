// Batch norm on the CPU. Processes one register of channels at a time, over all rows.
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

namespace skewbench::batch_norm {
namespace {

using lanes::load;
using lanes::store;

constexpr int64_t kChunk = 64;  // rows
constexpr int kChains = 4;      // independent sums: a fused multiply-add takes four cycles and two start per cycle

/// N channels of a [rows, c] array; `at(i)` is row i.
template <int N>
struct Column {
  const float* first;
  int64_t c;
  SKEWBENCH_INLINE lanes::Float<N> at(int64_t i) const { return load<lanes::Float<N>>(first + i * c); }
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

template <int N>
struct Statistics {
  double mean[N] = {}, squares[N] = {};  // squares: sum of squared deviations from the mean
};

template <int N>
Statistics<N> statistics(const Column<N>& x, int64_t rows) {
  using Float = lanes::Float<N>;
  Statistics<N> total;
  for (int64_t begin = 0; begin < rows; begin += kChunk) {
    const int64_t end = std::min(begin + kChunk, rows);
    const Float shift = x.at(begin);
    Float sum, squares;
    sum_rows<N>(begin, end, sum, squares, [&](int64_t i, Float& s, Float& t) {
      const Float d = x.at(i) - shift;
      s += d;
      t = lanes::fma(d, d, t);
    });
    const double count = double(end - begin), before = double(begin), weight = count / double(end),
                 both = before * weight;
    for (int j = 0; j < N; ++j) {
      const double offset = double(sum[j]) / count, delta = double(shift[j]) + offset - total.mean[j];
      total.squares[j] += std::max(double(squares[j]) - double(sum[j]) * offset, 0.0) + delta * delta * both;
      total.mean[j] += delta * weight;
    }
  }
  return total;
}

template <bool kRelu, class Float>
SKEWBENCH_INLINE Float after_relu(Float value) {
  if constexpr (kRelu)
    return value <= 0.0f ? Float{} : value;  // NaN propagates
  else
    return value;
}

/// y = (x - mean) * scale + shift for N channels.
template <bool kRelu, int N>
SKEWBENCH_INLINE void normalise(const Column<N>& x, int64_t rows, lanes::Float<N> mean, lanes::Float<N> scale,
                                lanes::Float<N> shift, float* y) {
  for (int64_t i = 0; i < rows; ++i) store(y + i * x.c, after_relu<kRelu>(lanes::fma(x.at(i) - mean, scale, shift)));
}

template <bool kRelu>
void forward_training(const ForwardTraining& a) {
  lanes::for_each_block(a.problem.c, [&](int64_t first, auto width) {
    constexpr int N = width;
    const Column<N> column{a.x + first, a.problem.c};
    const Statistics<N> batch = statistics(column, a.rows);
    lanes::Float<N> high, scale, shift;
    for (int j = 0; j < N; ++j) {
      const double batch_variance = batch.squares[j] / double(a.rows),
                   factor = double(a.gamma[first + j]) / std::sqrt(batch_variance + a.problem.eps);
      high[j] = float(batch.mean[j]);
      scale[j] = float(factor);
      shift[j] = float(double(a.beta[first + j]) - (batch.mean[j] - double(high[j])) * factor);
      a.mean[first + j] = high[j];
      a.variance[first + j] = float(batch_variance);
    }
    normalise<kRelu>(column, a.rows, high, scale, shift, a.y + first);
  });
}

template <bool kRelu>
void forward_inference(const ForwardInference& a) {
  lanes::for_each_block(a.problem.c, [&](int64_t first, auto width) {
    constexpr int N = width;
    lanes::Float<N> scale;
    for (int j = 0; j < N; ++j)
      scale[j] = float(double(a.gamma[first + j]) / std::sqrt(double(a.variance[first + j]) + a.problem.eps));
    normalise<kRelu>(Column<N>{a.x + first, a.problem.c}, a.rows, load<lanes::Float<N>>(a.mean + first), scale,
                     load<lanes::Float<N>>(a.beta + first), a.y + first);
  });
}

/// With g = dy where y > 0 (everywhere without relu) and d = x - mean:
/// dbeta = sum g, dgamma = rstd * sum g*d, dx = a*g + b*d + e with a, b, e constant per channel.
template <bool kRelu>
void backward(const Backward& args, const float* dy) {
  const int64_t rows = args.rows, c = args.problem.c;
  const bool batch_statistics = !args.frozen;
  float* const dx = args.dx;
  lanes::for_each_block(c, [&](int64_t first, auto width) {
    constexpr int N = width;
    using Float = lanes::Float<N>;
    const Column<N> xs{args.x + first, c}, ys{args.y + first, c}, dys{dy + first, c};
    const Float centre = load<Float>(args.mean + first);
    auto gradient = [&](int64_t i) __attribute__((always_inline)) {
      if constexpr (kRelu)
        return ys.at(i) > 0.0f ? dys.at(i) : Float{};
      else
        return dys.at(i);
    };

    double sum[N] = {}, product[N] = {};
    for (int64_t begin = 0; begin < rows; begin += kChunk) {
      Float chunk_sum, chunk_product;
      sum_rows<N>(begin, std::min(begin + kChunk, rows), chunk_sum, chunk_product, [&](int64_t i, Float& s, Float& t) {
        const Float g = gradient(i);
        s += g;
        t = lanes::fma(g, xs.at(i) - centre, t);
      });
      for (int j = 0; j < N; ++j) {
        sum[j] += double(chunk_sum[j]);
        product[j] += double(chunk_product[j]);
      }
    }

    Float a, b, e;
    for (int j = 0; j < N; ++j) {
      const double rstd = 1 / std::sqrt(double(args.variance[first + j]) + args.problem.eps),
                   scale = double(args.gamma[first + j]) * rstd;
      a[j] = float(scale);
      b[j] = batch_statistics ? float(-scale * rstd * rstd * product[j] / double(rows)) : 0.0f;
      e[j] = batch_statistics ? float(-scale * sum[j] / double(rows)) : 0.0f;
      args.dgamma[first + j] = float(product[j] * rstd);
      args.dbeta[first + j] = float(sum[j]);
    }
    for (int64_t i = 0; i < rows; ++i) {
      Float value = a * gradient(i);
      if (batch_statistics) value = lanes::fma(a, gradient(i), lanes::fma(b, xs.at(i) - centre, e));
      store(dx + first + i * c, value);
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
