// One round of an all-reduce's messages between ranks.
#pragma once

#include <utility>
#include <vector>

#include "comm/exchange/meter.h"
#include "comm/exchange/transport.h"

namespace skewbench::all_reduce {

struct RankRound {
  exchange::Transport& transport;
  exchange::Meter& meter;
  std::vector<exchange::Message> sends{}, receives{};

  /// Gives each receive its place in `buffer`, unless it may be read in the sender's memory.
  void assign_buffers(Buffer<std::byte>& buffer, bool may_read_in_place = true) {
    const auto needs_buffer = [&](const exchange::Message& message) {
      return !may_read_in_place || !transport.reads_in_place(message.rank, message.bytes);
    };
    int64_t bytes = 0;
    for (const exchange::Message& message : receives)
      if (needs_buffer(message)) bytes += message.bytes;
    std::byte* next = buffer.at_least(bytes);
    for (exchange::Message& message : receives)
      if (needs_buffer(message)) message.data = std::exchange(next, next + message.bytes);
  }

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
