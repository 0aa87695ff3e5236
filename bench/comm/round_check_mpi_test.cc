// Tests that rounds with a codec are verified in every element, in memory that does not grow with the ranks.
// ranks: 8
// own program: it replaces operator new
#include <gtest/gtest.h>
#include <malloc.h>

#include <cmath>
#include <cstdlib>
#include <new>

#include "bench/comm/round_check.h"
#include "bench/comm/testing/measured_rows.h"
#include "comm/all_reduce/encoded_all_reduce.h"

namespace {

thread_local int64_t held_bytes = 0, peak_bytes = 0;  // of the standard containers

}  // namespace

[[gnu::noinline]] void* operator new(std::size_t bytes) {
  void* const memory = std::malloc(bytes);
  if (!memory) throw std::bad_alloc();
  held_bytes += static_cast<int64_t>(malloc_usable_size(memory));
  peak_bytes = std::max(peak_bytes, held_bytes);
  return memory;
}
void* operator new(std::size_t bytes, const std::nothrow_t&) noexcept { return std::malloc(bytes); }
[[gnu::noinline]] void operator delete(void* memory) noexcept {
  held_bytes -= static_cast<int64_t>(malloc_usable_size(memory));
  std::free(memory);
}
void operator delete(void* memory, std::size_t) noexcept { operator delete(memory); }

namespace skewbench::bench_comm::round_check_mpi_test {

/// Collective. Returns the most bytes that any of the first `ranks` ranks holds for a row with a worker on each.
int64_t peak_of(const char* topology, const char* operation, int ranks, int64_t bytes) {
  int64_t peak = 0;
  run_in_groups(all(), all().rank() < ranks ? 0 : MPI_UNDEFINED, [&](const exchange::Communicator& some) {
    peak_bytes = held_bytes = 0;
    const Case each{topology, /*workers=*/ranks, ranks, "host", "mpi", operation, bytes};
    expect_passed(measure(each, some, host_names(ranks, ranks), Memory(), {.iterations = 1}));
    peak = peak_bytes;
  });
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &peak, 1, MPI_INT64_T, MPI_MAX, all().handle()));
  return peak;
}

TEST(RoundCheck, MemoryDoesNotGrowWithTheRanks) {
  constexpr int64_t kSize = 128 << 10;
  const std::pair<const char*, const char*> cases[] = {
      {"ring", "gossip:sign"}, {"ring", "gossip:int8"}, {"chain", "relay_sum:int8"}, {"complete", "all_reduce:int8"}};
  for (const auto& [topology, operation] : cases) {
    const int64_t on_four = peak_of(topology, operation, 4, kSize);
    EXPECT_GT(on_four, kSize) << operation;
    // A chain of 8 workers has 7 / 6 times the edges per worker of a chain of 4.
    EXPECT_LT(peak_of(topology, operation, 8, kSize), on_four * 7 / 6) << operation;
  }
}

constexpr int64_t kLong = 2 * 1021 * 256 + 300;  // elements: two periods of blocks, another block and an incomplete one

TEST(RoundCheck, FindsOneWrongBitAnywhereInALongVector) {
  run_in_groups(all(), all().rank() / 2, [](const exchange::Communicator& pair) {
    const int64_t element = std::vector<int64_t>{-1, 200'000, kLong - 100, kLong - 1}[all().rank() / 2];  // -1: none
    const Replacement corrupt = [&](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
      gossip.run(round, slot);
      if (element < 0 || round != 2 || !fixture.placement.hosts(0)) return;
      float& value = fixture.results(slot)(0)[element];
      value = std::nextafter(value, 1e9f);
    };
    for (const char* operation : {"gossip:int8", "gossip:sign"}) {
      const Case each{"ring", /*workers=*/3, /*ranks=*/2, "host", "mpi", operation, 4 * kLong};
      const Row row = measure(each, pair, host_names(2, 2), Memory(), {.iterations = 1},
                              {[&](CaseFixture& fixture) { return std::make_unique<Altered>(fixture, corrupt); }});
      EXPECT_EQ(row.status == Status::incorrect, element >= 0) << operation << ": " << row.reason;
      EXPECT_EQ(row.reason.starts_with("round 2, worker 0: "), element >= 0) << operation << ": " << row.reason;
    }
  });
}

TEST(RoundCheck, FindsOneWrongBitInARoundedSum) {
  const Case each{"complete", /*workers=*/8, /*ranks=*/8, "host", "mpi", "all_reduce:int8", 4 * kLong};
  CaseFixture fixture(each, all(), Memory(), /*may_batch=*/false);
  if (all().rank() != 0) return;
  const std::vector<double> weights(8, 0.125);
  Vectors x(8, std::vector<float>(kLong));
  for (int i = 0; i < 8; ++i) fixture.write_input(i, /*round=*/3, Memory(), x[i].data());
  const std::vector<float> sum =
      all_reduce::encoded_all_reduce_ref({low_precision::NumberType::int8, kLong, kLong}, weights, x);
  EXPECT_EQ(check_rounded_sum(fixture, 3, weights, sum.data()), "");
  for (const int64_t element : {int64_t{0}, kLong - 1000, kLong - 1}) {
    std::vector<float> wrong = sum;
    wrong[element] = std::nextafter(wrong[element], 1e9f);
    const std::string mismatch = check_rounded_sum(fixture, 3, weights, wrong.data());
    EXPECT_TRUE(mismatch.starts_with(fmt::format("round 3, worker 0: element {} is", element))) << mismatch;
  }
}

}  // namespace skewbench::bench_comm::round_check_mpi_test
