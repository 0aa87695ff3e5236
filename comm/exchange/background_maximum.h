// A non-blocking all-reduce (maximum) of a few integers.
// On high-latency links, even a tiny blocking all-reduce takes longer than a step.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "comm/exchange/mpi_support.h"

namespace skewbench::exchange {

class BackgroundMaximum {
 public:
  /// The communicator must outlive this object.
  explicit BackgroundMaximum(const Communicator& communicator);
  ~BackgroundMaximum();
  BackgroundMaximum(const BackgroundMaximum&) = delete;
  BackgroundMaximum& operator=(const BackgroundMaximum&) = delete;

  /// Collective, but does not wait. The last maximum must have been taken.
  void start(std::vector<int64_t> values);
  /// Drives communication, so call it regularly. Returns whether take() would return at once.
  bool progress();
  /// Returns the maximum of each value, and waits for it if necessary. Empty if none was started.
  std::vector<int64_t> take();

 private:
  const Communicator& communicator_;
  const int exceptions_;                          // uncaught exceptions at construction
  std::unique_ptr<std::vector<int64_t>> values_;  // owned by MPI until the request completes
  MPI_Request request_ = MPI_REQUEST_NULL;
};

}  // namespace skewbench::exchange
