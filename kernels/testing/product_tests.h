// The tests that every CUDA version of conv2d and linear must pass, in all three directions. Included by tests only.
//
// A Case has a batch size `n` and a `problem`. The including test defines sizes(const Case&) and text(const Case&).
#pragma once

#include <bit>
#include <functional>
#include <string_view>

#include "kernels/device/capabilities.h"
#include "kernels/device/device.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::product_tests {

using device::Version;
using test_arrays::DeviceArray;
using test_arrays::ExactInput;
using test_arrays::same_bits;
using test_arrays::same_numbers;
using test_arrays::within;
using Array = AlignedVector<float>;

struct Sizes {
  int64_t x, filter, k, y;
};
struct Inputs {
  Array x, filter, bias, dy;
};

/// Maximum magnitudes of integer inputs, small enough for exact products and sums.
struct Limits {
  int x = 3, filter = 2, dy = 2;
};
inline Inputs integers(const Sizes& sizes, const Limits& limits = {}) {
  using test_arrays::small_integers;
  return {small_integers<float>(sizes.x, limits.x, 0), small_integers<float>(sizes.filter, limits.filter, 1),
          small_integers<float>(sizes.k, 9, 2), small_integers<float>(sizes.y, limits.dy, 3)};
}
inline Inputs randoms(const Sizes& sizes) {
  using test_arrays::normals;
  return {normals<float>(sizes.x, 0), normals<float>(sizes.filter, 1), normals<float>(sizes.k, 2),
          normals<float>(sizes.y, 3)};
}
inline Inputs magnitudes(const Inputs& in) {
  using test_arrays::magnitudes;
  return {magnitudes(in.x), magnitudes(in.filter), magnitudes(in.bias), magnitudes(in.dy)};
}

/// Optional parts of a product: the bias or its gradient, and the ReLU.
struct Extras {
  bool bias, relu;
};
inline constexpr Extras kExtras[] = {{false, false}, {true, true}, {true, false}, {false, true}};
inline constexpr Extras kWithBias{true, false};

/// Builds the arguments of any direction from the inputs x, filter, bias and dy.
template <class Arguments, class Case, class Input>
Arguments arguments(const Case& at, const Input& x, const Input& filter, const Input& bias, const Input& dy,
                    Extras extras, float* out, float* dbias) {
  if constexpr (requires { &Arguments::y; })
    return {at.problem, at.n, x.data(), filter.data(), extras.bias ? bias.data() : nullptr, out, extras.relu};
  else if constexpr (requires { &Arguments::dx; })
    return {at.problem, at.n, dy.data(), filter.data(), out};
  else
    return {at.problem, at.n, x.data(), dy.data(), out, extras.bias ? dbias : nullptr};
}

/// Returns the sizes of a direction's output and of its bias gradient, which is 0 if there is none.
template <class Arguments>
std::pair<int64_t, int64_t> output_sizes(const Sizes& sizes, Extras extras) {
  if constexpr (requires { &Arguments::y; })
    return {sizes.y, 0};
  else if constexpr (requires { &Arguments::dx; })
    return {sizes.x, 0};
  else
    return {sizes.filter, extras.bias ? sizes.k : 0};
}

/// Returns the reference's output, followed by the bias gradient.
template <class Arguments, class Case>
Array reference(const Case& at, const Inputs& in, Extras extras) {
  const auto [size, biases] = output_sizes<Arguments>(sizes(at), extras);
  Array out(static_cast<std::size_t>(size + biases));
  run_ref(arguments<Arguments>(at, in.x, in.filter, in.bias, in.dy, extras, out.data(), out.data() + size));
  return out;
}

/// Returns the same from a CUDA version, on arrays that are misaligned by `shift` floats.
template <int shift = 0, class Arguments, class Case>
std::vector<float> run(const Version<Arguments>& version, const Case& at, const Inputs& in, Extras extras = kWithBias) {
  const auto input = [](const Array& values) {
    if constexpr (shift == 0)
      return ExactInput<float>(values);
    else
      return DeviceArray<float>(values, shift);
  };
  const auto [size, biases] = output_sizes<Arguments>(sizes(at), extras);
  const auto x = input(in.x), filter = input(in.filter), bias = input(in.bias), dy = input(in.dy);
  DeviceArray<float> out(size, shift), dbias(biases, shift);
  test_arrays::run_version(version, "product",
                           arguments<Arguments>(at, x, filter, bias, dy, extras, out.data(), dbias.data()));
  EXPECT_TRUE(x.intact() && filter.intact() && bias.intact() && dy.intact() && out.intact() && dbias.intact());
  std::vector<float> result = out.download();
  for (const float value : dbias.download()) result.push_back(value);
  return result;
}

