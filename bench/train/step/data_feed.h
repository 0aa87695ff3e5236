// The training samples of this rank's workers, batch by batch.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "bench/train/step/streams.h"
#include "bench/train/step/task.h"
#include "kernels/base/aligned.h"
#include "kernels/device/state.h"
#include "partitions/datasets/dataset.h"
#include "partitions/feature_skew.h"
#include "partitions/partition.h"
#include "partitions/sampler.h"

namespace skewbench::train {

class DataFeed {
 public:
  /// Serves the workers of `state` and stores their positions there. The dataset and state must outlive the feed.
  /// With `task_changes_images`, batches hold the original images and the augmentation to apply.
  /// `features` comes from --skew.
  DataFeed(const partitions::Dataset& dataset, const partitions::Partition& partition, StateTable& state, uint64_t seed,
           const partitions::Augmentation& augmentation, bool task_changes_images = false,
           partitions::FeatureSkew features = {});

  /// Returns the worker's next `count` samples, valid until its next draw. An exhausted shard is reshuffled.
  const Batch& draw(int worker, int64_t count);

  /// Like draw(), but the samples are neither augmented nor cropped: they have the dataset's train_shape().
  const Batch& draw_originals(int worker, int64_t count);
  /// Augments and crops such samples in place. `worker`, which may be remote, and `step` choose the random numbers.
  /// They also depend on a sample's index in `samples`.
  void augment(int worker, int64_t step, std::vector<std::byte>& samples);

  /// Enables streaming: draw() then waits for samples in simulated time. The rates and clock must outlive the feed.
  void enable_streaming(const SpreadValues& rates, exchange::SimulatedClock& clock) {
    streams_.emplace(rates, clock, state_);
  }
  Streams* streams() { return streams_ ? &*streams_ : nullptr; }  ///< null without streaming

  /// Returns unaugmented samples by their index in the worker's shard, without affecting draw().
  /// Valid until the next call.
  const Batch& batch_of(int worker, std::span<const int64_t> numbers);
  /// Also for remote workers.
  int64_t shard_size(int worker) const { return shard_sizes_[static_cast<std::size_t>(worker)]; }

  /// Samples drawn so far by this rank's workers.
  int64_t samples_drawn() const;
  int64_t samples_drawn(int worker) const;
  bool has_feature_skew() const { return features_.any(); }
  const partitions::Dataset& dataset() const { return dataset_; }

 private:
  struct Copies {
    std::vector<std::byte> samples;
    std::vector<int32_t> labels;
    std::vector<int64_t> numbers;
  };
  struct Feed : Copies {
    partitions::Sampler sampler;
    std::vector<augment::Change> changes{};
    Batch batch{};
  };
  void copy_samples(int worker, Copies& to);  ///< gathers indices_ and applies the worker's feature skew
  /// Draws the augmentation for indices_ and passes_. Returns it if `is_left_to_task`, and applies it otherwise.
  std::vector<augment::Change> change(int worker, const partitions::Augmentation& augmentation, bool is_left_to_task,
                                      std::vector<std::byte>& samples);

  const partitions::Dataset& dataset_;
  StateTable& state_;
  int cursor_;  // state handle: pass and position of each worker's sampler
  uint64_t seed_;
  partitions::Augmentation augmentation_;
  bool task_changes_images_;
  partitions::FeatureSkew features_;
  augment::Problem images_{};
  std::optional<Streams> streams_;
  std::vector<Feed> feeds_;
  std::vector<int64_t> shard_sizes_, indices_, passes_;
  std::vector<std::byte> resized_;
  Copies indexed_;  // for batch_of()
  Batch indexed_batch_;
};

/// Parses "none", "mirror", "crop:PAD", "mirror+crop:PAD" or "resized_crop" (which also mirrors).
partitions::Augmentation parse_augmentation(const std::string& text);

}  // namespace skewbench::train
