// Rewrites options so that each case has exactly one string.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "bench/train/settings/options.h"
#include "bench/train/settings/python_file.h"

namespace skewbench::train {

/// Sets an option to the canonical form of `value`: 1e-1 becomes 0.1, and FedAvg becomes fedavg.
/// Throws for an unknown name.
void set_option(Options& options, const std::string& name, const std::string& value);

/// Options without synonyms, whose files are named by their content.
struct NormalForm {
  Options options;
  std::map<std::string, std::string> located{};        ///< the options that may name a file, with its path
  std::optional<PythonFile> task{}, algorithm_file{};  ///< with their paths
  std::vector<std::string> choices{};                  ///< log messages
};

/// Takes the arguments of check_options(). Throws for a value that cannot be parsed, and for a missing file.
NormalForm to_normal_form(Options options, const std::string& data, bool allow_missing_files);

/// Returns false if class-split, last-round or stop-on cannot change this case, whose string then omits the option.
bool has_effect(const Options& options, const std::string& name);

}  // namespace skewbench::train
