// A hash of the driver's sources, stored in results to detect outdated ones.
#pragma once

#include <string>

extern const char driver_sources[];  // hashes of the source files, generated at each build

namespace skewbench::train {

/// Returns 16 hex digits that identify the sources used by one algorithm and model.
/// Changes to other algorithms and models do not affect it. It is the same on every machine, with or without nvcc.
/// `sources` holds lines of the form "HASH  PATH".
std::string build_hash(const std::string& algorithm, const std::string& model, const char* sources = driver_sources);

/// Returns the same for the algorithm alone: its file, that of an algorithm that it wraps, and the headers that
/// algorithms share. A tuned learning rate is valid while this and model_hash() stay the same.
std::string algorithm_hash(const std::string& algorithm, const char* sources = driver_sources);

/// Returns the same for the file of a built-in model.
std::string model_hash(const std::string& model, const char* sources = driver_sources);

}  // namespace skewbench::train
