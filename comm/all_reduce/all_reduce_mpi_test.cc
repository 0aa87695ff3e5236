// Tests the all-reduce against its reference, bit for bit, and its byte counts against the formulas.
// ranks: 1 2 3 5 8
// full ranks: 1 2 3 4 5 6 7 8
#include "comm/all_reduce/all_reduce.h"

#include <gtest/gtest.h>

#include "comm/exchange/all_gather.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "comm/exchange/testing/scheme_vectors.h"
#include "kernels/base/compare.h"

namespace skewbench::all_reduce::all_reduce_mpi_test {

template <class T>
void expect_same_bits(Method method, const std::string& transport_name) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const auto arena = exchange::make_arena(communicator, transport_name);
  const auto transport = exchange::make_transport(communicator, arena ? Memory(*arena) : Memory(), transport_name);
  for (const int workers : {8, 13, 32}) {
    for (const int64_t count : {1, 15, 16, 100, 1037, 5000}) {  // fewer elements than workers, and tails
      const exchange::Placement placement(workers, communicator.size(), communicator.rank());
      exchange::Meter meter;
      AllReduce<T> all_reduce(*transport, placement, meter, count, method);
      const auto x = random_vectors<T>(workers, count, count);
      std::vector<double> weight;
      for (int i = 0; i < workers; ++i) weight.push_back((i + 1.0) / workers);
      const auto want = all_reduce_ref(weight, x);
      for (int repeat = 0; repeat < 2; ++repeat) {
        const T* got = all_reduce.combine(weight, [&](int i) { return x[static_cast<std::size_t>(i)].data(); });
        const Comparison same =
            compare_bits(std::span<const T>(got, static_cast<std::size_t>(count)), std::span<const T>(want));
        ASSERT_TRUE(same.ok) << workers << " workers, " << count << " elements: " << same.summary;
      }
    }
  }
}

TEST(AllReduce, SlicesMatchTheReferenceBitwise) {
  expect_same_bits<float>({Method::slices}, "mpi");
  expect_same_bits<double>({Method::slices}, "mpi");
}

TEST(AllReduce, TheRunningSumMatchesTheReferenceBitwise) {
  expect_same_bits<float>({Method::running_sum, 208}, "mpi");
  expect_same_bits<double>({Method::running_sum, 1024}, "auto");  // long enough to be lent through shared memory
}

template <class T>
void expect_exact_sum_by_library() {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const int n = 13;
  const exchange::Placement placement(n, communicator.size(), communicator.rank());
  exchange::Meter meter;
  const auto transport = exchange::make_transport(communicator, Memory(), "mpi");
  std::vector<double> weight;
  std::vector<std::vector<T>> x;
  for (int i = 0; i < n; ++i) {
    weight.push_back(i + 1);
    x.push_back({T(1), T(i), T(-i * i)});
  }
  AllReduce<T> all_reduce(*transport, placement, meter, 3, Method{Method::library});
  const T* got = all_reduce.combine(weight, [&](int i) { return x[static_cast<std::size_t>(i)].data(); });
  EXPECT_EQ(std::vector<T>(got, got + 3), all_reduce_ref(weight, x));
}

TEST(AllReduce, TheLibrarySumsIntegersExactly) {
  expect_exact_sum_by_library<float>();
  expect_exact_sum_by_library<double>();
}

/// Runs one all-reduce of floats, and returns what this rank's workers have sent.
exchange::EdgeBytes bytes_sent(Method method, int workers, int64_t count) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const exchange::Placement placement(workers, communicator.size(), communicator.rank());
  exchange::Meter meter;
  const auto transport = exchange::make_transport(communicator, Memory(), "mpi");
  const std::vector<float> x(static_cast<std::size_t>(count), 1.0f);
  AllReduce<float>(*transport, placement, meter, count, method).combine(std::vector<double>(workers, 1.0), [&](int) {
    return x.data();
  });
  exchange::EdgeBytes sum;
  for (const auto& [edge, bytes] : meter.ledger.edges()) {
    sum.payload += bytes.payload;
    sum.wire += bytes.wire;
  }
  return sum;
}

TEST(AllReduce, WithTheRunningSumARankSendsAtMostTwoVectors) {
  const int ranks = exchange::test_communicator()->size(), rank = exchange::test_communicator()->rank();
  int vectors = rank < ranks - 2 ? 2 : 1;  // the last rank passes on no sum, and the one before it no result
  if (ranks == 1) vectors = 0;
  for (const int workers : {8, 200}) {
    const exchange::EdgeBytes sent = bytes_sent({Method::running_sum, 208}, workers, 1000);
    EXPECT_EQ(sent.wire, vectors * 4000);
    EXPECT_EQ(sent.payload, bytes_sent({Method::slices}, workers, 1000).payload);
  }
}

