#include "bench/train/io/build_hash.h"

#include <fmt/format.h>

#include <functional>
#include <set>
#include <span>
#include <sstream>

#include "base/compare.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/models.h"
#include "bench/train/settings/python_file.h"

namespace skewbench::train {
namespace {

std::string hash_of_sources(const char* sources, const std::function<bool(const std::string& path)>& counts) {
  std::istringstream lines(sources);
  std::string counted;
  for (std::string hash, path; lines >> hash >> path;)
    if (counts(path)) counted += hash + path;
  return fmt::format("{:016x}", fingerprint(std::as_bytes(std::span(counted))));
}

std::string algorithm_source(const AlgorithmEntry& entry) { return "bench/train/algorithms/" + entry.name + ".cc"; }

std::string model_source(const std::string& name) {
  for (const Model& model : model_table())
    if (model.name == name) return "bench/train/models/" + model.file;
  return "";
}

}  // namespace

std::string build_hash(const std::string& algorithm, const std::string& model, const char* sources) {
  const ChosenAlgorithm chosen = find_algorithm(algorithm);
  std::set<std::string> excluded;  // adding an algorithm must not invalidate the results of the others
  for (const AlgorithmEntry& other : algorithm_table())
    if (&other != &chosen.entry && &other != chosen.wrapped) excluded.insert(algorithm_source(other));
  for (const Model& other : model_table()) excluded.insert(model_source(other.name));
  excluded.erase(model_source(model));  // several models may share a file
  const bool is_python = parse_python_file(model) || parse_python_file(algorithm);
  return hash_of_sources(sources, [&](const std::string& path) {
    return !excluded.contains(path) && (is_python || !path.ends_with(".py"));
  });
}

std::string algorithm_hash(const std::string& algorithm, const char* sources) {
  const ChosenAlgorithm chosen = find_algorithm(algorithm);
  return hash_of_sources(sources, [&](const std::string& path) {
    return path == algorithm_source(chosen.entry) || (chosen.wrapped && path == algorithm_source(*chosen.wrapped)) ||
           (path.starts_with("bench/train/algorithms/") && path.ends_with(".h"));
  });
}

std::string model_hash(const std::string& model, const char* sources) {
  return hash_of_sources(sources, [own = model_source(model)](const std::string& path) { return path == own; });
}

}  // namespace skewbench::train
