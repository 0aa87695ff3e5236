// The loaders called by load_dataset(), one per format. Each sets shape, classes, source, train and test.
// `directory` is the value of --data and may be empty; data_folder.h describes the search.
#pragma once

#include <cstdint>
#include <filesystem>
#include <string>

#include "partitions/datasets/dataset.h"

namespace skewbench::partitions {

/// Each returns the folder that holds the files, or throws.
std::filesystem::path find_fashion_mnist(const std::string& directory);
std::filesystem::path find_cifar10(const std::string& directory);
std::filesystem::path find_cifar100(const std::string& directory);
std::filesystem::path find_ag_news(const std::string& directory);

/// Loads {train,t10k}-{images-idx3,labels-idx1}-ubyte[.gz] in MNIST's IDX format:
/// big-endian magic 0x803 (images) or 0x801 (labels), one count per dimension, then unsigned bytes.
/// Accepts any number of samples. Rejects images that are not 28x28 and labels above 9.
Dataset load_fashion_mnist(const std::string& directory);

/// Loads the "binary version" of CIFAR-10: data_batch_1.bin .. _5.bin and test_batch.bin.
/// A record is one label and three 32x32 planes (R, G, B), converted to H, W, C.
/// Each file must have exactly `records` records, 10,000 in the published files.
Dataset load_cifar10(const std::string& directory, int64_t records = 10000);

/// Loads CIFAR-100: train.bin with 5 * `records` records and test.bin with `records`.
/// A record is a coarse label (ignored), a fine label and the planes.
Dataset load_cifar100(const std::string& directory, int64_t records = 10000);

/// Loads train.csv[.gz] and test.csv[.gz] of AG News. Lines are "CLASS","TITLE","TEXT",
/// with CLASS from 1 to 4 and quotes escaped by doubling. A sample is a [1, 4096, 1] array that counts the
/// words of title and text by hash, saturating at 255. A word is a lowercased run of ASCII letters and digits.
/// Its hash is the low 12 bits of 32-bit FNV-1a, and colliding words are counted together.
Dataset load_ag_news(const std::string& directory);

/// Loads user images from an HDF5 file. {train,test}/images are uint8 [samples, height, width, channels].
/// {train,test}/labels are integers [samples] from 0 to 65,535, and the highest label determines the number of classes.
/// train/groups is optional and holds integers [samples]. Training images may be larger than test images.
/// Rejects other layouts and incompletely stored datasets.
Dataset load_image_file(const std::string& path);

/// Generates u8 images from a recipe "HxWxC,CLASSES,TRAIN,TEST". Rejects numbers below 1 and totals over 64 GiB.
///
/// Each class is a smooth pattern: per channel, a sum of 4 cosine waves with random direction and phase and up
/// to 3 periods. Image i has label i % CLASSES. It is 128 + 60 * pattern, shifted cyclically by up to an eighth
/// of its size, plus uniform noise in ±60. The classes are easy to learn but not separable by single pixels.
/// Patterns, training images and test images are drawn from Random(seed, 0 | 1 | 2, class | index, synthetic_data).
Dataset make_synthetic(const std::string& recipe, uint64_t seed);

/// The default recipe: the shape and class count of Fashion-MNIST at a tenth of its size.
inline constexpr const char* kSyntheticRecipe = "28x28x1,10,6000,1000";

}  // namespace skewbench::partitions
