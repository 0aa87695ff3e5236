// Tests the all-reduce against its reference, bit for bit, and its byte counts against the formulas.
// ranks: 1 2 3 5 8
// full ranks: 1 2 3 4 5 6 7 8
#include "comm/all_reduce/all_reduce.h"

#include <gtest/gtest.h>

#include "base/compare.h"
#include "comm/all_reduce/encoded_all_reduce.h"
#include "comm/exchange/all_gather.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "comm/exchange/testing/scheme_vectors.h"

namespace skewbench::all_reduce::all_reduce_mpi_test {

template <class T>
void expect_same_bits(Method method, const std::string& transport_name) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const auto arena = exchange::make_arena(communicator, transport_name);
  const auto transport = exchange::make_transport(communicator, arena ? Memory(*arena) : Memory(), transport_name);
  for (const int workers : {2, 8, 13, 32}) {
    if (workers < communicator.size()) continue;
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

/// Returns the method with groups of `size` ranks. The first group may be smaller.
Method groups_of(int size) {
  const int ranks = exchange::test_communicator()->size();
  Method method{Method::fixed_order};
  for (int rank = (ranks - 1) % size + 1; rank < ranks; rank += size) method.groups.push_back(rank);
  return method;
}

TEST(AllReduce, OneGroupMatchesTheReferenceBitwise) {
  expect_same_bits<float>({Method::fixed_order}, "mpi");
  expect_same_bits<double>({Method::fixed_order}, "auto");
}

TEST(AllReduce, TheRunningSumMatchesTheReferenceBitwise) {
  for (const int size : {1, 2, 3}) {
    expect_same_bits<float>(groups_of(size), "mpi");
    expect_same_bits<double>(groups_of(size), "auto");  // long enough to be lent through shared memory
  }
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

TEST(AllReduce, APairSendsOneVectorEachAtAnySize) {
  if (exchange::test_communicator()->size() != 2) return;
  for (const int64_t count : {1, 1000, 100'000}) {
    const exchange::EdgeBytes sent = bytes_sent({Method::fixed_order}, /*workers=*/2, count);
    EXPECT_EQ(sent.wire, 4 * count);
    EXPECT_EQ(sent.payload, 4 * count);
  }
}

TEST(AllReduce, WithTheRunningSumARankSendsLessThanTwoVectors) {
  const int ranks = exchange::test_communicator()->size(), rank = exchange::test_communicator()->rank();
  const int64_t chunk = 32, count = ranks * chunk;
  const int chunks = (rank < ranks - 1 ? ranks : ranks - 1) + (ranks - 1);  // passed on, and spread
  for (const int workers : {8, 200}) {
    const exchange::EdgeBytes sent = bytes_sent(groups_of(1), workers, count);
    EXPECT_EQ(sent.wire, 4 * chunk * chunks);
    EXPECT_EQ(sent.payload, bytes_sent({Method::fixed_order}, workers, count).payload);
  }
}

std::vector<int> groups_for(int workers, const std::vector<int>& hosts, int64_t count) {
  const exchange::Placement placement(workers, static_cast<int>(hosts.size()), 0);
  return choose_method(placement, hosts, count, 4, /*on_device=*/false).groups;
}

TEST(ChooseMethod, TakesTheRunningSumOnlyWhereItWins) {
  const std::vector<int> four_hosts = {0, 1, 2, 3}, one_group = {0};
  EXPECT_EQ(groups_for(32, four_hosts, 100'000), four_hosts);
  EXPECT_EQ(groups_for(4096, four_hosts, 650), four_hosts);
  EXPECT_EQ(groups_for(32, {0, 0, 0, 0}, 100'000), one_group) << "one host";
  EXPECT_EQ(groups_for(4, four_hosts, 10'000'000), one_group) << "1.5 vectors a link instead of 2.25";
  EXPECT_EQ(groups_for(32, four_hosts, 650), one_group) << "two rounds instead of nine";
  EXPECT_EQ(groups_for(8, {0, 0, 0, 0, 4, 4, 4, 4}, 10'000'000), (std::vector{0, 4})) << "1.5 vectors instead of 4";
  EXPECT_EQ(groups_for(8, {0, 1, 0, 1, 0, 1, 0, 1}, 10'000'000), one_group) << "every hop leaves its host";
}

TEST(ChooseMethod, TheRanksOfATestShareAHost) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  EXPECT_EQ(communicator.hosts(), std::vector<int>(static_cast<std::size_t>(communicator.size()), 0));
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

/// Returns Communicator::hosts() for hosts of `size` consecutive ranks.
std::vector<int> hosts_of(int size, int ranks) {
  std::vector<int> hosts;
  for (int rank = 0; rank < ranks; ++rank) hosts.push_back(rank / size * size);
  return hosts;
}

void expect_encoded_bits(low_precision::NumberType type, int workers, int group_size, int ranks_per_host,
                         const std::string& transport_name) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const auto arena = exchange::make_arena(communicator, transport_name);
  const auto transport = exchange::make_transport(communicator, arena ? Memory(*arena) : Memory(), transport_name);
  const exchange::Placement placement(workers, communicator.size(), communicator.rank());
  for (const int64_t count : {1, 101, 20'003}) {  // empty slices, and slices of several blocks
    const low_precision::Encoding encoding(type, count, count - count / 5);
    exchange::Meter meter;
    EncodedAllReduce<float> all_reduce(*transport, placement, meter, encoding, group_size,
                                       hosts_of(ranks_per_host, placement.ranks()));
    const auto x = random_vectors<float>(workers, count, count);
    const auto expect = [&](const float* got, const std::vector<float>& want) {
      const Comparison same = compare_bits(std::span(got, want.size()), std::span(want));
      EXPECT_TRUE(same.ok) << workers << " workers, " << count << " elements: " << same.summary;
    };
    std::vector<double> weight;
    for (int i = 0; i < workers; ++i) weight.push_back((i + 1.0) / workers);
    expect(all_reduce.combine(weight, by_worker(x)), encoded_all_reduce_ref(encoding, weight, x, group_size));
    if (placement.ranks() == workers && ranks_per_host == 1) {
      const exchange::EdgeBytes sent = meter.ledger.sent_by(placement.first());
      EXPECT_EQ(sent.payload, sent.wire);
    }
    if (group_size > 1) continue;
    std::vector uploads = {x[1], x[6]};
    for (std::vector<float>& upload : uploads) round_ref(with_slices(encoding, workers), upload.data());
    std::vector<float> sum = all_reduce_ref({0.3, 0.7}, uploads);
    round_ref(with_slices(encoding, workers), sum.data());
    expect(all_reduce.combine_among({1, 6}, {0.3, 0.7}, by_worker(x)), sum);
  }
}

TEST(EncodedAllReduce, MatchesTheReferenceBitwise) {
  for (const int group_size : {1, 3, 4, 100}) {
    SCOPED_TRACE(group_size);
    expect_encoded_bits(low_precision::NumberType::bf16, 8, group_size, /*ranks_per_host=*/1, "mpi");
    expect_encoded_bits(low_precision::NumberType::int8, 13, group_size, /*ranks_per_host=*/3, "auto");
  }
}

TEST(EncodedAllReduce, WarnsIfAHostSendsMoreThanInFloat32) {
  const auto warning = [](int workers, int group_size, int ranks_per_host) {
    const low_precision::Encoding bf16(low_precision::NumberType::bf16, 1 << 20, 1 << 20);
    return host_traffic_warning(bf16, group_size, 4, {workers, 32, 0}, hosts_of(ranks_per_host, 32), false, "group=");
  };
  // (8 + 1) * 3/4 or (1 + 1) * 3/4 vectors of half the size, against 1.75.
  EXPECT_EQ(warning(32, 1, 8),
            "the all-reduce sends 1.93 times as much between hosts as without a codec; group=8 would send 0.43 times "
            "as much");
  EXPECT_EQ(warning(32, 8, 8), "");
  EXPECT_EQ(warning(32, 1, 32), "");
  EXPECT_EQ(warning(32, 1, 1), "");
  EXPECT_TRUE(warning(33, 1, 8).ends_with("use group=N"));
}

}  // namespace skewbench::all_reduce::all_reduce_mpi_test
