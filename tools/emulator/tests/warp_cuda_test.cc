// Compares every barrier and warp collective with loops over the lanes.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <functional>
#include <vector>

#include "tools/emulator/tests/instructions.h"
#include "tools/emulator/tests/reference.h"

namespace skewbench::cuda_on_cpu::warp_cuda_test {

constexpr size_t kThreads = kWarpThreads;

/// A kernel's output of `results` words per thread, checked in sequence.
class Results {
 public:
  template <class Kernel, class... Arguments>
  Results(size_t results, Kernel kernel, Arguments... arguments)
      : words_(output_of(results * kThreads, [&](Bits* to) { launch(kernel, 1, kThreads, 0, arguments..., to); })) {}

  template <class Wanted>
  void expect(const std::string& what, Wanted wanted) {
    for (uint32_t thread = 0; thread < kThreads; ++thread)
      EXPECT_EQ(words_[at_ * kThreads + thread], Bits{wanted(thread)})
          << what << ", thread " << thread << ", result " << at_;
    ++at_;
  }

  size_t taken() const { return at_; }

 private:
  std::vector<Bits> words_;
  size_t at_ = 0;
};

TEST(Warp, BarriersOrderABlock) {
  Results results(10, barriers, 3, kWarpThreads);
  for (uint32_t round = 0; round < 10; ++round)
    results.expect("barrier", [&](uint32_t thread) { return 100 * round + (thread + 1) % kWarpThreads; });
}

TEST(Warp, ArrivalsReleaseWaitingThreads) {
  Results results(6, arrivals);
  for (uint32_t round = 0; round < 6; ++round)
    results.expect("arrival", [&](uint32_t thread) { return thread < 32 ? 0 : 100 * round + thread - 32; });
}

TEST(Warp, BarriersReduce) {
  for (const auto& [from, to] : {std::pair{0u, 64u}, {0u, 0u}, {5u, 6u}, {0u, 63u}, {31u, 33u}}) {
    Results results(21, reductions, from, to);
    for (int kind = 0; kind < 7; ++kind) {
      const uint32_t hold = kind == 1 ? kWarpThreads - (to - from) : to - from;  // kind 1 negates the predicate
      results.expect("and", [&](uint32_t) { return hold == kWarpThreads; });
      results.expect("or", [&](uint32_t) { return hold > 0; });
      results.expect("popc", [&](uint32_t) { return hold; });
    }
  }
}

/// The lane that shfl reads and whether it is in range, following the PTX ISA's pseudocode.
std::pair<uint32_t, bool> source_lane(char mode, int lane, int b, int c) {
  const int bval = b & 0x1f, cval = c & 0x1f, segment = c >> 8 & 0x1f;
  const int max_lane = (lane & segment) | (cval & ~segment), min_lane = lane & segment;
  const int j = mode == 'u'   ? lane - bval
                : mode == 'd' ? lane + bval
                : mode == 'b' ? lane ^ bval
                              : min_lane | (bval & ~segment);
  const bool in_range = mode == 'u' ? j >= max_lane : j <= max_lane;
  return {static_cast<uint32_t>(in_range ? j : lane), in_range};
}

void expect_shuffle(Results& results, char mode, int c, const std::function<int(uint32_t)>& b) {
  const auto source = [&](uint32_t thread) { return source_lane(mode, static_cast<int>(thread % 32), b(thread), c); };
  const std::string what = fmt::format("shfl {} of segments {:#x}", mode, c);
  results.expect(what, [&](uint32_t thread) { return 1000 + thread / 32 * 32 + source(thread).first; });
  results.expect(what, [&](uint32_t thread) { return source(thread).second; });
  results.expect(what, [&](uint32_t thread) { return 2000 + thread / 32 * 32 + source(thread).first; });
}

TEST(Warp, Shuffles) {
  Results results(4 * 7 * 4 * 3 + 3, shuffles);
  for (int width = 4; width <= 32; width *= 2)
    for (int lane = 0; lane < 7; ++lane) {
      const int segment = (32 - width) << 8, by = lane == 6 ? 40 : 3 * lane;
      expect_shuffle(results, 'u', segment, [&](uint32_t) { return by; });
      expect_shuffle(results, 'd', segment | 31, [&](uint32_t) { return by; });
      expect_shuffle(results, 'b', segment | 31, [&](uint32_t) { return by; });
      expect_shuffle(results, 'i', segment | 31, [&](uint32_t thread) { return by + static_cast<int>(thread % 2); });
    }
  expect_shuffle(results, 'b', 31, [](uint32_t thread) { return thread % 32 < 16 ? 5 : 9; });
}

using Members = std::vector<uint32_t>;

/// Returns the threads that `mask` selects in the warp of `thread`.
Members members(uint32_t thread, uint32_t mask) {
  Members list;
  for (uint32_t lane = 0; lane < 32; ++lane)
    if ((mask >> lane & 1) != 0) list.push_back(thread / 32 * 32 + lane);
  return list;
}

/// Checks all results of one VOTES expansion. mask(thread) gives the members.
void expect_all_votes(Results& results, const std::vector<int32_t>& values,
                      const std::function<uint32_t(uint32_t)>& mask) {
  const auto lanes_where = [&](uint32_t thread, const auto& holds) {
    uint32_t lanes = 0;
    for (const uint32_t other : members(thread, mask(thread)))
      if (holds(values[other])) lanes |= 1u << other % 32;
    return lanes;
  };
  const auto expect_votes = [&](const std::function<bool(int32_t)>& holds) {
    const auto yes = [&](uint32_t thread) { return lanes_where(thread, holds); };
    results.expect("any", [&](uint32_t thread) { return yes(thread) != 0; });
    results.expect("all, negated", [&](uint32_t thread) { return yes(thread) == 0; });
    results.expect("uni", [&](uint32_t thread) { return yes(thread) == 0 || yes(thread) == mask(thread); });
    results.expect("ballot", yes);
  };
  expect_votes([](int32_t value) { return value % 3 == 0; });
  expect_votes([](int32_t value) { return value >= 0; });
  expect_votes([](int32_t value) { return value > 1000; });
}

TEST(Warp, VotesOfAllLanesAndOfHalfOfThem) {
  std::vector<int32_t> values;
  for (int32_t i = 0; i < kWarpThreads; ++i) values.push_back((i * 37 + 11) % 50 - (i < 32 ? 0 : 25));
  const Device<int32_t> on_device(values);
  constexpr size_t kEach = 3 * 4;
  Results results(2 * kEach, votes, on_device.get());
  expect_all_votes(results, values, [](uint32_t) { return 0xffffffffu; });
  expect_all_votes(results, values, [](uint32_t thread) { return thread % 2 == 0 ? 0x55555555u : 0xaaaaaaaau; });
  EXPECT_EQ(results.taken(), 2 * kEach);
}

TEST(Warp, RemainingLanes) {
  Results results(6, lanes);
  results.expect("%laneid", [](uint32_t thread) { return thread % 32; });
  results.expect("WARP_SZ", [](uint32_t) { return 32u; });
  for (uint32_t stays = 32; stays > 0; stays -= 8) {
    const auto if_here = [&](uint32_t thread, Bits value) { return thread % 32 < stays ? value : kUntouched; };
    results.expect("bar.warp.sync", [&](uint32_t thread) {
      const uint32_t next = thread / 32 * 32 + (thread % 32 + 1) % stays;
      return if_here(thread, 10 * next + stays);
    });
  }
}

}  // namespace skewbench::cuda_on_cpu::warp_cuda_test
