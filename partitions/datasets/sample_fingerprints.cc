#include "partitions/datasets/sample_fingerprints.h"

#include <algorithm>
#include <cstring>

namespace skewbench::partitions {

CentreCrop::CentreCrop(const SampleShape& stored, const SampleShape& cropped) : row_bytes(cropped.bytes()) {
  if (cropped.dims.size() != 3) return;
  rows = cropped.dims[0];
  row_bytes /= rows;
  stride = stored.bytes() / stored.dims[0];
  first = (stored.dims[0] - rows) / 2 * stride + (stored.dims[1] - cropped.dims[1]) / 2 * (stride / stored.dims[1]);
}

uint64_t sample_fingerprint(const std::byte* sample, const CentreCrop& crop) {
  const int64_t rows = std::clamp<int64_t>((16 << 10) / crop.row_bytes, 1, crop.rows);
  const std::byte* const top = sample + crop.first + (crop.rows - rows) / 2 * crop.stride;
  uint64_t hash = 1;
  const auto add = [&](const std::byte* bytes, int64_t count) {
    uint64_t word = 0;
    std::memcpy(&word, bytes, static_cast<std::size_t>(count));
    hash = (hash ^ word) * 0x9e3779b97f4a7c15u;
    hash ^= hash >> 32;
  };
  for (int64_t h = 0; h < rows; ++h) {
    const std::byte* const row = top + h * crop.stride;
    int64_t at = 0;
    for (; at + 8 <= crop.row_bytes; at += 8) add(row + at, 8);
    add(row + at, crop.row_bytes - at);
  }
  return hash;
}

std::vector<uint64_t> sample_fingerprints(const Dataset& dataset, const Split& split, int64_t step) {
  const SampleShape stored = &split == &dataset.train ? dataset.train_shape() : dataset.shape;
  const CentreCrop crop(stored, dataset.shape);
  std::vector<uint64_t> fingerprints;
  for (int64_t i = 0; i < split.count; i += step)
    fingerprints.push_back(sample_fingerprint(split.sample(i, stored), crop));
  return fingerprints;
}

}  // namespace skewbench::partitions
