// Recognises equal samples across datasets and files.
#pragma once

#include <cstdint>
#include <vector>

#include "partitions/datasets/dataset.h"

namespace skewbench::partitions {

/// The rows of a stored sample that remain when it is centre-cropped. Samples that are no images have a single row.
struct CentreCrop {
  CentreCrop(const SampleShape& stored, const SampleShape& cropped);

  int64_t rows = 1, row_bytes = 0;
  int64_t first = 0, stride = 0;  ///< in bytes of the stored sample
};

/// Returns a 64-bit hash of a sample after its crop. To keep huge datasets cheap, it covers only the middle rows that
/// fill 16 KiB. Saved models store these values, so they must not change.
uint64_t sample_fingerprint(const std::byte* sample, const CentreCrop& crop);

/// Returns the fingerprints of every `step`-th sample of dataset.train or dataset.test, in their order.
std::vector<uint64_t> sample_fingerprints(const Dataset& dataset, const Split& split, int64_t step = 1);

}  // namespace skewbench::partitions
