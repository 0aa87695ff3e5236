// Labelled samples: Fashion-MNIST, CIFAR, AG News, a user's and synthetic images, checked when they are read.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "kernels/base/aligned.h"
#include "kernels/base/names.h"
#include "partitions/mapped_file.h"

namespace skewbench::partitions {

enum class SampleType { u8, f32, f64, i32 };

/// Bytes of one element.
int64_t element_bytes(SampleType type);

/// What one sample is. Images are H, W, C, channel fastest; every dimension is positive.
struct SampleShape {
  SampleType type = SampleType::u8;
  std::vector<int64_t> dims;

  int64_t elements() const;
  int64_t bytes() const;
};

/// `count` samples, and one label in [0, classes) for each.
struct Split {
  AlignedVector<std::byte> samples;             ///< one after the other without padding
  std::shared_ptr<const MappedSamples> file{};  ///< or they lie here, and `samples` is empty
  std::vector<int64_t> places{};                ///< of the samples among those; empty: all of them, in their order
  std::vector<int32_t> labels;
  std::vector<int64_t> groups{};   ///< who or what each is of, any numbers; empty: unknown
  std::vector<int32_t> workers{};  ///< of test samples: who is asked about each; empty: everybody about all
  int64_t count = 0;

  /// All that lie there.
  std::span<const std::byte> bytes() const { return file ? file->bytes() : samples; }

  /// First byte of sample i, 0 <= i < count.
  const std::byte* sample(int64_t i, const SampleShape& shape) const {
    return bytes().data() + (places.empty() ? i : places[static_cast<std::size_t>(i)]) * shape.bytes();
  }
};

struct Dataset {
  std::string name;   ///< as the user typed it
  SampleShape shape;  ///< what a network takes, and of every test sample
  int classes = 0;
  std::string source;  ///< the directory that was read, or the recipe of generated data, seed included
  Split train, test;
  /// Per channel over the training set, in 0 .. 255 units; empty unless the samples are u8 images.
  std::vector<double> channel_mean, channel_std;
  /// H, W, C of the training images where they are larger than `shape`: they are cut to it when they are drawn.
  std::vector<int64_t> larger{};
  /// [worker]: numbers that each tells worker 0 before training, and what it answers; empty: nothing.
  std::vector<std::vector<float>> told{}, answers{};

  SampleShape train_shape() const { return larger.empty() ? shape : SampleShape{shape.type, larger}; }
};

/// Loads "fashion_mnist", "cifar10", "cifar100", "ag_news", "file:PATH", "synthetic" or "synthetic:HxWxC,CLASSES,TRAIN,TEST".
///
/// `data_dir` is where the files are; empty means the folders of dataset_places() in data_folder.h. `seed`
/// matters to synthetic data only. Throws one sentence for an unknown name, and for a file that is missing, truncated,
/// too long, corrupt, of the wrong kind, or holds a label out of range: which file, what was found, what was expected.
Dataset load_dataset(const std::string& name, const std::string& data_dir, uint64_t seed);

/// `count` samples leave the training set, as many of each class as can be, chosen by `seed`, and replace the test set: for
/// choices that the test set must not see. Of larger images the centre is evaluated. The means and deviations of the channels stay those
/// of all. Refuses to leave no sample.
void hold_out(Dataset& dataset, int64_t count, uint64_t seed);

/// Every name that load_dataset knows, with a sentence.
std::vector<Named> list_datasets();

}  // namespace skewbench::partitions
