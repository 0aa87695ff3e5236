// The loaders behind load_dataset(), one per kind of data. They fill name, shape, classes, source, train and test.
// `directory` is the value of --data and may be empty; data_folder.h describes the search.
#pragma once

#include <cstdint>
#include <string>

#include "partitions/dataset.h"

namespace skewbench::partitions {

/// Images and labels in the IDX format of MNIST, in `directory` as {train,t10k}-{images-idx3,labels-idx1}-ubyte, each
/// with .gz or without: big-endian magic 0x803 (images) or 0x801 (labels), one count per dimension, unsigned bytes.
/// Counts are those of the files. Refuses images that are not 28x28 and labels above 9.
Dataset load_fashion_mnist(const std::string& directory);

/// The "binary version" of CIFAR-10: data_batch_1.bin .. _5.bin and
/// test_batch.bin, each of `records` records of one label and 3 planes (R, G, B) of 32x32 bytes, converted to H, W, C.
/// The published files have 10,000 records each; refuses any other length.
Dataset load_cifar10(const std::string& directory, int64_t records = 10000);

/// The same of CIFAR-100: train.bin of 5 * `records` and test.bin of `records` records of
/// a coarse label, which is not looked at, a fine one and the planes.
Dataset load_cifar100(const std::string& directory, int64_t records = 10000);

/// train.csv and test.csv of AG News, each with .gz or without: CSV lines of "CLASS","TITLE","TEXT"
/// with CLASS from 1 to 4 and a quote within a field written twice. A sample is how often the words of title and text occur, at most 255
/// times, in the cell of their hash, [1, 4096, 1]: a word is a run of ASCII letters and digits, in small letters, and its hash the low 12
/// bits of 32-bit FNV-1a. Words that meet in a cell are counted together.
Dataset load_ag_news(const std::string& directory);

/// A user's images in an HDF5 file: train/images and test/images, uint8 [samples, height, width, channels], train/labels and
/// test/labels, any integers [samples] from 0 to 65,535, and train/groups, any integers [samples], if it has them. There are as many
/// classes as the highest label says. Training images may be larger than test images. Refuses anything else, and datasets that are not
/// wholly stored in the file.
Dataset load_image_file(const std::string& path);

/// u8 images made up from a recipe "HxWxC,CLASSES,TRAIN,TEST". Refuses numbers below 1, and more than 64 GiB in all.
///
/// A class is a smooth pattern: per channel a sum of 4 cosine waves of random direction, phase and up to 3 periods.
/// Image i has label i % CLASSES and is 128 + 60 * pattern, moved by up to an eighth of the image (it wraps around),
/// plus uniform noise in ±60: easy to learn, not separable pixel by pixel. Patterns, training and test images are
/// drawn from Random(seed, 0 | 1 | 2, class | index, synthetic_data).
Dataset make_synthetic(const std::string& recipe, uint64_t seed);

/// What "synthetic" without a recipe stands for: the shape and class count of Fashion-MNIST, a tenth of its size.
inline constexpr const char* kSyntheticRecipe = "28x28x1,10,6000,1000";

}  // namespace skewbench::partitions
