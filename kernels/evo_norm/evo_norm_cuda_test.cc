// Compares every CUDA version with the double reference: groups of one, two, four and more channels,
// pixel counts near warp and block sizes, means much larger than the spread, and saturated sigmoids.
#include "kernels/evo_norm/evo_norm_cases.h"

namespace skewbench::evo_norm::evo_norm_cuda_test {

using namespace cases;

std::vector<Case> all_cases() {
  std::vector<Case> list;
  int i = 0;
  for (const int64_t pixels : {2, 3, 31, 32, 33, 64, 255, 256, 257, 530})
    for (const int64_t k : {1, 2, 4}) list.push_back({{pixels, 8, 8 / k}, 1 + i++ % 2});
  for (const Problem& p : {Problem{1, 4, 2},
                           {1, 8, 2},
                           {3, 8, 1},
                           {37, 16, 2},
                           {9, 64, 2},
                           {5, 128, 1},
                           {1, 256, 2},
                           {65, 4, 4},
                           {7, 6, 3},
                           {11, 5, 5},
                           {40, 12, 4},
                           {300, 3, 1},
                           {13, 24, 1},
                           {64, 4, 1}})
    list.push_back({p, 1 + i++ % 3});
  list.push_back({{2, 136, 136}, 2});  // the sum over samples needs more than one block
  list.push_back({{49, 8, 2}, 2, 1e3, 1});
  list.push_back({{49, 8, 8}, 2, -20, 1});
  list.push_back({{49, 8, 4}, 2, 0, 40});
  // Each group needs its own pivot.
  for (const int64_t groups : {2, 4, 8}) list.push_back({{49, 8, groups}, 1, 1e4, 1, -1e4});
  list.push_back({{64, 8, 2}, 1, 0, 1e-3});  // variance comparable to eps
  for (int64_t drawn = 0; drawn < random_case_count(4, 200); ++drawn) {
    Draw draw(drawn);
    const int64_t groups = draw.from(1, 6), k = draw.from(0, 1) ? int64_t{1} << draw.from(0, 5) : draw.from(1, 20);
    list.push_back({{draw.from(2, 100), groups * k, groups}, draw.from(1, 3)});
  }
  return list;
}

// --- forward -------------------------------------------------------------------------------------------------------

VERSION_SUITE(EvoNormCudaForward, forward_versions());

struct ForwardOnDevice : OnDevice {
  ForwardOnDevice(const Case& at, const Expected& e)
      : a{at.problem,
          at.n,
          in(e.x),
          in(e.gamma),
          in(e.beta),
          out(at.size()),
          out(std::ssize(e.mean)),
          out(std::ssize(e.mean))} {}
  void run(const device::Version<Forward>& version) const { run_version(version, "evo_norm forward", a); }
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
  if (at.n < 3) return true;
  const ForwardOnDevice again(at, e);
  again.run(version);
  for (const auto output : {&Forward::y, &Forward::rstd})
    EXPECT_TRUE(same_bits(on.get(on.a.*output), again.get(again.a.*output)));
  return true;
}

TEST_P(EvoNormCudaForward, AgainstReference) {
  int taken = 0;
  for (const Case& at : all_cases()) taken += expect_forward(GetParam(), at);
  EXPECT_GE(taken, 25);
}

TEST_P(EvoNormCudaForward, AnOutlierAsFirstElementDoesNoHarm) {
  for (const int64_t groups : {2, 8}) {
    const Case at{{100, 8, groups}};  // a group's first element is the pivot of its moments
    Expected e(at);
    e.x[0] = 1e4f;
    e.compute(at);
    const ForwardOnDevice on(at, e);
    on.run(GetParam());
    // With up to 400 elements per group, the pivot is 20 standard deviations from the mean,
    // so differences carry 20 roundings.
    EXPECT_TRUE(compare(on.get(on.a.rstd), e.rstd, 0, 20 * kEpsilon).ok);
    EXPECT_TRUE(within(on.get(on.a.y), e.y, e.y_size, 20));
  }
}

TEST_P(EvoNormCudaForward, NanStaysInItsGroupAndTheSigmoidSaturates) {
  const Case at{{49, 32, 2}};
  Expected e(at);
  e.x[100] = std::nanf("");  // channel 4: group 0
  e.x[31] = -300;            // e^300 is infinite: the sigmoid is 0
  const ForwardOnDevice on(at, e);
  on.run(GetParam());
  const auto y = on.get(on.a.y), rstd = on.get(on.a.rstd);
  for (std::size_t i = 0; i < y.size(); ++i) ASSERT_EQ(std::isnan(y[i]), i % 32 < 16) << i;
  EXPECT_TRUE(std::isnan(rstd[0]) && !std::isnan(rstd[1]));
  EXPECT_EQ(y[31], e.beta[31]);
}

// --- backward ------------------------------------------------------------------------------------------------------

VERSION_SUITE(EvoNormCudaBackward, backward_versions());

struct BackwardOnDevice : OnDevice {
  BackwardOnDevice(const Case& at, const Expected& e)
      : a{at.problem, at.n,       in(e.x),        in(e.dy),          in(e.gamma),
          in(e.mean), in(e.rstd), out(at.size()), out(at.problem.c), out(at.problem.c)} {}
  void run(const device::Version<Backward>& version) const { run_version(version, "evo_norm backward", a); }
  Backward a;
};

bool expect_backward(const device::Version<Backward>& version, const Case& at) {
  SCOPED_TRACE(at.text());
  const Expected e(at);
  const BackwardOnDevice on(at, e);
  if (!version.why_not(on.a).empty()) return false;
  on.run(version);
  EXPECT_TRUE(on.intact());
  e.expect_backward(on.get(on.a.dx), on.get(on.a.dgamma), on.get(on.a.dbeta));
  if (at.n < 3) return true;
  const BackwardOnDevice again(at, e);
  again.run(version);
  for (const auto output : {&Backward::dx, &Backward::dgamma})
    EXPECT_TRUE(same_bits(on.get(on.a.*output), again.get(again.a.*output)));
  return true;
}

TEST_P(EvoNormCudaBackward, AgainstReference) {
  int taken = 0;
  for (const Case& at : all_cases()) taken += expect_backward(GetParam(), at);
  EXPECT_GE(taken, 25);
}

TEST_P(EvoNormCudaBackward, DxMayAliasDy) {
  const Case at{{21, 16, 4}, 4};
  const Expected e(at);
  const BackwardOnDevice apart(at, e);
  BackwardOnDevice over_dy(at, e);
  over_dy.a.dx = over(over_dy.a.dy);
  apart.run(GetParam());
  over_dy.run(GetParam());
  EXPECT_TRUE(same_bits(over_dy.get(over_dy.a.dy), apart.get(apart.a.dx)));
  for (const auto output : {&Backward::dgamma, &Backward::dbeta})
    EXPECT_TRUE(same_bits(over_dy.get(over_dy.a.*output), apart.get(apart.a.*output)));
}

TEST_P(EvoNormCudaBackward, UnrequestedOutputsAreNotWritten) {
  const Case at{{35, 16, 4}, 2};
  const Expected e(at);
  const BackwardOnDevice apart(at, e), other(at, e);
  apart.run(GetParam());
  Backward less = other.a;
  less.dgamma = nullptr;
  less.dbeta = nullptr;
  EXPECT_EQ(GetParam().workspace_bytes(less), 0);
  run_version(GetParam(), "evo_norm backward", less);
  EXPECT_TRUE(same_bits(other.get(less.dx), apart.get(apart.a.dx)));
  EXPECT_TRUE(is_untouched(other.get(other.a.dgamma)));
}

// --- limits and rejected problems ----------------------------------------------------------------------------------

TEST(EvoNormCuda, TheLargestSlabThatFitsIntoSharedMemory) {
  NEEDS_DEVICE();
  EXPECT_TRUE(expect_forward(forward_versions()[2], {{max_shared_bytes() / 16, 4, 4}}));
  EXPECT_TRUE(expect_backward(backward_versions()[2], {{max_shared_bytes() / 32, 4, 4}}));
}

TEST(EvoNormCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  const auto forward = [](std::size_t version, const Problem& p, int64_t n, uintptr_t x = 0) {
    return forward_versions()[version].why_not(
        {p, n, reinterpret_cast<const float*>(x), nullptr, nullptr, nullptr, nullptr, nullptr});
  };
  const auto backward = [](std::size_t version, const Problem& p, uintptr_t dgamma = 0) {
    return backward_versions()[version].why_not(
        {p, 1, {}, {}, {}, {}, {}, {}, reinterpret_cast<float*>(dgamma), nullptr});
  };
  for (std::size_t version = 0; version < 3; ++version) {
    EXPECT_EQ(forward(version, {4, 8, 2}, 1), "");
    EXPECT_EQ(forward(version, {4, 8, 3}, 1), "EvoNorm: 8 channels are not divisible by 3 groups");
    EXPECT_EQ(forward(version, {4, 8, 2}, 0), "batch size 0: it must be positive");
    EXPECT_EQ(forward(version, {1 << 20, 1 << 20, 2}, int64_t{1} << 30),
              "1073741824 samples of 1048576 pixels and 1048576 channels: the size overflows 64 bits");
    EXPECT_EQ(forward(version, {1 << 30, 4, 2}, 1), "groups of 2147483648 elements: the limit is 1073741824");
    EXPECT_EQ(forward(version, {4, 8, 2}, int64_t{1} << 30), "1073741824 samples of 2 groups: too many for a grid");
    EXPECT_EQ(backward(version, {4, 8, 2}, 16), "dgamma and dbeta must both be set or both be null");
  }
  for (std::size_t version = 1; version < 3; ++version) {
    EXPECT_EQ(forward(version, {4, 6, 6}, 1), "6 channels are not a multiple of 4");
    EXPECT_EQ(forward(version, {4, 12, 4}, 1), "3 channels per group: this version supports powers of two up to 128");
    EXPECT_EQ(forward(version, {4, 256, 1}, 1),
              "256 channels per group: this version supports powers of two up to 128");
    EXPECT_EQ(forward(version, {4, 8, 2}, 1, 20),
              "the address 0x14 is not a multiple of 16, which 16-byte accesses need");
  }
  const int limit = max_shared_bytes();
  const auto too_large = [&](int pixels, int bytes) {
    return fmt::format("{} pixels of 4 channels take {} bytes of shared memory, more than {}", pixels, bytes, limit);
  };
  EXPECT_EQ(forward(2, {limit / 16 + 1, 4, 4}, 1), too_large(limit / 16 + 1, limit + 16));
  EXPECT_EQ(backward(2, {limit / 32 + 1, 8, 2}), too_large(limit / 32 + 1, limit + 32));
}

}  // namespace skewbench::evo_norm::evo_norm_cuda_test
