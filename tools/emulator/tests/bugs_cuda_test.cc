// Each buggy kernel must give the expected message and error in every thread order. Its fixed version must pass.
#include "tools/emulator/tests/bugs.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <ostream>
#include <string>
#include <vector>

#include "tools/emulator/machine/findings.h"
#include "tools/emulator/machine/happens_before.h"

namespace skewbench::cuda_on_cpu {

static void PrintTo(const BugCase& bug, std::ostream* out) { *out << bug.name; }

namespace bugs_cuda_test {

constexpr const char* kOrders[] = {"forward", "reversed", "random:1", "random:2"};

bool contains(const std::string& text, const char* part) { return text.find(part) != std::string::npos; }

class BugCases : public ::testing::TestWithParam<BugCase> {
 protected:
  BugCases() { print_findings(false); }
  ~BugCases() override {
    set_order("forward");
    set_watchdog(60);
    print_findings(true);
  }

  /// Initialises the data and launches. Stores the synchronisation status in error_ and the resulting data in `out`.
  std::vector<Finding> run(void (*start)(const BugData&), std::vector<float>* out = nullptr) {
    std::vector<float> values(BugData::kFloats);
    for (std::size_t i = 0; i < values.size(); ++i) values[i] = static_cast<float>(i);
    const std::size_t bytes = values.size() * sizeof(float);
    BugData data{};
    EXPECT_EQ(cudaMalloc(reinterpret_cast<void**>(&data.floats), bytes), cudaSuccess);
    EXPECT_EQ(cudaMemcpy(data.floats, values.data(), bytes, cudaMemcpyHostToDevice), cudaSuccess);
    start(data);
    EXPECT_EQ(cudaPeekAtLastError(), cudaSuccess);
    error_ = cudaDeviceSynchronize();
    std::vector<Finding> findings = take_findings();
    EXPECT_EQ(cudaMemcpy(values.data(), data.floats, bytes, cudaMemcpyDeviceToHost), cudaSuccess);
    EXPECT_EQ(cudaFree(data.floats), cudaSuccess);
    (void)cudaGetLastError();
    if (out != nullptr) *out = values;
    return findings;
  }

  static bool is_endless(const BugCase& bug) { return contains(bug.says[0], "has run for"); }

  void expect_caught(const BugCase& bug) {
    if (is_endless(bug)) set_watchdog(0.05);
    for (const char* order : kOrders) {
      SCOPED_TRACE(order);
      set_order(order);
      const std::vector<Finding> findings = run(bug.buggy);
      ASSERT_EQ(findings.size(), 1u);
      for (const char* part : bug.says)
        EXPECT_TRUE(part == nullptr || contains(findings[0].text, part)) << part << " is missing in\n"
                                                                         << findings[0].text;
      EXPECT_EQ(findings[0].error, bug.error) << cudaGetErrorName(findings[0].error);
      EXPECT_EQ(error_, bug.error) << cudaGetErrorName(error_);
    }
  }

  void expect_passed(const BugCase& bug) {
    for (const char* order : kOrders) {
      SCOPED_TRACE(order);
      set_order(order);
      const std::vector<Finding> findings = run(bug.right);
      EXPECT_TRUE(findings.empty()) << findings[0].text;
      EXPECT_EQ(error_, cudaSuccess) << cudaGetErrorName(error_);
    }
  }

  cudaError_t error_ = cudaSuccess;
};

// With several OS threads, blocks may update a counter in another order than the one in which the detector saw them.
TEST(InterBlockOrder, TheBlockSeenFirstMayBeTheLast) {
  InterBlockOrder between;
  HappensBefore orders[2];
  for (const uint32_t block : {0u, 1u}) {
    orders[block].start(32);
    between.fence(block, 0, orders[block]);
    between.atomic(block, 0, orders[block], /*place=*/256, /*reads=*/true, /*writes=*/true);
  }
  EXPECT_TRUE(between.has_acquired(1, {0, 0, orders[0]}));
}

TEST_P(BugCases, AreCaught) { expect_caught(GetParam()); }
TEST_P(BugCases, CorrectedVersionsPass) { expect_passed(GetParam()); }

std::string name_of_case(const ::testing::TestParamInfo<BugCase>& info) { return info.param.name; }
INSTANTIATE_TEST_SUITE_P(All, BugCases, ::testing::ValuesIn(bug_cases()), name_of_case);

// Without checks, an endless kernel never calls the emulator, so a signal must stop it.
TEST_F(BugCases, EndlessKernelsAreStoppedWithoutChecks) {
  for (const BugCase& bug : bug_cases()) {
    if (!is_endless(bug)) continue;
    SCOPED_TRACE(bug.name);
    set_watchdog(0.05);
    set_checks(false);
    const std::vector<Finding> findings = run(bug.buggy);
    set_checks(true);
    ASSERT_EQ(findings.size(), 1u);
    EXPECT_TRUE(contains(findings[0].text, "seconds of CPU time without finishing")) << findings[0].text;
    EXPECT_EQ(error_, cudaErrorLaunchTimeout);
  }
}

TEST_F(BugCases, MissingAndReturnedLanesAreNotMembers) {
  for (int round = 0; round < 8; ++round) {
    SCOPED_TRACE(::testing::Message() << kOrders[round / 2]
                                      << (round % 2 == 0 ? ", 8 lanes exist" : ", 24 lanes return"));
    set_order(kOrders[round / 2]);
    std::vector<float> out;
    const auto start = round % 2 == 0 ? +[](const BugData& data) { start_partial_warp(data, 40); }
                                      : +[](const BugData& data) { start_partial_warp(data, 64); };
    EXPECT_TRUE(run(start, &out).empty());
    for (int t = 0; t < 40; ++t) {
      const bool is_full = t < 32;
      const float down = static_cast<float>(t % 8 == 7 ? t : t + 1);
      const float want[] = {1, is_full ? 0.0f : 1.0f, is_full ? float(0xAAAAAAAAu) : float(0xAAu), down};
      for (std::size_t i = 0; i < std::size(want); ++i)
        EXPECT_EQ(out[64 * static_cast<std::size_t>(t) + i], want[i]) << "thread " << t << ", value " << i;
    }
  }
}

}  // namespace bugs_cuda_test
}  // namespace skewbench::cuda_on_cpu
