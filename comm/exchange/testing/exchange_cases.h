// The delivery check that the host and device tests of the exchange share.
#pragma once

#include "comm/exchange/testing/test_world.h"

namespace skewbench::exchange {

/// Element e of a test message. It encodes all four arguments, which exposes stale and misplaced messages.
inline double word(int from, int to, int64_t step, int64_t e) {
  return from + 100.0 * to + 1e4 * static_cast<double>(step) + 1e7 * static_cast<double>(e);
}

/// Runs five rounds with every kind of channel on every lane, and checks all received messages.
inline void expect_delivery_on_every_edge(TestWorld& world) {
  const Channel kinds[] = {
      {.name = "worker", .bound = 5, .is_read_in_place = true},
      {.name = "variable worker", .bound = 12, .fixed_length = false},
      {.name = "edge", .addressing = Addressing::per_edge, .bound = 5},
      {.name = "variable", .addressing = Addressing::per_edge, .bound = 12, .fixed_length = false},
      {.name = "host", .addressing = Addressing::per_edge, .bound = 1, .location = Location::host}};
  std::vector<Channel> channels;
  std::vector<int> handles;
  for (int lane = 0; lane < world.topology.lanes; ++lane)
    for (Channel channel : kinds) {
      channel.lane = lane;
      channel.element_bytes = 8;
      channels.push_back(channel);
      handles.push_back(world.exchange.open(channel));
    }
  const auto memory_of = [&](int c) {
    return channels[c].location == Location::host ? Memory() : world.exchange.memory();
  };
  for (int64_t step = 0; step < 5; ++step) {
    const auto content = [&](int c, int from, int to) {
      if (channels[c].addressing == Addressing::per_worker) to = 99;
      std::vector<double> values(channels[c].fixed_length ? channels[c].bound
                                                          : (7 * from + 3 * to + 5 * step) % 13);  // some are empty
      for (int64_t e = 0; e < std::ssize(values); ++e) values[e] = word(from, to, step, 100 * c + e);
      return values;
    };
    std::vector<Block> blocks;
    for (const int c : handles)
      for (const auto& [from, to] : world.topology.graph(step, channels[c].lane).edges()) {
        if (!world.placement.hosts(from)) continue;
        const std::vector<double> values = content(c, from, to);
        blocks.emplace_back(memory_of(c), 8 * channels[c].bound);
        if (!values.empty()) memory_of(c).upload(blocks.back().data(), values.data(), 8 * std::ssize(values));
        world.exchange.post(c, from, to, {blocks.back().data(), std::ssize(values)});
      }
    world.exchange.run(step, handles);
    for (const int c : handles)
      for (const auto& [from, to] : world.topology.graph(step, channels[c].lane).edges()) {
        if (!world.placement.hosts(to)) continue;
        const Slice slice = world.exchange.received(c, from, to);
        std::vector<double> got(slice.count);
        if (!got.empty()) memory_of(c).download(got.data(), slice.data, 8 * slice.count);
        EXPECT_EQ(got, content(c, from, to))
            << world.topology.name << ", " << channels[c].name << ", " << from << "->" << to;
      }
    world.exchange.release();
  }
}

/// Returns the hosts 0 1 1 1 0 0 0 1 ... for the ranks.
inline std::vector<int> uneven_hosts() {
  std::vector<int> hosts;
  for (int rank = 0; rank < test_communicator()->size(); ++rank) hosts.push_back((rank + 2) / 3 % 2);
  return hosts;
}

}  // namespace skewbench::exchange
