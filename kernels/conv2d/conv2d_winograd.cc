// Convolution by Winograd's F(2x2, 3x3), F(4x4, 3x3) and F(4x4, 5x5). With r x r taps,
// an input patch of side a = m + r - 1 gives m x m outputs with a^2 products per channel pair instead of (m r)^2:
// 16 instead of 36, 36 instead of 144, or 64 instead of 400.
//
//   outputs = A' [(G filter G') * (B' patch B)] A       * element by element, summed over the input channels
//
// A strip of patches is transformed into a^2 matrices [patches][c]. Each is multiplied by a filter matrix [c][k],
// and the products are transformed into outputs. The filter gradient is G' [(A dy A') * (B' patch B)] G,
// summed over patches. The products run as 1x1 convolutions on the blocks of register_blocks.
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
#include <vector>

namespace skewbench::conv2d {
namespace {

using namespace winograd;

/// Splits a batch's patches into strips of whole rows. A strip may span images.
template <class Form>
class Strips {
 public:
  Strips(const Problem& problem, int64_t n)
      : problem_(problem), image_(problem), columns_(problem.q() / kOutputs), rows_per_image_(problem.p() / kOutputs),
        rows_(n * rows_per_image_), height_(std::clamp<int64_t>(Form::kPatches / columns_, 1, rows_)),
        points_(ensure_size(scratch().patches,
                            kPoints<Form> * matrix_stride(max_patches(), problem.c) + kTile * problem.c)) {}
  int64_t max_patches() const { return height_ * columns_; }  ///< maximum patches per strip

  /// Calls visit(points [kPoints][count][c], count, offset) for each strip.
  /// offset(patch) locates the patch's first output in y.
  template <class Visit>
  void for_each(const float* x, Visit visit) {
    const int64_t c = problem_.c, pitch = image_.pitch();
    for (int64_t first_row = 0; first_row < rows_; first_row += height_) {
      const int64_t rows = std::min(height_, rows_ - first_row), count = rows * columns_;
      for (int64_t i = 0; i < rows; ++i) {
        const int64_t row = (first_row + i) % rows_per_image_;
        if (row == 0) image_.fill(x + (first_row + i) / rows_per_image_ * problem_.x_size(1));
        for (int64_t j = 0; j < columns_; ++j)
          for (int64_t lane = 0; lane < c; lane += kLanes) {
            const float* from = image_.data() + kOutputs * (row * pitch + j * c) + lane;
            float* to = points_ + (i * columns_ + j) * c + lane;
            transform<kSide<Form>, kSide<Form>, Form::inputs>(
                [=](int64_t down, int64_t right) { return load<Lanes>(from + down * pitch + right * c); },
                [=, step = matrix_stride(count, c)](int64_t down, int64_t right, Lanes value) {
                  store(to + (down * kSide<Form> + right) * step, value);
                });
          }
      }
      visit(points_, count, [=, this](int64_t patch) {  // rows in y are contiguous across images
        return kOutputs * ((first_row + patch / columns_) * problem_.q() + patch % columns_) * problem_.k;
      });
    }
  }

