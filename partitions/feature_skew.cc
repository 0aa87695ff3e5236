#include "partitions/feature_skew.h"

#include <algorithm>
#include <cmath>
#include <numbers>

#include "base/names.h"
#include "base/random.h"
#include "partitions/partition.h"

namespace skewbench::partitions {
namespace {

uint8_t to_byte(double value) { return static_cast<uint8_t>(std::clamp(std::round(value), 0.0, 255.0)); }

}  // namespace

FeatureSkew::FeatureSkew(const std::string& skew, int workers, uint64_t seed, const std::string& order) : seed_(seed) {
  const auto [name, argument, has_argument] = split_argument(skew);
  if (name == "noise") noise_ = parse_number(argument, "SIGMA of skew 'noise'");
  if (name == "rotation") degrees_ = parse_number(argument, "DEGREES of skew 'rotation'");
  if (any()) shards_ = shard_order(order, workers, seed);
}

void FeatureSkew::apply(const SampleShape& shape, int worker, int64_t sample, std::byte* image) {
  if (!any()) return;
  const int64_t shard = shards_[static_cast<std::size_t>(worker)];
  const int64_t last = std::max<int64_t>(std::ssize(shards_) - 1, 1);
  const double part = static_cast<double>(shard) / static_cast<double>(last);
  auto* values = reinterpret_cast<uint8_t*>(image);
  if (degrees_ * part != 0) rotate(shape, degrees_ * part, values);
  if (noise_ * part == 0) return;
  Random random(seed_, static_cast<uint32_t>(shard), static_cast<uint32_t>(sample), Purpose::feature_noise);
  for (int64_t i = 0; i < shape.bytes(); ++i) values[i] = to_byte(values[i] + 255 * noise_ * part * random.normal());
}

void FeatureSkew::rotate(const SampleShape& shape, double degrees, uint8_t* image) {
  const int64_t height = shape.dims[0], width = shape.dims[1], channels = shape.dims[2];
  before_.assign(image, image + shape.bytes());
  const double angle = degrees * std::numbers::pi / 180, sine = std::sin(angle), cosine = std::cos(angle);
  const double centre_y = static_cast<double>(height - 1) / 2, centre_x = static_cast<double>(width - 1) / 2;
  const auto at = [&](int64_t y, int64_t x, int64_t c) {
    return y >= 0 && y < height && x >= 0 && x < width
               ? before_[static_cast<std::size_t>((y * width + x) * channels + c)]
               : 0.0;
  };
  for (int64_t h = 0; h < height; ++h) {
    for (int64_t w = 0; w < width; ++w) {
      const double down = static_cast<double>(h) - centre_y, right = static_cast<double>(w) - centre_x;
      const double y = centre_y + cosine * down - sine * right, x = centre_x + sine * down + cosine * right;
      const auto top = static_cast<int64_t>(std::floor(y)), left = static_cast<int64_t>(std::floor(x));
      const double below = y - std::floor(y), beside = x - std::floor(x);
      for (int64_t c = 0; c < channels; ++c) {
        const double upper = (1 - beside) * at(top, left, c) + beside * at(top, left + 1, c);
        const double lower = (1 - beside) * at(top + 1, left, c) + beside * at(top + 1, left + 1, c);
        *image++ = to_byte((1 - below) * upper + below * lower);
      }
    }
  }
}

}  // namespace skewbench::partitions
