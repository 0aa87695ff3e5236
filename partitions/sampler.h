// Builds batches from a worker's shard: orders the samples, copies them and draws their augmentation.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "partitions/datasets/dataset.h"

namespace skewbench::partitions {

/// An endless stream of a worker's samples. Each pass over the shard is a permutation keyed by (seed, worker, pass).
/// A batch may span passes. The state is (pass, position).
class Sampler {
 public:
  /// `shard` is a non-empty list of sample indices. Requires worker >= 0.
  Sampler(std::vector<int64_t> shard, uint64_t seed, int worker);

  /// Appends the next `count` >= 0 samples to `indices`, and their pass numbers to `passes` if given.
  void next(int64_t count, std::vector<int64_t>& indices, std::vector<int64_t>* passes = nullptr);

  /// `number` counts in the order of the unshuffled shard.
  int64_t sample(int64_t number) const { return shard_[static_cast<std::size_t>(number)]; }
  int64_t shard_size() const { return static_cast<int64_t>(shard_.size()); }
  int64_t pass() const { return pass_; }          ///< completed passes
  int64_t position() const { return position_; }  ///< position in the current pass, in [0, shard_size())
  int64_t samples_seen() const { return pass_ * shard_size() + position_; }

  /// Restores the state of a sampler with the same shard, seed and worker. Throws if the state is out of range.
  void restore(int64_t pass, int64_t position);

 private:
  void shuffle();

  std::vector<int64_t> shard_, order_;
  uint64_t seed_;
  int worker_;
  int64_t pass_ = 0, position_ = 0;
};

/// Random augmentation of training images. The default is none.
struct Augmentation {
  bool mirror = false;   ///< horizontal flip with probability 1/2
  int64_t crop_pad = 0;  ///< zero padding on every side, followed by a random crop to the original size
  /// Resizes a random box to the model's input size.
  /// It covers 8 to 100 % of the area and has an aspect ratio of 3:4 to 4:3.
  bool resized_crop = false;

  bool any() const { return mirror || crop_pad > 0 || resized_crop; }
};

/// Copies samples to `out`, which has room for indices.size() * shape.bytes() bytes, in the order of `indices`.
void gather(const Split& split, const SampleShape& shape, std::span<const int64_t> indices, std::byte* out);

/// The augmentation of one image, applied by kernels/augment on the host or device.
/// After an optional horizontal flip, pixel (down + h, right + w) moves to (h, w), with zeros outside the image.
/// For larger images and resized crops, the [height, width] box at that offset is resized to the model's input size.
struct ImageChange {
  bool mirror = false;
  int64_t down = 0, right = 0, height = 0, width = 0;
};

/// Draws the augmentation of a batch. indices[i] and passes[i] identify image i, as returned by the Sampler.
///
/// The result depends only on (seed, worker, sample, pass), not on the batch.
/// Draws come from Random(key, worker, pass, augmentation). Random has no field for the sample,
/// so key is the first 64 bits of the Philox block with the sample index as counter and `seed` as key.
/// `shape` is the output shape. `larger` is the input [H, W, C], or empty if it is the same. Larger images are
/// centre-cropped unless resized_crop is set. Resized crops follow torchvision's RandomResizedCrop: ten attempts to
/// find a box that fits, then the centre. Throws unless samples are H, W, C and crop_pad is in 0 .. min(H, W).
std::vector<ImageChange> draw_changes(const SampleShape& shape, std::span<const int64_t> larger,
                                      const Augmentation& augmentation, uint64_t seed, int worker,
                                      std::span<const int64_t> indices, std::span<const int64_t> passes);

}  // namespace skewbench::partitions
