// Tests a message just above 2 GiB, whose length overflows an int, on each host transport.
// ranks: 1
// full ranks: 2
#include <gtest/gtest.h>

#include "comm/exchange/testing/test_world.h"

namespace skewbench::exchange::long_message_mpi_test {

TEST(Exchange, AMessageAboveTwoGibibytes) {
  if (test_communicator()->size() == 1) GTEST_SKIP() << "needs two ranks and 9 GB; make test-full runs it";
  for (const std::string& transport : transport_names(/*on_device=*/false)) {
    TestWorld world(topology::make_topology("chain", 2), transport);
    Exchange& exchange = world.exchange;
    const int me = test_communicator()->rank();
    const int64_t count = (int64_t{1} << 28) + 1000;
    const int channel = exchange.open({.name = "model", .element_bytes = 8, .bound = count, .is_read_in_place = true});
    Buffer<int64_t> mine(exchange.memory(), count);
    for (int64_t e = 0; e < count; ++e) mine.data()[e] = 3 * e + me;
    exchange.post(channel, me, {mine.data(), count});
    exchange.run(0, {channel});
    const auto* theirs = exchange.received(channel, 1 - me, me).as<int64_t>();
    int64_t wrong = 0;
    for (int64_t e = 0; e < count; ++e) wrong += theirs[e] != 3 * e + 1 - me;
    EXPECT_EQ(wrong, 0) << transport;
    exchange.release();
    EXPECT_EQ(world.meter.ledger.sent_by(me).wire, 8 * count);
  }
}

}  // namespace skewbench::exchange::long_message_mpi_test
