// Parses the driver's command line.
#pragma once

#include "bench/train/io/checkpoint.h"
#include "bench/train/settings/options.h"

namespace skewbench::train {

struct CommandLine {
  Options options;                   ///< the case, which check_options() validates
  std::vector<std::string> choices;  ///< log messages from apply_defaults()
  std::string data, out, variant, trace, save_model, replica_check;
  std::vector<std::string> time_on;  ///< networks; empty for a training run
  double timeout = 0;
  int threads = 1, cuda_streams = 1;
  bool cuda_graph = true, may_reorder_ranks = true;
  bool preflight = false, comm_trace = false, json = false;
  CheckpointRules checkpoints;
  std::vector<std::string> queries;  ///< such as "help" or "show-case"; empty for a training run
};

/// Takes the arguments after the program name. Throws for unknown, repeated and incomplete options.
CommandLine parse_command_line(const std::vector<std::string>& words, int ranks = 1);

}  // namespace skewbench::train
