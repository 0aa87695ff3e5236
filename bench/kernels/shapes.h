// Parses shapes/*.txt, the layers to measure. Each file is a model and each line a layer.
//
//     # LeNet with group normalisation, 28x28 grey images
//     conv2d      conv1   h28w28c1k32r5s5stride1pad2
//     group_norm  norm1   pixels784c32groups2
//
// A line has an operation, a layer name, and extents as name-number pairs without separators.
// --batches sets the batch sizes. An operation without a batch, such as a codec, is measured once, as batch size 1.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace skewbench::bench_kernels {

struct Shape {
  std::string model, operation, layer;
  std::string dimensions;  ///< as in the file
  std::map<std::string, int64_t> extents;
  mutable std::set<std::string> used;  ///< the extents that have been asked for

  std::string name() const { return model + "." + layer; }
  /// Throws if the extent is missing or exceeds `maximum`.
  int64_t extent(const std::string& key, int64_t maximum = INT64_MAX) const;
  bool flag(const std::string& key) const { return extent(key, /*maximum=*/1) == 1; }
  /// Throws if the line has an extent that nobody has asked for, so that the measurement would ignore it.
  void require_all_used() const;
};

/// Throws with file and line number for a malformed line, a repeated extent or a repeated layer.
std::vector<Shape> parse_shapes(const std::string& text, const std::string& file);

/// Reads all models of a folder, sorted by file name.
std::vector<Shape> read_shapes(const std::string& folder);

}  // namespace skewbench::bench_kernels
