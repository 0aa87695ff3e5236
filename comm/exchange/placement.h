// Which rank hosts which workers. The simulated network places them by the same rule.
#pragma once

#include "comm/topology/rank_placement.h"

namespace skewbench::exchange {

using Placement = topology::RankPlacement;

}  // namespace skewbench::exchange
