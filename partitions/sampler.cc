#include "partitions/sampler.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <limits>

#include "base/error.h"
#include "base/random.h"

namespace skewbench::partitions {

Sampler::Sampler(std::vector<int64_t> shard, uint64_t seed, int worker)
    : shard_(std::move(shard)), seed_(seed), worker_(worker) {
  REQUIRE(!shard_.empty(), "worker {} has no samples to train on", worker);
  REQUIRE(worker >= 0, "worker {} does not exist", worker);
  shuffle();
}

void Sampler::shuffle() {
  order_ = permutation(
      shard_size(), Random(seed_, static_cast<uint32_t>(worker_), static_cast<uint32_t>(pass_), Purpose::sample_order));
  for (int64_t& i : order_) i = shard_[static_cast<std::size_t>(i)];
}

void Sampler::next(int64_t count, std::vector<int64_t>& indices, std::vector<int64_t>* passes) {
  REQUIRE(count >= 0, "the batch size must not be negative, got {}", count);
  while (count > 0) {
    const int64_t chunk = std::min(count, shard_size() - position_);
    indices.insert(indices.end(), order_.begin() + position_, order_.begin() + position_ + chunk);
    if (passes) passes->insert(passes->end(), static_cast<std::size_t>(chunk), pass_);
    position_ += chunk;
    count -= chunk;
    if (position_ == shard_size()) {
      ++pass_;
      position_ = 0;
      shuffle();
    }
  }
}

void Sampler::restore(int64_t pass, int64_t position) {
  REQUIRE(pass >= 0 && pass <= std::numeric_limits<uint32_t>::max() && position >= 0 && position < shard_size(),
          "pass {}, position {} is out of range for the {} samples of worker {}", pass, position, shard_size(),
          worker_);
  pass_ = pass;
  position_ = position;
  shuffle();
}

void gather(const Split& split, const SampleShape& shape, std::span<const int64_t> indices, std::byte* out) {
  const auto bytes = static_cast<std::size_t>(shape.bytes());
  if (split.file) {
    split.file->require_unchanged();
    for (const int64_t i : indices) split.file->prefetch(split.sample(i, shape));
  }
  for (const int64_t i : indices) {
    std::memcpy(out, split.sample(i, shape), bytes);
    out += bytes;
  }
}

namespace {

Random augmentation_random(uint64_t seed, int worker, int64_t sample, int64_t pass) {
  const auto index = static_cast<uint64_t>(sample);
  const auto block = philox({static_cast<uint32_t>(index), static_cast<uint32_t>(index >> 32), 0, 0},
                            static_cast<uint32_t>(seed), static_cast<uint32_t>(seed >> 32));
  return {block.a | uint64_t{block.b} << 32, static_cast<uint32_t>(worker), static_cast<uint32_t>(pass),
          Purpose::augmentation};
}

// Draws the box of a random resized crop for a [height, width] image.
void draw_box(int64_t height, int64_t width, Random& random, ImageChange& change) {
  constexpr double kMinArea = 0.08, kMaxAspect = 4.0 / 3;
  const auto h = static_cast<double>(height), w = static_cast<double>(width);
  for (int attempt = 0; attempt < 10; ++attempt) {
    const double area = h * w * (kMinArea + (1 - kMinArea) * random.uniform());
    const double aspect = std::pow(kMaxAspect, 2 * random.uniform() - 1);
    change.height = std::lround(std::sqrt(area / aspect));
    change.width = std::lround(std::sqrt(area * aspect));
    if (change.height < 1 || change.height > height || change.width < 1 || change.width > width) continue;
    change.down = static_cast<int64_t>(random.below(static_cast<uint64_t>(height - change.height + 1)));
    change.right = static_cast<int64_t>(random.below(static_cast<uint64_t>(width - change.width + 1)));
    return;
  }
  change.height = std::min(height, std::lround(w * kMaxAspect));
  change.width = std::min(width, std::lround(h * kMaxAspect));
  change.down = (height - change.height) / 2;
  change.right = (width - change.width) / 2;
}

}  // namespace

std::vector<ImageChange> draw_changes(const SampleShape& shape, std::span<const int64_t> larger,
                                      const Augmentation& augmentation, uint64_t seed, int worker,
                                      std::span<const int64_t> indices, std::span<const int64_t> passes) {
  REQUIRE(indices.size() == passes.size(), "got {} images but {} pass numbers", indices.size(), passes.size());
  std::vector<ImageChange> changes(indices.size());
  if (!augmentation.any() && larger.empty()) return changes;
  REQUIRE(shape.dims.size() == 3, "only images [H, W, C] can be mirrored and cropped, not samples of {} dimensions",
          shape.dims.size());
  const int64_t height = shape.dims[0], width = shape.dims[1], pad = augmentation.crop_pad;
  REQUIRE(pad >= 0 && pad <= std::min(height, width),
          "images of {}x{} cannot be cropped with {} pixels of padding: the maximum is {}", height, width, pad,
          std::min(height, width));
  const int64_t from_height = larger.empty() ? height : larger[0], from_width = larger.empty() ? width : larger[1];
  const ImageChange centre{false, (from_height - height) / 2, (from_width - width) / 2, height, width};
  for (std::size_t i = 0; i < indices.size(); ++i) {
    changes[i] = centre;
    Random random = augmentation_random(seed, worker, indices[i], passes[i]);
    const bool is_mirrored = random.bits() & 1;  // always drawn, so `mirror` does not change the crops
    changes[i].mirror = augmentation.mirror && is_mirrored;
    if (augmentation.resized_crop) draw_box(from_height, from_width, random, changes[i]);
    if (pad > 0) {
      const auto positions = static_cast<uint64_t>(2 * pad + 1);
      changes[i].down += static_cast<int64_t>(random.below(positions)) - pad;
      changes[i].right += static_cast<int64_t>(random.below(positions)) - pad;
    }
  }
  return changes;
}

}  // namespace skewbench::partitions
