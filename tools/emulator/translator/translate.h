// Parses PTX into a Module and translates it to C++. Supports nvcc's output and reports anything else as an error
// with its line.
#pragma once

#include <stdexcept>
#include <string>
#include <string_view>

#include "tools/emulator/translator/module.h"

namespace skewbench::cuda_on_cpu::ptx {
/// An error with a message of the form "FILE:LINE: text".
struct Error : std::runtime_error {
  using std::runtime_error::runtime_error;
};

/// `path` is for messages only.
Module parse(std::string_view text, const std::string& path);

/// Returns a file's contents. Throws Error if it cannot be read.
std::string read_file(const std::string& path);

/// Returns the C++ source for a module. Throws Error.
std::string translate(const Module& module);

}  // namespace skewbench::cuda_on_cpu::ptx
