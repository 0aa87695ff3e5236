#include "bench/train/io/build_hash.h"

#include <fmt/format.h>

#include <set>
#include <span>
#include <sstream>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/models.h"
#include "bench/train/settings/python_file.h"
#include "kernels/base/compare.h"

namespace skewbench::train {

std::string build_hash(const std::string& algorithm, const std::string& model, const char* sources) {
  const ChosenAlgorithm chosen = find_algorithm(algorithm);
  std::set<std::string> excluded;  // adding an algorithm must not invalidate the results of the others
  for (const AlgorithmEntry& other : algorithm_table())
    if (&other != &chosen.entry && &other != chosen.wrapped)
      excluded.insert("bench/train/algorithms/" + other.name + ".cc");
  for (const Model& other : model_table()) excluded.insert("bench/train/models/" + other.file);
  for (const Model& own : model_table())  // several models may share a file
    if (own.name == model) excluded.erase("bench/train/models/" + own.file);
  const bool is_python = parse_python_file(model) || parse_python_file(algorithm);
  std::istringstream lines(sources);
  std::string counted;
  for (std::string hash, path; lines >> hash >> path;)
    if (!excluded.contains(path) && (is_python || !path.ends_with(".py"))) counted += hash + path;
  return fmt::format("{:016x}", fingerprint(std::as_bytes(std::span(counted))));
}

}  // namespace skewbench::train
