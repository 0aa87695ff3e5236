// Feature skew: workers see the same classes with different noise or rotation, as if through different cameras.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "partitions/datasets/dataset.h"

namespace skewbench::partitions {

/// Shard s of n gets s / (n - 1) of the full distortion. Test images are unchanged.
class FeatureSkew {
 public:
  FeatureSkew() = default;

  /// Parses a --skew value. noise:SIGMA adds Gaussian noise with standard deviation 255 SIGMA, then rounds and clamps
  /// to 0 .. 255. The noise comes from Random(seed, shard, sample, feature_noise), so it is the same in every pass.
  /// rotation:DEGREES rotates clockwise about the centre, with bilinear interpolation and black fill.
  /// Other values have no effect. `order` is a value of --shard-order: a distortion moves with its shard.
  FeatureSkew(const std::string& skew, int workers, uint64_t seed, const std::string& order = "sequential");

  bool any() const { return noise_ != 0 || degrees_ != 0; }

  /// Distorts a u8 [H, W, C] image in place. `sample` is its index.
  void apply(const SampleShape& shape, int worker, int64_t sample, std::byte* image);

 private:
  void rotate(const SampleShape& shape, double degrees, uint8_t* image);

  double noise_ = 0, degrees_ = 0;  // for the last shard
  std::vector<int64_t> shards_;     // by worker
  uint64_t seed_ = 0;
  std::vector<uint8_t> before_;  // copy of the image being rotated
};

}  // namespace skewbench::partitions
