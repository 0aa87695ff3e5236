// The algorithm of --algorithm FILE.py: a generator function in a Python process, which maps this rank's vectors.
// docs/own_algorithm.md is the user's guide, and python/skewbench/pytorch/README.md lists the messages.
#pragma once

#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

struct Settings;

/// Says which options and topologies such an algorithm supports. It is not in algorithm_table().
const AlgorithmEntry& python_algorithm_entry();

/// Starts Python and loads the file. The context's memory must be an arena.
/// Throws with the user's traceback if that fails.
template <class T>
std::unique_ptr<Algorithm> make_python_algorithm(Context<T>& ctx, const Settings& settings);

}  // namespace skewbench::train
