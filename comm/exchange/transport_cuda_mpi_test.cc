// Tests that every device transport delivers its messages in stream order, and lets other work overlap with them.
// ranks: 1 2 3
#include "comm/exchange/rank_plan.h"
#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "comm/exchange/testing/transport_cases.h"
#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::exchange::transport_cuda_mpi_test {

class TransportCuda : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Device, TransportCuda, testing::ValuesIn(transport_names(/*on_device=*/true)));

TEST_P(TransportCuda, DeliversMessagesAndDescribesItself) {
  NEEDS_DEVICE();
  device::Queue queue;
  if (const std::string reason = why_unavailable(*test_communicator(), Memory(queue), GetParam()); !reason.empty())
    GTEST_SKIP() << reason;
  const auto transport = make_transport(*test_communicator(), Memory(queue), GetParam());
  transport_cases::expect_messages_arrive(*transport);
  transport_cases::expect_vectors_may_change_after_the_release(*transport);

  const bool is_direct = GetParam() != "staged" && mpi_reads_device_memory() && !device::properties().is_on_cpu;
  const std::string calls = GetParam() == "neighbours" ? "MPI neighbour collectives" : "MPI";
  const std::string path = is_direct ? " from device memory" : " through page-locked copies";
  const std::string expected = GetParam() == "nccl" ? "NCCL " : calls + path;
  EXPECT_TRUE(transport->name().starts_with(expected)) << transport->name();
}

TEST(AutoCuda, PrefersNcclOnlyWithinAHost) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Communicator& world = *test_communicator();
  if (const std::string reason = why_no_nccl(world, Memory(queue)); !reason.empty()) GTEST_SKIP() << reason;
  EXPECT_TRUE(prefers_nccl(world, Memory(queue), /*host=*/world));
  EXPECT_EQ(prefers_nccl(world, Memory(queue), /*host=*/Communicator(MPI_COMM_SELF)), world.size() == 1);
}

/// The emulator runs work only when something waits for it, and one operation per query.
/// Stale data thus proves that nothing has waited.
class Overlap : public testing::Test {
 protected:
  static constexpr int kMessages = 8;  // of one byte each

  void SetUp() override {
    NEEDS_DEVICE();
    if (!device::properties().is_on_cpu || world.size() == 1) GTEST_SKIP() << "needs the emulator and two ranks";
  }

  /// Starts a round on a ring of the ranks, with a route for each message.
  void begin(Transport& transport, std::byte* from, std::byte* to) {
    const int me = world.rank(), next = (me + 1) % world.size(), previous = (me + world.size() - 1) % world.size();
    std::vector<Message> sends;
    receives.clear();
    for (int i = 0; i < kMessages; ++i) {
      sends.push_back({next, from + i, 1, {me, next}, i});
      receives.push_back({previous, to + i, 1, {previous, me}, i});
    }
    transport.begin_along(std::vector<Route>(kMessages, {&plan, 1, true}), sends, receives);
  }

  static int last_of(Memory memory, const std::byte* messages) {
    uint8_t value = 0;
    memory.download(&value, messages + kMessages - 1, 1);
    return value;
  }

  const Communicator& world = *test_communicator();
  const topology::Topology ring = topology::make_topology("ring", world.size());
  const ChannelPlan plan{ring.graph(0), Placement(world.size(), world.size(), world.rank()), Addressing::per_worker};
  std::vector<Message> receives;
};

TEST_F(Overlap, MpiStartsAfterQueuedWorkWithoutBlockingTheHost) {
  for (const auto& [is_staged, uses_collectives] :
       {std::pair{true, false}, {false, false}, {true, true}, {false, true}}) {
    device::Queue queue;
    const Memory memory(queue);
    Buffer<std::byte> vectors(memory, 2 * kMessages);
    device::PinnedBuffer pinned;  // replaces device memory for CUDA-aware MPI: both the stream and MPI can access it
    std::byte* const host = pinned.at_least(2 * kMessages);
    std::byte* const from = is_staged ? vectors.data() : host;
    const auto transport = uses_collectives ? make_neighbours_transport(world, memory, is_staged)
                                            : make_mpi_transport(world, memory, is_staged);
    for (int round = 1; round <= 2; ++round) {
      host[0] = std::byte{0};
      device::fill_bytes(vectors.data(), round, kMessages, queue.stream());
      device::copy_to_host(host, vectors.data(), kMessages, queue.stream());
      begin(*transport, from, from + kMessages);
      EXPECT_EQ(transport->progress(), 0);
      EXPECT_EQ(host[0], std::byte{0}) << "the host has waited for the queue";
      if (round == 1) transport->await();
      while (transport->progress() != kWhole) sched_yield();
      EXPECT_EQ(last_of(is_staged ? memory : Memory(), from + kMessages), round);
    }
  }
}

TEST_F(Overlap, LongMessagesTravelWhole) {
  constexpr int64_t kBytes = 2 * kDefaultChunkBytes;
  const int me = world.rank(), next = (me + 1) % world.size(), previous = (me + world.size() - 1) % world.size();
  device::Queue queue;
  const Memory memory(queue);
  Buffer<std::byte> from(memory, kBytes), to(memory, kBytes);
  for (const char* name : {"mpi", "neighbours"}) {
    const auto transport = make_transport(world, memory, name);
    receives = {{previous, to.data(), kBytes, {previous, me}, 0}};
    transport->begin_along({{&plan, kBytes, true}}, {{next, from.data(), kBytes, {me, next}, 0}}, receives);
    if (me == 0) {  // the other ranks have not called MPI yet
      while (transport->missing().empty()) transport->progress();
      for (const PendingMessage& message : transport->missing()) EXPECT_EQ(message.bytes, kBytes) << name;
    }
    MPI_CALL(MPI_Barrier(world.handle()));
    transport->await();
    memory.wait();
  }
}

TEST_F(Overlap, NcclHoldsTheQueueOnlyOnceTheMessagesAreAwaited) {
  device::Queue queue;
  const Memory memory(queue);
  if (const std::string reason = why_no_nccl(world, memory); !reason.empty()) GTEST_SKIP() << reason;
  Buffer<std::byte> from(memory, kMessages), to(memory, kMessages);
  const auto transport = make_nccl_transport(world, memory);
  device::fill_bytes(from.data(), 7, kMessages, queue.stream());
  memory.zero(to.data(), kMessages);
  begin(*transport, from.data(), to.data());
  for (int layer = 0; layer < 3; ++layer) {
    EXPECT_EQ(transport->progress(), 0);
    EXPECT_EQ(last_of(memory, to.data()), 0) << "the queue has waited for the messages";
  }
  EXPECT_GT(activity.pending_nccl, 0);
  transport->await();
  EXPECT_GT(activity.pending_nccl, 0);
  EXPECT_EQ(last_of(memory, to.data()), 7);
  EXPECT_EQ(activity.pending_nccl, 0) << "a long computation would now time out";
}

}  // namespace skewbench::exchange::transport_cuda_mpi_test
