// Data collaboration: instead of images or models, workers share a private projection of their images, once.
//   A                           random anchor images, known to all
//   f_i                         the first d right singular vectors of worker i's images
//   X_i f_i, labels, A f_i      sent to worker 0
//   Z                           the first d left singular vectors of [A f_1 .. A f_n], computed on worker 0
//   G_i = argmin |A f_i G - Z|  sent back to worker i
//   x f_i G_i                   the aligned representation, which replaces the image x in training
//
// Imakura and Sakurai, "Data collaboration analysis", following Ayakie/data_collaboration with its
// defaults d = 50 and 500 anchors. THE REST IS OUR OWN SET-UP: representations are quantised to bytes for our models,
// and any algorithm can train on them. In the source the server trains alone, which all_reduce_sgd reproduces.
#pragma once

#include <cstdint>

#include "partitions/datasets/dataset.h"
#include "partitions/partition.h"

namespace skewbench::train {

/// Replaces the images by aligned representations, u8 [1, 1, d], and stores the set-up messages in the dataset.
/// d is limited by the image size and the smallest shard. Worker t % n projects test image t and is evaluated on it.
void collaborate(partitions::Dataset& dataset, const partitions::Partition& partition, uint64_t seed);

}  // namespace skewbench::train
