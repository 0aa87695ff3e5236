// Checks that every transport must pass, on host and device. Included by tests only.
#pragma once

#include <gtest/gtest.h>

#include <chrono>
#include <numeric>
#include <thread>
#include <vector>

#include "comm/exchange/transport.h"

namespace skewbench::exchange::transport_cases {

/// Test content that depends on both ranks, the round and the message number, to expose stale and misplaced messages.
inline std::vector<uint8_t> content(int from, int to, int round, int number, int64_t bytes) {
  std::vector<uint8_t> values(static_cast<std::size_t>(bytes));
  std::iota(values.begin(), values.end(), static_cast<uint8_t>(7 * from + 31 * to + 101 * round + 13 * number));
  return values;
}

/// Message lengths between two ranks. They cover no message, several messages, odd lengths and more than a megabyte.
inline std::vector<int64_t> lengths(int from, int to, int round) {
  const std::vector<std::vector<int64_t>> all = {{1, 300, 4097}, {}, {(1 << 20) + 3}, {64}};
  return all[static_cast<std::size_t>((from + 2 * to + round) % 4)];
}

/// Runs five all-to-all rounds. Accesses buffers only through Memory, so that it also works on a device.
inline void expect_messages_arrive(Transport& transport) {
  const int ranks = transport.communicator().size(), me = transport.communicator().rank();
  const Memory memory = transport.memory();
  for (int round = 0; round < 5; ++round) {
    std::vector<Block> blocks;
    std::vector<Message> sends, receives;
    for (int other = 0; other < ranks; ++other) {
      if (other == me) continue;
      for (const int64_t bytes : lengths(me, other, round)) {
        blocks.emplace_back(memory, bytes);
        const auto values = content(me, other, round, static_cast<int>(bytes), bytes);
        memory.upload(blocks.back().data(), values.data(), bytes);  // begin() must wait for this upload
        sends.push_back({other, blocks.back().data(), bytes, {me, other}});
      }
      for (const int64_t bytes : lengths(other, me, round)) {
        blocks.emplace_back(memory, bytes);
        const bool is_in_place = transport.reads_in_place(other, bytes) && bytes % 2 == 0;
        receives.push_back({other, is_in_place ? nullptr : blocks.back().data(), bytes, {other, me}});
      }
    }
    transport.begin(sends, receives);
    for (int k = 0; k < 3; ++k) transport.progress();
    transport.await();
    for (const Message& message : receives) {
      std::vector<uint8_t> got(static_cast<std::size_t>(message.bytes));
      memory.download(got.data(), message.data, message.bytes);
      ASSERT_EQ(got, content(message.rank, me, round, static_cast<int>(message.bytes), message.bytes))
          << "from rank " << message.rank;
    }
    transport.await_release();
  }
}

/// Sends one vector to all other ranks and overwrites it right after the release. Receivers must see the original.
inline void expect_vectors_may_change_after_the_release(Transport& transport) {
  constexpr int64_t kCount = 5000;  // above the size that the shared transport copies
  const int ranks = transport.communicator().size(), me = transport.communicator().rank();
  const Memory memory = transport.memory();
  Buffer<int32_t> mine(memory, kCount), theirs(memory, kCount * ranks);
  for (int round = 0; round < 3; ++round) {
    const std::vector<int32_t> values(kCount, 100 * round + me);
    memory.upload(mine.data(), values.data(), 4 * kCount);
    std::vector<Message> sends, receives;
    for (int other = 0; other < ranks; ++other) {
      if (other == me) continue;
      sends.push_back({other, mine.data(), 4 * kCount, {me, other}});
      receives.push_back({other, theirs.data() + kCount * other, 4 * kCount, {other, me}});
    }
    transport.begin(sends, receives);
    if (me == round % 2) std::this_thread::sleep_for(std::chrono::milliseconds(30));  // simulate a late receiver
    transport.await();
    transport.await_release();
    memory.zero(mine.data(), 4 * kCount);
    std::vector<int32_t> got(static_cast<std::size_t>(kCount * ranks));
    memory.download(got.data(), theirs.data(), 4 * kCount * ranks);
    for (int other = 0; other < ranks; ++other)
      for (int i = 0; i < kCount && other != me; ++i)
        ASSERT_EQ(got[static_cast<std::size_t>(kCount * other + i)], 100 * round + other);
  }
}

}  // namespace skewbench::exchange::transport_cases
