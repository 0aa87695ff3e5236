// One copy of the images for all ranks of a host.
#pragma once

#include <optional>

#include "bench/train/settings/settings.h"
#include "comm/exchange/mpi_support.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

/// Collective on the ranks of one host. The first calls load_images(), and the others map its samples.
/// All throw if the files are wrong. Returns nothing on a rank that must load by itself: if it is alone, if the ranks
/// look for their files in different places, or if the system does not let it reach the memory.
std::optional<partitions::Dataset> load_shared_images(const Settings& settings, const exchange::Communicator& host);

}  // namespace skewbench::train