template <class Arguments>
bool is_tf32(const Version<Arguments>& version) {
  return std::string_view(version.name) == "tf32";
}

/// Error bounds in epsilon(float) times the sum of magnitudes. A float32 sum needs 4. 3xtf32 drops 2^-22 of a product
/// and 2^-23 of each operand, which adds 4. tf32 truncates both operands by up to 2^-10, which adds 2^-9, or 16384.
///
/// Tensor cores also truncate their sums (Fasi, Higham, Mikaitis and Pranesh,
/// "Numerical behavior of NVIDIA tensor cores", 2021).
/// With one guard bit, an mma loses up to 1/2 for each of 8 aligned terms and 1 for each of two normalisations.
/// A step of 3xtf32 has two mma with large terms. The emulator rounds to nearest, so only a GPU can confirm this part.
constexpr double kFloat = 4, kTruncatedSums = 2 * 6, kThreeTf32 = kFloat + 4 + kTruncatedSums,
                 kTf32 = kFloat + 16384 + kTruncatedSums;
template <class Arguments>
double bound_of(const Version<Arguments>& version) {
  return is_tf32(version) ? kTf32 : std::string_view(version.name) == "3xtf32" ? kThreeTf32 : kFloat;
}

template <class Arguments, class Case>
void exact_on_integers(const Version<Arguments>& version, const std::vector<Case>& cases) {
  std::size_t number = 0;
  for (const auto& at : cases) {
    SCOPED_TRACE(text(at));
    const Inputs in = integers(sizes(at));
    const Extras extras = kExtras[number++ % std::size(kExtras)];
    EXPECT_TRUE(same_numbers(run(version, at, in, extras), reference<Arguments>(at, in, extras)));
  }
}

/// Covers all combinations of bias and ReLU.
template <class Arguments, class Case>
void exact_with_every_extra(const Version<Arguments>& version, const std::vector<Case>& cases) {
  for (const auto& at : cases) {
    SCOPED_TRACE(text(at));
    const Inputs in = integers(sizes(at));
    for (const Extras extras : kExtras)
      EXPECT_TRUE(same_numbers(run(version, at, in, extras), reference<Arguments>(at, in, extras)));
  }
}

/// 13-bit values must be exact in either operand, except with tf32, which has only 11 bits.
template <class Arguments, class Case>
void exact_on_thirteen_bits(const Version<Arguments>& version, const Case& at) {
  int exact = 0;
  for (const Limits& limits : {Limits{8191, 1, 1}, Limits{1, 8191, 1}, Limits{1, 1, 8191}}) {
    const Inputs in = integers(sizes(at), limits);
    exact += bool(same_numbers(run(version, at, in), reference<Arguments>(at, in, kWithBias)));
  }
  EXPECT_EQ(exact, is_tf32(version) ? 1 : 3);  // each direction uses only two of the three arrays
}

template <class Arguments, class Case>
void exact_on_unaligned(const Version<Arguments>& version, const Case& at) {
  const Inputs in = integers(sizes(at));
  EXPECT_TRUE(same_numbers(run<1>(version, at, in, {true, true}), reference<Arguments>(at, in, {true, true})));
}

template <class Arguments, class Case>
void within_bound_and_deterministic(const Version<Arguments>& version, const std::vector<Case>& cases) {
  for (const auto& at : cases) {
    SCOPED_TRACE(text(at));
    const Inputs in = randoms(sizes(at));
    const auto got = run(version, at, in), again = run(version, at, in);
    const Array want = reference<Arguments>(at, in, kWithBias),
                magnitude = reference<Arguments>(at, magnitudes(in), kWithBias);
    EXPECT_TRUE(within(got, want, magnitude, bound_of(version)));
    EXPECT_TRUE(same_bits(again, got));
    if (is_tf32(version)) {  // confirm that tf32 needs its wider bound
      EXPECT_FALSE(within(got, want, magnitude, kThreeTf32));
    }
  }
}

/// Tests cuDNN, or skips if it is unavailable. cuDNN may reject some shapes, but not all.
template <class Arguments, class Case>
void vendor_is_exact_on_integers(const Version<Arguments>* vendor, const std::vector<Case>& cases) {
  if (const std::string reason = device::why_no_cudnn(); !reason.empty()) GTEST_SKIP() << reason;
  int taken = 0;
  for (const auto& at : cases) {
    const Inputs in = integers(sizes(at));
    for (const Extras extras : kExtras) try {
        EXPECT_TRUE(same_numbers(run(*vendor, at, in, extras), reference<Arguments>(at, in, extras))) << text(at);
        ++taken;
      } catch (const device::UnsupportedProblem& refusal) {
        fmt::print("{}: {}\n", text(at), refusal.what());
      }
  }
  EXPECT_GT(taken, 0);
}

