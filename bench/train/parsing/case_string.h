// A case string holds all options of a case, and `--case` reruns it:
//   train:DATASET/MODEL/NORM/TOPOLOGY/nWORKERS/SKEW/ALGORITHM/seedSEED[/key=value ...]
// All other non-default options follow as key=value, sorted by key.
// Values contain no slashes, because files are identified by their content (partitions/datasets/value_name.h).
#pragma once

#include <string>

#include "bench/train/settings/options.h"

namespace skewbench::train {

/// Throws if the value of the option `name` cannot be a part of a case string.
void require_no_slash(const std::string& name, const std::string& value);

/// Throws if a value contains a slash.
std::string to_case_string(const Options& options);

/// Parses a case string. Options may be in any order and may have default values. Errors name the malformed part.
Options from_case_string(const std::string& text);

/// The path of a case's result in `folder`, such as FOLDER/ring-d_psgd-label100-3f2a1c9e.h5.
/// The ID matches python/skewbench/file_names.py. A result or checkpoint with this ID,
/// or with the long name of earlier versions, keeps its name.
std::string result_path_in(const std::string& folder, const std::string& case_string, const std::string& variant);

}  // namespace skewbench::train
