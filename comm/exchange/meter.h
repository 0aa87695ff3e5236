// The cost of a run on this rank: bytes per directed edge, measured seconds per phase, and the simulated clock.
// Measured times never affect training.
#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "comm/exchange/simulated_clock.h"
#include "comm/topology/topology.h"

namespace skewbench::exchange {

/// Payload is the encoded size of the messages on an edge, independent of placement. Wire bytes are those sent between
/// ranks. A vector with several receivers on one remote rank counts once, on the edge to the lowest of them.
struct EdgeBytes {
  int64_t payload = 0, wire = 0;
};

/// The edges from one worker to the `count` consecutive workers that start at `to`.
struct EdgeRange {
  int from, to, count = 1;
  auto operator<=>(const EdgeRange&) const = default;
};

/// Bytes sent by the local workers, per edge. An entry holds for each edge of a range, so a complete graph needs only
/// two per worker. Entries that overlap add up. Pointers to entries stay valid.
class ByteLedger {
 public:
  EdgeBytes& on_each(EdgeRange range) { return entries_[range]; }
  EdgeBytes& on(int from, int to) { return on_each({from, to}); }
  /// A worker's payload in all-reduces and all-gathers. It is recorded on the edge from the worker to itself,
  /// instead of on n - 1 edges.
  EdgeBytes& to_all(int from) { return on(from, from); }

  /// Returns the total bytes on each edge, as ascending ranges that do not overlap.
  std::vector<std::pair<EdgeRange, EdgeBytes>> ranges() const;
  /// Returns the same for single edges.
  std::map<topology::Edge, EdgeBytes> edges() const;
  /// Sum over the edges that leave `worker`.
  EdgeBytes sent_by(int worker) const;

  /// Declares the byte counts as state, so that checkpoints include them.
  void declare_in(StateTable& state);

 private:
  std::map<EdgeRange, EdgeBytes> entries_;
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
