// Mirror and crop in one pass. Each output byte gathers its source, so the output needs no zeroing.
//
// v1 byte_per_thread  Compulsory traffic with 1-byte accesses. A warp reads one or two sectors, even in a mirrored row.
// v2 four_bytes       One store per four bytes. A crop misaligns the sources, so they are gathered one by one from one
//                     cache line. The image size and the address of out must be multiples of 4 bytes, as for 28x28,
//                     32x32 and 224x224 pixels.
//
// v3 bilinear         Resizes a box by interpolating each byte from four. Adjacent lanes read adjacent bytes.
//
// Mapping    blockIdx.x selects the image. Blocks of 128 threads along y cover its bytes, or groups of four, in order.
// Limits     Any pixel size, images of up to 8 MB. v3 supports up to 4095 x 4095 pixels.
#include "kernels/augment/augment.h"
#include "kernels/device/cuda_check.h"

namespace skewbench::augment {
namespace {

constexpr int kBlock = 128;

// Image dimensions. All offsets fit into an int.
struct Image {
  explicit Image(const Problem& problem) : Image(problem.h, problem.w, problem.pixel_bytes) {}
  Image(int64_t height, int64_t width, int64_t pixel_bytes)
      : h(static_cast<int>(height)), w(static_cast<int>(width)), pixel(static_cast<int>(pixel_bytes)) {}
  __device__ int bytes() const { return h * w * pixel; }

  // Returns byte `at` of the augmented image.
  __device__ unsigned char augmented_byte(const uint8_t* image, const Change& change, int at) const {
    return pixel_byte(image, change, at / pixel / w, at / pixel % w, at % pixel);
  }

  // Returns byte b of pixel (y, x) of the augmented image.
  __device__ unsigned char pixel_byte(const uint8_t* image, const Change& change, int y, int x, int b) const {
    const int row = y + change.down, column = x + change.right;
    if (row < 0 || row >= h || column < 0 || column >= w) return 0;
    return image[(row * w + (change.mirror ? w - 1 - column : column)) * pixel + b];
  }

  int h, w, pixel;
};

__global__ void augment_v1_kernel(Image image, const uint8_t* __restrict__ images, const Change* __restrict__ changes,
                                  uint8_t* __restrict__ out) {
  const int at = static_cast<int>(blockIdx.y) * kBlock + static_cast<int>(threadIdx.x);  // in the image
  if (at >= image.bytes()) return;
  const int64_t begin = int64_t{blockIdx.x} * image.bytes();
  out[begin + at] = image.augmented_byte(images + begin, changes[blockIdx.x], at);
}

__global__ void augment_v2_kernel(Image image, const uint8_t* __restrict__ images, const Change* __restrict__ changes,
                                  uchar4* __restrict__ out) {
  const int group = static_cast<int>(blockIdx.y) * kBlock + static_cast<int>(threadIdx.x), groups = image.bytes() / 4;
  if (group >= groups) return;
  const int64_t begin = int64_t{blockIdx.x} * groups;
  const uint8_t* const from = images + 4 * begin;
  const Change change = changes[blockIdx.x];
  const auto byte = [&](int k) { return image.augmented_byte(from, change, 4 * group + k); };
  out[begin + group] = {byte(0), byte(1), byte(2), byte(3)};
}

__global__ void augment_v3_kernel(Image image, Image from, const uint8_t* __restrict__ images,
                                  const Change* __restrict__ changes, uint8_t* __restrict__ out) {
  const int at = static_cast<int>(blockIdx.y) * kBlock + static_cast<int>(threadIdx.x);  // in the output image
  if (at >= image.bytes()) return;
  const Change change = changes[blockIdx.x];
  const uint8_t* const in = images + int64_t{blockIdx.x} * from.bytes();
  const int b = at % image.pixel;
  const Interpolation y(static_cast<uint32_t>(at / image.pixel / image.w), static_cast<uint32_t>(image.h),
                        static_cast<uint32_t>(change.height));
  const Interpolation x(static_cast<uint32_t>(at / image.pixel % image.w), static_cast<uint32_t>(image.w),
                        static_cast<uint32_t>(change.width));
  const auto byte = [&](int h, int w) { return static_cast<int>(from.pixel_byte(in, change, h, w, b)); };
  const int upper = (256 - x.fraction) * byte(y.first, x.first) + x.fraction * byte(y.first, x.second);
  const int lower = (256 - x.fraction) * byte(y.second, x.first) + x.fraction * byte(y.second, x.second);
  out[int64_t{blockIdx.x} * image.bytes() + at] =
      static_cast<uint8_t>(((256 - y.fraction) * upper + y.fraction * lower + 32768) >> 16);
}

dim3 grid(const Augment& a, int bytes_per_thread) {
  return {static_cast<unsigned>(a.n),
          static_cast<unsigned>(ceil_div(a.problem.image_bytes(), bytes_per_thread * kBlock))};
}

}  // namespace

template <>
void launch<1>(const Augment& a, void*, device::Stream stream) {
  augment_v1_kernel<<<grid(a, 1), kBlock, 0, stream>>>(Image(a.problem), a.images, a.changes, a.out);
  CUDA_LAUNCHED(augment_v1_kernel);
}

template <>
void launch<2>(const Augment& a, void*, device::Stream stream) {
  augment_v2_kernel<<<grid(a, 4), kBlock, 0, stream>>>(Image(a.problem), a.images, a.changes,
                                                       reinterpret_cast<uchar4*>(a.out));
  CUDA_LAUNCHED(augment_v2_kernel);
}

template <>
void launch<3>(const Augment& a, void*, device::Stream stream) {
  const Image from(a.problem.from_h, a.problem.from_w, a.problem.pixel_bytes);
  augment_v3_kernel<<<grid(a, 1), kBlock, 0, stream>>>(Image(a.problem), from, a.images, a.changes, a.out);
  CUDA_LAUNCHED(augment_v3_kernel);
}

}  // namespace skewbench::augment
