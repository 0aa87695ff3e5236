// The sizes of a dataset, for choices that are made before it is loaded.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skewbench::partitions {

struct DatasetInfo {
  std::vector<int64_t> dims;  ///< H, W, C of the model's input
  int64_t samples = 0;        ///< number of training samples
  int64_t classes = 0;        ///< number of classes with a training sample
  int64_t groups = 0;         ///< number of groups in the training set, or 0
};

/// Takes a name that load_dataset() accepts, and throws for any other. A public dataset need not be installed.
/// A file is looked up in `folder`, then in the working directory, and is read only once.
DatasetInfo dataset_info(const std::string& name, const std::string& folder);

/// Returns the sizes for a recipe of make_synthetic().
DatasetInfo synthetic_info(const std::string& text);

}  // namespace skewbench::partitions
