// Checks the output of each kernel in control.cu: branches, calls, parameters, variables, addresses and fences.
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "tools/emulator/machine/findings.h"
#include "tools/emulator/tests/instructions.h"
#include "tools/emulator/tests/reference.h"

namespace skewbench::cuda_on_cpu::control_cuda_test {

constexpr size_t kThreads = kControlThreads;
using Integers = std::vector<int32_t>;

/// Sign-extends to 64 bits.
Bits word(int64_t value) { return static_cast<Bits>(value); }
Bits word(int32_t value) { return word(int64_t{value}); }
Bits word(float value) { return reference::pattern(value); }
Bits word(double value) { return to_bits(value); }

/// Returns the single finding of a launch that must fail.
template <class Run>
std::string finding(Run run) {
  print_findings(false);
  run();
  EXPECT_NE(cudaDeviceSynchronize(), cudaSuccess);
  static_cast<void>(cudaGetLastError());  // clear it for the next launch
  print_findings(true);
  const std::vector<Finding> findings = take_findings();
  EXPECT_EQ(findings.size(), 1u);
  return findings.empty() ? "" : findings[0].text;
}

TEST(Control, VariablesHaveTheirInitialValues) {
  const std::vector<Bits> first = output_of(7, [](Bits* out) { launch(variables, 1, 1, 0, 0, out); });
  // counters[0] += 5 through a pointer; counters[1] = counters[2] through another one
  const Bits coefficients = Bits{reference::pattern(-2.25f) + reference::pattern(3e8f)};
  EXPECT_EQ(first, (std::vector<Bits>{15, 30, coefficients, 1 + 256 + 65535, 0, word(-0.1), 1}));
}

TEST(Control, JumpTables) {
  const Integers values{0, 1, 2, 3, 4, 5, 6, -9, 70, 81, 92, 103, 114, 125, 136};
  const Device<int32_t> inputs(values);
  const auto out = output_of(kThreads, [&](Bits* to) { launch(table_of_branches, 1, kThreads, 0, inputs.get(), to); });
  const Integers wanted{values[1] + 3, values[3] * 5,  values[5] - 7,  values[7] / 3,
                        values[9] ^ 9, values[11] | 8, values[13] & 6, -1};
  for (size_t i = 0; i < kThreads; ++i) EXPECT_EQ(out[i], word(wanted[i])) << i;
}

TEST(Control, IndexedBranches) {
  const Device<uint32_t> inputs({0, 1, 2, 2, 1, 0, 1, 2});
  const auto out = output_of(kThreads, [&](Bits* to) { launch(indexed_branches, 1, kThreads, 0, inputs.get(), to); });
  EXPECT_EQ(out, (std::vector<Bits>{100, 200, 300, 300, 200, 100, 200, 300}));
}

TEST(Control, AnOutOfRangeIndexStopsTheLaunch) {
  const Device<uint32_t> inputs({0, 1, 2, 3, 1, 0, 1, 2});
  const Device<Bits> outputs{std::vector<Bits>(kThreads)};
  const std::string text = finding([&] { launch(indexed_branches, 1, kThreads, 0, inputs.get(), outputs.get()); });
  EXPECT_NE(text.find("branch index out of range"), std::string::npos) << text;
  EXPECT_NE(text.find("thread (3,0,0)"), std::string::npos) << text;
}

TEST(Control, CallsOfDeviceFunctions) {
  const Device<int32_t> inputs({0, 1, -2, 3, 1000, -7, 9, 5});
  const auto out = output_of(kThreads, [&](Bits* to) { launch(calls, 1, kThreads, 0, inputs.get(), to); });
  const Integers wanted{0, 9, -18, 27, 9000, -63, 81, 45};
  for (size_t i = 0; i < kThreads; ++i) EXPECT_EQ(out[i], word(wanted[i])) << i;
}

TEST(Control, ParametersOfAllTypes) {
  const auto out = output_of(35, run_parameters);
  const std::vector<Bits> twice{word(int64_t{-10}),
                                144,
                                word(int64_t{-6000}),
                                54464,
                                word(int64_t{-140000}),
                                word(3.0f),
                                word(-5.0),
                                word(int64_t{-16000000000}),
                                word(2.0f),
                                word(4.0f),
                                word(6.0f),
                                word(8.0f),
                                10,
                                1705032704};
  const std::vector<Bits> once{word(int64_t{-5}),
                               200,
                               word(int64_t{-3000}),
                               60000,
                               word(int64_t{-70000}),
                               word(1.5f),
                               word(-2.5),
                               word(int64_t{-8000000000}),
                               word(1.0f),
                               word(2.0f),
                               word(3.0f),
                               word(4.0f),
                               5,
                               3000000000};
  const std::vector<Bits> others{word(int64_t{-7}), 65535, 1, word(0.75f), word(-0.125), word(-90000), word(-333)};
  std::vector<Bits> wanted = twice;
  wanted.insert(wanted.end(), once.begin(), once.end());
  wanted.insert(wanted.end(), others.begin(), others.end());
  EXPECT_EQ(out, wanted);
}

TEST(Control, AParameterHasAnAddress) {
  // Words 2 and 3 of the structure: -70000 and 1.5f
  EXPECT_EQ(output_of(2, [](uint64_t* out) { run_grid_constant(2, out); }),
            (std::vector<Bits>{static_cast<uint32_t>(-70000), word(1.5f)}));
}

TEST(Control, Recursion) {
  const Device<int32_t> inputs({0, 1, 2, 3, 7, 10, 12, 5});
  EXPECT_EQ(output_of(kThreads, [&](Bits* out) { launch(recursion, 1, kThreads, 0, inputs.get(), out); }),
            (std::vector<Bits>{0, 1, 1, 2, 13, 55, 144, 5}));
}

TEST(Control, LocalArraysBelongToTheirThread) {
  const Integers values{7, -3, 12, 0, 5, 5, -100, 64, 3, 2, 1};
  const auto count = static_cast<int32_t>(values.size());
  const Device<int32_t> inputs(values);
  const auto out =
      output_of(kThreads * 16, [&](Bits* to) { launch(local_arrays, 1, kThreads, 0, inputs.get(), count, to); });
  for (size_t thread = 0; thread < kThreads; ++thread) {
    Integers wanted;
    for (const int32_t value : values) wanted.push_back(value ^ static_cast<int32_t>(thread));
    std::sort(wanted.begin(), wanted.end());
    for (size_t i = 0; i < wanted.size(); ++i) EXPECT_EQ(out[thread * 16 + i], word(wanted[i])) << thread << ", " << i;
  }
}

TEST(Control, ExitEndsAThread) {
  EXPECT_EQ(output_of(kThreads, [](Bits* out) { launch(exits, 1, kThreads, 0, out); }),
            (std::vector<Bits>{2, 1, 2, 1, 2, 1, 2, 1}));
}

TEST(Control, PositionsInBlockAndGrid) {
  constexpr size_t kBlock = 5 * 3 * 3, kGrid = 2 * 3 * 2;
  const auto out =
      output_of(4 * kBlock * kGrid, [](Bits* to) { launch(positions, dim3(2, 3, 2), dim3(5, 3, 3), 0, to); });
  for (size_t block = 0; block < kGrid; ++block)
    for (size_t thread = 0; thread < kBlock; ++thread) {
      const Bits* const mine = &out[4 * (block * kBlock + thread)];
      EXPECT_EQ(mine[0], thread % 5 + 100 * (thread / 5 % 3) + 10000 * (thread / 15));
      EXPECT_EQ(mine[1], block % 2 + 100 * (block / 2 % 3) + 10000 * (block / 6));
      EXPECT_EQ(mine[2], 5 + 300 + 30000);
      EXPECT_EQ(mine[3], 2 + 300 + 20000);
    }
}

TEST(Control, AddressesOfAllSpaces) {
  const Device<int32_t> global({0});
  const auto out = output_of(10, [&](Bits* to) { launch(addresses, 1, 1, 16, global.get(), to); });
  // Value; then 4 for global, 2 and 1 for shared, 0 for local
  EXPECT_EQ(out, (std::vector<Bits>{11, 4, 12, 3, 13, 3, 14, 0, 15 + 13, word(1.5f)}));
}

TEST(Control, Fences) {
  EXPECT_EQ(output_of(2, [](Bits* to) { launch(fences, 1, 1, 0, to); }), (std::vector<Bits>{1, 2}));
}

TEST(Control, Assert) {
  launch(asserts_three, 1, 1, 0, 3);
  CUDA_CALL(cudaDeviceSynchronize());
  const std::string text = finding([] { launch(asserts_three, 1, 1, 0, 4); });
  EXPECT_NE(text.find("assertion 'value == 3 && \"must be three\"' failed"), std::string::npos) << text;
  EXPECT_NE(text.find("control.cu"), std::string::npos) << text;
}

TEST(Control, Trap) {
  launch(traps, 1, kThreads, 0, 99);
  CUDA_CALL(cudaDeviceSynchronize());
  const std::string text = finding([] { launch(traps, 1, kThreads, 0, 5); });
  EXPECT_NE(text.find("trap"), std::string::npos) << text;
}

}  // namespace skewbench::cuda_on_cpu::control_cuda_test
