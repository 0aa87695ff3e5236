// Parses shapes/*.txt, the layers to measure. Each file is a model and each line a layer.
//
//     # LeNet with group normalisation, 28x28 grey images
//     conv2d      conv1   h28w28c1k32r5s5stride1pad2
//     group_norm  norm1   pixels784c32groups2
//
// A line has an operation, a layer name, and extents as name-number pairs without separators.
// --batches sets the batch sizes.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace skewbench::bench_kernels {

struct Shape {
  std::string model, operation, layer;
  std::string dimensions;  ///< as in the file
  std::map<std::string, int64_t> extents;

  std::string name() const { return model + "." + layer; }
  int64_t extent(const std::string& key) const;  ///< throws if the extent is missing
  int64_t extent(const std::string& key, int64_t otherwise) const;
};

/// Throws with file and line number for a malformed line, a repeated extent or a repeated layer.
std::vector<Shape> parse_shapes(const std::string& text, const std::string& file);

/// Reads all models of a folder, sorted by file name.
std::vector<Shape> read_shapes(const std::string& folder);

}  // namespace skewbench::bench_kernels
