// Compares every CUDA version with the double reference: awkward row and channel counts, ReLU and residual,
// means much larger than the spread, and in-place calls.
#include "kernels/batch_norm/batch_norm_cases.h"

namespace skewbench::batch_norm::batch_norm_cuda_test {

using namespace cases;

template <class Arguments>
using Version = device::Version<Arguments>;

// Channel counts that do and do not fill a thread column or block.
// Row counts at and next to the boundaries of a lane, warp, block and part.
std::vector<Case> all_cases() {
  std::vector<Case> all;
  int i = 0;
  const auto add = [&](int64_t rows, int64_t c) {
    const int flags = ++i % 4;
    all.push_back({rows, c, (flags & 1) != 0, (flags & 2) != 0});
  };
  for (const int64_t rows : {1, 2, 3, 4, 5, 9, 17, 32, 33, 65, 129, 257})
    for (const int64_t c : {4, 6, 32}) add(rows, c);
  for (const int64_t c : {1, 3, 5, 8, 12, 20, 31, 33, 36, 64, 100}) add(40, c);
  for (const int64_t rows : {511, 512, 513, 1025, 2049, 2100}) {
    add(rows, 1);
    add(rows, 4);
    add(rows, 9);
  }
  add(600, 40);
  add(3000, 4);
  add(17000, 5);
  add(max_shared_bytes() / 16, 4);
  add(max_shared_bytes() / 32, 4);
  for (const double mean : {1e4, -1e4}) {
    all.push_back({300, 12, false, false, mean, 1});
    all.push_back({333, 7, false, false, mean, 1});
    all.push_back({300, 12, false, false, mean, 0.01, 1e-12});
    all.push_back({333, 7, false, false, mean, 0.01, 1e-12});
  }
  all.push_back({64, 8, false, false, 0, 1e-3, 1e-6});  // variance comparable to eps
  all.push_back({64, 7, false, false, 0, 1e-3, 1e-6});
  for (int64_t drawn = 0; drawn < random_case_count(4, 200); ++drawn) {
    Draw draw(drawn);
    const int64_t c = draw.from(0, 1) ? 4 * draw.from(1, 20) : draw.from(1, 80);
    all.push_back({draw.from(1, 40000 / c), c, draw.from(0, 1) != 0, draw.from(0, 1) != 0});
  }
  return all;
}

// Fills a direction's arguments with arrays allocated in `on`.
template <class Arrays>
void arguments_of(const Case& at, const Expected& e, Arrays& on, ForwardTraining& a) {
  a = {at.problem(),      at.rows,          on.in(e.x),
       on.exact(e.gamma), on.exact(e.beta), at.add ? on.in(e.residual) : nullptr,
       on.out(at.size()), on.out(at.c),     on.out(at.c)};
}
template <class Arrays>
void arguments_of(const Case& at, const Expected& e, Arrays& on, ForwardInference& a) {
  a = {at.problem(),         at.rows,           on.in(e.x),       on.exact(e.mean),
       on.exact(e.variance), on.exact(e.gamma), on.exact(e.beta), at.add ? on.in(e.residual) : nullptr,
       on.out(at.size())};
}
template <class Arrays>
void arguments_of(const Case& at, const Expected& e, Arrays& on, Backward& a) {
  a = {at.problem(),         at.rows,
       on.in(e.x),           on.in(e.y),
       on.in(e.dy),          on.exact(e.mean),
       on.exact(e.variance), on.exact(e.gamma),
       on.out(at.size()),    at.add ? on.out(at.size()) : nullptr,
       on.out(at.c),         on.out(at.c)};
}

template <class Arguments>
struct Call : OnDevice {
  Call(const Case& at, const Expected& e) { arguments_of(at, e, *this, a); }
  void run(const Version<Arguments>& version) const { run_version(version, "batch_norm", a); }
  Arguments a;
};

// --- forward -------------------------------------------------------------------------------------------------------

VERSION_SUITE(BatchNormCudaForwardTraining, forward_training_versions());
VERSION_SUITE(BatchNormCudaForwardInference, forward_inference_versions());

template <class Forward>
constexpr bool kIsFrozen = std::is_same_v<Forward, ForwardInference>;

// Returns false if the version rejects the problem.
template <class Forward>
bool expect_forward(const Version<Forward>& version, const Case& at) {
  SCOPED_TRACE(at.text());
  const Expected e(at, kIsFrozen<Forward>);
  const Call<Forward> on(at, e);
  if (!version.why_not(on.a).empty()) return false;
  on.run(version);
  EXPECT_TRUE(on.intact());
  EXPECT_TRUE(within(on.get(on.a.y), e.y, e.y_size, kIsFrozen<Forward> ? 4 : 8));
  if constexpr (!kIsFrozen<Forward>) e.expect_statistics(at, on.get(on.a.mean), on.get(on.a.variance));
  return true;
}

template <class Forward>
void expect_all_forward(const Version<Forward>& version) {
  int taken = 0;
  for (const Case& at : all_cases()) taken += expect_forward(version, at);
  EXPECT_GE(taken, 25);
}
TEST_P(BatchNormCudaForwardTraining, AgainstReference) { expect_all_forward(GetParam()); }
TEST_P(BatchNormCudaForwardInference, AgainstReference) { expect_all_forward(GetParam()); }

TEST_P(BatchNormCudaForwardTraining, AConstantGivesTheShift) {
  const Case at{200, 20};
  Expected e(at, false);
  e.x.assign(e.x.size(), 12345.678f);
  const Call<ForwardTraining> on(at, e);
  on.run(GetParam());
  const auto y = on.get(on.a.y), mean = on.get(on.a.mean), variance = on.get(on.a.variance);
  for (std::size_t i = 0; i < y.size(); ++i) ASSERT_EQ(y[i], e.beta[i % 20]) << i;
  for (std::size_t c = 0; c < 20; ++c) EXPECT_TRUE(mean[c] == 12345.678f && variance[c] == 0) << c;
}

TEST_P(BatchNormCudaForwardTraining, AnOutlierInTheFirstRowDoesNoHarm) {
  const Case at{3000, 4};  // the first row is the pivot of a channel's moments
  Expected e(at, false);
  e.x[0] = 1e4f;
  e.x[1] = -1e4f;
  e.compute(at);
  const Call<ForwardTraining> on(at, e);
  on.run(GetParam());
  // The pivot is 55 standard deviations from the mean, so differences from it carry 55 roundings.
  EXPECT_TRUE(compare(on.get(on.a.y), e.y, 55 * kEpsilon, 4 * kEpsilon).ok);
  EXPECT_TRUE(compare(on.get(on.a.variance), e.variance, 0, 55 * kEpsilon).ok);
}

// A NaN affects its whole channel in training, and only its own element in inference.
template <class Forward>
void expect_nan_passes_the_relu(const Version<Forward>& version) {
  const Case at{67, 16, true};
  Expected e(at, kIsFrozen<Forward>);
  e.x[16 * 40 + 5] = std::nanf("");
  const Call<Forward> on(at, e);
  on.run(version);
  const auto y = on.get(on.a.y);
  for (std::size_t i = 0; i < y.size(); ++i)
    ASSERT_EQ(std::isnan(y[i]), kIsFrozen<Forward> ? i == 16 * 40 + 5 : i % 16 == 5) << i;
  if constexpr (!kIsFrozen<Forward>) {
    EXPECT_TRUE(std::isnan(on.get(on.a.variance)[5]) && !std::isnan(on.get(on.a.variance)[4]));
  }
}
TEST_P(BatchNormCudaForwardTraining, NanStaysInItsChannelAndPassesTheRelu) { expect_nan_passes_the_relu(GetParam()); }
TEST_P(BatchNormCudaForwardInference, NanPassesTheReluWithoutSpreading) { expect_nan_passes_the_relu(GetParam()); }

template <class Forward>
void expect_in_place_and_runs_alike(const Version<Forward>& version) {
  const Case at{1000, 12, true, true};
  const Expected e(at, kIsFrozen<Forward>);
  const Call<Forward> apart(at, e), again(at, e);
  Call<Forward> over_x(at, e), over_residual(at, e);
  apart.run(version);
  again.run(version);
  const auto y = apart.get(apart.a.y);
  EXPECT_TRUE(same_bits(again.get(again.a.y), y));
  over_x.a.y = over(over_x.a.x);
  over_x.run(version);
  EXPECT_TRUE(same_bits(over_x.get(over_x.a.x), y));
  if constexpr (!kIsFrozen<Forward>) {
    EXPECT_TRUE(same_bits(over_x.get(over_x.a.mean), apart.get(apart.a.mean)));
  }
  over_residual.a.y = over(over_residual.a.residual);
  if (version.number < 5) {
    EXPECT_EQ(version.why_not(over_residual.a), "y is the residual, which this version overwrites before it is added");
    return;
  }
  over_residual.run(version);
  EXPECT_TRUE(same_bits(over_residual.get(over_residual.a.residual), y));
}
TEST_P(BatchNormCudaForwardTraining, InPlaceAndDeterministic) { expect_in_place_and_runs_alike(GetParam()); }
TEST_P(BatchNormCudaForwardInference, InPlaceAndDeterministic) { expect_in_place_and_runs_alike(GetParam()); }

// --- backward, with batch and frozen statistics --------------------------------------------------------------------

struct BackwardVersion {
  Version<Backward> version;
  bool is_frozen;
};
std::vector<BackwardVersion> backward_versions() {
  std::vector<BackwardVersion> all;
  for (const auto& version : backward_training_versions()) all.push_back({version, false});
  for (const auto& version : backward_frozen_versions()) all.push_back({version, true});
  return all;
}
using BatchNormCudaBackward = VersionTest<BackwardVersion>;
INSTANTIATE_TEST_SUITE_P(Versions, BatchNormCudaBackward, ::testing::ValuesIn(backward_versions()), [](const auto& at) {
  return fmt::format("v{}_{}{}", at.param.version.number, at.param.version.name, at.param.is_frozen ? "_frozen" : "");
});

bool expect_backward(const Version<Backward>& version, const Case& at, bool is_frozen) {
  SCOPED_TRACE(at.text());
  const Expected e(at, is_frozen);
  const Call<Backward> on(at, e);
  if (!version.why_not(on.a).empty()) return false;
  on.run(version);
  EXPECT_TRUE(on.intact());
  e.expect_backward(on.get(on.a.dx), on.get(on.a.dgamma), on.get(on.a.dbeta));
  EXPECT_TRUE(!at.add || same_numbers(on.get(on.a.dresidual), e.dresidual));
  return true;
}

TEST_P(BatchNormCudaBackward, AgainstReference) {
  int taken = 0;
  for (const Case& at : all_cases()) taken += expect_backward(GetParam().version, at, GetParam().is_frozen);
  EXPECT_GE(taken, 25);
}

void expect_statistics_passed_on(const Version<Backward>& version, bool is_frozen) {
  for (const Case& at : {Case{5, 4}, Case{600, 36, true, true}}) {  // one block; several parts and tiles
    const Expected e(at, is_frozen);
    Call<Backward> on(at, e);
    on.a.mean_out = on.out(at.c);
    on.a.variance_out = on.out(at.c);
    on.a.variance_factor = 1.25f;
    on.run(version);
    Floats scaled = e.variance;
    for (float& value : scaled) value *= 1.25f;
    EXPECT_TRUE(on.intact());
    EXPECT_TRUE(same_bits(on.get(on.a.mean_out), e.mean));
    EXPECT_TRUE(same_bits(on.get(on.a.variance_out), scaled));
  }
}
TEST_P(BatchNormCudaBackward, PassesOnTheStatistics) {
  expect_statistics_passed_on(GetParam().version, GetParam().is_frozen);
}

TEST_P(BatchNormCudaBackward, ExactOnIntegersAndDeterministic) {
  const Case at{1234, 20, true};
  Expected e(at, GetParam().is_frozen);
  e.dy = small_integers<float>(at.size(), 9, 1);
  e.compute(at);
  const Call<Backward> on(at, e), again(at, e);
  on.run(GetParam().version);
  again.run(GetParam().version);
  EXPECT_TRUE(same_numbers(on.get(on.a.dbeta), e.dbeta));
  for (const auto output : {&Backward::dx, &Backward::dgamma})
    EXPECT_TRUE(same_bits(on.get(on.a.*output), again.get(again.a.*output)));
}

TEST_P(BatchNormCudaBackward, DxOrDresidualMayAliasDy) {
  const auto& version = GetParam().version;
  for (const bool relu : {false, true})
    for (const bool add : {false, true}) {
      const Case at{300, 12, relu, add};
      const Expected e(at, GetParam().is_frozen);
      const Call<Backward> apart(at, e);
      Call<Backward> over_dx(at, e), over_residual(at, e);
      apart.run(version);
      over_dx.a.dx = over(over_dx.a.dy);
      over_dx.run(version);
      EXPECT_TRUE(same_bits(over_dx.get(over_dx.a.dy), apart.get(apart.a.dx))) << relu << add;
      EXPECT_TRUE(same_bits(over_dx.get(over_dx.a.dgamma), apart.get(apart.a.dgamma))) << relu << add;
      if (!add) continue;
      over_residual.a.dresidual = over(over_residual.a.dy);
      over_residual.run(version);
      EXPECT_TRUE(same_bits(over_residual.get(over_residual.a.dx), apart.get(apart.a.dx))) << relu;
      EXPECT_TRUE(same_bits(over_residual.get(over_residual.a.dy), apart.get(apart.a.dresidual))) << relu;
    }
}

TEST_P(BatchNormCudaBackward, NanAffectsItsChannelOrOneFrozenElement) {
  const Case at{67, 16};
  Expected e(at, GetParam().is_frozen);
  e.dy[16 * 40 + 5] = std::nanf("");
  const Call<Backward> on(at, e);
  on.run(GetParam().version);
  const auto dx = on.get(on.a.dx), dgamma = on.get(on.a.dgamma), dbeta = on.get(on.a.dbeta);
  for (std::size_t i = 0; i < dx.size(); ++i)
    ASSERT_EQ(std::isnan(dx[i]), GetParam().is_frozen ? i == 16 * 40 + 5 : i % 16 == 5) << i;
  for (std::size_t c = 0; c < 16; ++c)
    EXPECT_TRUE(std::isnan(dgamma[c]) == (c == 5) && std::isnan(dbeta[c]) == (c == 5)) << c;
}

// --- grid-stride loops, array bounds, rejected problems, cuDNN -----------------------------------------------------

TEST(BatchNormCuda, PassesStrideOverMoreElementsThanTheGridHasThreads) {
  NEEDS_DEVICE();
  const FewBlocks few(2);
  for (const Case& at : {Case{1500, 4, true, true}, Case{1500, 4, true, false}, Case{1500, 4, false, true}}) {
    EXPECT_TRUE(expect_forward(forward_training_versions()[0], at));
    EXPECT_TRUE(expect_backward(backward_training_versions()[0], at, false));
    // Use an exact allocation for y. A guard would not reveal an overrun that adds zero to it.
    Call<ForwardTraining> on(at, Expected(at, false));
    device::Array<float> exact(at.size());
    on.a.y = exact.data();
    on.run(forward_training_versions()[0]);
  }
}

// Arrays that exactly fill their allocations, so that accesses past the last channel or row are detected.
struct ExactArrays {
  const float* in(std::span<const float> values) { return inputs.emplace_back(values).data(); }
  const float* exact(std::span<const float> values) { return in(values); }
  float* out(int64_t size) { return outputs.emplace_back(size).data(); }
  std::deque<ExactInput<float>> inputs;
  std::deque<device::Array<float>> outputs;
};

template <class Arguments>
void expect_no_access_beyond(const device::Versions<Arguments>& versions) {
  for (const Version<Arguments>& version : versions)
    for (const auto& [rows, c] : {std::pair{1, 6}, {1, 12}, {1, 20}, {3, 36}, {40, 9}, {33, 4}}) {
      const Case at{rows, c, true, true};
      ExactArrays arrays;
      Arguments a;
      arguments_of(at, Expected(at, true), arrays, a);
      if (!version.why_not(a).empty()) continue;
      EXPECT_NO_THROW(run_version(version, "batch_norm", a)) << version.number << ' ' << at.text();
    }
}

TEST(BatchNormCuda, NothingBeyondTheArraysIsTouched) {
  NEEDS_DEVICE();
  expect_no_access_beyond(forward_training_versions());
  expect_no_access_beyond(forward_inference_versions());
  expect_no_access_beyond(backward_training_versions());
  expect_no_access_beyond(backward_frozen_versions());
}

TEST(BatchNormCudaErrors, MessagesGiveTheReason) {
  const auto why = [](int version, Problem problem, int64_t rows) {
    const auto at = static_cast<std::size_t>(version - 1);
    const std::string forward = forward_training_versions()[at].why_not({problem, rows, {}, {}, {}, {}, {}, {}, {}});
    const std::string backward =
        backward_training_versions()[at].why_not({problem, rows, {}, {}, {}, {}, {}, {}, {}, {}, {}, {}});
    return forward == backward ? forward : forward + "|" + backward;
  };
  for (int version = 1; version <= 5; ++version) {
    EXPECT_EQ(why(version, {8}, 10), "");
    EXPECT_EQ(why(version, {0}, 1), "c=0 and rows=1 must be positive");
    EXPECT_EQ(why(version, {8}, 0), "c=8 and rows=0 must be positive");
    EXPECT_EQ(why(version, {8, 0.0}, 1), "eps=0 must be finite and positive");
    EXPECT_EQ(why(version, {8, std::nan("")}, 1), "eps=nan must be finite and positive");
    EXPECT_EQ(why(version, {int64_t{1} << 31}, 1), "2147483648 channels are more than a grid's 2147483647 blocks");
    EXPECT_EQ(why(version, {1 << 20}, int64_t{1} << 40),
              "1099511627776 rows of 1048576 channels overflow a 64-bit size");
  }
  EXPECT_EQ(why(2, {32768}, 1000), "");
  EXPECT_EQ(why(2, {32769}, 1000), "32769 channels are more than 4096 tiles of 8");
  EXPECT_EQ(why(2, {8}, 65535 * 512), "");
  EXPECT_EQ(why(2, {8}, 65535 * 512 + 1), "33553921 rows are more than 65535 blocks of 512 rows");
  for (const int version : {3, 4, 5})
    EXPECT_EQ(why(version, {6}, 10), "6 channels: 16-byte accesses need a multiple of 4");
  const int limit = max_shared_bytes(), max_rows = limit / 16;
  const auto too_large = [&](int rows, int bytes) {
    return fmt::format("{} rows of 4 channels take {} bytes of shared memory, more than {}", rows, bytes, limit);
  };
  EXPECT_EQ(why(4, {8}, max_rows / 2), "");
  EXPECT_EQ(why(4, {8}, max_rows / 2 + 1), "|" + too_large(max_rows / 2 + 1, limit + 32));
  EXPECT_EQ(why(4, {8}, max_rows), "|" + too_large(max_rows, 2 * limit));
  EXPECT_EQ(why(4, {8}, max_rows + 1),
            too_large(max_rows + 1, limit + 16) + "|" + too_large(max_rows + 1, 2 * limit + 32));
  EXPECT_EQ(forward_inference_versions()[2].why_not({{8}, 1, {}, {}, {}, reinterpret_cast<float*>(20), {}, {}, {}}),
            "the address 0x14 is not a multiple of 16, which 16-byte accesses need");
}

template <class Arguments, class Expect>
void expect_vendor(const Version<Arguments>* vendor, Expect expect) {
  if (!vendor) GTEST_SKIP() << "built without cuDNN";
  Arguments small{};
  small.problem.c = 8;
  small.rows = 10;
  if (const std::string reason = vendor->why_not(small); !reason.empty()) GTEST_SKIP() << reason;
  for (const Case& at : {Case{1000, 16}, Case{333, 20, true, true}, Case{64, 7, true}})
    EXPECT_TRUE(expect(*vendor, at));
}

TEST(BatchNormCudnn, ForwardTraining) {
  expect_vendor(forward_training_versions().vendor(), expect_forward<ForwardTraining>);
}
TEST(BatchNormCudnn, ForwardInference) {
  expect_vendor(forward_inference_versions().vendor(), expect_forward<ForwardInference>);
}
TEST(BatchNormCudnn, BackwardTraining) {
  expect_vendor(backward_training_versions().vendor(), [](const auto& version, const Case& at) {
    expect_statistics_passed_on(version, false);
    return expect_backward(version, at, false);
  });
}

}  // namespace skewbench::batch_norm::batch_norm_cuda_test
