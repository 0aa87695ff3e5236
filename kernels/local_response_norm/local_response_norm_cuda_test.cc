// Compares every CUDA version with the reference in both forms: windows that cross every border, and sizes near block
// and quad boundaries. Scales of integer inputs must be exact, and everything else within the float error bound.
#include "kernels/local_response_norm/local_response_norm.h"

#include "kernels/testing/device_arrays.h"

namespace skewbench::local_response_norm::local_response_norm_cuda_test {

using namespace test_arrays;
using Floats = AlignedVector<float>;

constexpr auto kAcross = Form::across_channels, kWithin = Form::within_channel;

std::vector<Problem> problems() {
  struct Image {
    int64_t h, w, c;
  };
  std::vector<Problem> list;
  for (const auto& [h, w, c] : {Image{1, 1, 1},
                                {1, 2, 2},
                                {2, 1, 4},
                                {3, 4, 5},
                                {4, 3, 8},
                                {7, 6, 12},
                                {1, 32, 16},
                                {2, 33, 16},
                                {1, 43, 3},
                                {1, 16, 8}})
    for (const int64_t size : {1, 3, 5, 7})
      for (const Form form : {kAcross, kWithin}) list.push_back({h, w, c, size, 0.7f, 0.75f, form});
  for (const float beta : {0.5f, 1.0f, 2.0f})
    for (const Form form : {kAcross, kWithin}) list.push_back({3, 3, 8, 3, 0.7f, beta, form});
  for (int64_t i = 0; i < random_case_count(4, 200); ++i) {
    Draw draw(i);
    list.push_back({draw.from(1, 9), draw.from(1, 9), draw.from(1, 24), 2 * draw.from(0, 4) + 1, 0.9f, 0.75f,
                    draw.from(0, 1) ? kAcross : kWithin});
  }
  return list;
}

std::string text(const Problem& p) {
  return fmt::format("h={} w={} c={} size={} beta={} {}", p.h, p.w, p.c, p.size, p.beta,
                     p.form == kAcross ? "across" : "within");
}

constexpr int64_t kBatch = 2;
int64_t size_of(const Problem& p) { return kBatch * p.h * p.w * p.c; }

// Relative error bound in float epsilons. It covers a sum of size^2 terms,
// the power (4 ulps from approximate instructions, plus rounding of the exponent) and a few products.
double roundings(const Problem& p) { return 0.5 * static_cast<double>(p.size * p.size) + 16; }

struct Result {
  Floats y, scale;
};

// Returns false if the version rejects the problem.
bool run(const device::Version<Forward>& version, const Problem& p, const Floats& x, Result& result) {
  const DeviceArray<float> in(x);
  DeviceArray<float> y(size_of(p)), scale(size_of(p));
  const Forward arguments{p, kBatch, in.data(), y.data(), scale.data()};
  if (!version.why_not(arguments).empty()) return false;
  run_version(version, "response norm forward", arguments);
  EXPECT_TRUE(in.intact() && y.intact() && scale.intact());
  const auto of_y = y.download(), of_scale = scale.download();
  result = {{of_y.begin(), of_y.end()}, {of_scale.begin(), of_scale.end()}};
  return true;
}

bool run(const device::Version<Backward>& version, const Problem& p, const Floats& x, const Result& forward,
         const Floats& dy, Floats& result) {
  const DeviceArray<float> in_x(x), in_y(forward.y), in_scale(forward.scale), in_dy(dy);
  DeviceArray<float> dx(size_of(p));
  const Backward arguments{p, kBatch, in_x.data(), in_y.data(), in_scale.data(), in_dy.data(), dx.data()};
  if (!version.why_not(arguments).empty()) return false;
  run_version(version, "response norm backward", arguments);
  EXPECT_TRUE(in_x.intact() && in_y.intact() && in_scale.intact() && in_dy.intact() && dx.intact());
  const auto values = dx.download();
  result.assign(values.begin(), values.end());
  return true;
}

Result reference(const Problem& p, const Floats& x) {
  Result r{Floats(x.size()), Floats(x.size())};
  run_ref(Forward{p, kBatch, x.data(), r.y.data(), r.scale.data()});
  return r;
}

Floats reference(const Problem& p, const Floats& x, const Result& forward, const Floats& dy) {
  Floats dx(x.size());
  run_ref(Backward{p, kBatch, x.data(), forward.y.data(), forward.scale.data(), dy.data(), dx.data()});
  return dx;
}

VERSION_SUITE(ResponseNormCudaForward, forward_versions());
VERSION_SUITE(ResponseNormCudaBackward, backward_versions());

TEST_P(ResponseNormCudaForward, EqualsTheReference) {
  int taken = 0;
  for (const Problem& p : problems()) {
    SCOPED_TRACE(text(p));
    auto x = normals<float>(size_of(p), 1);
    for (float& value : x) value *= 3;
    Result got, again;
    if (!run(GetParam(), p, x, got)) continue;
    ++taken;
    run(GetParam(), p, x, again);
    const Result want = reference(p, x);
    EXPECT_TRUE(within(got.scale, want.scale, want.scale, roundings(p)));
    EXPECT_TRUE(within(got.y, want.y, magnitudes(want.y), roundings(p)));
    EXPECT_TRUE(same_bits(again.y, got.y) && same_bits(again.scale, got.scale));
  }
  EXPECT_GT(taken, 10);
}

// alpha per element is 1: scales are integers.
TEST_P(ResponseNormCudaForward, ScalesOfIntegersAreExact) {
  for (const Problem& p : {Problem{3, 4, 8, 3, 3.0f, 0.75f, kAcross},
                           {3, 4, 8, 3, 9.0f, 0.75f, kWithin},
                           {2, 3, 8, 5, 5.0f, 0.75f, kAcross}}) {
    const auto x = small_integers<float>(size_of(p), 9, 2);
    Result got;
    ASSERT_TRUE(run(GetParam(), p, x, got));
    EXPECT_TRUE(same_bits(got.scale, reference(p, x).scale)) << text(p);
  }
}

TEST_P(ResponseNormCudaBackward, EqualsTheReference) {
  int taken = 0;
  for (const Problem& p : problems()) {
    SCOPED_TRACE(text(p));
    auto x = normals<float>(size_of(p), 3);
    for (float& value : x) value *= 3;
    const auto dy = normals<float>(size_of(p), 4);
    const Result forward = reference(p, x);
    Floats got, again;
    if (!run(GetParam(), p, x, forward, dy, got)) continue;
    ++taken;
    run(GetParam(), p, x, forward, dy, again);
    // With x negative and all else positive, both terms of dx have the same sign, which gives the sum of magnitudes.
    auto minus_x = magnitudes(x);
    for (float& value : minus_x) value = -value;
    const Floats magnitude = reference(p, minus_x, {magnitudes(forward.y), forward.scale}, magnitudes(dy));
    EXPECT_TRUE(within(got, reference(p, x, forward, dy), magnitude, roundings(p)));
    EXPECT_TRUE(same_bits(again, got));
  }
  EXPECT_GT(taken, 10);
}

TEST(ResponseNormCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  DeviceArray<float> a(64);
  const auto rejection_message = [&](std::size_t version, const Problem& p, int64_t n, const float* x) {
    return refusal([&] {
      device::launch(forward_versions()[version], "norm", Forward{p, n, x, a.data(), a.data()}, nullptr, nullptr);
    });
  };
  EXPECT_EQ(rejection_message(0, {2, 2, 4, 2}, 1, a.data()),
            "norm v1 output_per_thread: local response norm over 2: the size must be odd and positive");
  EXPECT_EQ(rejection_message(0, {2, 2, 4, 3}, 0, a.data()),
            "norm v1 output_per_thread: batch size 0: it must be positive");
  EXPECT_EQ(rejection_message(0, {2, 1 << 20, 16, 3}, 1, a.data()),
            "norm v1 output_per_thread: rows of 1048576 x 16 floats: the limit is 8388480 per row");
  EXPECT_EQ(rejection_message(0, {2, 2, 4, 3}, int64_t{1} << 30, a.data()),
            "norm v1 output_per_thread: 1073741824 images of 2 rows of 8 floats: too many for a grid");
  EXPECT_EQ(rejection_message(0, {2, 2, 4, (1 << 21) + 1}, 1, a.data()),
            "norm v1 output_per_thread: a window of 2097153: it may be at most 1048576");
  EXPECT_EQ(rejection_message(1, {2, 2, 6, 3}, 1, a.data()),
            "norm v2 four_channels: 6 channels are not a multiple of 4");
  EXPECT_EQ(rejection_message(1, {2, 2, 4, 7}, 1, a.data()),
            "norm v2 four_channels: a window of 7 channels: this version supports 3 and 5");
  EXPECT_NE(rejection_message(1, {2, 2, 4, 3}, 1, a.data() + 1).find("is not a multiple of 16"), std::string::npos);
}

}  // namespace skewbench::local_response_norm::local_response_norm_cuda_test
