// Holds the default kernels to their sectors and bank conflicts, and group norm to its traffic and blocks.
// The pages of kernels/ state these figures. Only tools/emulator can count, so a GPU skips these tests.
// environment: SKEWBENCH_CUDA_CHECKS=0
#include <deque>
#include <functional>

#include "kernels/augment/augment.h"
#include "kernels/batch_norm/batch_norm.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/elementwise/elementwise.h"
#include "kernels/evo_norm/evo_norm.h"
#include "kernels/group_norm/group_norm.h"
#include "kernels/linear/linear.h"
#include "kernels/local_response_norm/local_response_norm.h"
#include "kernels/mix/mix.h"
#include "kernels/pooling/pooling.h"
#include "kernels/quantize/low_precision.h"
#include "kernels/quantize/qsgd.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"
#include "kernels/sgd/device_layout.h"
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"
#include "kernels/squared_distance/squared_distance.h"
#include "kernels/testing/device_arrays.h"
#include "tools/emulator/machine/counts.h"

namespace skewbench::bench_kernels::counting_warps_cuda_test {

constexpr double kRounding = 0.005;  // the limits have two decimals

/// Limits on the sectors and on the wavefronts, each divided by its ideal.
struct Ratios {
  double sectors, wavefronts;
};
constexpr Ratios kIdeal{1, 1};

struct CallCounts {
  cuda_on_cpu::Counts sum;  // over the launches
  int64_t fewest_blocks = INT64_MAX;
};

/// Runs call() and waits for its kernels.
CallCounts count_call(bool counts_warps, const std::function<void()>& call) {
  static CallCounts counts;  // on_launch takes a plain function
  counts = {};
  cuda_on_cpu::on_launch = [](const cuda_on_cpu::LaunchReport& launch) {
    counts.sum.add(launch.counts);
    counts.fewest_blocks = std::min(counts.fewest_blocks, int64_t{launch.grid[0]} * launch.grid[1] * launch.grid[2]);
  };
  cuda_on_cpu::counts_launches = true;
  cuda_on_cpu::counts_warps = counts_warps;
  call();
  return counts;
}

class WarpCountsCuda : public testing::Test {
 protected:
  void SetUp() override {
    NEEDS_DEVICE();
    if (!device::properties().is_on_cpu) GTEST_SKIP() << "only the emulator counts";
  }
  void TearDown() override {
    cuda_on_cpu::counts_launches = false;
    cuda_on_cpu::counts_warps = false;
    cuda_on_cpu::on_launch = nullptr;
  }

  /// Returns a new array. Only top-k's accesses depend on the values, so it asks for normals().
  template <class T = float>
  T* zeros(int64_t count) {
    auto& array = arrays_.emplace_back(count * int64_t{sizeof(T)});
    device::fill_bytes(array.data(), 0, array.bytes(), nullptr);
    return reinterpret_cast<T*>(array.data());
  }
  float* normals(int64_t count) {
    const auto values = test_arrays::normals<float>(count, 1);
    float* const array = zeros(count);
    test_arrays::to_device(array, std::vector<float>(values.begin(), values.end()));
    return array;
  }

  /// Runs the version with this name, or else the default.
  template <class Arguments>
  static void run(const Arguments& a, const char* name = nullptr) {
    const auto versions = versions_of(a);
    test_arrays::run_version(name ? device::find_version(versions, name) : device::preferred_version(versions, a),
                             versions.name(), a);
  }

  template <class Arguments>
  static void expect(const Arguments& a, Ratios most, const char* name = nullptr) {
    expect_ratios(versions_of(a).name(), most, [&] { run(a, name); });
  }

  void expect_convolution(const conv2d::Problem& p, const char* name, Ratios forward, Ratios input, Ratios filter) {
    fmt::print("{} channels to {}, {}x{}, stride {}, {}\n", p.c, p.k, p.r, p.s, p.stride, name ? name : "fp32");
    float *const x = zeros(p.x_size(1)), *const w = zeros(p.filter_size()), *const y = zeros(p.y_size(1));
    expect(conv2d::Forward{p, 1, x, w, nullptr, y}, forward, name);
    if (p.c > 3) expect(conv2d::BackwardInput{p, 1, y, w, x}, input, name);  // images need no gradient
    expect(conv2d::BackwardFilter{p, 1, x, y, w, nullptr}, filter, name);
  }

