// Plausibility checks for a user's own images. Other datasets than `file:` pass them all.
#pragma once

#include <string>
#include <vector>

#include "partitions/datasets/dataset.h"

namespace skewbench::partitions {

/// Throws if the images would give a meaningless test score: those of a split are all the same, the test images are
/// on another scale than the training images, or they repeat them. `uses_test` is false if a holdout replaces them.
void require_sound_images(const Dataset& dataset, bool uses_test);

/// Like require_sound_images(), for a classifier: throws if all labels of a split are the same.
void require_sound_labels(const Dataset& dataset, bool uses_test);

/// Returns a warning for each property that is valid but probably a mistake.
std::vector<std::string> data_warnings(const Dataset& dataset);

}  // namespace skewbench::partitions
