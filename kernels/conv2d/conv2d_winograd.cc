// Convolution by Winograd's F(2x2, 3x3), F(4x4, 3x3) and F(4x4, 5x5). With r x r taps,
// an input patch of side a = m + r - 1 gives m x m outputs with a^2 products per channel pair instead of (m r)^2:
// 16 instead of 36, 36 instead of 144, or 64 instead of 400.
//
//   outputs = A' [(G filter G') * (B' patch B)] A       * element by element, summed over the input channels
//
// A strip of patches is transformed into a^2 matrices [patches][c]. Each is multiplied by a filter matrix [c][k],
// and the products are transformed into outputs. The filter gradient is G' [(A dy A') * (B' patch B)] G,
// summed over patches. All matrices are stored in blocks of 16 channels, so the products have constant strides.
// A, B and G follow from the Toom-Cook interpolation points.
//
// Numerics: the transforms round sums of adjacent inputs. Outputs sum over channels, and the gradient over a
// strip's patches, then over strips. Deterministic. NaNs and rounding errors spread to all outputs of a patch.
// A 4-tap output at the edge of a 4x4 image is off by up to 45 epsilons relative to its terms,
// and interior outputs of larger images by less than 16. With 5x5 taps the tests allow 256.
// A 4x4 image would exceed that in the filter gradient, and is left to oneDNN.
// The taps of a filter gradient share their errors too, so with 3x3 taps its bound is relative to the largest tap of a
// pair of channels.
#include "kernels/conv2d/conv2d_winograd.h"

#include <algorithm>

#include "kernels/base/prefetch.h"

namespace skewbench::conv2d {
namespace {

using namespace winograd;

constexpr int64_t kChannels = 16;  // channels per block; a cache line
constexpr int kRegisters = kChannels / kLanes;
// Rows of a product that stay in registers; 6 needs 12 + 2 + 1 of 16 registers.
constexpr int kRows = lanes::kHasAvx512 ? 16 : 6;

template <class Form>
using Points = BlockedMatrices<Form, kChannels, kRows>;

int64_t count_blocks(int64_t channels) { return ceil_div(channels, kChannels); }
/// The channel in a column of the matrices. If the channels do not fill whole blocks, the last one overlaps.
int64_t channel_at(int64_t column, int64_t channels) {
  return std::min(column / kChannels * kChannels, channels - kChannels) + column % kChannels;
}

/// kHeight rows x kBlocks blocks of a product, in registers. `step` is the distance between the blocks in memory.
template <int kHeight, int kBlocks>
class Tile {
 public:
  /// Adds left[i * kRowStep] times a row of `right` to each row i.
  template <int64_t kRowStep>
  SKEWBENCH_INLINE void add_term(const float* left, const float* right, int64_t step) {
    unrolled<kSums>([&](auto at) {
      sums_[at] = fma(left[at / kWidth * kRowStep], load<Lanes>(right + column(at, step)), sums_[at]);
    });
  }
  /// Calls put(address, sum) for each register.
  template <class Put>
  SKEWBENCH_INLINE void write(float* to, int64_t step, Put put) const {
    unrolled<kSums>([&](auto at) { put(to + at / kWidth * kChannels + column(at, step), sums_[at]); });
  }

 private:
  static constexpr int kWidth = kBlocks * kRegisters, kSums = kHeight * kWidth;
  static int64_t column(int at, int64_t step) { return at % kWidth / kRegisters * step + at % kRegisters * kLanes; }
  Lanes sums_[kSums] = {};
};

/// Calls visit(first block, integral_constant<int, blocks>) over the blocks of a product's columns.
/// With AVX-512 a block is one register, and pairs of them need fewer loads.
template <class Visit>
SKEWBENCH_INLINE void for_each_tile_width(int64_t blocks, Visit visit) {
  int64_t first = 0;
  if constexpr (kRegisters == 1)
    for (; first + 2 <= blocks; first += 2) visit(first, std::integral_constant<int, 2>());
  for (; first < blocks; ++first) visit(first, std::integral_constant<int, 1>());
}

/// Activations exceed the second-level cache, so the products prefetch what the next transform touches.
template <class Form>
class Prefetcher {
 public:
  explicit Prefetcher(const float* values) : values_(values) {}
  /// Called at every point, it covers the pixels of kPatches patches, for one block of channels.
  template <int kPatches>
  SKEWBENCH_INLINE void fetch_part() {
    constexpr int kLines = ceil_div(kPatches * Form::kOutputs * Form::kOutputs, kPoints<Form>);
    unrolled<kLines>([&](auto line) { prefetch(values_, bytes_ + line * kAlignment); });
    bytes_ += kLines * kAlignment;
  }

