// Test helpers for codecs: adversarial vectors, and a uniform way to call the reference, host and CUDA versions.
#pragma once

#include <cfloat>
#include <cstring>
#include <type_traits>
#include <utility>
#include <vector>

#include "kernels/device/queue.h"
#include "kernels/quantize/image_levels.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::quantize {

using Values = AlignedVector<float>;
using Message = std::vector<uint32_t>;
using Bytes = std::vector<uint8_t>;
using Indices = std::vector<int32_t>;

struct NamedValues {
  const char* name;
  Values values;
};

/// Small and ordinary normals, signed zeros, denormals, one outlier, and the largest floats.
inline std::vector<NamedValues> finite_values(int64_t count) {
  const auto map = [&](auto of) {
    Values values = test_arrays::normals<float>(count, 11);
    for (std::size_t i = 0; i < values.size(); ++i) values[i] = of(i, values[i]);
    return values;
  };
  return {
      {"normals", map([](std::size_t, float v) { return v; })},
      {"small normals with zeros",
       map([](std::size_t i, float v) { return i % 3 == 0 ? (i % 2 ? -0.0f : 0.0f) : 1e-20f * v; })},
      {"zeros", map([](std::size_t i, float) { return i % 2 ? -0.0f : 0.0f; })},
      {"denormals", map([](std::size_t i, float v) {
         return static_cast<float>(i % 5 + 1) * (v < 0 ? -FLT_TRUE_MIN : FLT_TRUE_MIN);
       })},
      {"one outlier",
       map([&](std::size_t i, float v) { return i == static_cast<std::size_t>(count / 2) ? -1e30f : v; })},
      {"equal magnitudes", map([](std::size_t, float v) { return v < 0 ? -0.1f : 0.1f; })},
      {"the largest numbers", map([](std::size_t i, float) { return i % 3 ? FLT_MAX : -FLT_MAX; })},
  };
}

/// Normals with one non-finite value at the start, in the middle or at the end.
inline std::vector<NamedValues> not_finite_values(int64_t count) {
  std::vector<NamedValues> result;
  const auto put = [&](const char* name, int64_t at, float value) {
    Values values = test_arrays::normals<float>(count, 12);
    values[static_cast<std::size_t>(at)] = value;
    result.push_back({name, std::move(values)});
  };
  put("NaN first", 0, std::nanf(""));
  put("negative NaN in the middle", count / 2, -std::nanf("7"));
  put("infinity last", count - 1, -INFINITY);
  return result;
}

inline std::vector<NamedValues> all_values(int64_t count) {
  std::vector<NamedValues> result = finite_values(count);
  for (NamedValues& values : not_finite_values(count)) result.push_back(std::move(values));
  return result;
}

inline ::testing::AssertionResult same_words(std::span<const uint32_t> got, std::span<const uint32_t> want) {
  if (got.size() != want.size())
    return ::testing::AssertionFailure() << got.size() << " words instead of " << want.size();
  for (std::size_t i = 0; i < want.size(); ++i)
    if (got[i] != want[i])
      return ::testing::AssertionFailure()
             << fmt::format("word {} of {}: {:08x} instead of {:08x}", i, want.size(), got[i], want[i]);
  return ::testing::AssertionSuccess();
}

/// Compares bitwise, but treats all NaNs as equal, since devices generate different NaN patterns.
inline ::testing::AssertionResult same_floats(std::span<const float> got, std::span<const float> want) {
  if (got.size() != want.size())
    return ::testing::AssertionFailure() << got.size() << " numbers instead of " << want.size();
  for (std::size_t i = 0; i < want.size(); ++i)
    if (std::memcmp(&got[i], &want[i], 4) != 0 && !(std::isnan(got[i]) && std::isnan(want[i])))
      return ::testing::AssertionFailure()
             << fmt::format("number {} of {}: {:.9g} instead of {:.9g}", i, want.size(), got[i], want[i]);
  return ::testing::AssertionSuccess();
}

