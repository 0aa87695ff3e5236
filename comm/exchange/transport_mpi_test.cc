// Tests the host transports and their error handling.
// ranks: 1 2 3 5
// own program: it replaces a function of MPI
#include "comm/exchange/transport.h"

#include "comm/exchange/testing/mpi_test_main.h"
#include "comm/exchange/testing/transport_cases.h"

namespace skewbench::exchange {
namespace {

/// Runs on each host transport. Chunks of 4,096 bytes split most messages.
class HostTransport : public testing::TestWithParam<std::string> {
 protected:
  HostTransport() { chunk_bytes() = 4096; }
  ~HostTransport() override { chunk_bytes() = 1 << 20; }
  std::unique_ptr<Arena> arena = make_arena(*test_communicator(), GetParam());
  std::unique_ptr<Transport> transport =
      make_transport(*test_communicator(), arena ? Memory(*arena) : Memory(), GetParam());
};
INSTANTIATE_TEST_SUITE_P(Host, HostTransport, testing::ValuesIn(transport_names(/*on_device=*/false)),
                         [](const auto& each) { return each.param; });

TEST_P(HostTransport, MessagesArrive) { transport_cases::expect_messages_arrive(*transport); }
TEST_P(HostTransport, VectorsMayChangeAfterTheRelease) {
  transport_cases::expect_vectors_may_change_after_the_release(*transport);
}

TEST_P(HostTransport, AnActiveRoundCannotBeRestarted) {
  const int ranks = test_communicator()->size(), me = test_communicator()->rank();
  if (ranks == 1) GTEST_SKIP() << "one rank has nothing in flight";
  const int other = (me + 1) % ranks, before = (me + ranks - 1) % ranks;
  int32_t mine = 1, theirs = 0;
  std::vector<Message> receives = {{before, &theirs, 4, {before, me}}}, none;
  transport->begin({{other, &mine, 4, {me, other}}}, receives);
  EXPECT_THROW(transport->begin({}, none), Error);
  transport->await();
  transport->await_release();
  EXPECT_EQ(theirs, 1);
}

TEST(Transport, TwoOnOneCommunicatorKeepTheirMessagesApart) {
  const Communicator& world = *test_communicator();
  const int me = world.rank(), other = me ^ 1;
  const std::unique_ptr<Transport> transports[] = {make_transport(world, Memory(), "mpi"),
                                                   make_transport(world, Memory(), "mpi")};
  if (other >= world.size()) return;
  int32_t sent[] = {10, 11}, received[] = {0, 0};
  std::vector<Message> receives[2];
  for (const int k : {me % 2, other % 2}) {  // the two ranks start in opposite orders
    receives[k] = {{other, &received[k], 4, {other, me}}};
    transports[k]->begin({{other, &sent[k], 4, {me, other}}}, receives[k]);
  }
  for (const int k : {0, 1}) {
    transports[k]->await();
    EXPECT_EQ(received[k], sent[k]);
  }
}

/// Simulates a cluster with two ranks per host.
TEST(Transport, SharedWithinAHostAndMpiBetweenHosts) {
  MPI_Comm pair = MPI_COMM_NULL;
  MPI_CALL(MPI_Comm_split(test_communicator()->handle(), test_communicator()->rank() / 2, 0, &pair));
  const Communicator host(pair);
  MPI_CALL(MPI_Comm_free(&pair));
  Arena arena(1 << 26);
  const auto transport = make_shared_transport(*test_communicator(), Memory(arena), host);
  EXPECT_EQ(transport->name(), test_communicator()->size() > 2
                                   ? "shared memory within a host, MPI neighbour collectives between hosts"
                                   : "shared memory");
  transport_cases::expect_messages_arrive(*transport);
  transport_cases::expect_vectors_may_change_after_the_release(*transport);
}

/// The prefix that await() reports must be readable before the rest of the message arrives.
TEST(Transport, TheBeginningOfAMessageIsReadableFirst) {
  if (test_communicator()->size() == 1) GTEST_SKIP() << "one rank receives nothing";
  const int ranks = test_communicator()->size(), me = test_communicator()->rank();
  chunk_bytes() = 64;
  const auto transport = make_transport(*test_communicator(), Memory(), "mpi");
  const int other = (me + 1) % ranks, before = (me + ranks - 1) % ranks;
  const std::vector<uint8_t> mine = transport_cases::content(me, other, 0, 0, 1000);
  std::vector<uint8_t> theirs(1000);
  std::vector<Message> receives = {{before, theirs.data(), 1000, {before, me}}};
  transport->begin({{other, const_cast<uint8_t*>(mine.data()), 1000, {me, other}}}, receives);
  for (int64_t here = 0; here < 1000;) {
    const int64_t more = std::min<int64_t>(transport->await(here), 1000);
    ASSERT_GT(more, here);
    here = more;
    const auto want = transport_cases::content(before, me, 0, 0, 1000);
    ASSERT_TRUE(std::equal(theirs.begin(), theirs.begin() + here, want.begin()));
  }
  transport->await_release();
  chunk_bytes() = 1 << 20;
}

TEST(Transport, RejectsUnsupportedMemory) {
  EXPECT_EQ(make_transport(*test_communicator(), Memory(), "auto")->name(),
            test_communicator()->size() > 1 ? "MPI neighbour collectives" : "MPI");
  EXPECT_EQ(make_transport(*test_communicator(), Memory(), "neighbors")->name(), "MPI neighbour collectives");
  EXPECT_THROW(make_transport(*test_communicator(), Memory(), "nccl"), Error);
  EXPECT_THROW(make_transport(*test_communicator(), Memory(), "staged"), Error);
  EXPECT_NE(why_no_nccl(*test_communicator(), Memory()), "");
}

}  // namespace
}  // namespace skewbench::exchange

#if defined(OPEN_MPI) && OMPI_MAJOR_VERSION < 5 && __has_include(<mpi-ext.h>)
extern "C" int MPIX_Query_cuda_support() { return 1; }  // replaces the library's: "built with CUDA"
extern "C" [[gnu::weak]] bool opal_cuda_support;

TEST(OpenMpi4, ReadsDeviceMemoryOnlyIfItsCudaSupportIsEnabled) {
  ASSERT_NE(&opal_cuda_support, nullptr);
  const bool original = opal_cuda_support;
  for (const bool is_enabled : {false, true, original}) {
    opal_cuda_support = is_enabled;
    EXPECT_EQ(skewbench::exchange::mpi_reads_device_memory(), is_enabled);
  }
}
#endif
