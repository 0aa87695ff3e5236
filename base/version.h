// The suite's version number, for `--version` and results. Scripts read it from this file, too.
#pragma once

namespace skewbench {

inline constexpr const char* kVersion = "4.0.0";

}  // namespace skewbench
