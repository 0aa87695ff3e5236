// Mirroring and cropping work in place. Rows are mirrored by swapping pixels, then moved in an order that reads each
// row before overwriting it. Resizing interpolates between two rows first, then between pairs of pixels.
#include "kernels/augment/augment.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <vector>

namespace skewbench::augment {
namespace {

void mirror_image(const Problem& problem, uint8_t* image) {
  const int64_t pixel = problem.pixel_bytes;
  for (uint8_t* row = image; row < image + problem.image_bytes(); row += problem.row_bytes())
    for (uint8_t *left = row, *right = row + problem.row_bytes() - pixel; left < right; left += pixel, right -= pixel)
      std::swap_ranges(left, left + pixel, right);
}

// Moves pixel (down + y, right + x) to (y, x).
void shift_image(const Problem& problem, int64_t down, int64_t right, uint8_t* image) {
  const int64_t row_bytes = problem.row_bytes(), pixel = problem.pixel_bytes;
  // Columns whose source is inside the image.
  const int64_t columns = std::max<int64_t>(problem.w - std::abs(right), 0);
  const int64_t to = std::min(std::max<int64_t>(-right, 0), problem.w), from = std::max<int64_t>(right, 0);
  const auto bytes = [pixel](int64_t pixels) { return static_cast<std::size_t>(pixels * pixel); };
  for (int64_t i = 0; i < problem.h; ++i) {
    const int64_t h = down >= 0 ? i : problem.h - 1 - i;
    uint8_t* const row = image + h * row_bytes;
    const int64_t source = h + down;
    if (source < 0 || source >= problem.h || columns == 0) {
      std::memset(row, 0, static_cast<std::size_t>(row_bytes));
      continue;
    }
    std::memmove(row + to * pixel, image + source * row_bytes + from * pixel, bytes(columns));
    std::memset(row, 0, bytes(to));
    std::memset(row + (to + columns) * pixel, 0, bytes(problem.w - to - columns));
  }
}

void resize_image(const Problem& problem, const Change& change, const uint8_t* image, uint8_t* out) {
  const int64_t h = problem.h, w = problem.w, pixel = problem.pixel_bytes, from_h = problem.from_h,
                from_w = problem.from_w;
  const int64_t row_bytes = from_w * pixel;
  // Source of each column in the interpolated row. Out-of-range sources use a zero pixel at the end of the row.
  struct Column {
    int64_t first, second;
    uint32_t fraction;
  };
  std::vector<Column> columns;
  int64_t begin = row_bytes, end = 0;  // the needed range of a row
  const auto find = [&](int column) {
    const int64_t at = column + change.right;
    if (at < 0 || at >= from_w) return row_bytes;
    const int64_t byte = (change.mirror ? from_w - 1 - at : at) * pixel;
    begin = std::min(begin, byte);
    end = std::max(end, byte + pixel);
    return byte;
  };
  for (int64_t x = 0; x < w; ++x) {
    const Interpolation at(static_cast<uint32_t>(x), static_cast<uint32_t>(w), static_cast<uint32_t>(change.width));
    const int64_t first = find(at.first), second = find(at.second);
    columns.push_back({first, second, static_cast<uint32_t>(at.fraction)});
  }
  std::vector<uint16_t> mixed(static_cast<std::size_t>(row_bytes + pixel));  // at most 255 * 256
  const std::vector<uint8_t> zero_row(static_cast<std::size_t>(row_bytes));
  const auto row = [&](int64_t y) {
    const int64_t at = y + change.down;
    return at < 0 || at >= from_h ? zero_row.data() : image + at * row_bytes;
  };
  const auto mix_columns = [&](auto bytes, uint8_t* to) {
    for (const auto [left, right, fraction] : columns) {  // by value, because byte stores may alias anything
      const uint16_t *const first = mixed.data() + left, *const second = mixed.data() + right;
      for (int64_t b = 0; b < bytes; ++b)
        to[b] = static_cast<uint8_t>(((256 - fraction) * first[b] + fraction * second[b] + 32768) >> 16);
      to += bytes;
    }
  };
  for (int64_t y = 0; y < h; ++y, out += problem.row_bytes()) {
    const Interpolation at(static_cast<uint32_t>(y), static_cast<uint32_t>(h), static_cast<uint32_t>(change.height));
    const uint8_t *const upper = row(at.first), *const lower = row(at.second);
    const auto fraction = static_cast<uint16_t>(at.fraction), rest = static_cast<uint16_t>(256 - at.fraction);
    for (int64_t i = begin; i < end; ++i)
      mixed[static_cast<std::size_t>(i)] = static_cast<uint16_t>(rest * upper[i] + fraction * lower[i]);
    // RGB: lets the compiler unroll the loop.
    if (pixel == 3)
      mix_columns(std::integral_constant<int64_t, 3>(), out);
    else
      mix_columns(pixel, out);
  }
}

}  // namespace

void run_host(const Augment& a) {
  check(a.problem);
  for (int64_t i = 0; i < a.n; ++i) {
    const Change change = a.changes[i];
    const uint8_t* const image = a.images + i * a.problem.bytes_in();
    uint8_t* const out = a.out + i * a.problem.image_bytes();
    if (a.problem.resizes()) {
      resize_image(a.problem, change, image, out);
      continue;
    }
    if (out != image) std::copy_n(image, a.problem.image_bytes(), out);
    if (change.mirror) mirror_image(a.problem, out);
    if (change.down != 0 || change.right != 0) shift_image(a.problem, change.down, change.right, out);
  }
}

}  // namespace skewbench::augment