  std::pair<group_norm::Forward, group_norm::Backward> group_norm_calls(int64_t pixels, int64_t c, int64_t n,
                                                                        bool add) {
    const group_norm::Problem p{.pixels = pixels, .c = c, .groups = 2, .relu = true, .add = add};
    const int64_t size = n * pixels * c;
    const group_norm::Forward f{p,           n,           zeros(size),  zeros(c),    zeros(c),
                                zeros(size), zeros(size), zeros(2 * n), zeros(2 * n)};
    return {f, {p, n, f.x, f.y, zeros(size), f.gamma, f.mean, f.rstd, zeros(size), zeros(size), zeros(c), zeros(c)}};
  }

  std::deque<device::Array<std::byte>> arrays_;

 private:
  static void expect_ratios(const char* operation, Ratios most, const std::function<void()>& call) {
    const cuda_on_cpu::Counts counts = count_call(/*counts_warps=*/true, call).sum;
    fmt::print("  {}: sectors {:.3f}, wavefronts {:.3f}\n", operation, counts.sectors.ratio(),
               counts.wavefronts.ratio());
    EXPECT_GT(counts.sectors.requests, 0u) << operation;
    EXPECT_LE(counts.sectors.ratio(), most.sectors + kRounding) << operation;
    EXPECT_LE(counts.wavefronts.ratio(), most.wavefronts + kRounding) << operation;
  }
};

constexpr conv2d::Problem kConv16{32, 32, 16, 16, 3, 3, 1, 1}, kConv32{16, 16, 32, 32, 3, 3, 1, 1},
    kConv64{8, 8, 64, 64, 3, 3, 1, 1};

TEST_F(WarpCountsCuda, ResNet20MainConvolutionsAreIdeal) {
  for (const conv2d::Problem& p : {kConv16, kConv32, kConv64}) expect_convolution(p, nullptr, kIdeal, kIdeal, kIdeal);
}

TEST_F(WarpCountsCuda, ResNet20MainConvolutionsWithTf32) {
  expect_convolution(kConv16, "tf32", {1, 1.04}, {1, 1.04}, {1, 1.05});
  expect_convolution(kConv32, "tf32", {1, 1.01}, {1, 1.01}, {1, 1.06});
  expect_convolution(kConv64, "tf32", kIdeal, kIdeal, {1, 1.13});
}

TEST_F(WarpCountsCuda, ResNet20OtherConvolutions) {
  expect_convolution({32, 32, 3, 16, 3, 3, 1, 1}, nullptr, {2.14, 1.37}, {}, {2.07, 1.32});
  expect_convolution({32, 32, 16, 32, 3, 3, 2, 1}, nullptr, kIdeal, kIdeal, kIdeal);
  expect_convolution({32, 32, 16, 32, 1, 1, 2, 0}, nullptr, kIdeal, kIdeal, kIdeal);
}

TEST_F(WarpCountsCuda, GroupNorm) {
  for (const auto& [pixels, c] : {std::pair{1024, 16}, {56 * 56, 64}}) {  // ResNet-20 and ResNet-18
    const auto [forward, backward] = group_norm_calls(pixels, c, 2, /*add=*/true);
    expect(forward, kIdeal);
    expect(backward, kIdeal);
  }
}

// Requested bytes are relative to the compulsory ones. Both they and the blocks are proportional to the batch size.
TEST_F(WarpCountsCuda, GroupNormOfResNet18) {
  struct Limits {
    int64_t side, c;
    double forward, backward, forward_add, backward_add;
    int64_t forward_blocks, backward_blocks;  // at batch 32
  };
  const auto expect_traffic = [](const auto& a, double most, int64_t blocks) {
    const CallCounts counts = count_call(/*counts_warps=*/false, [&] { run(a); });
    const double ratio = static_cast<double>(counts.sum.global_bytes_read + counts.sum.global_bytes_written) /
                         static_cast<double>(a.bytes_read() + a.bytes_written());
    fmt::print("  {}, residual {}: {:.3f} times the compulsory bytes, {} blocks at batch 32\n", versions_of(a).name(),
               a.problem.add, ratio, counts.fewest_blocks * 32 / a.n);
    EXPECT_GE(ratio, 1);
    EXPECT_LE(ratio, most + kRounding);
    EXPECT_EQ(counts.fewest_blocks * 32 / a.n, blocks);
  };
  const Limits all[] = {{112, 64, 1.53, 1.77, 1.35, 1.42, 3136, 4096},
                        {56, 64, 1.52, 1.78, 1.35, 1.43, 832, 1600},
                        {28, 128, 1.53, 1.80, 1.35, 1.44, 448, 832},
                        {14, 256, 1.54, 1.83, 1.36, 1.47, 256, 448},
                        {7, 512, 1.17, 1.86, 1.12, 1.49, 64, 256}};  // forward, a group fits into shared memory
  for (const Limits& most : all) {
    fmt::print("{0}x{0} pixels, {1} channels\n", most.side, most.c);
    const int64_t n = most.side > 14 ? 1 : 32;
    for (const bool add : {false, true}) {
      const auto [forward, backward] = group_norm_calls(most.side * most.side, most.c, n, add);
      expect_traffic(forward, add ? most.forward_add : most.forward, most.forward_blocks);
      expect_traffic(backward, add ? most.backward_add : most.backward, most.backward_blocks);
      arrays_.clear();
    }
  }
}

TEST_F(WarpCountsCuda, BatchNorm) {
  using namespace batch_norm;
  const int64_t rows = 2048, c = 16;
  const Problem p{.c = c, .relu = true};
  float *const x = zeros(rows * c), *const residual = zeros(rows * c), *const y = zeros(rows * c);
  float *const gamma = zeros(c), *const beta = zeros(c), *const mean = zeros(c), *const variance = zeros(c);
  expect(ForwardTraining{p, rows, x, gamma, beta, residual, y, mean, variance}, kIdeal);
  expect(ForwardInference{p, rows, x, mean, variance, gamma, beta, residual, y}, kIdeal);
  expect(Backward{p, rows, x, y, zeros(rows * c), mean, variance, gamma, zeros(rows * c), residual, zeros(c), zeros(c)},
         kIdeal);
}

TEST_F(WarpCountsCuda, OtherNorms) {
  const int64_t c = 16, size = 1024 * c;
  float *const x = zeros(size), *const y = zeros(size), *const dy = zeros(size), *const dx = zeros(size);
  float *const gamma = zeros(c), *const mean = zeros(c), *const rstd = zeros(c), *const scale = zeros(size);
  const evo_norm::Problem evo{1024, c, evo_norm::default_groups(c)};
  expect(evo_norm::Forward{evo, 1, x, gamma, zeros(c), y, mean, rstd}, {1.97, 1});
  expect(evo_norm::Backward{evo, 1, x, dy, gamma, mean, rstd, dx, zeros(c), zeros(c)}, {1.95, 1});
  const local_response_norm::Problem response{14, 14, 32};
  expect(local_response_norm::Forward{response, 1, x, y, scale}, {1.43, 1});
  expect(local_response_norm::Backward{response, 1, x, y, scale, dy, dx}, {1.69, 1});
}

TEST_F(WarpCountsCuda, Pooling) {
  using namespace pooling;
  for (const Problem& p : {Problem{Kind::max, 28, 28, 32, 3, 2, 0, true}, Problem{Kind::global_average, 8, 8, 64}}) {
    float *const x = zeros(p.x_size(2)), *const y = zeros(p.y_size(2));
    uint8_t* const winners = zeros<uint8_t>(p.y_size(2));
    expect(Forward{p, 2, x, y, winners}, kIdeal);
    expect(Backward{p, 2, y, winners, x}, kIdeal);
  }
}

TEST_F(WarpCountsCuda, Classifier) {
  const int64_t n = 32, c = 64, k = 10;
  float *const x = zeros(n * c), *const weights = zeros(k * c), *const bias = zeros(k), *const y = zeros(n * k);
  expect(linear::Forward{{c, k}, n, x, weights, bias, y}, {1.35, 1});
  expect(linear::BackwardInput{{c, k}, n, y, weights, x}, {1.32, 1.09});
  expect(linear::BackwardWeights{{c, k}, n, x, y, weights, bias}, {1.25, 1.11});
  expect(softmax_cross_entropy::LossAndGradient{n, k, y, zeros<int32_t>(n), nullptr, n, zeros(n), zeros(n * k),
                                                zeros<double>(1)},
         kIdeal);
}

constexpr int64_t kCount = 1 << 14;

TEST_F(WarpCountsCuda, VectorsAndImages) {
  float *const a = zeros(kCount), *const b = zeros(kCount), *const out = zeros(kCount);
  expect(elementwise::ReluForward{kCount, a, out}, kIdeal);
  expect(elementwise::ReluBackward{kCount, a, b, out}, kIdeal);
  expect(elementwise::Add{kCount, a, b, out}, kIdeal);
  const mix::Input<float> inputs[] = {{a, 1, 0.5f}, {b, 1, 0.5f}};
  expect(mix::Mix<float>{inputs, kCount, out, 1}, kIdeal);
  Layout layout;
  layout.add("all", TensorKind::weight, 1, kCount);
  const sgd::DeviceLayout tensors(layout);
  expect(sgd::Step{tensors.table(), {.lr = 0.1, .momentum = 0.9}, out, a, b, out, true}, kIdeal);
  expect(squared_distance::Distance{kCount, a, b, zeros<double>(1)}, kIdeal);
  const augment::Problem image{32, 32, 3};
  uint8_t* const bytes = zeros<uint8_t>(image.image_bytes());
  expect(elementwise::ImageToReal{image.image_bytes() / 3, 3, bytes, a, b, out}, kIdeal);
  expect(augment::Augment{image, 1, bytes, zeros<augment::Change>(1), zeros<uint8_t>(image.image_bytes())}, {2.09, 1});
}

TEST_F(WarpCountsCuda, Codecs) {
  using namespace quantize;
  const Draws draws(17, 0, 0, Purpose::probe);
  float *const x = normals(kCount), *const out = zeros(kCount), *const scale = zeros(1);
  uint32_t* const message = zeros<uint32_t>(kCount);
  const Qsgd qsgd{kCount, 512, 16, Norm::two};
  expect(QsgdEncode{qsgd, draws, x, message}, {1.31, 1});
  expect(QsgdDecode{qsgd, message, out, false}, {1.52, 1});
  expect(ScaledSignEncode{{kCount}, x, out, message}, {1.01, 1});
  expect(ScaledSignDecode{{kCount}, message, out, false}, {1.03, 1});
  expect(TernaryScale{{kCount, 2.5f}, x, scale}, kIdeal);
  expect(TernaryEncode{{kCount, 2.5f}, draws, x, scale, scale, message}, {1.05, 1});
  expect(TopK{{kCount, kCount / 100}, x, zeros<int32_t>(kCount / 100)}, {1.67, 1.03});
  const low_precision::WeightedMessage<float> messages[] = {{message, 1}};
  using low_precision::NumberType;
  for (const auto& [type, sectors] :
       {std::pair{NumberType::bf16, 1.0}, {NumberType::int8, 1.17}, {NumberType::int4, 1.07}}) {
    expect(low_precision::Encode{{type, kCount, kCount}, x, message}, {sectors, 1});
    expect(low_precision::DecodeSum{{type, kCount, kCount}, messages, nullptr, out}, {sectors, 1});
  }
}

}  // namespace skewbench::bench_kernels::counting_warps_cuda_test
