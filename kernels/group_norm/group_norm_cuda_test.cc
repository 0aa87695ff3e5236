// Compares every CUDA version with the double reference: awkward group sizes, all flags,
// means much larger than the spread, and in-place calls.
#include "kernels/group_norm/group_norm_cases.h"
#include "kernels/group_norm/group_norm_split.h"

namespace skewbench::group_norm::group_norm_cuda_test {

using namespace cases;

// Covers c / groups of 1 and 4 with pixel counts at the boundaries of a lane, warp and thread row; pack counts that are
// not powers of two; more channels than a warp or block has columns; and more elements than a block has threads.
std::vector<Case> all_cases() {
  std::vector<Case> all;
  int i = 0;
  for (const int64_t pixels : {1, 2, 3, 5, 9, 17, 33, 65, 129, 255, 256, 257, 600})
    for (const int64_t k : {1, 4}) all.push_back({problem(pixels, 2 * k, 2, ++i % 8)});
  const Problem awkward[] = {problem(100, 6, 3),  problem(35, 6, 2),  problem(300, 3, 1),  problem(49, 16, 2),
                             problem(50, 24, 2),  problem(17, 64, 2), problem(33, 34, 2),  problem(9, 66, 2),
                             problem(40, 33, 1),  problem(5, 132, 1), problem(70, 132, 1), problem(3, 264, 2),
                             problem(37, 88, 2),  problem(9, 100, 1), problem(9, 75, 1),   problem(2, 257, 1),
                             problem(1, 300, 1),  problem(3, 300, 1), problem(2, 516, 1),  problem(13, 20, 5),
                             problem(1024, 8, 1), problem(1, 8, 8),   problem(1, 32, 4)};
  for (const Problem& p : awkward)
    for (const int flags : {++i % 8, 7 - i % 8})  // one of them with gamma and beta, one without
      all.push_back({problem(p.pixels, p.c, p.groups, flags), 1 + i % 3});
  for (const Problem& p : {problem(7, 10, 2), problem(21, 24, 2), problem(3, 132, 1)})
    for (int flags = 0; flags < 8; ++flags) all.push_back({problem(p.pixels, p.c, p.groups, flags), 2});
  for (const double mean : {1e4, -1e4}) {
    all.push_back({problem(49, 16, 2), 2, mean, 1});
    all.push_back({problem(65, 6, 2), 1, mean, 1});
    Case tiny{problem(130, 8, 1), 1, mean, 0.01};
    tiny.problem.eps = 1e-12f;
    all.push_back(tiny);
    tiny.problem = problem(77, 10, 2);
    tiny.problem.eps = 1e-12f;
    all.push_back(tiny);
  }
  all.push_back({problem(64, 8, 2), 1, 0, 1e-3});  // variance comparable to eps
  all.push_back({problem(64, 6, 2), 1, 0, 1e-3});
  for (int64_t drawn = 0; drawn < random_case_count(4, 200); ++drawn) {
    Draw draw(drawn);
    const int64_t groups = draw.from(1, 5), k = draw.from(0, 1) ? 4 * draw.from(1, 40) : draw.from(1, 150);
    all.push_back(
        {problem(draw.from(1, 300 / groups), groups * k, groups, static_cast<int>(draw.from(0, 7))), draw.from(1, 3)});
  }
  return all;
}

// --- forward -------------------------------------------------------------------------------------------------------

VERSION_SUITE(GroupNormCudaForward, forward_versions());

struct ForwardOnDevice : OnDevice {
  ForwardOnDevice(const Case& at, const Expected& e)
      : a{at.problem,     at.n,           in(e.x),          in(e.gamma),     in(e.beta),
          in(e.residual), out(at.size()), out(at.groups()), out(at.groups())} {}
  void run(const device::Version<Forward>& version) const { run_version(version, "group_norm forward", a); }
  Forward a;
};

// Returns false if the version rejects the problem.
bool expect_forward(const device::Version<Forward>& version, const Case& at) {
  SCOPED_TRACE(at.text());
  const Expected e(at);
  const ForwardOnDevice on(at, e);
  if (!version.why_not(on.a).empty()) return false;
  on.run(version);
  EXPECT_TRUE(on.intact());
  e.expect_forward(at, on.get(on.a.y), on.get(on.a.mean), on.get(on.a.rstd));
  return true;
}

TEST_P(GroupNormCudaForward, AgainstReference) {
  int taken = 0;
  for (const Case& at : all_cases()) taken += expect_forward(GetParam(), at);
  EXPECT_GE(taken, 30);
}

TEST_P(GroupNormCudaForward, AConstantGivesTheShift) {
  for (const int64_t c : {6, 16}) {
    const Case at{problem(300, c, 2)};
    Expected e(at);
    e.x.assign(e.x.size(), 1234.567f);
    const ForwardOnDevice on(at, e);
    if (!GetParam().why_not(on.a).empty()) continue;
    on.run(GetParam());
    const auto y = on.get(on.a.y);
    for (std::size_t i = 0; i < y.size(); ++i) ASSERT_EQ(y[i], e.beta[i % e.beta.size()]) << i;
    for (const float value : on.get(on.a.mean)) EXPECT_EQ(value, 1234.567f);
    for (const float value : on.get(on.a.rstd)) EXPECT_EQ(value, 1 / std::sqrt(1e-5f));
  }
}

TEST_P(GroupNormCudaForward, AnOutlierAsFirstElementDoesNoHarm) {
  const Case at{problem(400, 16, 2)};  // a group's first element is the pivot of its moments
  Expected e(at);
  e.x[0] = 1e4f;
  e.x[8] = -1e4f;
  e.compute(at);
  const ForwardOnDevice on(at, e);
  on.run(GetParam());
  // With 3200 elements per group, the pivot is 56 standard deviations from the mean, so differences carry 56 roundings.
  EXPECT_TRUE(compare(on.get(on.a.y), e.y, 56 * kEpsilon, 4 * kEpsilon).ok);
  EXPECT_TRUE(compare(on.get(on.a.rstd), e.rstd, 0, 56 * kEpsilon).ok);
}

TEST_P(GroupNormCudaForward, NanStaysInItsGroupAndPassesTheRelu) {
  const Case at{problem(49, 32, 2, 3)};
  Expected e(at);
  e.x[100] = std::nanf("");  // channel 4: group 0
  const ForwardOnDevice on(at, e);
  on.run(GetParam());
  const auto y = on.get(on.a.y), rstd = on.get(on.a.rstd);
  for (std::size_t i = 0; i < y.size(); ++i) ASSERT_EQ(std::isnan(y[i]), i % 32 < 16) << i;
  EXPECT_TRUE(std::isnan(rstd[0]) && !std::isnan(rstd[1]));
}

TEST_P(GroupNormCudaForward, InPlaceAndDeterministic) {
  const Case at{problem(150, 24, 2, 7), 2};
  const Expected e(at);
  const ForwardOnDevice apart(at, e), again(at, e);
  ForwardOnDevice over_x(at, e), over_residual(at, e);
  apart.run(GetParam());
  again.run(GetParam());
  EXPECT_TRUE(same_bits(again.get(again.a.y), apart.get(apart.a.y)));
  over_x.a.y = over(over_x.a.x);
  over_x.run(GetParam());
  EXPECT_TRUE(same_bits(over_x.get(over_x.a.x), apart.get(apart.a.y)));
  EXPECT_TRUE(same_bits(over_x.get(over_x.a.rstd), apart.get(apart.a.rstd)));
  over_residual.a.y = over(over_residual.a.residual);
  if (GetParam().number < 5) {
    EXPECT_EQ(GetParam().why_not(over_residual.a),
              "y is the residual, which this version overwrites before it is added");
    over_residual.a.problem.add = false;
    EXPECT_EQ(GetParam().why_not(over_residual.a), "");
    return;
  }
  over_residual.run(GetParam());
  EXPECT_TRUE(same_bits(over_residual.get(over_residual.a.residual), apart.get(apart.a.y)));
}

// --- backward ------------------------------------------------------------------------------------------------------

VERSION_SUITE(GroupNormCudaBackward, backward_versions());

struct BackwardOnDevice : OnDevice {
  BackwardOnDevice(const Case& at, const Expected& e)
      : a{at.problem, at.n,       in(e.x),        in(e.y),        in(e.dy),          in(e.gamma),
          in(e.mean), in(e.rstd), out(at.size()), out(at.size()), out(at.problem.c), out(at.problem.c)} {}
  void run(const device::Version<Backward>& version) const { run_version(version, "group_norm backward", a); }
  Backward a;
};

bool expect_backward(const device::Version<Backward>& version, const Case& at) {
  SCOPED_TRACE(at.text());
  const Expected e(at);
  const BackwardOnDevice on(at, e);
  if (!version.why_not(on.a).empty()) return false;
  on.run(version);
  EXPECT_TRUE(on.intact());
  e.expect_backward(at, on.get(on.a.dx), on.get(on.a.dresidual), on.get(on.a.dgamma), on.get(on.a.dbeta));
  return true;
}

TEST_P(GroupNormCudaBackward, AgainstReference) {
  int taken = 0;
  for (const Case& at : all_cases()) taken += expect_backward(GetParam(), at);
  EXPECT_GE(taken, 30);
}

TEST_P(GroupNormCudaBackward, SumsOfIntegersAreExact) {
  const Case at{problem(123, 24, 2, 3), 3};
  Expected e(at);
  e.dy = small_integers<float>(at.size(), 9, 1);
  e.compute(at);
  const BackwardOnDevice on(at, e);
  on.run(GetParam());
  EXPECT_TRUE(same_numbers(on.get(on.a.dbeta), e.dbeta));
}

TEST_P(GroupNormCudaBackward, InPlaceAndDeterministic) {
  for (const int flags : {1, 3, 5, 7}) {
    const Case at{problem(35, 24, 2, flags), 2};
    const Expected e(at);
    const BackwardOnDevice apart(at, e), again(at, e);
    BackwardOnDevice over_dx(at, e), over_residual(at, e);
    apart.run(GetParam());
    again.run(GetParam());
    for (const auto output : {&Backward::dgamma, &Backward::dx})
      EXPECT_TRUE(same_bits(again.get(again.a.*output), apart.get(apart.a.*output))) << flags;
    over_dx.a.dx = over(over_dx.a.dy);
    over_dx.run(GetParam());
    EXPECT_TRUE(same_bits(over_dx.get(over_dx.a.dy), apart.get(apart.a.dx))) << flags;
    EXPECT_TRUE(same_bits(over_dx.get(over_dx.a.dgamma), apart.get(apart.a.dgamma))) << flags;
    if (!at.problem.add) continue;
    EXPECT_TRUE(same_bits(over_dx.get(over_dx.a.dresidual), apart.get(apart.a.dresidual))) << flags;
    over_residual.a.dresidual = over(over_residual.a.dy);
    over_residual.run(GetParam());
    EXPECT_TRUE(same_bits(over_residual.get(over_residual.a.dx), apart.get(apart.a.dx))) << flags;
    EXPECT_TRUE(same_bits(over_residual.get(over_residual.a.dy), apart.get(apart.a.dresidual))) << flags;
  }
}

TEST_P(GroupNormCudaBackward, UnrequestedOutputsAreNotWritten) {
  const Case at{problem(35, 24, 2, 7), 2};
  const Expected e(at);
  const BackwardOnDevice apart(at, e), other(at, e);
  apart.run(GetParam());
  Backward less = other.a;
  less.dresidual = nullptr;
  less.dgamma = nullptr;
  less.dbeta = nullptr;
  EXPECT_EQ(GetParam().workspace_bytes(less), GetParam().number == 6 ? 4 * part_floats(less) : 0);
  run_version(GetParam(), "group_norm backward", less);
  EXPECT_TRUE(same_bits(other.get(less.dx), apart.get(apart.a.dx)));
  for (const auto output : {&Backward::dresidual, &Backward::dgamma, &Backward::dbeta})
    EXPECT_TRUE(is_untouched(other.get(other.a.*output)));
}

TEST_P(GroupNormCudaBackward, NanStaysInItsGroup) {
  const Case at{problem(49, 32, 2, 1)};
  Expected e(at);
  e.dy[100] = std::nanf("");  // channel 4: group 0
  const BackwardOnDevice on(at, e);
  on.run(GetParam());
  const auto dx = on.get(on.a.dx), dgamma = on.get(on.a.dgamma), dbeta = on.get(on.a.dbeta);
  for (std::size_t i = 0; i < dx.size(); ++i) ASSERT_EQ(std::isnan(dx[i]), i % 32 < 16) << i;
  for (std::size_t c = 0; c < 32; ++c)
    EXPECT_TRUE(std::isnan(dgamma[c]) == (c == 4) && std::isnan(dbeta[c]) == (c == 4)) << c;
}

// --- groups of several parts ---------------------------------------------------------------------------------------

const auto& split_forward() { return device::find_version(forward_versions(), "split_groups"); }
const auto& split_backward() { return device::find_version(backward_versions(), "split_groups"); }

TEST(GroupNormCudaSplit, AgainstReference) {
  NEEDS_DEVICE();
  struct Parts {
    Case at;
    int64_t forward, backward;
  };
  const Parts all[] = {{{problem(2049, 8, 2, 7), 2}, 2, 3},          // a shorter last run
                       {{problem(700, 12, 1, 3), 2, 1e4, 1}, 2, 3},  // an idle column, and a large mean
                       {{problem(65, 264, 2, 5), 2}, 4, 6},          // a second tile of one pack
                       {{problem(290, 128, 1, 3)}, 5, 10},           // more runs than rows of threads
                       {{problem(1, 33 * 128 + 4, 1, 6)}, 34, 34},   // more parts than lanes
                       {{problem(3900, 68, 1, 1)}, 33, kMaxRuns}};   // longer runs, which take several iterations
  for (const auto& [at, forward, backward] : all) {
    EXPECT_EQ(make_split(at.problem, kForwardPacks).parts(), forward) << at.text();
    EXPECT_EQ(make_split(at.problem, kBackwardPacks).parts(), backward) << at.text();
    EXPECT_TRUE(expect_forward(split_forward(), at) && expect_backward(split_backward(), at));
  }
}

// In place, the block with a group's first element overwrites the pivot while the others run.
TEST(GroupNormCudaSplit, ASampleAloneAndInPlaceIsBitIdentical) {
  NEEDS_DEVICE();
  const Case at{problem(300, 64, 2, 7), 2};
  const Expected e(at);
  const auto first_sample = [&](const OnDevice& on, const float* array) {
    std::vector<float> values = on.get(array);
    values.resize(values.size() / 2);
    return values;
  };
  ForwardOnDevice forward(at, e), forward_alone(at, e);
  forward_alone.a.n = 1;
  forward_alone.a.y = over(forward_alone.a.x);
  forward.run(split_forward());
  forward_alone.run(split_forward());
  EXPECT_TRUE(same_bits(first_sample(forward_alone, forward_alone.a.y), first_sample(forward, forward.a.y)));
  BackwardOnDevice backward(at, e), backward_alone(at, e);
  backward_alone.a.n = 1;
  backward_alone.a.dx = over(backward_alone.a.dy);
  backward.run(split_backward());
  backward_alone.run(split_backward());
  EXPECT_TRUE(same_bits(first_sample(backward_alone, backward_alone.a.dx), first_sample(backward, backward.a.dx)));
}

// --- grid-stride loops, limits, rejected problems ------------------------------------------------------------------

TEST(GroupNormCuda, PassesStrideOverMoreElementsThanTheGridHasThreads) {
  NEEDS_DEVICE();
  const FewBlocks few(2);
  for (const int flags : {2, 4, 6}) {
    const Case at{problem(1500, 4, 1, flags)};
    EXPECT_TRUE(expect_forward(forward_versions()[0], at) && expect_backward(backward_versions()[0], at));
    // Use an exact allocation for y. A guard would not reveal an overrun that adds zero to it.
    ForwardOnDevice on(at, Expected(at));
    device::Array<float> exact(at.size());
    on.a.y = exact.data();
    on.run(forward_versions()[0]);
  }
}

TEST(GroupNormCuda, MoreGroupsThanPersistentBlocks) {
  NEEDS_DEVICE();
  const FewBlocks few(3);
  for (const Case& at : {Case{problem(1, 20, 5), 2}, Case{problem(50, 40, 5), 3}, Case{problem(9, 132 * 3, 3), 2}})
    EXPECT_TRUE(expect_forward(forward_versions()[2], at) && expect_backward(backward_versions()[2], at));
}

TEST(GroupNormCuda, TheLargestGroupThatFitsIntoSharedMemory) {
  NEEDS_DEVICE();
  EXPECT_TRUE(expect_forward(forward_versions()[4], {problem(max_shared_bytes() / 16, 4, 1)}));
  EXPECT_TRUE(expect_backward(backward_versions()[4], {problem(max_shared_bytes() / 32, 4, 1)}));
}

TEST(GroupNormCudaErrors, MessagesGiveTheReason) {
  const auto forward = [](int version, const Problem& p, int64_t n = 2) {
    return forward_versions()[static_cast<std::size_t>(version - 1)].why_not({p, n, {}, {}, {}, {}, {}, {}, {}});
  };
  const auto backward = [](int version, const Problem& p, int64_t n = 2) {
    return backward_versions()[static_cast<std::size_t>(version - 1)].why_not(
        {p, n, {}, {}, {}, {}, {}, {}, {}, {}, {}, {}});
  };
  for (int version = 1; version <= 6; ++version) {
    EXPECT_EQ(forward(version, problem(4, 8, 2)), "");
    EXPECT_EQ(forward(version, problem(0, 8, 2)),
              "2 samples of 0 pixels, 8 channels, 2 groups: sizes must be positive");
    EXPECT_EQ(forward(version, problem(4, 8, 2), 0),
              "0 samples of 4 pixels, 8 channels, 2 groups: sizes must be positive");
    EXPECT_EQ(forward(version, problem(4, 8, 3)), "8 channels are not divisible by 3 groups");
    EXPECT_EQ(backward(version, problem(4, 8, 3)), "8 channels are not divisible by 3 groups");
    EXPECT_EQ(forward(version, {.pixels = 4, .c = 8, .groups = 2, .eps = 0}), "eps is 0, it must be positive");
    EXPECT_EQ(forward(version, problem(int64_t{1} << 40, 1 << 20, 2)),
              "2 samples of 1099511627776 pixels and 1048576 channels overflow a 64-bit size");
  }
  for (const int version : {1, 2, 4, 5}) {
    EXPECT_EQ(forward(version, problem(4, 8, 2), 65535), "");
    EXPECT_EQ(forward(version, problem(4, 8, 2), 65536), "65536 samples are more than a grid's 65535 rows of blocks");
    EXPECT_EQ(backward(version, problem(4, 8, 2), 65536), "65536 samples are more than a grid's 65535 rows of blocks");
  }
  EXPECT_EQ(forward(3, problem(4, 8, 2), 65536), "");
  EXPECT_EQ(forward(3, problem(4, 8, 2), int64_t{1} << 31),
            "2147483648 samples of 2 groups are more than 2147483647 groups in all");
  EXPECT_EQ(forward(6, problem(4, 8, 2), 65536), "");
  EXPECT_EQ(forward(6, problem(4096, 8, 2), int64_t{1} << 29),
            "536870912 samples of 2 groups in 2 parts each are more than a grid's 2147483647 blocks");
  for (const int version : {3, 4, 5, 6}) {
    const char why[] = "6 channels in 2 groups: 16-byte accesses need a multiple of 4 in each";
    EXPECT_EQ(forward(version, problem(4, 6, 2)), why);
    EXPECT_EQ(backward(version, problem(4, 6, 2)), why);
  }
  const int limit = max_shared_bytes();
  const auto too_large = [&](int pixels, int bytes) {
    return fmt::format("a group of {} pixels and 4 channels takes {} bytes of shared memory, more than {}", pixels,
                       bytes, limit);
  };
  for (const int version : {4, 5}) {
    EXPECT_EQ(forward(version, problem(limit / 16, 4, 1)), "");
    EXPECT_EQ(forward(version, problem(limit / 16 + 1, 4, 1)), too_large(limit / 16 + 1, limit + 16));
    EXPECT_EQ(backward(version, problem(limit / 32, 4, 1)), "");
    EXPECT_EQ(backward(version, problem(limit / 32 + 1, 4, 1)), too_large(limit / 32 + 1, limit + 32));
  }
  EXPECT_EQ(forward_versions()[2].why_not({problem(4, 8, 2), 1, {}, {}, {}, {}, reinterpret_cast<float*>(20), {}, {}}),
            "the address 0x14 is not a multiple of 16, which 16-byte accesses need");
  EXPECT_EQ(backward_versions()[0].why_not(
                {problem(4, 8, 2), 1, {}, {}, {}, {}, {}, {}, {}, {}, reinterpret_cast<float*>(16), {}}),
            "dgamma and dbeta must both be set or both be null");
}

}  // namespace skewbench::group_norm::group_norm_cuda_test
