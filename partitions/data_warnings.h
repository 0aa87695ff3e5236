// Plausibility checks for a user's own images.
#pragma once

#include <string>
#include <vector>

#include "partitions/dataset.h"

namespace skewbench::partitions {

/// Returns a warning for each property of a `file:` dataset that is valid but probably a mistake.
/// Other datasets get none.
std::vector<std::string> data_warnings(const Dataset& dataset);

}  // namespace skewbench::partitions