/// Values on either side of the stochastic rounding threshold. Elements whose draw is below 2^24,
/// so that draw / 2^32 is an exact float, alternate between (draw + 1) / 2^32 and draw / 2^32.
/// At scale 1 these round to 1 and 0. Every 32nd element is 1, and the rest are 0.
inline Values at_rounding_thresholds(int64_t count, const Draws& draws) {
  Values values(static_cast<std::size_t>(count));
  bool up = false;
  for (int64_t i = 0; i < count; ++i) {
    const uint32_t draw = draws.of(i);
    if (i % 32 == 0) {
      values[static_cast<std::size_t>(i)] = 1;
    } else if (draw < (1u << 24)) {
      up = !up;
      values[static_cast<std::size_t>(i)] = static_cast<float>(draw + (up ? 1 : 0)) * 0x1p-32f;
    }
  }
  return values;
}

/// A draw of Draws(3, 1, step) on a byte's rounding threshold, found by search. With one bit on [0, range],
/// `byte` rounds up if draw < ceil(byte * 2^32 / range). The draw of `element` equals that threshold or is one less.
struct DrawAtByte {
  uint32_t step;
  int64_t element;
  int32_t range, byte;
  bool is_up;

  uint32_t threshold() const {
    return static_cast<uint32_t>(((static_cast<uint64_t>(byte) << 32) + static_cast<uint64_t>(range) - 1) /
                                 static_cast<uint64_t>(range));
  }
  /// Shifts the stream so that this draw is element `at`. Requires at % 4 == element % 4.
  Draws for_segment(int64_t at) const { return Draws(3, 1, step, Purpose::codec, element - at); }
};
inline constexpr DrawAtByte kDrawsAtBytes[] = {
    // all four element residues mod 4, rounded up and down
    {242, 1541, 253, 104, false}, {549, 1030, 155, 9, false}, {136, 2231, 169, 40, false}, {139, 3192, 247, 229, false},
    {64, 108, 239, 125, true},    {79, 3349, 241, 38, true},  {54, 3094, 241, 218, true},  {51, 1647, 196, 125, true},
};

/// Small normals for which a skipped or extra element changes every norm.
/// The first element of each group, and the very last element, exceed all earlier ones.
inline Values climbing(int64_t count, uint32_t stream) {
  Values values = test_arrays::normals<float>(count, stream);
  for (std::size_t i = 0; i < values.size(); ++i)
    values[i] = i % 32 == 0 || i + 1 == values.size() ? 0.1f + 0.001f * static_cast<float>(i) : 0.01f * values[i];
  return values;
}

/// Distance between the sample mean and `expected`, in standard errors. `variance` is that of one draw.
inline double z_score(std::span<const float> draws, double expected, double variance) {
  double sum = 0;
  for (const float draw : draws) sum += double(draw) - expected;
  return sum / std::sqrt(variance * double(draws.size()));
}

/// The arrays of one call. Outputs start as poison between guards. On a device, initialised arrays end exactly at the
/// end of their allocation, so cuda_on_cpu detects any read past the end.
class Arrays {
 public:
  explicit Arrays(Memory memory) : memory_(memory) {}

  /// Adds an input, offset by `shift` elements.
  template <class Container, class T = typename Container::value_type>
  const T* in(const Container& values, int64_t shift = 0) {
    return add<T>(values.data(), std::ssize(values), shift, false);
  }
  template <class Container, class T = typename Container::value_type>
  T* in_out(const Container& values, int64_t shift = 0) {
    return add<T>(values.data(), std::ssize(values), shift, true);
  }
  template <class T>
  T* out(int64_t size) {
    return add<T>(nullptr, size, 0, true);
  }

  /// Output `i` after finish().
  template <class T>
  std::vector<T> written(std::size_t i = 0) const {
    const auto& [block, begin, bytes, after] = outputs_.at(i);
    std::vector<T> result(static_cast<std::size_t>(bytes) / sizeof(T));
    std::memcpy(result.data(), after.data() + begin, static_cast<std::size_t>(bytes));
    return result;
  }

  /// Checks that inputs and guards are unchanged.
  ::testing::AssertionResult finish() {
    for (const Array& array : inputs_)
      if (content(array) != array.content) return ::testing::AssertionFailure() << "an input was written";
    for (Array& array : outputs_) {
      std::vector<std::byte> after = content(array);
      const auto is_same = [&](int64_t begin, int64_t end) {
        return std::equal(after.begin() + begin, after.begin() + end, array.content.begin() + begin);
      };
      if (!is_same(0, array.begin) || !is_same(array.begin + array.bytes, std::ssize(after)))
        return ::testing::AssertionFailure() << "written outside an output";
      array.content = std::move(after);
    }
    return ::testing::AssertionSuccess();
  }

