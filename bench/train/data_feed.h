// The training samples of this rank's workers, batch by batch.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "bench/train/streams.h"
#include "bench/train/tasks/task.h"
#include "kernels/base/aligned.h"
#include "kernels/device/state.h"
#include "partitions/dataset.h"
#include "partitions/feature_skew.h"
#include "partitions/partition.h"
#include "partitions/sampler.h"

namespace skewbench::train {

class DataFeed {
 public:
  /// For the workers of `state`, where it declares how far each of them has come. Data set and state must outlive the feed.
  /// Where the task changes images itself, a batch has them as they are, and what is to be done to them. `features`: of --skew.
  DataFeed(const partitions::Dataset& dataset, const partitions::Partition& partition, StateTable& state, uint64_t seed,
           const partitions::Augmentation& augmentation, bool task_changes_images = false, partitions::FeatureSkew features = {});

  /// The worker's next `count` samples; a share that runs out is reshuffled. Valid until the worker's next draw.
  const Batch& draw(int worker, int64_t count);

  /// From now on samples arrive as streams, and draw() waits for them on the clock. Rates and clock must outlive the feed.
  void arrive_as_streams(const SpreadValues& rates, exchange::VirtualClock& clock) { streams_.emplace(rates, clock, state_); }
  Streams* streams() { return streams_ ? &*streams_ : nullptr; }  ///< null: all samples have always been there

  /// The worker's samples of these numbers in its share, each below share_size(worker), as they are: its order of samples and its next
  /// batch do not notice. Valid until the next call for any worker.
  const Batch& batch_of(int worker, std::span<const int64_t> numbers);
  int64_t share_size(int worker) const { return share_sizes_[static_cast<std::size_t>(worker)]; }  ///< of any rank's worker

  /// Samples drawn so far by this rank's workers.
  int64_t samples_drawn() const;
  int64_t samples_drawn(int worker) const;
  /// Whether a sample may come in another way than the training set has it.
  bool changes_samples() const { return augmentation_.any() || !dataset_.larger.empty() || features_.any(); }
  const partitions::Dataset& dataset() const { return dataset_; }

 private:
  struct Copies {
    AlignedVector<std::byte> samples;
    std::vector<int32_t> labels;
    std::vector<int64_t> numbers;
  };
  struct Feed : Copies {
    partitions::Sampler sampler;
    std::vector<augment::Change> changes{};
    Batch batch{};
  };
  void copy_samples(int worker, Copies& to);  ///< those that indices_ names, as the worker has them
  /// Of the samples that indices_ and passes_ name; none left over for the task if it does not make them.
  std::vector<augment::Change> change(int worker, const partitions::Augmentation& how, bool is_left_to_task, Copies& samples);

  const partitions::Dataset& dataset_;
  StateTable& state_;
  int place_;  // state handle: pass and position of each worker's sampler
  uint64_t seed_;
  partitions::Augmentation augmentation_;
  bool task_changes_images_;
  partitions::FeatureSkew features_;
  augment::Problem images_{};
  std::optional<Streams> streams_;
  std::vector<Feed> feeds_;
  std::vector<int64_t> share_sizes_, indices_, passes_;
  AlignedVector<std::byte> stretched_;
  Copies apart_;  // of batch_of()
  Batch batch_apart_;
};

/// "none", "mirror", "crop:PAD", "mirror+crop:PAD", "resized_crop", which mirrors, too.
partitions::Augmentation parse_augmentation(const std::string& text);

}  // namespace skewbench::train
