// Checks the counts of sectors and wavefronts against values worked out from the access patterns.
#include "tools/emulator/tests/access_patterns.h"

#include <gtest/gtest.h>

#include <array>

#include "tools/emulator/machine/counts.h"
#include "tools/emulator/machine/settings.h"

namespace skewbench::cuda_on_cpu::access_patterns_cuda_test {

using Triple = std::array<uint64_t, 3>;  // requests, actual, ideal

class WarpCounts : public ::testing::Test {
 protected:
  WarpCounts() {
    counts_launches = true;
    counts_warps = true;
    on_launch = [](const LaunchReport& report) { last_ = report.counts; };
  }
  ~WarpCounts() override {
    counts_launches = false;
    counts_warps = false;
    on_launch = nullptr;
    settings() = before_;
  }

  static Triple of_last_launch(Transactions Counts::* which) {
    CUDA_CALL(cudaDeviceSynchronize());
    const auto [requests, actual, ideal] = last_.*which;
    return {requests, actual, ideal};
  }
  static Triple sectors() { return of_last_launch(&Counts::sectors); }
  static Triple wavefronts() { return of_last_launch(&Counts::wavefronts); }

  const char* bytes() const { return reinterpret_cast<const char*>(global_.get()); }
  Triple sectors_of(AccessPattern pattern, unsigned threads = 32, unsigned blocks = 1) const {
    launch(load_global_pattern, blocks, threads, 0, bytes(), pattern);
    EXPECT_EQ(wavefronts(), Triple{});
    return sectors();
  }
  static Triple wavefronts_of(AccessPattern pattern, unsigned threads = 32) {
    launch(store_shared_pattern, 1, threads, 0, pattern);
    EXPECT_EQ(sectors(), Triple{});
    return wavefronts();
  }

  const Device<float> global_{std::vector<float>(kPatternBytes / 4)};

