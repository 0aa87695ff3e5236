// The sizes of a dataset, for choices that are made before it is loaded.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skewbench::partitions {

struct Outline {
  std::vector<int64_t> dims;  ///< H, W, C of the model's input
  int64_t samples = 0;        ///< for training
  int64_t classes = 0;        ///< that have a training sample
  int64_t groups = 0;         ///< of the training samples; 0 if they have none
};

/// Takes a name of load_dataset(), and throws for any other. A published dataset need not be there.
/// A file is looked up in `folder` like any other, and is read once.
Outline outline_of(const std::string& name, const std::string& folder);

/// The same for a recipe of make_synthetic().
Outline outline_of_recipe(const std::string& text);

}  // namespace skewbench::partitions