/// NaN must appear exactly where the reference has it, so a sum must not read past its end, even to multiply by zero.
/// Use unpadded shapes, since taps on the padding do multiply by zero.
template <class Arguments, class Case>
void nan_propagates(const Version<Arguments>& version, const Case& at, Array Inputs::* operand) {
  const Inputs clean = integers(sizes(at));
  for (std::size_t position = 0; position < (clean.*operand).size(); position += 9) {
    SCOPED_TRACE(fmt::format("NaN at {}", position));
    Inputs in = clean;
    // A GPU's own NaN, which overflows if it is rounded as an integer.
    (in.*operand)[position] = std::bit_cast<float>(0x7FFFFFFF);
    const auto got = run(version, at, in, {false, true});
    const Array want = reference<Arguments>(at, in, {false, true});
    for (std::size_t i = 0; i < want.size(); ++i)
      ASSERT_TRUE(std::isnan(want[i]) ? std::isnan(got[i]) : got[i] == want[i]) << i;
  }
}

/// Asynchronous copies change when a sum's terms are loaded, not their order.
template <class Arguments, class Case>
void same_sums(const Version<Arguments>& one, const Version<Arguments>& other, const std::vector<Case>& cases) {
  for (const auto& at : cases) {
    const Inputs in = randoms(sizes(at));
    EXPECT_TRUE(same_bits(run(one, at, in), run(other, at, in))) << text(at);
  }
}

/// The shapes of an operation's tests.
template <class Case>
struct Shapes {
  std::vector<Case> all;  ///< for small integers, where every version is exact
  /// One split sum per direction and one unsplit; `extra` is a smaller set for all Extras.
  std::vector<Case> random, extra;
  std::vector<Case> unpadded;  ///< sums that end inside a step, for NaN
  Case quads;                  ///< extents that allow 16-byte accesses
  Case turns;                  ///< more outputs than a block has threads
};

/// Registers the tests of one direction: per version, between versions, and for the vendor.
/// NaNs go into the first operand for every unpadded shape, and into the others for the first shape only.
/// Call it from a static initialiser, as TEST does.
template <class Arguments, class Case>
bool add_tests(const std::string& suite, const device::Versions<Arguments>& versions, const Shapes<Case>& shapes,
               const std::vector<Array Inputs::*>& operands, const char* file = __builtin_FILE(),
               int line = __builtin_LINE()) {
  struct Made : ::testing::Test {
    explicit Made(std::function<void()> test) : body(std::move(test)) {}
    void TestBody() override {
      NEEDS_DEVICE();
      body();
    }
    std::function<void()> body;
  };
  const auto add = [&](const std::string& name, std::function<void()> test) {
    if (name.ends_with("tf32") || name.find("Tf32") != name.npos)
      test = [on_tensor_cores = test] {
        if (const std::string reason = device::why_no_tf32(); !reason.empty()) GTEST_SKIP() << reason;
        on_tensor_cores();
      };
    ::testing::RegisterTest(suite.c_str(), name.c_str(), nullptr, nullptr, file, line, [=] { return new Made(test); });
  };
  for (const auto& version : versions) {
    const std::string name = fmt::format("/v{}_{}", version.number, version.name);
    add("ExactOnIntegers" + name, [=] { exact_on_integers(version, shapes.all); });
    add("ExactWithEveryExtra" + name, [=] { exact_with_every_extra(version, shapes.extra); });
    add("ExactOnThirteenBits" + name, [=] { exact_on_thirteen_bits(version, shapes.quads); });
    add("ExactOnUnalignedArrays" + name, [=] { exact_on_unaligned(version, shapes.quads); });
    add("WithinBoundAndDeterministic" + name, [=] { within_bound_and_deterministic(version, shapes.random); });
    add("PropagatesNan" + name, [=] {
      for (const auto& at : shapes.unpadded) nan_propagates(version, at, operands[0]);
      for (std::size_t i = 1; i < operands.size(); ++i) nan_propagates(version, shapes.unpadded[0], operands[i]);
    });
  }
  add("DirectStridesOverItsOutputs", [=] {
    const test_arrays::FewBlocks one(1);
    exact_with_every_extra(device::find_version(versions, "direct"), std::vector<Case>{shapes.turns});
  });
  add("AsyncCopiesSumInTheOrderOfRegisterTiles", [=] {
    same_sums(device::find_version(versions, "async_copies"), device::find_version(versions, "register_tiles"),
              shapes.random);
  });
  add("TheVendorIsExactOnIntegers", [=] { vendor_is_exact_on_integers(versions.vendor(), shapes.all); });
  add("TheVendorWithTf32IsExactOnIntegers",
      [=] { vendor_is_exact_on_integers(tf32_vendor_of(Arguments{}), shapes.all); });
  return true;
}

}  // namespace skewbench::product_tests
