// Between two evaluations, no rank waits in a collective for signals, divergence or the simulated clock.
// MPI's profiling interface counts the calls, and makes every two ranks a host of their own.
// ranks: 3 5
// own program: it replaces functions of MPI
#include <gtest/gtest.h>
#include <signal.h>

#include <optional>
#include <utility>

#include "bench/train/run/case_runner.h"
#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/temporary_folder.h"

namespace {

int64_t blocking_collectives = 0;

template <class Function, class... Arguments>
int count_call(Function function, Arguments... arguments) {
  ++blocking_collectives;
  return function(arguments...);
}

/// While it exists, time is simulated, and an all-reduce in the background takes as long as between cloud regions.
struct SlowNetwork {
  static constexpr double kSecondsOfCollective = 0.9;
  double now = 0, arrival = 0;
  int waits = 0;
};
std::optional<SlowNetwork> slow_network;

}  // namespace

extern "C" {

double MPI_Wtime() { return slow_network ? slow_network->now : PMPI_Wtime(); }
int MPI_Iallreduce(const void* from, void* to, int count, MPI_Datatype type, MPI_Op operation, MPI_Comm ranks,
                   MPI_Request* request) {
  if (slow_network) slow_network->arrival = slow_network->now + SlowNetwork::kSecondsOfCollective;
  return PMPI_Iallreduce(from, to, count, type, operation, ranks, request);
}
int MPI_Test(MPI_Request* request, int* is_complete, MPI_Status* status) {
  if (!slow_network) return PMPI_Test(request, is_complete, status);
  *is_complete = slow_network->now >= slow_network->arrival;
  return *is_complete ? PMPI_Wait(request, status) : MPI_SUCCESS;
}
int MPI_Wait(MPI_Request* request, MPI_Status* status) {
  if (slow_network && slow_network->now < slow_network->arrival) {
    ++slow_network->waits;
    slow_network->now = slow_network->arrival;
  }
  return PMPI_Wait(request, status);
}

int MPI_Comm_split_type(MPI_Comm parent, int, int key, MPI_Info, MPI_Comm* host) {
  int rank = 0;
  PMPI_Comm_rank(parent, &rank);
  return count_call(PMPI_Comm_split, parent, rank / 2, key, host);
}
int MPI_Comm_dup(MPI_Comm parent, MPI_Comm* copy) { return count_call(PMPI_Comm_dup, parent, copy); }
int MPI_Barrier(MPI_Comm ranks) { return count_call(PMPI_Barrier, ranks); }
int MPI_Bcast(void* data, int count, MPI_Datatype type, int root, MPI_Comm ranks) {
  return count_call(PMPI_Bcast, data, count, type, root, ranks);
}
int MPI_Allreduce(const void* from, void* to, int count, MPI_Datatype type, MPI_Op operation, MPI_Comm ranks) {
  return count_call(PMPI_Allreduce, from, to, count, type, operation, ranks);
}
int MPI_Allgather(const void* from, int sent, MPI_Datatype sent_type, void* to, int received, MPI_Datatype type,
                  MPI_Comm ranks) {
  return count_call(PMPI_Allgather, from, sent, sent_type, to, received, type, ranks);
}
int MPI_Allgatherv(const void* from, int sent, MPI_Datatype sent_type, void* to, const int received[],
                   const int offsets[], MPI_Datatype type, MPI_Comm ranks) {
  return count_call(PMPI_Allgatherv, from, sent, sent_type, to, received, offsets, type, ranks);
}

}  // extern "C"

