// The value of --task, FILE.py[@DIGITS][:KEY=VALUE,...]. A case stores it as its model.
#pragma once

#include <optional>
#include <string>

namespace skewbench::train {

/// The value of --norm for every task, and of --dataset for a task that brings its data.
inline constexpr const char* kOwn = "own";

struct TaskName {
  std::string file;
  std::string digits;     ///< "@1a2b3c4d", or empty
  std::string arguments;  ///< ":a=1,b=x%2Fy", or empty. Sorted by key, with numbers normalised and slashes escaped.

  std::string text() const { return file + digits + arguments; }
};

/// Returns nothing unless `model` names a Python file. Throws for malformed or repeated arguments.
std::optional<TaskName> parse_task_name(const std::string& model);

}  // namespace skewbench::train
