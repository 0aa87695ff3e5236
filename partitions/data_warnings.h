// Plausibility checks for a user's own images.
#pragma once

#include <string>
#include <vector>

#include "partitions/dataset.h"

namespace skewbench::partitions {

/// Returns a sentence for each property of a `file:` data set that is valid but probably a mistake; nothing for other sets.
std::vector<std::string> data_warnings(const Dataset& dataset);

}  // namespace skewbench::partitions
