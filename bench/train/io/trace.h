// The file of `train --trace`: the phases of every rank over time, in the JSON trace event format that Perfetto opens.
#pragma once

#include <string>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/phase_timer.h"

namespace skewbench::train {

class Trace {
 public:
  /// The ranks share this number of spans equally. It bounds a rank's memory at 32 MB, twice that on rank 0,
  /// and the file at about 100 MB.
  static constexpr int64_t kMaxSpans = 1'000'000;

  /// Collective. Starts recording. Throws on every rank if `path` exists or its folder cannot be written.
  Trace(std::string path, const exchange::Communicator& communicator);

  /// Collective. Writes the file, and prints a line that says what it covers. Throws on every rank if that fails.
  void write(const std::string& case_string) const;

 private:
  std::vector<std::vector<exchange::PhaseSpan>> gather_spans() const;
  std::string coverage() const;

  const std::string path_;
  const exchange::Communicator& communicator_;
  exchange::Timeline timeline_;
  double origin_ = 0;  // the ranks' common zero, on this rank's clock
};

}  // namespace skewbench::train
