// Partitions a training set over workers, from evenly mixed to one class each.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "base/names.h"

namespace skewbench::partitions {

/// [worker] -> the sample indices of its shard. Every sample is in exactly one shard, and no shard is empty.
using Partition = std::vector<std::vector<int64_t>>;

/// [worker][class] -> number of samples.
using Histogram = std::vector<std::vector<int64_t>>;

struct Dataset;

/// Partitions samples 0 .. labels.size()-1 over `workers`. `spec` is a --skew value from the table in partition.cc.
///
/// A partition file must match the name `dataset` and `workers`, but may omit or repeat samples. If `samples` went
/// through hold_out(), the file describes the whole training set, and its shards lose the held-out samples.
/// `samples` is for partitioners that need more than labels, and `class_split` is --class-split.
/// "Equal" shards differ in size by at most one, with the
/// larger ones first. The same arguments give the same partition everywhere. Throws for an unknown or malformed spec,
/// a label outside [0, classes), workers < 1, more workers than samples, or an empty shard.
Partition make_partition(const std::string& spec, std::span<const int32_t> labels, int classes, int workers,
                         uint64_t seed, const std::string& dataset = "", const Dataset* samples = nullptr,
                         const std::string& class_split = "fitted");

/// Returns the shard of each worker for a value of --shard-order. "sequential" gives shard w to worker w, and "random"
/// is a uniform permutation that depends only on `workers` and `seed`. Throws for other values.
std::vector<int64_t> shard_order(const std::string& name, int workers, uint64_t seed);

/// Returns whether a worker's number decides or correlates with its classes under a --skew value. Neighbours in a
/// topology are then more or less alike than two random workers, unless the shard order is random.
/// It is false for dirichlet-published, whose order belongs to the published rule. It never throws.
bool sorts_workers_by_label(const std::string& spec);

/// Returns the partition in which worker w holds shards[order[w]]. `order` must be a permutation of the shards.
Partition assign_shards(Partition shards, std::span<const int64_t> order);

/// Returns the sum of the shard sizes.
int64_t total_shard_size(const Partition& partition);

/// Returns a warning if the shards omit or repeat some of the `samples`, as those of a file may. Otherwise "".
std::string coverage_warning(const Partition& partition, int64_t samples);

/// Throws like make_partition() for an unknown or malformed spec, without needing the data.
void check_partition_spec(const std::string& spec);

/// Returns the accepted specs, with descriptions.
std::vector<Named> list_partitioners();

/// Assigns test samples to the workers whose training samples are of the same kind, such as a label or a group.
/// A worker gets about the same fraction of each kind as in `training`, and the seed picks the samples.
/// Kinds that no worker has are dropped, and shards may be empty. Returns ascending indices into `test_kinds`.
Partition partition_test_set(const Partition& training, std::span<const int64_t> training_kinds,
                             std::span<const int64_t> test_kinds, uint64_t seed);

/// Returns each distinct pair of a group and a worker that has samples of it, in ascending order.
std::vector<std::array<int64_t, 2>> workers_of_groups(const Partition& partition, std::span<const int64_t> groups);

/// Counts samples per worker and class. Indices must be valid for `labels`, and labels must be in [0, classes).
Histogram class_histogram(const Partition& partition, std::span<const int32_t> labels, int classes);

/// Returns each worker's total variation distance ½ Σ_c |p_w(c) - p(c)| from the global class proportions.
/// It is 0 for the same mix and approaches 1 when they have nothing in common.
std::vector<double> skew_per_worker(const Histogram& histogram);

/// Returns the mean of skew_per_worker().
double mean_skew(const Histogram& histogram);

/// Returns `count` ascending indices in which the classes have the proportions of `labels`.
/// The choice is keyed by (seed, evaluation_subset). Throws unless 1 <= count <= labels.size().
/// With `leaves_each_class`, no class is taken whole, and it throws if `count` does not allow that.
std::vector<int64_t> stratified_subset(std::span<const int32_t> labels, int classes, int64_t count, uint64_t seed,
                                       bool leaves_each_class = false);

/// Replaces the test set with a validation set of `count` samples removed from the training set.
/// The choice is stratified by class and depends on `seed`. Every class keeps a training sample.
/// Larger images are centre-cropped.
/// Channel means and standard deviations are not recomputed. Throws if no training sample would remain.
void hold_out(Dataset& dataset, int64_t count, uint64_t seed);

}  // namespace skewbench::partitions