namespace skewbench::train {
namespace {

constexpr int kSteps = 60;  // with three checks for divergence, and several votes on a checkpoint

Settings settings_of(const std::string& scheme, const std::string& options) {
  return parse_case(fmt::format("train:synthetic:8x8x1,4,256,20/logistic/none/{}/seed2/batch=3{}", scheme, options));
}

struct Ending {
  std::string verdict;
  std::vector<int64_t> collectives;  // [step]: how many were called up to its end
};

Ending run_case(const Settings& settings, const exchange::Communicator& communicator, int signal_after = 0) {
  const TemporaryFolder folder;  // only rank 0 writes
  Progress progress(stdout, /*is_active=*/false);
  const auto runner = start_case(settings, folder.path("result.h5"), "test", communicator, progress);
  Ending ending;
  while (runner->begin_step()) {
    runner->algorithm().step();
    runner->end_step();
    ending.collectives.push_back(blocking_collectives);
    if (std::ssize(ending.collectives) == signal_after) raise(SIGUSR1);
  }
  ending.verdict = runner->verdict();
  return ending;
}

/// Counts from the second step, because the first makes the communicators of the graphs, to the last but one.
int64_t collectives_between_evaluations(const std::string& scheme, const std::string& options = "") {
  const std::string length = fmt::format("/epochs={0}steps/eval-every={0}steps", kSteps);
  const Ending ending = run_case(settings_of(scheme, length + options), *exchange::test_communicator());
  EXPECT_EQ(ending.verdict, "PASSED");
  EXPECT_GT(ending.collectives.at(kSteps - 1), ending.collectives.at(kSteps - 2)) << "an evaluation has some";
  return ending.collectives.at(kSteps - 2) - ending.collectives.at(0);
}

TEST(Bookkeeping, NeedsNoBlockingCollectiveBetweenEvaluations) {
  const std::pair<const char*, const char*> cases[] = {{"ring/n7/iid/d_psgd", ""},
                                                       {"ring/n7/iid/d_psgd", "/absence=random:4:2"},
                                                       {"exponential/n8/iid/gradient_tracking", ""},
                                                       {"double_binary_trees/n9/iid/relaysgd", ""},
                                                       {"complete/n7/iid/all_reduce_sgd", ""},
                                                       {"complete/n7/iid/all_reduce_sgd", "/codec=sign"},
                                                       {"complete/n7/iid/all_reduce_sgd", "/codec=int8"},
                                                       {"complete/n7/iid/diloco:every=10", ""},
                                                       {"complete/n7/iid/fedavg:every=5,fraction=0.5", ""}};
  for (const auto& [scheme, options] : cases)
    EXPECT_EQ(collectives_between_evaluations(scheme, options), 0) << scheme << options;
}

TEST(Bookkeeping, TheLibrarysAllReduceIsTheOnlyCollectiveOfItsStep) {
  EXPECT_EQ(collectives_between_evaluations("complete/n7/iid/all_reduce_sgd", "/all-reduce=library"), kSteps - 2);
}

TEST(Bookkeeping, SoonNoStepWaitsForAVoteOnASlowNetwork) {
  for (const int steps_in_round : {1, 10, 100}) {
    slow_network.emplace();
    {
      CheckpointPoll poll(/*seconds=*/600, *exchange::test_communicator());
      for (int round = 0; round < 100; ++round) {
        if (round == 20) slow_network->waits = 0;
        slow_network->now += 0.33;  // a mean
        for (int step = 0; step < steps_in_round; ++step) {
          slow_network->now += 0.001;
          poll.after_step();
        }
      }
      EXPECT_EQ(slow_network->waits, 0) << steps_in_round << " steps in a round";
    }
    slow_network.reset();
  }
}

TEST(Bookkeeping, ADivergedRunEndsAtTheSameStepOnAnyRanks) {
  const Settings settings = settings_of("ring/n7/iid/d_psgd", "/lr=1e38/epochs=999steps/eval-every=999steps");
  const exchange::Communicator alone(MPI_COMM_SELF);
  for (const exchange::Communicator* communicator : {&alone, &std::as_const(*exchange::test_communicator())}) {
    const Ending ending = run_case(settings, *communicator);
    EXPECT_EQ(ending.verdict, "DIVERGED");
    EXPECT_EQ(ending.collectives.size(), 51) << "the check after step 26 sees it, and is read 25 steps later";
  }
}

// It comes last, because the signal stays pending.
TEST(Bookkeeping, ARequestToStopDoesNotChangeWhereADivergedRunEnds) {
  listen_for_requests();
  const Settings settings = settings_of("ring/n7/iid/d_psgd", "/lr=1e38/epochs=999steps/eval-every=999steps");
  const Ending ending = run_case(settings, *exchange::test_communicator(), /*signal_after=*/5);
  EXPECT_EQ(ending.verdict, "DIVERGED");
  EXPECT_EQ(ending.collectives.size(), 51);
}

}  // namespace
}  // namespace skewbench::train
