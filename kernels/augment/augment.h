// Mirrors, crops and resizes training images. partitions/sampler.h draws the changes; this operation applies them.
//
// Image i of a batch, [h, w] pixels of pixel_bytes each (C elements of any type):
//   out[y, x] = in[y + down_i, x'],  x' = x + right_i, or w - 1 - (x + right_i) where the image is mirrored,
//               zero bytes where row y + down_i or column x + right_i lies outside the image
// That is, the image is mirrored first, then zero-padded and cropped.
//
// If the input has a different size [from_h, from_w], the box of [height_i, width_i] pixels at (down_i, right_i) of the
// mirrored image is resized to [h, w]. Elements must then be bytes. Interpolation is bilinear between pixel centres,
// in integer 256ths of a pixel, so all versions round alike. A box of h x w pixels is copied unchanged.
// Shrinking to less than half skips pixels.
#pragma once

#include <algorithm>
#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench::augment {

/// The augmentation of one image. Host and device share this layout.
struct Change {
  int32_t mirror;                 ///< 1: flip horizontally
  int32_t down, right;            ///< crop offset; in [-p, p] for a padding of p pixels
  int32_t height = 0, width = 0;  ///< box size; used only when resizing
};

struct Problem {
  int64_t h, w, pixel_bytes;
  int64_t from_h = 0, from_w = 0;  ///< input size; 0: no resizing
  bool resizes() const { return from_h > 0; }
  int64_t row_bytes() const { return w * pixel_bytes; }
  int64_t image_bytes() const { return h * row_bytes(); }
  int64_t bytes_in() const { return resizes() ? from_h * from_w * pixel_bytes : image_bytes(); }
};

/// Maps output position `to` of `extent` into a box of `box` pixels: `fraction` 256ths of the way from pixel `first` to
/// pixel `second`. Requires extent * box < 2^24.
struct Interpolation {
  SKEWBENCH_HOST_DEVICE Interpolation(uint32_t to, uint32_t extent, uint32_t box) {
    const uint32_t centre = (2 * to + 1) * box * 128 / extent;  // 128 is half a pixel
    const uint32_t at = centre < 128 ? 0 : centre - 128, last = box - 1;
    first = static_cast<int>(at / 256 < last ? at / 256 : last);
    second = static_cast<int>(at / 256 < last ? first + 1 : first);
    fraction = static_cast<int>(at % 256);
  }
  int first, second, fraction;
};

/// Throws unless extents are positive and below 2^31, or at most 4,095 when resizing.
void check(const Problem& problem);

/// All implementations are bit-identical. run_host() also works in place (out == images) unless the images are resized.
struct Augment {
  Problem problem;
  int64_t n;
  const uint8_t* images;  ///< [n, from_h, from_w, pixel_bytes]
  const Change* changes;  ///< [n]
  uint8_t* out;           ///< [n, h, w, pixel_bytes]; must not overlap images
  /// Assumes that nothing is cropped.
  int64_t bytes_read() const { return n * (problem.bytes_in() + static_cast<int64_t>(sizeof(Change))); }
  int64_t bytes_written() const { return n * problem.image_bytes(); }
};
void run_ref(const Augment&);
void run_host(const Augment&);
SKEWBENCH_CUDA_VERSIONS(Augment, augment_versions);

}  // namespace skewbench::augment
