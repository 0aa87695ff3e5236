// A case is a string that reruns itself:
//   train:DATASET/MODEL/NORM/TOPOLOGY/nWORKERS/SKEW/ALGORITHM/seedSEED[/key=value ...]
// Every other option that is not at its default follows as key=value, sorted by key. No value holds a slash: files are named
// by their content (partitions/value_name.h).
#pragma once

#include <string>

#include "bench/train/settings/options.h"

namespace skewbench::train {

/// Refuses a value with a slash in it.
std::string to_case_string(const Options& options);

/// The inverse. Options may come in any order and hold their default; anything else that to_case_string cannot have
/// written is refused with a sentence that says which part.
Options from_case_string(const std::string& text);

/// The path of a case's result in `folder`, such as FOLDER/ring-d_psgd-label100-3f2a1c9e.h5. The digits match analysis/file_names.py.
/// A result or checkpoint with these digits, or with the long name of earlier versions, keeps its name.
std::string result_path_in(const std::string& folder, const std::string& case_string, const std::string& variant);

}  // namespace skewbench::train
