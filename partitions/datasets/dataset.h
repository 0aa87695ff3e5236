// Labelled datasets: Fashion-MNIST, CIFAR, AG News, user images and synthetic images. Files are validated on loading.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/names.h"
#include "kernels/base/aligned.h"
#include "partitions/datasets/mapped_file.h"
#include "partitions/datasets/shared_samples.h"

namespace skewbench::partitions {

enum class SampleType { u8, f32, f64 };

/// Returns the size of one element in bytes.
int64_t element_bytes(SampleType type);

/// Type and dimensions of one sample. Images are H, W, C with the channel varying fastest. All dimensions are positive.
struct SampleShape {
  SampleType type = SampleType::u8;
  std::vector<int64_t> dims;

  int64_t elements() const;
  int64_t bytes() const;
};

/// `count` samples, and one label in [0, classes) for each.
struct Split {
  AlignedVector<std::byte> samples;               ///< contiguous, without padding
  std::shared_ptr<const MappedSamples> file{};    ///< if set, holds the samples instead of `samples`
  std::shared_ptr<const SharedSamples> shared{};  ///< the same, after share_dataset()
  std::vector<int64_t> places{};                  ///< storage index of each sample; empty means the identity
  std::vector<int32_t> labels;
  std::vector<int64_t> groups{};   ///< arbitrary group id of each sample; empty if unknown
  std::vector<int32_t> workers{};  ///< worker that evaluates each test sample; if empty, all workers evaluate all
  int64_t count = 0;

  /// Returns all stored samples, ignoring `places`.
  std::span<const std::byte> bytes() const {
    if (file) return file->bytes();
    return shared ? shared->bytes() : samples;
  }

  /// Replaces samples 0 to count - 1, and releases any mapped or shared storage.
  void replace_samples(AlignedVector<std::byte> others) {
    samples = std::move(others);
    file.reset();
    shared.reset();
    places.clear();
  }

  /// First byte of sample i, 0 <= i < count.
  const std::byte* sample(int64_t i, const SampleShape& shape) const {
    return bytes().data() + (places.empty() ? i : places[static_cast<std::size_t>(i)]) * shape.bytes();
  }
};

struct Dataset {
  std::string name;   ///< as the user typed it
  SampleShape shape;  ///< shape of the model's input and of the test samples
  int classes = 0;
  std::string source;  ///< the directory that was read, or the recipe of generated data, seed included
  Split train, test;
  /// Per channel over the training set, in 0 .. 255 units; empty unless the samples are u8 images.
  std::vector<double> channel_mean, channel_std;
  /// H, W, C of the training images if they are larger than `shape`. They are cropped when a batch is drawn.
  std::vector<int64_t> larger{};
  /// [worker]: values sent to worker 0 before training, and its replies. Empty if the task needs no setup exchange.
  std::vector<std::vector<float>> setup_requests{}, setup_replies{};

  SampleShape train_shape() const { return larger.empty() ? shape : SampleShape{shape.type, larger}; }

  /// The sum of the shard sizes, or 0 before partitioning. A partition file may omit or repeat samples.
  int64_t partitioned_samples = 0;
  int64_t samples_per_epoch() const { return partitioned_samples > 0 ? partitioned_samples : train.count; }
};

/// Loads "fashion_mnist", "cifar10", "cifar100", "ag_news", "file:PATH",
/// "synthetic" or "synthetic:HxWxC,CLASSES,TRAIN,TEST".
///
/// `data_dir` is the folder of the files. If it is empty, dataset_places() in data_folder.h is searched. `seed` affects
/// only synthetic data. Throws for an unknown name and for a file that is missing, truncated, too long, corrupt,
/// in the wrong format or has a label out of range. The message gives the file, the value found and the value expected.
Dataset load_dataset(const std::string& name, const std::string& data_dir, uint64_t seed);

/// Moves the samples to shared memory, unless they are in a mapped file already.
/// Returns a description for open_shared_dataset(). Throws on failure, and the samples are then lost.
std::string share_dataset(Dataset& dataset);

/// Returns an equal dataset without a copy of the samples. The shared one must exist until this returns.
/// Throws if its samples cannot be reached.
Dataset open_shared_dataset(std::string_view description);

/// Returns the names that load_dataset() accepts, with descriptions.
std::vector<Named> list_datasets();

}  // namespace skewbench::partitions
