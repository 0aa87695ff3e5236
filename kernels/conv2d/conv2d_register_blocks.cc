// Register-blocked convolution. A block is a few outputs x two registers of output channels. For each tap and input
// channel, it loads two filter registers and multiply-adds them with one broadcast input per output.
//
// Forward: a block's outputs are consecutive in memory and may span rows. Each has a pointer to its first input.
// In NHWC the s*c inputs under a filter row are contiguous, so strides and edges cost nothing in the loop.
// Filter gradient: a block is a few of a filter row's s*c taps x two registers, accumulated over a strip
// of output rows.
// Both read a zero-padded copy of one image.
//
// Numerics: outputs sum taps in order r, s, c in float; the gradient sums strips of about kStripPixels outputs,
// then the strips in order. Deterministic.
#include "kernels/base/aligned.h"
#include "kernels/base/lanes.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/conv2d/conv2d_blocks.h"

#include <algorithm>
#include <vector>

namespace skewbench::conv2d {
namespace {

constexpr int64_t kStripPixels = 128;  // 8 KB each of x and dy at 16 channels

// Measured on an AMD EPYC 7003 with AVX2 (README.md): with 3x3 filters, 6 to 28 % faster than oneDNN forward and 17 to
// 29 % for the filter gradient. oneDNN wins for 5x5 on small images, where it skips taps on the padding, and for 1x1,
// which has little work per stored output. It was not measured with AVX-512, and is not used there.
bool supports(const Problem& problem) {
  if (!lanes::kHasAvx2 || lanes::kHasAvx512) return false;
  return problem.r == 3 && problem.s == 3 && problem.c >= 16 && problem.k % kBlock == 0 &&
         problem.p() * problem.q() >= kTile;
}

void pack_filter(const Problem& problem, const float* filter, AlignedVector<float>& blocks) {
  blocks.resize(std::size_t(problem.filter_size()));
  block_filter(problem, kBlock, filter, blocks.data());
}

void forward(const Problem& problem, int64_t n, const float* x, const float* blocks, const float* bias, bool relu,
             float* y) {
  const int64_t outputs = problem.p() * problem.q(), taps = problem.r * problem.s * problem.c;
  PaddedImage image(problem);
  std::vector<int64_t> offsets;
  for (int64_t p = 0; p < problem.p(); ++p)
    for (int64_t q = 0; q < problem.q(); ++q) offsets.push_back(problem.stride * (p * image.pitch() + q * problem.c));
  for (int64_t i = 0; i < n; ++i, y += outputs * problem.k) {
    image.fill(x + i * problem.x_size(1));
    for (int64_t k = 0; k < problem.k; k += kBlock)
      for (int64_t tile = 0; tile < outputs; tile += kTile) {
        // The last tile overlaps and recomputes identical values.
        const int64_t first = std::min(tile, outputs - kTile);
        forward_block(problem, image.data(), offsets.data() + first, image.pitch(), blocks + k * taps,
                      bias ? bias + k : nullptr, relu, y + first * problem.k + k);
      }
  }
}

void backward_filter(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  const int64_t row_taps = problem.s * problem.c, p_extent = problem.p(), row_size = problem.q() * problem.k;
  const int64_t strip = std::clamp<int64_t>(kStripPixels / problem.q(), 1, p_extent);
  AlignedVector<float> gradient(std::size_t(problem.filter_size()));  // [k / kBlock][r][s*c][kBlock]
  AlignedVector<float> bias_gradient(std::size_t(problem.k));
  PaddedImage image(problem);
  for (int64_t i = 0; i < n; ++i, dy += problem.y_size(1)) {
    image.fill(x + i * problem.x_size(1));
    for (int64_t p = 0; p < p_extent; p += strip) {
      const int64_t rows = std::min(strip, p_extent - p);
      const float* output_gradient = dy + p * row_size;
      for (int64_t k = 0; k < problem.k; k += kBlock)
        for (int64_t r = 0; r < problem.r; ++r)
          for (int64_t tile = 0; tile < row_taps; tile += kTile) {
            const int64_t first = std::min(tile, row_taps - kTile);  // the last tile skips taps that are already summed
            gradient_block(problem, rows, image.data() + (p * problem.stride + r) * image.pitch() + first,
                           image.pitch(), output_gradient + k, tile - first,
                           gradient.data() + (k * problem.r + r * kBlock) * row_taps + first * kBlock);
          }
      if (dbias) add_bias_gradient(rows * problem.q(), problem.k, output_gradient, bias_gradient.data());
    }
  }
  store_sums(problem, kBlock, gradient.data(), bias_gradient.data(), dfilter, dbias);
}

}  // namespace

const HostKernel register_blocks = {"register_blocks", supports, pack_filter, forward, backward_filter};

}  // namespace skewbench::conv2d
