// The value of --task, or of --algorithm in Python: FILE.py[@DIGITS][:KEY=VALUE,...].
// A case stores a task as its model.
#pragma once

#include <optional>
#include <string>

namespace skewbench::train {

/// The value of --norm for every task, and of --dataset for a task that brings its data.
inline constexpr const char* kOwn = "own";

struct PythonFile {
  std::string file;
  std::string digits;     ///< "@1a2b3c4d", or empty
  std::string arguments;  ///< ":a=1,b=x%2Fy", or empty. Sorted by key, with numbers normalised and slashes escaped.

  std::string text() const { return file + digits + arguments; }
};

/// Returns nothing unless `text` names a Python file. Throws for malformed or repeated arguments.
std::optional<PythonFile> parse_python_file(const std::string& text);

}  // namespace skewbench::train