Method method_for(int workers, const std::vector<int>& hosts, int64_t count) {
  return choose_method(exchange::Placement(workers, static_cast<int>(hosts.size()), 0), hosts, count, 4,
                       /*on_device=*/false);
}

TEST(ChooseMethod, TakesTheRunningSumOnlyWhereItWins) {
  const std::vector<int> four_hosts = {0, 1, 2, 3};
  EXPECT_EQ(method_for(32, four_hosts, 100'000).kind, Method::running_sum);
  EXPECT_EQ(method_for(4096, four_hosts, 650).kind, Method::running_sum);
  EXPECT_EQ(method_for(32, {0, 0, 0, 0}, 100'000).kind, Method::slices) << "one host";
  EXPECT_EQ(method_for(4, four_hosts, 10'000'000).kind, Method::slices) << "1.5 vectors a link instead of 2";
  EXPECT_EQ(method_for(12, four_hosts, 250'000).kind, Method::slices) << "too close to call";
  EXPECT_EQ(method_for(32, four_hosts, 650).kind, Method::slices) << "two rounds instead of six";
  EXPECT_EQ(method_for(8, {0, 0, 0, 0, 4, 4, 4, 4}, 10'000'000).kind, Method::running_sum)
      << "one vector a link instead of 4";
  EXPECT_EQ(method_for(8, {0, 1, 0, 1, 0, 1, 0, 1}, 10'000'000).kind, Method::slices) << "every hop leaves its host";
}

TEST(ChooseMethod, PiecesAreManyAndShort) {
  for (const int64_t count : {100'000, 100'000'000}) {
    const int64_t piece = method_for(32, {0, 1, 2, 3}, count).piece;
    EXPECT_GE(count / piece, 12) << "twice the hops";
    EXPECT_LT(4 * piece, 64 << 10);
  }
}

TEST(ChooseMethod, TheRanksOfATestShareAHost) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  EXPECT_EQ(hosts_of_ranks(communicator), std::vector<int>(static_cast<std::size_t>(communicator.size()), 0));
}

TEST(AllReduce, AWorkerSendsTwiceItsVectorLessItsOwnSlices) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const int n = 8;
  const int64_t count = 16 * n * 3;  // equal slices
  const exchange::Placement placement(n, communicator.size(), communicator.rank());
  exchange::Meter meter;
  const auto transport = exchange::make_transport(communicator, Memory(), "mpi");
  AllReduce<float> all_reduce(*transport, placement, meter, count);
  const std::vector<float> x(static_cast<std::size_t>(count), 1.0f);
  all_reduce.combine(std::vector<double>(n, 0.125), [&](int) { return x.data(); });
  int64_t wire = 0;
  for (int i = placement.first(); i < placement.last(); ++i) {
    EXPECT_EQ(meter.ledger.sent_by(i).payload, 2 * (n - 1) * count * 4 / n);
    wire += meter.ledger.sent_by(i).wire;
  }
  // Phase 1: every local vector but this rank's slice of it; phase 2: this rank's slice to every other rank.
  const int64_t own = count / n * placement.local();
  EXPECT_EQ(wire, 4 * (placement.local() * (count - own) + (placement.ranks() - 1) * own));
}

TEST(AllReduce, TheLedgerHasOneEntryPerWorker) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const int n = 100;
  const exchange::Placement placement(n, communicator.size(), communicator.rank());
  exchange::Meter meter;
  const auto transport = exchange::make_transport(communicator, Memory(), "mpi");
  const std::vector<float> x(20, 1.0f);  // slices of 16, 4 and no elements
  AllReduce<float>(*transport, placement, meter, 20).combine(std::vector<double>(n, 1.0), [&](int) {
    return x.data();
  });
  exchange::all_gather(communicator, placement, meter,
                       std::vector<int64_t>(static_cast<std::size_t>(placement.local())));
  EXPECT_EQ(std::ssize(meter.ledger.edges()), placement.local());
  const int elements[] = {4 + 99 * 16, 16 + 99 * 4, 20};  // of workers 0, 1 and all others
  for (int i = placement.first(); i < placement.last(); ++i)
    EXPECT_EQ(meter.ledger.sent_by(i).payload, 4 * elements[std::min(i, 2)] + 99 * 8) << "worker " << i;
}

}  // namespace skewbench::all_reduce::all_reduce_mpi_test
