// The cost of a run on this rank: bytes per directed edge, measured seconds per phase, and the simulated clock.
// Measured times never affect training.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <vector>

#include "comm/exchange/simulated_clock.h"
#include "comm/topology/topology.h"

namespace skewbench::exchange {

/// Payload is the encoded size of the messages on an edge, independent of placement. Wire bytes are those sent between
/// ranks. A vector with several receivers on one remote rank counts once, on the edge to the lowest of them.
struct EdgeBytes {
  int64_t payload = 0, wire = 0;
};

/// Bytes sent by the local workers, per edge. Pointers to entries stay valid.
class ByteLedger {
 public:
  EdgeBytes& on(int from, int to) { return edges_[{from, to}]; }
  /// A worker's payload in all-reduces and all-gathers. It is recorded on the edge from the worker to itself,
  /// instead of on n - 1 edges.
  EdgeBytes& to_all(int from) { return on(from, from); }
  const std::map<topology::Edge, EdgeBytes>& edges() const { return edges_; }

  /// Sum over the edges that leave `worker`.
  EdgeBytes sent_by(int worker) const {
    EdgeBytes sum;
    for (auto at = edges_.lower_bound({worker, -1}); at != edges_.end() && at->first.from == worker; ++at) {
      sum.payload += at->second.payload;
      sum.wire += at->second.wire;
    }
    return sum;
  }

  /// Declares the byte counts as state, so that checkpoints include them.
  void declare_in(StateTable& state) {
    const auto write = [this](int worker) {
      std::vector<int64_t> numbers;
      for (auto at = edges_.lower_bound({worker, -1}); at != edges_.end() && at->first.from == worker; ++at)
        numbers.insert(numbers.end(), {at->first.to, at->second.payload, at->second.wire});
      return numbers;
    };
    const auto read = [this](int worker, std::span<const int64_t> numbers) {
      for (std::size_t k = 0; k < numbers.size(); k += 3)
        on(worker, static_cast<int>(numbers[k])) = {numbers[k + 1], numbers[k + 2]};
    };
    state.declare_growing({"bytes", write, read});
  }

 private:
  std::map<topology::Edge, EdgeBytes> edges_;
};

struct PhaseSeconds {
  double compute = 0;   ///< gradients and updates
  double encode = 0;    ///< compressing messages
  double exchange = 0;  ///< starting and driving communication
  double wait = 0;      ///< waiting for the last message of a round
  double decode = 0;    ///< decompressing messages
  double mix = 0;       ///< forming and averaging messages
  double evaluation = 0;
};

struct Meter {
  ByteLedger ledger;
  PhaseSeconds seconds;
  SimulatedClock clock{};  ///< not started for traffic outside the algorithm, such as evaluation
};

}  // namespace skewbench::exchange
