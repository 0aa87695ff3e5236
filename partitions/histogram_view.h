// Renders a class histogram as text or as a figure.
#pragma once

#include <string>

#include "partitions/partition.h"

namespace skewbench::partitions {

/// Returns text of at most 80 columns. Up to 40 workers get a line each with the sample count, a shaded cell
/// per class and the skew. Cells show percentages for up to 10 classes and combine classes if there are over 54.
/// For more workers, the text gives the minimum, mean and maximum of shard size, class count and skew.
std::string histogram_text(const Histogram& histogram);

/// Returns an SVG file with one horizontal bar per worker, stacked by class, and a legend of up to 20 classes.
std::string histogram_svg(const Histogram& histogram, const std::string& title);

}  // namespace skewbench::partitions
