// Schemes access the vectors of the local workers through a function of the worker id.
#pragma once

#include <cstdint>
#include <functional>

namespace skewbench::exchange {

template <class T>
using VectorOf = std::function<T*(int worker)>;

/// The number of coordinates lane, lane + lanes, ... below `count`.
constexpr int64_t lane_length(int64_t count, int lane, int lanes) { return (count - lane + lanes - 1) / lanes; }

}  // namespace skewbench::exchange
