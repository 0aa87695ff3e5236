// Splits by label: the skew of "The Non-IID Data Quagmire" (Hsieh et al., ICML 2020).
#pragma once

#include <cstdint>
#include <span>

#include "partitions/partition.h"

namespace skewbench::partitions {

/// Partitions `percent` % (0 to 100) of the samples by label: "20% non-IID indicates 20% of the dataset is partitioned
/// by labels, while the remaining 80% is partitioned uniformly at random". The paper does not say which samples.
/// Here, the first round(percent * N / 100) of a random permutation are stably sorted by label and cut
/// into equal consecutive parts. The remaining samples fill the shards to equal size, in permutation order.
/// At 0, the result is identical to `iid`.
Partition label_partition(double percent, std::span<const int32_t> labels, int classes, int workers, uint64_t seed);

/// Gives worker w every sample with label % workers == w, in ascending order. This is the 100 % setting of the paper's
/// code (convert_partitioned_cifar_data.cpp). Uses no random numbers. Throws if there are more workers than classes.
Partition label_mod_partition(std::span<const int32_t> labels, int classes, int workers);

}  // namespace skewbench::partitions