  /// Compares the outputs bitwise. With `any_nan`, all float NaNs are equal, since devices generate
  /// different NaN patterns.
  ::testing::AssertionResult same(const Arrays& want, bool any_nan) const {
    for (std::size_t i = 0; i < outputs_.size(); ++i) {
      const bool are_words = outputs_[i].bytes % 4 == 0;
      const Bytes got = written<uint8_t>(i), bytes = want.written<uint8_t>(i);
      const auto result = any_nan ? same_floats(written<float>(i), want.written<float>(i))
                          : are_words
                              ? same_words(written<uint32_t>(i), want.written<uint32_t>(i))
                              : same_words(Message(got.begin(), got.end()), Message(bytes.begin(), bytes.end()));
      if (!result) return result;
    }
    return ::testing::AssertionSuccess();
  }

 private:
  struct Array {
    Block block;
    int64_t begin, bytes;
    std::vector<std::byte> content;  // initial bytes; for outputs, the result after finish()
  };
  template <class T>
  T* add(const T* values, int64_t size, int64_t shift, bool is_output) {
    const int64_t guard = values && memory_.on_device() ? 0 : 256, begin = guard + shift * int64_t{sizeof(T)},
                  bytes = size * int64_t{sizeof(T)};
    Array array{Block(memory_, begin + bytes + guard), begin, bytes,
                std::vector<std::byte>(static_cast<std::size_t>(begin + bytes + guard), std::byte{113})};
    if (values && bytes > 0) std::memcpy(array.content.data() + begin, values, static_cast<std::size_t>(bytes));
    if (!values) std::fill_n(array.content.begin() + begin, bytes, std::byte{0xFF});  // NaN
    memory_.upload(array.block.data(), array.content.data(), array.block.bytes());
    memory_.wait();
    T* const address = reinterpret_cast<T*>(static_cast<std::byte*>(array.block.data()) + begin);
    (is_output ? outputs_ : inputs_).push_back(std::move(array));
    return address;
  }
  std::vector<std::byte> content(const Array& array) const {
    std::vector<std::byte> now(array.content.size());
    memory_.download(now.data(), array.block.data(), array.block.bytes());
    return now;
  }

  Memory memory_;
  std::vector<Array> inputs_, outputs_;
};

/// Selects a CPU implementation. CUDA tests pass a version from the table instead.
enum class By { reference, host };
inline constexpr By kReference = By::reference, kHost = By::host;

using HostTest = testing::TestWithParam<By>;  ///< runs on both the reference and the host version
inline const auto kBoth = testing::Values(kReference, kHost);
inline constexpr auto name_of = [](const auto& info) { return info.param == kReference ? "reference" : "host"; };

template <class Arguments>
void run(By by, const Arguments& arguments) {
  by == kReference ? run_ref(arguments) : run_host(arguments);
}
template <class Arguments>
std::string rejection_message(By by, const Arguments& arguments) {
  return refusal([&] { run(by, arguments); });
}
template <class Arguments>
void run(const device::Version<Arguments>& version, const Arguments& arguments) {
  test_arrays::run_version(version, versions<Arguments>().name(), arguments);
}

inline Memory memory_of(By) { return {}; }
template <class Arguments>
Memory memory_of(const device::Version<Arguments>&) {
  static device::Queue& queue = *new device::Queue;  // leaked: the device may shut down before static destructors run
  return Memory(queue);
}

/// Runs the operation with the arguments make(arrays) and returns the arrays.
template <class Implementation, class Make>
Arrays called(const Implementation& implementation, Make make) {
  Arrays arrays(memory_of(implementation));
  run(implementation, make(arrays));
  EXPECT_TRUE(arrays.finish());
  return arrays;
}

template <class Implementation, class Make>
::testing::AssertionResult same_as_reference(const Implementation& implementation, Make make, bool any_nan = false) {
  return called(implementation, make).same(called(kReference, make), any_nan);
}

