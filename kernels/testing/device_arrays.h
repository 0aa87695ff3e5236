// Device arrays for CUDA tests: NaN-filled outputs between guards, and inputs that are checked for modification.
#pragma once

#include "kernels/device/choice.h"
#include "kernels/device/device.h"
#include "kernels/device/launch.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::test_arrays {

/// Skips the test, with the reason, if there is no device. Use it as the first line of the test body.
#define NEEDS_DEVICE() \
  if (const std::string reason_ = ::skewbench::device::why_unusable(); !reason_.empty()) GTEST_SKIP() << reason_

template <class T>
void to_device(T* to, const std::vector<T>& values) {
  device::copy_to_device(to, values.data(), static_cast<int64_t>(values.size() * sizeof(T)), nullptr);
  device::wait(nullptr);
}

template <class T>
std::vector<T> to_host(const device::Array<T>& array) {
  std::vector<T> values(static_cast<std::size_t>(array.size()));
  device::copy_to_host(values.data(), array.data(), array.bytes(), nullptr);
  device::wait(nullptr);
  return values;
}

/// A device array between two guards of kGuard elements. `shift` offsets it from 256-byte alignment by that many
/// elements. An output starts filled with poison, and an input with the given values.
template <class T>
class DeviceArray {
 public:
  explicit DeviceArray(int64_t size, int64_t shift = 0) : DeviceArray(size, shift, T(113)) {}
  /// Inputs use a different guard value, so a kernel that copies one element too many corrupts the output's guard.
  explicit DeviceArray(std::span<const T> values, int64_t shift = 0) : DeviceArray(std::ssize(values), shift, T(97)) {
    given_.assign(values.begin(), values.end());
    to_device(data(), given_);
  }

  T* data() { return memory_.data() + begin_; }
  const T* data() const { return memory_.data() + begin_; }
  int64_t size() const { return size_; }

  std::vector<T> download() const {
    const std::vector<T> all = to_host(memory_);
    return {all.begin() + begin_, all.begin() + begin_ + size_};
  }

  /// Checks that the guards and, for an input, the values are unchanged.
  ::testing::AssertionResult intact() const {
    const std::vector<T> all = to_host(memory_);
    for (int64_t i = 0; i < std::ssize(all); ++i) {
      const bool is_inside = i >= begin_ && i < begin_ + size_;
      const T& want = is_inside && !given_.empty() ? given_[static_cast<std::size_t>(i - begin_)] : guard_;
      if (is_inside && given_.empty()) continue;
      if (std::memcmp(&all[static_cast<std::size_t>(i)], &want, sizeof(T)) != 0)
        return ::testing::AssertionFailure() << "element " << i - begin_ << " of " << size_ << " was written, but "
                                             << (is_inside ? "belongs to an input" : "is outside the array");
    }
    return ::testing::AssertionSuccess();
  }

 private:
  static constexpr int64_t kGuard = 64;
  DeviceArray(int64_t size, int64_t shift, T guard)
      : guard_(guard), begin_(kGuard + shift), size_(size), memory_(2 * kGuard + shift + size) {
    std::vector<T> start(static_cast<std::size_t>(memory_.size()), guard);
    std::fill_n(start.begin() + begin_, size, kPoison<T>);
    to_device(memory_.data(), start);
  }

  T guard_;
  int64_t begin_, size_;
  device::Array<T> memory_;
  std::vector<T> given_;
};

/// Name generator for INSTANTIATE_TEST_SUITE_P over an operation's versions.
inline constexpr auto version_name = [](const auto& info) {
  return fmt::format("v{}_{}", info.param.number, info.param.name);
};

/// Fixture for tests that run on every version of an operation. Skips without a device.
template <class Version>
class VersionTest : public ::testing::TestWithParam<Version> {
 protected:
  void SetUp() override { NEEDS_DEVICE(); }
};

/// Declares `suite`, whose TEST_Ps run once for each of `versions`.
#define VERSION_SUITE(suite, versions)                                                  \
  using suite = test_arrays::VersionTest<std::remove_cvref_t<decltype((versions)[0])>>; \
  INSTANTIATE_TEST_SUITE_P(Versions, suite, ::testing::ValuesIn(versions), test_arrays::version_name)

/// An input that exactly fills its allocation, so that tools/emulator and compute-sanitizer detect out-of-bounds
/// reads. Reads of a DeviceArray's guards go unnoticed.
template <class T>
class ExactInput {
 public:
  explicit ExactInput(std::span<const T> values) : given_(values.begin(), values.end()), memory_(std::ssize(values)) {
    to_device(memory_.data(), given_);
  }
  const T* data() const { return memory_.data(); }
  bool intact() const {
    return std::memcmp(to_host(memory_).data(), given_.data(), static_cast<std::size_t>(memory_.bytes())) == 0;
  }

 private:
  std::vector<T> given_;
  device::Array<T> memory_;
};

/// Limits grid-stride launches to `blocks` within its scope, so that small arrays need several iterations.
/// Covering all code of an unrolled loop takes more than twice the unroll factor (usually 4).
class FewBlocks {
 public:
  explicit FewBlocks(int64_t blocks) : before_(device::max_grid_stride_blocks) {
    device::max_grid_stride_blocks = blocks;
  }
  ~FewBlocks() { device::max_grid_stride_blocks = before_; }
  FewBlocks(const FewBlocks&) = delete;
  FewBlocks& operator=(const FewBlocks&) = delete;

 private:
  int64_t before_;
};

/// Runs a version synchronously, with a NaN-filled workspace of exactly the requested size.
template <class Version, class Arguments>
void run_version(const Version& version, const char* operation, const Arguments& arguments) {
  device::require_supported(version, operation, arguments);
  const int64_t bytes = version.workspace_bytes(arguments);
  device::Array<unsigned char> workspace(bytes);
  if (bytes > 0) device::fill_bytes(workspace.data(), 0xFF, bytes, nullptr);
  version.launch(arguments, workspace.data(), nullptr);
  device::wait(nullptr);
}

}  // namespace skewbench::test_arrays
