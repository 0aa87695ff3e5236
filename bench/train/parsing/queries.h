// Answers --help, --list and the other options that print instead of training.
#pragma once

#include "bench/train/parsing/command_line.h"

namespace skewbench::train {

/// Returns the text to print. --show-configs reads the standard input.
std::string answer_queries(const CommandLine& line);

}  // namespace skewbench::train
