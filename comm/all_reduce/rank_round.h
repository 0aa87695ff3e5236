// One round of an all-reduce's messages between ranks.
#pragma once

#include <vector>

#include "comm/exchange/meter.h"
#include "comm/exchange/transport.h"

namespace skewbench::all_reduce {

struct RankRound {
  exchange::Transport& transport;
  exchange::Meter& meter;
  std::vector<exchange::Message> sends{}, receives{};

  /// Counts the wire bytes of the sends, starts them, and waits for the receives.
  void begin() {
    if (sends.empty() && receives.empty()) return;
    for (const exchange::Message& message : sends) meter.ledger.to_all(message.edge.from).wire += message.bytes;
    transport.begin(sends, receives);
    transport.await();
  }

  /// Waits until the other ranks have read the sends, whose memory may then change. Clears both lists.
  void end() {
    if (sends.empty() && receives.empty()) return;
    transport.await_release();
    sends.clear();
    receives.clear();
  }

  void transfer() {
    begin();
    end();
  }
};

}  // namespace skewbench::all_reduce
