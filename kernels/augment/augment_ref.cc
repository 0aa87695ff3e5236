#include "kernels/augment/augment.h"

#include "base/error.h"

namespace skewbench::augment {

void check(const Problem& problem) {
  constexpr int64_t kMaxExtent = 2147483647;
  const auto [h, w, pixel_bytes, from_h, from_w] = problem;
  REQUIRE(h > 0 && w > 0 && pixel_bytes > 0, "images of {} x {} pixels of {} bytes: extents must be positive", h, w,
          pixel_bytes);
  REQUIRE(h <= kMaxExtent && w <= kMaxExtent && pixel_bytes <= kMaxExtent,
          "images of {} x {} pixels of {} bytes: extents must be below 2^31", h, w, pixel_bytes);
  const int64_t longest = std::max({h, w, from_h, from_w});
  REQUIRE(!problem.resizes() || (from_w > 0 && longest <= 4095),
          "images of {} x {} pixels cannot be resized to {} x {}: sides must be 1 to 4095", from_h, from_w, h, w);
}

void run_ref(const Augment& a) {
  const Problem& problem = a.problem;
  uint8_t* out = a.out;
  check(problem);
  const int64_t from_h = problem.resizes() ? problem.from_h : problem.h,
                from_w = problem.resizes() ? problem.from_w : problem.w;
  for (int64_t i = 0; i < a.n; ++i) {
    const Change& change = a.changes[i];
    const auto at = [&](int64_t h, int64_t w, int64_t b) {  // reads the mirrored image
      const int64_t row = h + change.down, column = w + change.right;
      const bool is_inside = row >= 0 && row < from_h && column >= 0 && column < from_w;
      const int64_t from = change.mirror ? from_w - 1 - column : column;
      return is_inside ? a.images[((i * from_h + row) * from_w + from) * problem.pixel_bytes + b] : uint8_t{0};
    };
    const auto interpolate = [&](int64_t h, int64_t w, int64_t b) {
      const Interpolation y(static_cast<uint32_t>(h), static_cast<uint32_t>(problem.h),
                            static_cast<uint32_t>(change.height));
      const Interpolation x(static_cast<uint32_t>(w), static_cast<uint32_t>(problem.w),
                            static_cast<uint32_t>(change.width));
      const int upper = (256 - x.fraction) * at(y.first, x.first, b) + x.fraction * at(y.first, x.second, b);
      const int lower = (256 - x.fraction) * at(y.second, x.first, b) + x.fraction * at(y.second, x.second, b);
      return static_cast<uint8_t>(((256 - y.fraction) * upper + y.fraction * lower + 32768) / 65536);
    };
    for (int64_t h = 0; h < problem.h; ++h)
      for (int64_t w = 0; w < problem.w; ++w)
        for (int64_t b = 0; b < problem.pixel_bytes; ++b)
          *out++ = problem.resizes() ? interpolate(h, w, b) : at(h, w, b);
  }
}

}  // namespace skewbench::augment
