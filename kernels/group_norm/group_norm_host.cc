// Group norm on the CPU. A sample is read as rows of lcm(c, 16) floats, or lcm(c, 8) without AVX-512.
// A row holds whole pixels and whole registers, so each lane keeps one channel and any c is vectorised.
// A block is one register of a row. Up to four blocks are processed together, with several rows in
// flight to hide addition latency. The tail after the last whole row is handled element by element.
// It has fewer pixels than lanes, and is empty if the lane count divides c.
//
// The code uses a * b + c rather than std::fma. These passes are bound by L2 rather than arithmetic, and fusing would
// change the bits of the stored runs.
#include <algorithm>
#include <array>
#include <cmath>
#include <numeric>
#include <type_traits>
#include <vector>

#include "kernels/base/aligned.h"
#include "kernels/base/lanes.h"
#include "kernels/group_norm/group_norm.h"

namespace skewbench::group_norm {
namespace {

using lanes::load;
using lanes::store;
constexpr int64_t kLanes = lanes::kWidth;
using Lanes = lanes::Float<lanes::kWidth>;
// The sums and per-block constants must fit into 32 registers with AVX-512, and 16 without.
constexpr int kMaxBlocks = lanes::kHasAvx512 ? 4 : 2;
constexpr int kSumsInFlight = lanes::kHasAvx512 ? 8 : 4;

// Row geometry, and the channel and group of each lane.
struct Rows {
  explicit Rows(const Problem& problem)
      : c(problem.c), c_per_group(problem.c / problem.groups), width(std::lcm(problem.c, kLanes)),
        count(problem.pixels * problem.c / width), elements(problem.pixels * problem.c) {
    for (int64_t lane = 0; lane < width; ++lane) {
      channels.push_back(lane % c);
      groups.push_back(lane % c / c_per_group);
    }
  }
  int64_t channel(int64_t lane) const { return channels[static_cast<std::size_t>(lane)]; }
  int64_t group(int64_t lane) const { return groups[static_cast<std::size_t>(lane)]; }
  // The tail is a partial row, so its elements have the channels of the first lanes.
  int64_t tail() const { return count * width; }
  int64_t c, c_per_group, width, count, elements;
  std::vector<int64_t> channels, groups;  // per lane
};

// Calls body(K, first) for runs of K blocks that start at block `first`. K is a compile-time constant.
template <class Body>
void for_blocks(const Rows& rows, Body body) {
  const int64_t blocks = rows.width / kLanes;
  int64_t first = 0;
  if constexpr (kMaxBlocks == 4)
    for (; first + 4 <= blocks; first += 4) body(std::integral_constant<int, 4>(), first);
  for (; first + 2 <= blocks; first += 2) body(std::integral_constant<int, 2>(), first);
  for (; first < blocks; ++first) body(std::integral_constant<int, 1>(), first);
}

// Sums kTerms terms per lane over all rows, into out[term * width + lane].
// term(offset, k, sums) adds the terms at `offset`, which belong to block first + k, to sums[0 .. kTerms).
template <int kTerms, int K, class Term>
void sum_rows(const Rows& rows, int64_t first, const Term& term, float* out) {
  constexpr int kRows = std::min(4, kSumsInFlight / K);
  Lanes sums[kRows][K][kTerms] = {};
  const int64_t width = rows.width, last = rows.count * width + first * kLanes;
  int64_t at = first * kLanes;
  for (; at + (kRows - 1) * width < last; at += kRows * width)
    lanes::unrolled<kRows * K>([&](auto i) { term(at + i / K * width + i % K * kLanes, i % K, sums[i / K][i % K]); });
  for (; at < last; at += width) lanes::unrolled<K>([&](auto k) { term(at + k * kLanes, k, sums[0][k]); });
  for (int k = 0; k < K; ++k)
    for (int t = 0; t < kTerms; ++t) {
      Lanes sum = sums[0][k][t];
      for (int r = 1; r < kRows; ++r) sum += sums[r][k][t];
      store(out + t * rows.width + (first + k) * kLanes, sum);
    }
}

// Calls body(offset, k) for block first + k of every row, k in [0, K).
template <int K, class Body>
void for_rows(const Rows& rows, int64_t first, const Body& body) {
  const int64_t width = rows.width, last = rows.count * width;
  for (int64_t row = 0; row < last; row += width)
    lanes::unrolled<K>([&](auto k) { body(row + (first + k) * kLanes, k); });
}

// Loads K registers of per-lane values, starting at block `first`.
template <int K>
std::array<Lanes, K> load_blocks(const AlignedVector<float>& lanes, int64_t first) {
  std::array<Lanes, K> blocks;
  for (std::size_t k = 0; k < K; ++k)
    blocks[k] = load<Lanes>(lanes.data() + (first + static_cast<int64_t>(k)) * kLanes);
  return blocks;
}

// Intermediate results between a sample's passes, per lane and per group.
struct Scratch {
  Scratch(const Rows& rows, int64_t groups)
      : sums(static_cast<std::size_t>(2 * rows.width)), mean(static_cast<std::size_t>(rows.width)), factor(mean.size()),
        shift(mean.size()), slope(mean.size()), group_sums(static_cast<std::size_t>(2 * groups)) {}
  AlignedVector<float> sums, mean, factor, shift, slope;
  AlignedVector<double> group_sums;
};

// lanes[i] = value(i) for every lane of a row.
template <class Value>
void fill_lanes(const Rows& rows, AlignedVector<float>& lanes, Value value) {
  for (int64_t i = 0; i < rows.width; ++i) lanes[static_cast<std::size_t>(i)] = value(i);
}

// Reduces the per-lane sums and the tail to per-group sums, for kTerms terms.
template <int kTerms, class Tail>
void reduce_to_groups(const Rows& rows, int64_t groups, Scratch& scratch, Tail tail) {
  double* sums = scratch.group_sums.data();
  std::fill(sums, sums + kTerms * groups, 0.0);
  for (int t = 0; t < kTerms; ++t)
    for (int64_t i = 0; i < rows.width; ++i)
      sums[t * groups + rows.group(i)] += scratch.sums[static_cast<std::size_t>(t * rows.width + i)];
  for (int64_t i = rows.tail(); i < rows.elements; ++i) {
    const std::array<double, kTerms> terms = tail(i);
    for (int t = 0; t < kTerms; ++t)
      sums[t * groups + rows.group(i - rows.tail())] += terms[static_cast<std::size_t>(t)];
  }
}

// Computes mean and rstd for each group of a sample. The second pass centres on the mean rounded to float and corrects
// for that rounding.
void statistics(const Problem& problem, const Rows& rows, Scratch& scratch, const float* x, float* mean, float* rstd) {
  const double size = static_cast<double>(problem.pixels * rows.c_per_group);
  for_blocks(rows, [&](auto k, int64_t first) {
    sum_rows<1, k>(
        rows, first, [x](int64_t at, std::size_t, Lanes* sums) { sums[0] += load<Lanes>(x + at); },
        scratch.sums.data());
  });
  reduce_to_groups<1>(rows, problem.groups, scratch, [x](int64_t i) { return std::array<double, 1>{x[i]}; });
  for (int64_t g = 0; g < problem.groups; ++g)
    mean[g] = static_cast<float>(scratch.group_sums[static_cast<std::size_t>(g)] / size);

  fill_lanes(rows, scratch.mean, [&](int64_t i) { return mean[rows.group(i)]; });
  for_blocks(rows, [&](auto k, int64_t first) {
    auto term = [x, centre = load_blocks<k>(scratch.mean, first)](int64_t at, std::size_t b, Lanes* sums) {
      const Lanes centred = load<Lanes>(x + at) - centre[b];
      sums[0] += centred;
      sums[1] += centred * centred;
    };
    sum_rows<2, k>(rows, first, term, scratch.sums.data());
  });
  reduce_to_groups<2>(rows, problem.groups, scratch, [&](int64_t i) {
    const double centred = x[i] - mean[rows.group(i - rows.tail())];
    return std::array<double, 2>{centred, centred * centred};
  });
  for (int64_t g = 0; g < problem.groups; ++g) {
    const double offset = scratch.group_sums[static_cast<std::size_t>(g)] / size;
    const double variance = scratch.group_sums[static_cast<std::size_t>(problem.groups + g)] / size - offset * offset;
    mean[g] = static_cast<float>(mean[g] + offset);
    // Rounding can make a zero variance negative. Clamp it, but preserve NaN.
    rstd[g] = static_cast<float>(1 / std::sqrt((variance < 0 ? 0 : variance) + problem.eps));
  }
}

template <bool kAdd, bool kRelu>
void normalise(const Rows& rows, const Scratch& scratch, const float* x, const float* residual, float* y) {
  for_blocks(rows, [&](auto k, int64_t first) {
    const auto mean = load_blocks<k>(scratch.mean, first), factor = load_blocks<k>(scratch.factor, first),
               shift = load_blocks<k>(scratch.shift, first);
    for_rows<k>(rows, first, [=](int64_t at, std::size_t b) {
      Lanes value = (load<Lanes>(x + at) - mean[b]) * factor[b] + shift[b];
      if constexpr (kAdd) value += load<Lanes>(residual + at);
      if constexpr (kRelu) value = value < Lanes{} ? Lanes{} : value;
      store(y + at, value);
    });
  });
  for (int64_t i = rows.tail(); i < rows.elements; ++i) {
    const auto lane = static_cast<std::size_t>(i - rows.tail());
    float value = (x[i] - scratch.mean[lane]) * scratch.factor[lane] + scratch.shift[lane];
    if constexpr (kAdd) value += residual[i];
    if constexpr (kRelu) value = value < 0 ? 0 : value;
    y[i] = value;
  }
}

// Returns dy masked by the ReLU.
template <bool kRelu>
Lanes masked_dy(const float* y, const float* dy, int64_t at) {
  const Lanes gradient = load<Lanes>(dy + at);
  if constexpr (!kRelu) return gradient;
  return load<Lanes>(y + at) > Lanes{} ? gradient : Lanes{};
}
template <bool kRelu>
float masked_dy_scalar(const float* y, const float* dy, int64_t at) {
  return kRelu && !(y[at] > 0) ? 0 : dy[at];
}

// First backward pass: per-lane sums of g and g * (x - mean). Also stores g if requested.
template <bool kRelu, bool kStore>
void sum_gradients(const Rows& rows, Scratch& scratch, const float* x, const float* y, const float* dy,
                   float* dresidual) {
  for_blocks(rows, [&](auto k, int64_t first) {
    auto term = [=, mean = load_blocks<k>(scratch.mean, first)](int64_t at, std::size_t b, Lanes* sums) {
      const Lanes g = masked_dy<kRelu>(y, dy, at);
      if constexpr (kStore) store(dresidual + at, g);
      sums[0] += g;
      sums[1] += g * (load<Lanes>(x + at) - mean[b]);
    };
    sum_rows<2, k>(rows, first, term, scratch.sums.data());
  });
  for (int64_t i = rows.tail(); i < rows.elements; ++i) {
    const auto lane = static_cast<std::size_t>(i - rows.tail());
    const float g = masked_dy_scalar<kRelu>(y, dy, i);
    if constexpr (kStore) dresidual[i] = g;
    scratch.sums[lane] += g;
    scratch.sums[static_cast<std::size_t>(rows.width) + lane] += g * (x[i] - scratch.mean[lane]);
  }
}

// Second pass: dx = g * factor - (x - mean) * slope - shift.
template <bool kRelu>
void input_gradient(const Rows& rows, const Scratch& scratch, const float* x, const float* y, const float* dy,
                    float* dx) {
  for_blocks(rows, [&](auto k, int64_t first) {
    const auto mean = load_blocks<k>(scratch.mean, first), factor = load_blocks<k>(scratch.factor, first);
    const auto slope = load_blocks<k>(scratch.slope, first), shift = load_blocks<k>(scratch.shift, first);
    for_rows<k>(rows, first, [=](int64_t at, std::size_t b) {
      store(dx + at, masked_dy<kRelu>(y, dy, at) * factor[b] - (load<Lanes>(x + at) - mean[b]) * slope[b] - shift[b]);
    });
  });
  for (int64_t i = rows.tail(); i < rows.elements; ++i) {
    const auto lane = static_cast<std::size_t>(i - rows.tail());
    dx[i] = masked_dy_scalar<kRelu>(y, dy, i) * scratch.factor[lane] -
            (x[i] - scratch.mean[lane]) * scratch.slope[lane] - scratch.shift[lane];
  }
}

}  // namespace

void run_host(const Forward& a) {
  const Problem& problem = a.problem;
  check(problem);
  const Rows rows(problem);
  Scratch scratch(rows, problem.groups);
  auto* const last_pass = problem.add ? (problem.relu ? &normalise<true, true> : &normalise<true, false>)
                                      : (problem.relu ? &normalise<false, true> : &normalise<false, false>);
  const auto scale = [&](int64_t lane) { return problem.affine ? a.gamma[rows.channel(lane)] : 1.0f; };
  fill_lanes(rows, scratch.shift, [&](int64_t lane) { return problem.affine ? a.beta[rows.channel(lane)] : 0.0f; });
  for (int64_t i = 0; i < a.n; ++i) {
    const int64_t at = i * rows.elements;
    float* const m = a.mean + i * problem.groups;
    float* const r = a.rstd + i * problem.groups;
    statistics(problem, rows, scratch, a.x + at, m, r);
    fill_lanes(rows, scratch.mean, [&](int64_t lane) { return m[rows.group(lane)]; });
    fill_lanes(rows, scratch.factor, [&](int64_t lane) { return scale(lane) * r[rows.group(lane)]; });
    last_pass(rows, scratch, a.x + at, problem.add ? a.residual + at : nullptr, a.y + at);
  }
}

void run_host(const Backward& a) {
  const Problem& problem = a.problem;
  check(problem);
  const Rows rows(problem);
  Scratch scratch(rows, problem.groups);
  const bool wants_affine = problem.affine && a.dgamma, stores_residual = problem.add && a.dresidual;
  const double size = static_cast<double>(problem.pixels * rows.c_per_group);
  auto* const first_pass = problem.relu
                               ? (stores_residual ? &sum_gradients<true, true> : &sum_gradients<true, false>)
                               : (stores_residual ? &sum_gradients<false, true> : &sum_gradients<false, false>);
  // If dresidual is stored, the second pass reads it and needs no mask.
  auto* const second_pass = problem.relu && !stores_residual ? &input_gradient<true> : &input_gradient<false>;
  if (wants_affine) {
    std::fill(a.dgamma, a.dgamma + problem.c, 0.0f);
    std::fill(a.dbeta, a.dbeta + problem.c, 0.0f);
  }
  const auto scale = [&](int64_t lane) { return problem.affine ? a.gamma[rows.channel(lane)] : 1.0f; };
  for (int64_t i = 0; i < a.n; ++i) {
    const int64_t at = i * rows.elements;
    const float* const m = a.mean + i * problem.groups;
    const float* const r = a.rstd + i * problem.groups;
    const float* const y_i = problem.relu ? a.y + at : nullptr;
    float* const dresidual = stores_residual ? a.dresidual + at : nullptr;
    fill_lanes(rows, scratch.mean, [&](int64_t lane) { return m[rows.group(lane)]; });
    first_pass(rows, scratch, a.x + at, y_i, a.dy + at, dresidual);

    double* const sums = scratch.group_sums.data();
    std::fill(sums, sums + 2 * problem.groups, 0.0);
    for (int64_t lane = 0; lane < rows.width; ++lane) {
      const int64_t g = rows.group(lane), channel = rows.channel(lane);
      const float sum = scratch.sums[static_cast<std::size_t>(lane)];
      const float sum_xhat = scratch.sums[static_cast<std::size_t>(rows.width + lane)] * r[g];
      sums[g] += static_cast<double>(scale(lane)) * sum;
      sums[problem.groups + g] += static_cast<double>(scale(lane)) * sum_xhat;
      if (wants_affine) {
        a.dbeta[channel] += sum;
        a.dgamma[channel] += sum_xhat;
      }
    }
    for (int64_t g = 0; g < 2 * problem.groups; ++g) sums[g] /= size;
    fill_lanes(rows, scratch.factor, [&](int64_t lane) { return scale(lane) * r[rows.group(lane)]; });
    fill_lanes(rows, scratch.shift,
               [&](int64_t lane) { return static_cast<float>(r[rows.group(lane)] * sums[rows.group(lane)]); });
    fill_lanes(rows, scratch.slope, [&](int64_t lane) {
      const int64_t g = rows.group(lane);
      return static_cast<float>(static_cast<double>(r[g]) * r[g] * sums[problem.groups + g]);
    });
    second_pass(rows, scratch, a.x + at, y_i, stores_residual ? dresidual : a.dy + at, a.dx + at);
  }
}

}  // namespace skewbench::group_norm
