#include "partitions/sampler.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <limits>

#include "kernels/base/error.h"
#include "kernels/base/random.h"

namespace skewbench::partitions {

Sampler::Sampler(std::vector<int64_t> share, uint64_t seed, int worker) : share_(std::move(share)), seed_(seed), worker_(worker) {
  REQUIRE(!share_.empty(), "worker {} has no samples to train on", worker);
  REQUIRE(worker >= 0, "worker {} does not exist", worker);
  shuffle();
}

void Sampler::shuffle() {
  order_ = permutation(share_size(), Random(seed_, static_cast<uint32_t>(worker_), static_cast<uint32_t>(pass_), Purpose::sample_order));
  for (int64_t& i : order_) i = share_[static_cast<std::size_t>(i)];
}

void Sampler::next(int64_t count, std::vector<int64_t>& indices, std::vector<int64_t>* passes) {
  REQUIRE(count >= 0, "a batch of {} samples does not exist", count);
  while (count > 0) {
    const int64_t chunk = std::min(count, share_size() - position_);
    indices.insert(indices.end(), order_.begin() + position_, order_.begin() + position_ + chunk);
    if (passes) passes->insert(passes->end(), static_cast<std::size_t>(chunk), pass_);
    position_ += chunk;
    count -= chunk;
    if (position_ == share_size()) {
      ++pass_;
      position_ = 0;
      shuffle();
    }
  }
}

void Sampler::restore(int64_t pass, int64_t position) {
  REQUIRE(pass >= 0 && pass <= std::numeric_limits<uint32_t>::max() && position >= 0 && position < share_size(),
          "pass {}, position {} is no place in the {} samples of worker {}", pass, position, share_size(), worker_);
  pass_ = pass;
  position_ = position;
  shuffle();
}

void gather(const Split& split, const SampleShape& shape, std::span<const int64_t> indices, std::byte* out) {
  const auto bytes = static_cast<std::size_t>(shape.bytes());
  if (split.file) {
    split.file->require_unchanged();
    for (const int64_t i : indices) split.file->fetch(split.sample(i, shape));
  }
  for (const int64_t i : indices) {
    std::memcpy(out, split.sample(i, shape), bytes);
    out += bytes;
  }
}

namespace {

Random augmentation_random(uint64_t seed, int worker, int64_t sample, int64_t pass) {
  const auto index = static_cast<uint64_t>(sample);
  const auto block = philox({static_cast<uint32_t>(index), static_cast<uint32_t>(index >> 32), 0, 0}, static_cast<uint32_t>(seed),
                            static_cast<uint32_t>(seed >> 32));
  return {block.a | uint64_t{block.b} << 32, static_cast<uint32_t>(worker), static_cast<uint32_t>(pass), Purpose::augmentation};
}

// A box for a resized crop of an image of [height, width].
void draw_box(int64_t height, int64_t width, Random& random, ImageChange& change) {
  constexpr double kLeastArea = 0.08, kMostAspect = 4.0 / 3;
  const auto h = static_cast<double>(height), w = static_cast<double>(width);
  for (int attempt = 0; attempt < 10; ++attempt) {
    const double area = h * w * (kLeastArea + (1 - kLeastArea) * random.uniform());
    const double aspect = std::pow(kMostAspect, 2 * random.uniform() - 1);
    change.height = std::lround(std::sqrt(area / aspect)), change.width = std::lround(std::sqrt(area * aspect));
    if (change.height < 1 || change.height > height || change.width < 1 || change.width > width) continue;
    change.down = static_cast<int64_t>(random.below(static_cast<uint64_t>(height - change.height + 1)));
    change.right = static_cast<int64_t>(random.below(static_cast<uint64_t>(width - change.width + 1)));
    return;
  }
  change.height = std::min(height, std::lround(w * kMostAspect)), change.width = std::min(width, std::lround(h * kMostAspect));
  change.down = (height - change.height) / 2, change.right = (width - change.width) / 2;
}

}  // namespace

std::vector<ImageChange> draw_changes(const SampleShape& shape, std::span<const int64_t> larger, const Augmentation& augmentation,
                                      uint64_t seed, int worker, std::span<const int64_t> indices, std::span<const int64_t> passes) {
  REQUIRE(indices.size() == passes.size(), "{} images come with {} passes", indices.size(), passes.size());
  std::vector<ImageChange> changes(indices.size());
  if (!augmentation.any() && larger.empty()) return changes;
  REQUIRE(shape.dims.size() == 3, "only images [H, W, C] can be mirrored and cropped, not samples of {} dimensions", shape.dims.size());
  const int64_t height = shape.dims[0], width = shape.dims[1], pad = augmentation.crop_pad;
  REQUIRE(pad >= 0 && pad <= std::min(height, width), "images of {}x{} cannot be cropped out of a frame of {} pixels: at most {}", height,
          width, pad, std::min(height, width));
  const int64_t from_height = larger.empty() ? height : larger[0], from_width = larger.empty() ? width : larger[1];
  const ImageChange centre{false, (from_height - height) / 2, (from_width - width) / 2, height, width};
  for (std::size_t i = 0; i < indices.size(); ++i) {
    changes[i] = centre;
    Random random = augmentation_random(seed, worker, indices[i], passes[i]);
    const bool is_mirrored = random.bits() & 1;  // drawn in any case, so `mirror` does not change the crops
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
