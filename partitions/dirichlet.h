// Partitioners that choose each worker's class proportions, either from a Dirichlet distribution or with a fixed number
// of classes. A small alpha gives few classes per worker, and a large alpha mixes all classes.
#pragma once

#include <cstdint>
#include <span>

#include "partitions/partition.h"

namespace skewbench::partitions {

// Accepted range, in which the logarithms are accurate enough.
inline constexpr double kMinAlpha = 1e-6, kMaxAlpha = 1e6;

/// Returns equal shards with class proportions ~ Dir(alpha * 1_K), as closely as using each sample once allows.
///
///  1. Worker w draws log weights g_wc = log Gamma(alpha, 1), whose softmax is a Dirichlet draw.
///     They stay in log space, because alpha = 1e-4 gives proportions of e^-10000, which would become 0/0.
///  2. Rows and columns are scaled alternately until row w sums to the shard size of w and column c to the size of
///     class c (iterative proportional fitting, Deming and Stephan 1940).
///     The limit is the matrix with these sums that is closest to the draws in relative entropy (Csiszar 1975),
///     so a rarely drawn class goes to the workers that weight it highest.
///     Fitting stops at an error of half a sample, or after 2,000 rounds because a tiny alpha converges slowly.
///  3. Columns are rounded by largest remainder. Samples then move from oversized to undersized shards until all sizes
///     are right, always from the class that the receiver weights highest relative to the giver.
///  4. The shuffled samples of each class are assigned in worker order, so a shard is sorted by class.
/// Filling shards with random draws instead, sequentially (Hsu, Qi and Brown 2019) or round-robin,
/// loses skew when classes run out. For 16 workers, 10 classes and alpha = 0.1, the mean total variation distance from
/// the global mix is 0.71 for unconstrained Dirichlet draws, 0.69 for this method and 0.61 for round-robin.
/// As alpha -> infinity, every worker gets exactly the global mix (`iid` gives it up to sampling noise).
Partition dirichlet_partition(double alpha, std::span<const int32_t> labels, int classes, int workers, uint64_t seed);

/// Reimplements the partitioner of epfml/relaysgd (tasks/utils/non_iid_dirichlet.py) and of the quasi-global-momentum
/// code (datasets/partition_data.py), with our random numbers.
///
///  1. The samples are shuffled and cut into ceil(n / 10) consecutive groups. Each covers 10 workers and gets
///     int(10 / n * N) samples. The last covers the remaining workers and samples.
///  2. In a group of k workers with T samples, for each class in turn: p ~ Dir(alpha * 1_k); p_j = 0 for workers that
///     hold T / k or more; p is normalised; the class is cut at int(cumsum(p) * length). An all-zero p gives the class
///     to the group's last worker. The group is drawn again until each of its workers has at least int(0.5 * T / k).
///  3. The groups' lists are joined and cut again into n equal shards (numpy.array_split). These cuts do not match
///     those of step 2, so a worker may hold a slice of its neighbour's samples. That is published behaviour.
///
/// Throws if 100,000 draws of a group do not satisfy step 2 (few classes, many workers and a small alpha).
Partition dirichlet_published_partition(double alpha, std::span<const int32_t> labels, int classes, int workers,
                                        uint64_t seed);

/// The skew classes:K with --class-split fitted. Workers in turn pick the `each` classes with the fewest holders,
/// breaking ties at random, so every class has a holder and holder counts differ by at most one.
/// Sample counts are fitted as in dirichlet_partition(), to shards as equal as that choice allows.
/// The fit may leave a worker no sample of one of its classes.
/// Throws if `each` exceeds the number of non-empty classes or is too small to cover them all.
Partition classes_partition(int64_t each, std::span<const int32_t> labels, int classes, int workers, uint64_t seed);

}  // namespace skewbench::partitions
