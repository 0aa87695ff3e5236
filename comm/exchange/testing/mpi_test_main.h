// main() for *_mpi_test.cc. Runs the tests on every rank and prints on rank 0. A test fails if it fails on any rank.
#pragma once

#include <gtest/gtest.h>
#include <sched.h>

#include <cstdio>
#include <ctime>

#include "comm/exchange/mpi_support.h"
#include "kernels/testing/test_selection.h"

namespace skewbench::exchange {

/// The communicator of the tests; each test may make its own duplicates of it.
inline Communicator*& test_communicator() {
  static Communicator* communicator = nullptr;
  return communicator;
}

class RankListener : public testing::EmptyTestEventListener {
  void OnTestPartResult(const testing::TestPartResult& result) override {
    if (result.failed() && test_communicator()->rank() != 0)
      std::fprintf(stderr, "rank %d: %s:%d: %s\n", test_communicator()->rank(), result.file_name(),
                   result.line_number(), result.summary());
  }
  void OnTestEnd(const testing::TestInfo& info) override {
    const int failed = info.result()->Failed() ? 1 : 0;
    int failed_ranks = 0;
    MPI_Allreduce(&failed, &failed_ranks, 1, MPI_INT, MPI_SUM, test_communicator()->handle());
    EXPECT_EQ(failed_ranks, 0) << "ranks failed in " << info.name();
  }
};

}  // namespace skewbench::exchange

/// Replaces the C library's function, which Open MPI and wait_until() call while they wait. A real yield gives another
/// program a whole time slice, for each of a test's many messages. A rank that has slept gets its core back at once.
extern "C" int sched_yield() noexcept {
  const timespec shortest_sleep{.tv_sec = 0, .tv_nsec = 1};
  return nanosleep(&shortest_sleep, nullptr);
}

int main(int argc, char** argv) {
  using namespace skewbench::exchange;
  skewbench::initialise_tests(&argc, argv);
  try {
    const MpiSession session(&argc, &argv);
    Communicator communicator;
    test_communicator() = &communicator;
    testing::TestEventListeners& listeners = testing::UnitTest::GetInstance()->listeners();
    if (communicator.rank() != 0) {
      delete listeners.Release(listeners.default_result_printer());
      delete listeners.Release(listeners.default_xml_generator());
    }
    listeners.Append(new RankListener);
    return RUN_ALL_TESTS();
  } catch (const std::exception& error) {
    std::fprintf(stderr, "%s\n", error.what());
    return 1;
  }
}