 private:
  const float* values_;
  std::uintptr_t bytes_ = 0;
};

/// Consecutive patches of a batch, which are numbered by image, row and column.
template <class Form>
struct Strip {
  const Problem& problem;
  int64_t first, count;

  /// Calls visit(patch of the strip, sample, p, q), where p and q locate the patch's first output.
  template <class Visit>
  void for_each(Visit visit) const {
    const int64_t p_extent = problem.p(), q_extent = problem.q();
    const int64_t columns = q_extent / Form::kOutputs, rows = p_extent / Form::kOutputs;
    int64_t sample = first / columns / rows, p = first / columns % rows * Form::kOutputs,
            q = first % columns * Form::kOutputs;
    for (int64_t patch = 0; patch < count; ++patch) {
      visit(patch, sample, p, q);
      q += Form::kOutputs;
      if (q == q_extent) q = 0, p += Form::kOutputs;
      if (p == p_extent) p = 0, ++sample;
    }
  }
};

/// B' patch B for a strip of x [n,h,w,c].
template <class Form>
[[gnu::flatten]] void transform_patches(const Strip<Form>& strip, const float* x, Points<Form> patches) {
  const Problem problem = strip.problem;
  const int64_t c = problem.c, pitch = problem.w * c;
  const auto is_within = [](int64_t at, int64_t extent) { return uint64_t(at) < uint64_t(extent); };
  strip.for_each([&](int64_t patch, int64_t sample, int64_t p, int64_t q) {
    const int64_t top = p - problem.pad, left = q - problem.pad;
    for (int64_t lane = 0; lane < count_blocks(c) * kChannels; lane += kLanes) {
      const int64_t corner = (sample * problem.h + top) * pitch + left * c + channel_at(lane, c);
      const auto input = [&](int64_t i, int64_t j) {
        const bool is_inside = is_within(top + i, problem.h) && is_within(left + j, problem.w);
        return is_inside ? load<Lanes>(x + (corner + i * pitch + j * c)) : Lanes{};
      };
      transform<kSide<Form>, kSide<Form>, Form::inputs>(input, patches.writer(patch, lane));
    }
  });
}

// Measured on an AMD EPYC 7003 with AVX2 (README.md): TwoByThree is 1.1 to 2 times as fast as oneDNN and
// register_blocks in all three directions, and gains with the channel count. FourByThree is another 1.2 to
// 1.6 times as fast. FourByFive is 2 to 4 times as fast as oneDNN in the forward pass of LeNet on CIFAR-10.
// With AVX-512, on an EPYC 9004, it trains that LeNet 1.8 times as fast.
template <class Form>
bool supports(const Problem& problem) {
  return lanes::kHasAvx2 && fits<Form>(problem) && problem.c >= kChannels && problem.c % 8 == 0 &&
         problem.k % kChannels == 0;
}

/// [kPoints][tile of k][c][tile's width]
template <class Form>
void pack_filter(const Problem& problem, const float* filter, AlignedVector<float>& points) {
  constexpr int64_t r = Form::kTaps;
  const int64_t c = problem.c, row_size = r * r * c, k = problem.k,
                matrix = matrix_stride(c, count_blocks(k) * kChannels);
  points.resize(std::size_t(kPoints<Form> * matrix));
  for_each_tile_width(count_blocks(k), [&](int64_t out, int64_t blocks) {
    const int64_t first = out * kChannels, width = blocks * kChannels;
    float* const taps = ensure_size(scratch().gradient, row_size * width);  // [r][r][c][width]
    for (int64_t column = 0; column < width; column += kChannels)
      transpose(kChannels, row_size, filter + channel_at(first + column, k) * row_size, row_size, taps + column, width);
    for (int64_t at = 0; at < c * width; at += kLanes) {
      const float* from = taps + at;
      float* to = points.data() + first * c + at;
      transform<r, kSide<Form>, Form::filter>(
          [=](int64_t y, int64_t x) { return load<Lanes>(from + (r * y + x) * c * width); },
          [=](int64_t y, int64_t x, Lanes value) { store(to + (y * kSide<Form> + x) * matrix, value); });
    }
  });
}

/// products = patches x filter at each point. The last tile also multiplies the unused rows that follow `count`.
/// Prefetches their outputs from `y` on.
template <class Form>
[[gnu::flatten]] void multiply_by_filter(int64_t count, int64_t c, int64_t k, Points<Form> patches, const float* filter,
                                         Points<Form> products, const float* y) {
  const int64_t ins = count_blocks(c), outs = count_blocks(k), overlap = ins * kChannels - c;
  Prefetcher<Form> outputs(y);
  for (int64_t point = 0; point < kPoints<Form>; ++point, filter += matrix_stride(c, outs * kChannels))
    for_each_tile_width(outs, [&](int64_t out, auto blocks) {
      for (int64_t row = 0; row < count; row += kRows / blocks) {
        outputs.template fetch_part<kRows>();
        Tile<kRows / blocks, blocks> tile;
        const float* right = filter + out * c * kChannels;
        // Other layers have evicted the filter. The tiles take turns at prefetching the lines of its rows.
        const std::uintptr_t ahead = 4096 + row / (kRows / blocks) % blocks * kAlignment;
        for (int64_t in = 0; in < ins; ++in) {
          const float* const left = patches.matrix(in, point) + row * kChannels;
#pragma GCC unroll 1
          for (int64_t i = in + 1 < ins ? 0 : overlap; i < kChannels; ++i, right += blocks * kChannels) {
            prefetch(right, ahead);
            tile.template add_term<kChannels>(left + i, right, kChannels);
          }
        }
        tile.write(products.matrix(out, point) + row * kChannels, products.block_step(), store<Lanes>);
      }
    });
}

/// A' products A for a strip of y [n,p,q,k].
template <class Form>
[[gnu::flatten]] void store_outputs(const Strip<Form>& strip, Points<Form> products, const float* bias, bool relu,
                                    float* y) {
  const int64_t k = strip.problem.k, pitch = strip.problem.q() * k, size = strip.problem.y_size(1);
  strip.for_each([&](int64_t patch, int64_t sample, int64_t p, int64_t q) {
    for (int64_t lane = 0; lane < count_blocks(k) * kChannels; lane += kLanes) {
      float* to = y + sample * size + p * pitch + q * k + channel_at(lane, k);
      const Lanes shift = bias ? load<Lanes>(bias + channel_at(lane, k)) : Lanes{};
      transform<kSide<Form>, Form::kOutputs, Form::outputs>(
          products.reader(patch, lane), [=](int64_t i, int64_t j, Lanes value) {
            value += shift;
            store(to + i * pitch + j * k, relu ? (value <= 0.0f ? Lanes{} : value) : value);  // NaN propagates
          });
    }
  });
}

template <class Form>
void forward(const Problem& problem, int64_t n, const float* x, const float* filter, const float* bias, bool relu,
             float* y) {
  const int64_t c = problem.c, k = problem.k, count = count_patches<Form>(problem, n);
  const int64_t patch_size = Form::kOutputs * Form::kOutputs * k;
  // Short strips stay in the first-level cache. Long ones read a filter less often that exceeds the second.
  const int64_t length = c * k > 64 * 64 ? 48 : round_up(16, kRows);
  const Points<Form> patches(scratch().patches, count_blocks(c), length),
      products(scratch().products, count_blocks(k), length);
  for (int64_t first = 0; first < count; first += length) {
    const Strip<Form> strip{problem, first, std::min(length, count - first)};
    transform_patches(strip, x, patches);
    multiply_by_filter(strip.count, c, k, patches, filter, products, y + first * patch_size);
    store_outputs(strip, products, bias, relu, y);
  }
}

/// A dy A' for a strip of dy [n,p,q,k].
template <class Form>
[[gnu::flatten]] void transform_output_gradient(const Strip<Form>& strip, const float* dy, Points<Form> slopes) {
  const int64_t k = strip.problem.k, pitch = strip.problem.q() * k, size = strip.problem.y_size(1);
  strip.for_each([&](int64_t patch, int64_t sample, int64_t p, int64_t q) {
    for (int64_t lane = 0; lane < k; lane += kLanes) {
      const float* from = dy + sample * size + p * pitch + q * k + lane;
      const auto load_dy = [=](int64_t i, int64_t j) { return load<Lanes>(from + i * pitch + j * k); };
      transform<Form::kOutputs, kSide<Form>, Form::output_gradient>(load_dy, slopes.writer(patch, lane));
    }
  });
}

/// Adds slopes' x patches at each point to the sums from `block` on, or to zero if `is_first`.
/// It takes block `out` of the slopes, and kBlocks blocks of the patches from `in` on.
template <class Form, int kBlocks>
[[gnu::flatten]] void add_products(int64_t count, Points<Form> slopes, int64_t out, Points<Form> patches, int64_t in,
                                   Points<Form> sums, int64_t block, bool is_first, Prefetcher<Form>* inputs) {
  constexpr int kHeight = kRows / kBlocks;
  const auto add = [=](float* to, Lanes sum) { store(to, (is_first ? Lanes{} : load<Lanes>(to)) + sum); };
  for (int64_t point = 0; point < kPoints<Form>; ++point)
    unrolled<ceil_div(kChannels, kHeight)>([&](auto part) {
      constexpr int kFirst = part * kHeight;
      if (inputs && part < kBlocks) inputs->template fetch_part<Form::kPatches>();
      Tile<std::min<int>(kHeight, kChannels - kFirst), kBlocks> tile;
      const int64_t next = point + 1 < kPoints<Form> ? patches.step() : 0;
      const float *left = slopes.matrix(out, point) + kFirst, *right = patches.matrix(in, point);
      for (int64_t patch = 0; patch < count; ++patch, left += kChannels, right += kChannels) {
        __builtin_prefetch(left + next);
        __builtin_prefetch(right + next + part % kBlocks * patches.block_step());
        tile.template add_term<1>(left, right, patches.block_step());
      }
      tile.write(sums.matrix(block, point) + kFirst * kChannels, sums.block_step(), add);
    });
}

/// G' sums G for one block of the sums, into a block of a KRSC gradient with c channels.
template <class Form>
[[gnu::flatten]] void store_gradient_block(Points<Form> sums, int64_t block, int64_t c, float* gradient) {
  constexpr int64_t r = Form::kTaps;
  for (int64_t row = 0; row < kChannels; ++row)
    for (int64_t lane = 0; lane < kChannels; lane += kLanes) {
      const auto put = [to = gradient + row * r * r * c + lane, c](int64_t i, int64_t j, Lanes value) {
        store(to + (r * i + j) * c, value);
      };
      transform<kSide<Form>, r, Form::gradient>(sums.reader(row, block * kChannels + lane), put);
    }
}

template <class Form>
void backward_filter(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  const int64_t c = problem.c, k = problem.k, ins = count_blocks(c), outs = k / kChannels;
  const int64_t count = count_patches<Form>(problem, n), patch_size = problem.x_size(n) / count;
  // A strip has whole rows of patches. Its length decides the rounding.
  const int64_t columns = problem.q() / Form::kOutputs;
  const int64_t length = std::max<int64_t>(1, Form::kPatches / columns) * columns;
  const Points<Form> patches(scratch().patches, ins, length), slopes(scratch().products, outs, length);
  // With a single strip, each block of the gradient is finished at once, so all use the same memory.
  const bool keeps_sums = count > length;
  const Points<Form> sums(scratch().sums, keeps_sums ? outs * ins : 2, kChannels);
  for (int64_t first = 0; first < count; first += length) {
    const Strip<Form> strip{problem, first, std::min(length, count - first)};
    const int64_t end = first + strip.count;
    Prefetcher<Form> inputs(x + end * patch_size);
    transform_patches(strip, x, patches);
    transform_output_gradient(strip, dy, slopes);
    for (int64_t out = 0; out < outs; ++out)
      for_each_tile_width(ins, [&](int64_t in, auto blocks) {
        const int64_t block = keeps_sums ? out * ins + in : 0;
        add_products<Form, blocks>(strip.count, slopes, out, patches, in, sums, block, first == 0,
                                   out == 0 && end < count ? &inputs : nullptr);
        for (int i = 0; end == count && i < blocks; ++i)
          store_gradient_block(
              sums, block + i, c,
              dfilter + out * kChannels * problem.r * problem.s * c + channel_at((in + i) * kChannels, c));
      });
  }
  if (!dbias) return;
  std::fill_n(dbias, k, 0.0f);
  add_bias_gradient(n * problem.p() * problem.q(), k, dy, dbias);
}

template <class Form>
constexpr HostKernel kernel(const char* name) {
  return {name, supports<Form>, pack_filter<Form>,   forward<Form>, backward_filter<Form>,
          true, Form::kError,   kFlopReduction<Form>};
}

}  // namespace

const HostKernel winograd_2x2 = kernel<TwoByThree>("winograd_2x2");
const HostKernel winograd_4x4 = kernel<FourByThree>("winograd_4x4");
const HostKernel winograd_4x4_5x5 = kernel<FourByFive>("winograd_4x4_5x5");

}  // namespace skewbench::conv2d