 private:
  static inline Counts last_;
  const Settings before_ = settings();
};

TEST_F(WarpCounts, ContiguousLoadsFillTheirSectors) {
  for (const uint32_t width : {1, 4, 8, 16}) EXPECT_EQ(sectors_of({width, width}), (Triple{1, width, width}));
}

TEST_F(WarpCounts, StridesAndOffsetsWasteSectors) {
  EXPECT_EQ(sectors_of({.bytes = 4, .stride = 8}), (Triple{1, 8, 4}));
  EXPECT_EQ(sectors_of({.bytes = 4, .stride = 32}), (Triple{1, 32, 4}));
  EXPECT_EQ(sectors_of({.bytes = 4, .stride = 128}), (Triple{1, 32, 4}));
  EXPECT_EQ(sectors_of({.bytes = 16, .stride = 32}), (Triple{1, 32, 16}));
  EXPECT_EQ(sectors_of({.bytes = 4, .stride = 4, .first = 4}), (Triple{1, 5, 4}));
}

TEST_F(WarpCounts, LanesShareTheBytesThatTheyAllLoad) {
  EXPECT_EQ(sectors_of({.bytes = 4, .stride = 0}), (Triple{1, 1, 1}));
  EXPECT_EQ(sectors_of({.bytes = 4, .stride = 32, .repeat = 8}), (Triple{1, 4, 1}));
}

TEST_F(WarpCounts, WarpsAndBlocksCountSeparatelyInAnyOrder) {
  for (const Order order : {Order::forward, Order::reversed, Order::random})
    for (const int threads : {1, 2}) {
      settings().order = order;
      settings().threads = threads;
      // Each of three blocks has two full warps and one of 9 lanes.
      EXPECT_EQ(sectors_of({.bytes = 4, .stride = 8}, 73, 3), (Triple{9, 57, 30}));  // 3 (8 + 8 + 3), 3 (4 + 4 + 2)
    }
}

TEST_F(WarpCounts, WordsOfOneBankConflict) {
  for (const uint32_t words : {1, 2, 4, 32}) EXPECT_EQ(wavefronts_of({4, 4 * words}), (Triple{1, words, 1}));
  EXPECT_EQ(wavefronts_of({.bytes = 4, .stride = 4 * 33}), (Triple{1, 1, 1})) << "a padded column";
  EXPECT_EQ(wavefronts_of({.bytes = 4, .stride = 4 * 6}), (Triple{1, 2, 1}));
  EXPECT_EQ(wavefronts_of({.bytes = 4, .stride = 128}, 37), (Triple{2, 37, 2}));
}

TEST_F(WarpCounts, LanesOfOneWordDoNotConflict) {
  EXPECT_EQ(wavefronts_of({.bytes = 4, .stride = 0}), (Triple{1, 1, 1}));
  EXPECT_EQ(wavefronts_of({.bytes = 1, .stride = 1}), (Triple{1, 1, 1}));
  EXPECT_EQ(wavefronts_of({.bytes = 4, .stride = 128, .repeat = 8}), (Triple{1, 4, 1}));
}

TEST_F(WarpCounts, WideAccessesConflictOnlyWithinAHalfOrQuarterWarp) {
  EXPECT_EQ(wavefronts_of({.bytes = 8, .stride = 8}), (Triple{1, 2, 2}));
  EXPECT_EQ(wavefronts_of({.bytes = 8, .stride = 16}), (Triple{1, 4, 2}));
  EXPECT_EQ(wavefronts_of({.bytes = 16, .stride = 16}), (Triple{1, 4, 4}));
  EXPECT_EQ(wavefronts_of({.bytes = 16, .stride = 128}), (Triple{1, 32, 4}));
  EXPECT_EQ(wavefronts_of({.bytes = 16, .stride = 144}), (Triple{1, 4, 4}));
  EXPECT_EQ(wavefronts_of({.bytes = 16, .stride = 16}, 9), (Triple{1, 2, 2}));
}

TEST_F(WarpCounts, AnAsynchronousCopyCountsOnceInEachSpace) {
  for (const bool has_checks : {true, false}) {
    settings().checks = has_checks;
    launch(copy_pattern, 1, 32, 0, bytes(), AccessPattern{16, 32}, AccessPattern{16, 64}, 10u);
    EXPECT_EQ(sectors(), (Triple{1, 10, 5}));
    EXPECT_EQ(wavefronts(), (Triple{1, 16, 4}));
  }
}

TEST_F(WarpCounts, EachMatrixOfALoadIsOneWavefront) {
  settings().checks = false;  // the rows are uninitialised
  launch(load_matrix_pattern, 1, 32, 0, 16u);
  EXPECT_EQ(wavefronts(), (Triple{1, 2, 2}));
  launch(load_matrix_pattern, 1, 32, 0, 64u);
  EXPECT_EQ(wavefronts(), (Triple{1, 8, 2}));
}

TEST_F(WarpCounts, AGenericAccessCountsWhereItPoints) {
  launch(store_generic_pattern, 1, 32, 0, global_.get());
  EXPECT_EQ(sectors(), (Triple{1, 4, 2}));
  EXPECT_EQ(wavefronts(), (Triple{1, 1, 1}));
}

TEST_F(WarpCounts, DivergedLanesStayInTheirIterationAndReconverge) {
  const float* const rows = global_.get();
  launch(load_in_turns, 1, 32, 0, rows, 8u);
  EXPECT_EQ(sectors(), (Triple{8 + 1, 8 + 4, 8 + 4}));
  launch(load_triangle, 1, 32, 0, rows);
  EXPECT_EQ(sectors(), (Triple{4 + 1, 10 + 4, 10 + 4}));
}

TEST_F(WarpCounts, AreOffUnlessRequested) {
  counts_warps = false;
  EXPECT_EQ(sectors_of({4, 4}), Triple{});
  EXPECT_EQ(wavefronts_of({4, 4}), Triple{});
}

}  // namespace skewbench::cuda_on_cpu::access_patterns_cuda_test