 private:
  static constexpr int64_t kOutputs = Form::kOutputs;
  Problem problem_;
  PaddedImage image_;
  int64_t columns_, rows_per_image_, rows_, height_;
  float* points_;
};

// Measured on an AMD EPYC 7003 with AVX2 (README.md): TwoByThree is 1.1 to 2 times as fast as oneDNN and
// register_blocks in all three directions, and gains with the channel count. FourByThree is another 1.2 to
// 1.6 times as fast. FourByFive is 2 to 4 times as fast as oneDNN in the forward pass of LeNet on CIFAR-10.
// With AVX-512, on an EPYC 9004, it trains that LeNet 1.8 times as fast.
template <class Form>
bool supports(const Problem& problem) {
  return lanes::kHasAvx2 && fits<Form>(problem) && problem.c % kBlock == 0 && problem.k % kBlock == 0;
}

/// [kPoints][k / kBlock][c][kBlock]
template <class Form>
void pack_filter(const Problem& problem, const float* filter, AlignedVector<float>& points) {
  constexpr int64_t r = Form::kTaps;
  const int64_t c = problem.c, matrix = matrix_stride(c, problem.k);
  points.resize(std::size_t(kPoints<Form> * matrix));
  float* const blocks = ensure_size(scratch().gradient, problem.filter_size());  // [k / kBlock][r][r][c][kBlock]
  block_filter(problem, kBlock, filter, blocks);
  for (int64_t first_k = 0; first_k < problem.k; first_k += kBlock)
    for (int64_t at = 0; at < c * kBlock; at += kLanes) {
      const float* from = blocks + first_k * r * r * c + at;
      float* to = points.data() + first_k * c + at;
      transform<r, kSide<Form>, Form::filter>(
          [=](int64_t y, int64_t x) { return load<Lanes>(from + (r * y + x) * c * kBlock); },
          [=](int64_t y, int64_t x, Lanes value) { store(to + (y * kSide<Form> + x) * matrix, value); });
    }
}

template <class Form>
void forward(const Problem& problem, int64_t n, const float* x, const float* filter, const float* bias, bool relu,
             float* y) {
  const int64_t c = problem.c, k = problem.k, pitch = problem.q() * k;
  Strips<Form> strips(problem, n);
  const Problem product{1, strips.max_patches(), c, k, 1, 1};
  float* const products =
      ensure_size(scratch().products, kPoints<Form> * matrix_stride(strips.max_patches(), k) + kTile * k);
  std::vector<int64_t> offsets;
  for (int64_t i = 0; i < kTile; ++i) offsets.push_back(i * c);
  strips.for_each(x, [&](const float* patches, int64_t count, auto offset) {
    for (int64_t point = 0; point < kPoints<Form>; ++point)
      for (int64_t first_k = 0; first_k < k; first_k += kBlock)
        for (int64_t tile = 0; tile < count; tile += kTile) {
          // The last block overlaps. A strip shorter than a block spills into the next matrix,
          // which is overwritten later.
          const int64_t first = std::max<int64_t>(0, std::min(tile, count - kTile));
          forward_block(product, patches + point * matrix_stride(count, c) + first * c, offsets.data(), 0,
                        filter + point * matrix_stride(c, k) + first_k * c, nullptr, false,
                        products + point * matrix_stride(count, k) + first * k + first_k);
        }
    for (int64_t patch = 0; patch < count; ++patch)
      for (int64_t lane = 0; lane < k; lane += kLanes) {
        const float* from = products + patch * k + lane;
        float* to = y + offset(patch) + lane;
        const Lanes shift = bias ? load<Lanes>(bias + lane) : Lanes{};
        transform<kSide<Form>, Form::kOutputs, Form::outputs>(
            [=, step = matrix_stride(count, k)](int64_t i, int64_t j) {
              return load<Lanes>(from + (i * kSide<Form> + j) * step);
            },
            [=](int64_t i, int64_t j, Lanes value) {
              value += shift;
              store(to + i * pitch + j * k, relu ? (value <= 0.0f ? Lanes{} : value) : value);  // NaN propagates
            });
      }
  });
}

template <class Form>
void backward_filter(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  constexpr int64_t r = Form::kTaps;
  const int64_t c = problem.c, k = problem.k, pitch = problem.q() * k;
  Strips<Form> strips(problem, n);
  float* const output_gradient =
      ensure_size(scratch().products, kPoints<Form> * matrix_stride(strips.max_patches(), k));
  float* const sums =
      ensure_size(scratch().sums, kPoints<Form> * matrix_stride(c, k));  // [kPoints][k / kBlock][c][kBlock]
  std::fill_n(sums, kPoints<Form> * matrix_stride(c, k), 0.0f);
  strips.for_each(x, [&](const float* patches, int64_t count, auto offset) {
    for (int64_t patch = 0; patch < count; ++patch)
      for (int64_t lane = 0; lane < k; lane += kLanes) {
        const float* from = dy + offset(patch) + lane;
        float* to = output_gradient + patch * k + lane;
        transform<Form::kOutputs, kSide<Form>, Form::output_gradient>(
            [=](int64_t i, int64_t j) { return load<Lanes>(from + i * pitch + j * k); },
            [=, step = matrix_stride(count, k)](int64_t i, int64_t j, Lanes value) {
              store(to + (i * kSide<Form> + j) * step, value);
            });
      }
    const Problem product{1, count, c, k, 1, 1};
    for (int64_t point = 0; point < kPoints<Form>; ++point)
      for (int64_t first_k = 0; first_k < k; first_k += kBlock)
        for (int64_t tile = 0; tile < c; tile += kTile) {
          const int64_t first = std::min(tile, c - kTile);  // the last tile skips channels that are already summed
          gradient_block(product, 1, patches + point * matrix_stride(count, c) + first, 0,
                         output_gradient + point * matrix_stride(count, k) + first_k, tile - first,
                         sums + point * matrix_stride(c, k) + first_k * c + first * kBlock);
        }
  });
  AlignedVector<float> bias_gradient(static_cast<std::size_t>(k));
  if (dbias) add_bias_gradient(n * problem.p() * problem.q(), k, dy, bias_gradient.data());
  float* const gradient = ensure_size(scratch().gradient, problem.filter_size());  // [k / kBlock][r][r][c][kBlock]
  for (int64_t first_k = 0; first_k < k; first_k += kBlock)
    for (int64_t at = 0; at < c * kBlock; at += kLanes) {
      const float* from = sums + first_k * c + at;
      float* to = gradient + first_k * r * r * c + at;
      transform<kSide<Form>, r, Form::gradient>(
          [=, step = matrix_stride(c, k)](int64_t i, int64_t j) {
            return load<Lanes>(from + (i * kSide<Form> + j) * step);
          },
          [=](int64_t i, int64_t j, Lanes value) { store(to + (r * i + j) * c * kBlock, value); });
    }
  store_sums(problem, kBlock, gradient, bias_gradient.data(), dfilter, dbias);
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