/// Fixture that runs on every CUDA version of an operation. Skips without a device.
template <class Arguments>
class CudaTest : public test_arrays::VersionTest<device::Version<Arguments>> {
 protected:
  /// Compares with the reference unless the version rejects the problem.
  template <class Make>
  void expect_reference_if_supported(Make make) {
    try {
      EXPECT_TRUE(same_as_reference(this->GetParam(), make));
    } catch (const device::UnsupportedProblem&) {
    }
  }
};
#define INSTANTIATE_VERSIONS(suite, ...) \
  INSTANTIATE_TEST_SUITE_P(Versions, suite, testing::ValuesIn(versions<__VA_ARGS__>()), test_arrays::version_name)

/// Returns the error with which version `number` rejects the problem.
template <class Arguments>
std::string rejection_message(std::size_t number, const Arguments& arguments) {
  const auto all = versions<Arguments>();
  return refusal([&] { device::launch(all[number - 1], all.name(), arguments, nullptr, nullptr); });
}
inline bool is_unaligned(const std::string& refusal) {
  return refusal.find("is not a multiple of 16") != std::string::npos;
}

// Argument builders for same_as_reference() and called().

inline auto encoding(const Qsgd& problem, const Draws& draws, const Values& x) {
  return [=](Arrays& at) { return QsgdEncode{problem, draws, at.in(x), at.out<uint32_t>(problem.message_words())}; };
}
inline auto scaling(const Ternary& problem, const Values& x) {
  return [=](Arrays& at) { return TernaryScale{problem, at.in(x), at.out<float>(1)}; };
}
inline auto encoding(const Ternary& problem, const Draws& draws, const Values& x, float limit, float scale) {
  return [=](Arrays& at) {
    return TernaryEncode{problem,
                         draws,
                         at.in(x),
                         at.in(Values{limit}),
                         at.in(Values{scale}),
                         at.out<uint32_t>(problem.message_words())};
  };
}
/// An empty `memory` disables error feedback. Output 0 is the message and output 1 is the memory.
inline auto encoding(const ScaledSign& problem, const Values& x, const Values& memory, int64_t shift = 0) {
  return [=](Arrays& at) {
    uint32_t* const message = at.out<uint32_t>(problem.message_words());
    return ScaledSignEncode{problem, at.in(x, shift), memory.empty() ? nullptr : at.in_out(memory, shift), message};
  };
}
/// Decodes QSGD or scaled sign. Adds the result to `start` unless that is empty.
template <class Decode, class Problem = decltype(Decode::problem)>
auto decoding(const Problem& problem, const Message& message, const Values& start = {}) {
  return [=](Arrays& at) {
    return Decode{problem, at.in(message), start.empty() ? at.out<float>(problem.count) : at.in_out(start),
                  !start.empty()};
  };
}
inline auto encoding(const ImageLevels& problem, const Draws& draws, const Bytes& images) {
  return [=](Arrays& at) {
    return ImageLevelsEncode{problem, draws, at.in(images), at.out<uint32_t>(problem.message_words())};
  };
}
template <class T>
auto decoding(const ImageLevels& problem, const Message& message) {
  return [=](Arrays& at) { return ImageLevelsDecode<T>{problem, at.in(message), at.out<T>(problem.count)}; };
}
inline auto choosing(const Values& x, int64_t k, int64_t shift = 0) {
  return [=](Arrays& at) { return TopK{{std::ssize(x), k}, at.in(x, shift), at.out<int32_t>(k)}; };
}
inline auto drawing(const Sparse& problem, const Draws& draws) {
  return [=](Arrays& at) { return RandomK{problem, draws, at.out<int32_t>(problem.k)}; };
}

/// The significant coordinates.
template <class T, class Implementation>
Indices significant(const Implementation& implementation, const AlignedVector<T>& v, const AlignedVector<T>& w,
                    double threshold) {
  const int64_t count = std::ssize(v);
  const Arrays arrays = called(implementation, [&](Arrays& at) {
    int64_t* const found = at.out<int64_t>(1);
    return Significant<T>{{count, threshold}, at.in(v), at.in(w), at.out<int32_t>(count), found};
  });
  Indices indices = arrays.written<int32_t>(1);
  indices.resize(static_cast<std::size_t>(arrays.written<int64_t>()[0]));
  return indices;
}

}  // namespace skewbench::quantize
