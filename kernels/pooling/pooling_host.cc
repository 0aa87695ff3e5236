// Pooling on the CPU, vectorised over the contiguous NHWC channels.
// Ties and NaN are resolved per lane as in the reference.
// Both directions gather, so each output or dx is completed in registers and stored once, without prior zeroing.
#include "base/error.h"
#include "kernels/base/lanes.h"
#include "kernels/pooling/pooling.h"

#include <algorithm>
#include <span>
#include <vector>

namespace skewbench::pooling {
namespace {

using lanes::broadcast;
using lanes::load;
using lanes::store;

void check(const Problem& problem, int64_t n) {
  problem.validate();
  REQUIRE(n > 0, "pooling: batch size {} must be positive", n);
}

/// Like lanes::for_each_block(), but eight remaining channels are one block, as in AlexNet's 24 with AVX-512.
template <class Visit>
SKEWBENCH_INLINE void for_each_block(int64_t c, Visit visit) {
  const int64_t first = lanes::kWidth == 16 && c % 16 >= 8 ? 8 : 0;
  if constexpr (lanes::kWidth == 16)
    if (first > 0) visit(0, std::integral_constant<int, 8>());
  lanes::for_each_block(c - first, [&](int64_t at, auto width) { visit(first + at, width); });
}

/// The taps [begin, end) of a window that are inside the image, along one axis. Never empty.
struct Taps {
  int64_t start;  ///< image coordinate of tap 0, negative in the padding
  int64_t begin, end;
  int64_t count() const { return end - begin; }
};

Taps window_taps(const Problem& problem, int64_t index, int64_t extent) {
  if (problem.kind == Kind::global_average) return {0, 0, extent};
  const int64_t start = index * problem.stride - problem.pad;
  return {start, std::max<int64_t>(0, -start), std::min(problem.window, extent - start)};
}

std::vector<Taps> all_taps(const Problem& problem, int64_t count, int64_t extent) {
  std::vector<Taps> result;
  for (int64_t index = 0; index < count; ++index) result.push_back(window_taps(problem, index, extent));
  return result;
}

/// The windows [begin, end) that contain coordinate `at`. Empty if the stride skips it.
struct Windows {
  int64_t begin, end;
};

std::vector<Windows> all_windows(const std::vector<Taps>& taps, int64_t extent) {
  std::vector<Windows> result;
  for (int64_t at = 0; at < extent; ++at) {
    Windows seen{0, 0};
    for (int64_t index = 0; index < int64_t(taps.size()); ++index) {
      const Taps& window = taps[std::size_t(index)];
      if (at >= window.start + window.end) seen.begin = index + 1;
      if (at >= window.start) seen.end = index + 1;
    }
    result.push_back({std::min(seen.begin, seen.end), seen.end});
  }
  return result;
}

/// Maximum over a window for a block of N channels. `x` points to the block in the image's first pixel.
/// A non-zero kWindow is the size of a fully interior window and unrolls the loops. 0 handles any window.
template <int kWindow, int N>
SKEWBENCH_INLINE void max_of_window(const Problem& problem, const float* x, Taps rows, Taps columns, float* y,
                                    uint8_t* argmax) {
  using Float = lanes::Float<N>;
  using Int = lanes::Int<N>;
  const float* corner = x + (rows.start * problem.w + columns.start) * problem.c;
  auto at = [&](int64_t r, int64_t s)
                __attribute__((always_inline)) { return load<Float>(corner + (r * problem.w + s) * problem.c); };
  auto number = [&](int64_t r, int64_t s)
                    __attribute__((always_inline)) { return broadcast<Int>(int32_t(r * problem.window + s)); };
  auto save = [&](Float best, Int best_tap) __attribute__((always_inline)) {
    store(y, best);
    if (argmax) store(argmax, lanes::narrow<N>(best_tap));
  };
  if constexpr (kWindow > 0) {
    // Without NaN, find the maximum and then the first tap equal to it. Only the maximum forms a dependency chain.
    constexpr int kTaps = kWindow * kWindow;
    Float value[kTaps], sum{};
    lanes::unrolled<kTaps>([&](auto tap) {
      value[tap] = at(tap / kWindow, tap % kWindow);
      sum += value[tap];
    });
    if (!lanes::has_nan(sum)) {  // opposite infinities also sum to NaN and take the general path
      Float best = value[0];
      lanes::unrolled<kTaps>([&](auto tap) { best = lanes::lanewise_max(value[tap], best); });
      Int best_tap{};
      lanes::unrolled<kTaps>([&](auto back) {
        constexpr int kTap = kTaps - 1 - back;
        best_tap = value[kTap] == best ? broadcast<Int>(int32_t{kTap}) : best_tap;
      });
      return save(best, best_tap);
    }
  }
  Float best = at(rows.begin, columns.begin);
  Int best_tap = number(rows.begin, columns.begin);
  for (int64_t r = rows.begin; r < rows.end; ++r)
    for (int64_t s = columns.begin; s < columns.end; ++s) {
      // Only a strictly greater value wins, so ties keep the first tap. A NaN replaces a number but not an earlier NaN.
      const Float value = at(r, s);
      const Int wins = ~(value <= best) & (best == best);
      best = wins ? value : best;
      best_tap = wins ? number(r, s) : best_tap;
    }
  save(best, best_tap);
}

template <int kWindow, int N>
SKEWBENCH_INLINE void average_of_window(const Problem& problem, const float* x, Taps rows, Taps columns, float* y) {
  using Float = lanes::Float<N>;
  // Summing per row keeps a global average accurate.
  Float total{};
  // Enables unrolling.
  if constexpr (kWindow > 0) {
    rows = {rows.start, 0, kWindow};
    columns = {columns.start, 0, kWindow};
  }
  for (int64_t r = rows.begin; r < rows.end; ++r) {
    Float sum{};
    for (int64_t s = columns.begin; s < columns.end; ++s)
      sum += load<Float>(x + ((rows.start + r) * problem.w + columns.start + s) * problem.c);
    total += sum;
  }
  store(y, total / broadcast<Float>(float(rows.count() * columns.count())));
}

/// Detects the most common case: 2x2 maxima that tile the image, with at most eight channels or whole blocks of them.
/// The batch can then be treated as one tall image.
bool is_max_2x2(const Problem& problem) {
  return problem.kind == Kind::max && problem.window == 2 && problem.stride == 2 && problem.pad == 0 &&
         problem.h % 2 + problem.w % 2 == 0 && (problem.c < 8 || problem.c % 8 == 0);
}

/// Calls visit(offset in the output, offset of its window in the input, lanes) for all outputs of `row`, in order.
/// A block with fewer than eight channels spills into the next pixels, which are overwritten later.
/// At the end of the array there is no room to spill, so channels are processed singly.
template <class Visit>
SKEWBENCH_INLINE void for_2x2_row(int64_t row, int64_t rows, int64_t q_extent, int64_t c, Visit visit) {
  const int64_t size = q_extent * c;
  for (int64_t out = row * size, in = 4 * out; out < (row + 1) * size; out += c, in += 2 * c)
    if (out + c + 8 <= rows * size)
      for (int64_t first = 0; first < c; first += 8) visit(out + first, in + first, std::integral_constant<int, 8>());
    else
      for (int64_t first = 0; first < c; ++first) visit(out + first, in + first, std::integral_constant<int, 1>());
}

[[gnu::flatten]] void forward_max_2x2(Problem problem, int64_t n, const float* x, float* y, uint8_t* workspace) {
  const int64_t rows = n * problem.h / 2;
  for (int64_t row = 0; row < rows; ++row)
    for_2x2_row(row, rows, problem.w / 2, problem.c, [&](int64_t out, int64_t in, auto width) {
      max_of_window<2, width>(problem, x + in, {0, 0, 2}, {0, 0, 2}, y + out, workspace ? workspace + out : nullptr);
    });
}

[[gnu::flatten]] void backward_max_2x2(Problem problem, int64_t n, const float* dy, const uint8_t* workspace,
                                       float* dx) {
  const int64_t rows = n * problem.h / 2, c = problem.c;
  for (int64_t row = 0; row < rows; ++row)
    for (int32_t r = 0; r < 2; ++r)
      for_2x2_row(row, rows, problem.w / 2, c, [&](int64_t out, int64_t in, auto width) {
        using Float = lanes::Float<width>;
        const lanes::Int<width> argmax = lanes::widen<width>(load<lanes::Byte<width>>(workspace + out));
        const Float gradient = Float{} + load<Float>(dy + out);  // -0 becomes 0, as in a sum
        for (int32_t s = 0; s < 2; ++s)
          store(dx + in + (r * problem.w + s) * c, argmax == 2 * r + s ? gradient : Float{});
      });
}

}  // namespace

void run_host(const Forward& a) {
  const Problem& problem = a.problem;
  const float* x = a.x;
  float* y = a.y;
  uint8_t* workspace = a.workspace;
  check(problem, a.n);
  if (is_max_2x2(problem)) return forward_max_2x2(problem, a.n, x, y, workspace);
  const int64_t c = problem.c;
  const auto rows = all_taps(problem, problem.p(), problem.h), columns = all_taps(problem, problem.q(), problem.w);
  if (problem.kind != Kind::max) workspace = nullptr;
  for (int64_t n = 0; n < a.n; ++n, x += problem.x_size(1))
    for (const Taps& row : rows)
      for (const Taps& column : columns) {
        auto one_window = [&]<int kWindow>(std::integral_constant<int, kWindow>) {
          for_each_block(c, [&](int64_t first, auto width) {
            if (problem.kind == Kind::max)
              max_of_window<kWindow, width>(problem, x + first, row, column, y + first,
                                            workspace ? workspace + first : nullptr);
            else
              average_of_window<kWindow, width>(problem, x + first, row, column, y + first);
          });
        };
        const bool is_whole = row.count() == problem.window && column.count() == problem.window;
        if (is_whole && problem.window == 3)
          one_window(std::integral_constant<int, 3>());
        else if (is_whole && problem.window == 2)
          one_window(std::integral_constant<int, 2>());
        else
          one_window(std::integral_constant<int, 0>());
        y += c;
        if (workspace) workspace += c;
      }
}

void run_host(const Backward& a) {
  const Problem& problem = a.problem;
  const float* dy = a.dy;
  const uint8_t* workspace = a.workspace;
  float* dx = a.dx;
  check(problem, a.n);
  REQUIRE(workspace || problem.kind != Kind::max,
          "pooling: the gradient of a maximum needs the forward pass's workspace");
  if (is_max_2x2(problem)) return backward_max_2x2(problem, a.n, dy, workspace, dx);
  const int64_t c = problem.c, q_extent = problem.q();
  const auto rows = all_taps(problem, problem.p(), problem.h), columns = all_taps(problem, q_extent, problem.w);
  const auto row_windows = all_windows(rows, problem.h), column_windows = all_windows(columns, problem.w);
  // Contributions to each pixel, computed once for all images.
  // For a maximum, dy[offset] counts if the window's argmax is `tap`. For an average, it is multiplied by `weight`.
  struct Contribution {
    int64_t offset;
    int32_t tap;
    float weight;
  };
  std::vector<Contribution> all_contributions;
  std::vector<std::size_t> begin{0};  // pixel i owns all_contributions[begin[i] .. begin[i + 1])
  for (int64_t row = 0; row < problem.h; ++row)
    for (int64_t column = 0; column < problem.w; ++column) {
      const Windows ps = row_windows[std::size_t(row)], qs = column_windows[std::size_t(column)];
      for (int64_t p = ps.begin; p < ps.end; ++p)
        for (int64_t q = qs.begin; q < qs.end; ++q) {
          const Taps &r = rows[std::size_t(p)], &s = columns[std::size_t(q)];
          all_contributions.push_back({(p * q_extent + q) * c,
                                       int32_t((row - r.start) * problem.window + column - s.start),
                                       1.0f / float(r.count() * s.count())});
        }
      begin.push_back(all_contributions.size());
    }

  for (int64_t n = 0; n < a.n; ++n) {
    for (std::size_t pixel = 0; pixel + 1 < begin.size(); ++pixel, dx += c) {
      const std::span<const Contribution> contributions(all_contributions.data() + begin[pixel],
                                                        begin[pixel + 1] - begin[pixel]);
      for_each_block(c, [&](int64_t first, auto width) {
        using Float = lanes::Float<width>;
        using Int = lanes::Int<width>;
        Float sum{};
        if (problem.kind == Kind::max) {
          for (const Contribution& from : contributions) {
            const Int argmax = lanes::widen<width>(load<lanes::Byte<width>>(workspace + from.offset + first));
            sum += argmax == broadcast<Int>(from.tap) ? load<Float>(dy + from.offset + first) : Float{};
          }
        } else {
          for (const Contribution& from : contributions)
            sum += load<Float>(dy + from.offset + first) * broadcast<Float>(from.weight);
        }
        store(dx + first, sum);
      });
    }
    dy += problem.y_size(1);
    if (problem.kind == Kind::max) workspace += problem.y_size(1);
  }
}

}  // namespace skewbench::pooling
