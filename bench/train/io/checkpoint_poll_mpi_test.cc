// Tests that all ranks decide on a checkpoint after the same step.
// ranks: 1 2 3
#include "bench/train/io/checkpoint_poll.h"

#include <gtest/gtest.h>
#include <signal.h>

#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::checkpoint_poll_mpi_test {

/// Returns the first demand within 100 steps, and expects it after the same step on all ranks.
CheckpointAction next_demand(CheckpointPoll& poll) {
  CheckpointAction demand = CheckpointAction::none;
  uint64_t step = 0;
  for (; demand == CheckpointAction::none && step < 100; ++step) demand = poll.after_step();
  EXPECT_TRUE(exchange::is_same_on_all_ranks(*exchange::test_communicator(), step));
  return demand;
}

TEST(CheckpointPoll, ARequestToOneRankSoonStopsAll) {
  const exchange::Communicator& world = *exchange::test_communicator();
  listen_for_requests();
  CheckpointPoll poll(/*seconds=*/0, world);
  for (int step = 0; step < 5; ++step) EXPECT_EQ(poll.after_step(), CheckpointAction::none);
  const bool is_told = world.rank() == world.size() - 1;
  if (is_told) raise(SIGUSR1);
  EXPECT_EQ(next_demand(poll), CheckpointAction::write_and_stop);

  sigset_t request;
  sigemptyset(&request);
  sigaddset(&request, SIGUSR1);
  int number = 0;
  if (is_told) sigwait(&request, &number);  // or it would stop the runs of later tests
}

TEST(CheckpointPoll, CheckpointsFollowEachOtherOnlyIfTheyAreDue) {
  const exchange::Communicator& world = *exchange::test_communicator();
  CheckpointPoll always(/*seconds=*/1e-9, world);
  for (int repeat = 0; repeat < 3; ++repeat) EXPECT_EQ(next_demand(always), CheckpointAction::write);
  CheckpointPoll daily(/*seconds=*/86400, world);
  EXPECT_EQ(next_demand(daily), CheckpointAction::none);
}

}  // namespace skewbench::train::checkpoint_poll_mpi_test
