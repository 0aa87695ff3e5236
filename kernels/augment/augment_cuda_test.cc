// Compares every CUDA version with the reference byte for byte, for all shifts of a small image and sizes near
// the block size.
#include "kernels/augment/augment.h"

#include <algorithm>

#include "kernels/testing/device_arrays.h"

namespace skewbench::augment::augment_cuda_test {

using namespace test_arrays;
using Bytes = std::vector<uint8_t>;

// Five values per image, in the order of Change's fields.
using Changes = std::vector<int32_t>;

// Returns false if the version rejects the problem.
bool expect_reference(const device::Version<Augment>& version, const Problem& problem, const Changes& changes) {
  SCOPED_TRACE(fmt::format("{} x {} pixels of {} bytes", problem.h, problem.w, problem.pixel_bytes));
  const int64_t n = std::ssize(changes) / 5;
  Bytes images(static_cast<std::size_t>(n * problem.bytes_in())),
      want(static_cast<std::size_t>(n * problem.image_bytes()));
  for (std::size_t i = 0; i < images.size(); ++i) images[i] = static_cast<uint8_t>(1 + i % 251);
  run_ref(Augment{problem, n, images.data(), reinterpret_cast<const Change*>(changes.data()), want.data()});
  const DeviceArray<uint8_t> in{std::span<const uint8_t>(images)};
  const DeviceArray<int32_t> in_changes{std::span<const int32_t>(changes)};
  DeviceArray<uint8_t> out(std::ssize(want));
  const Augment arguments{problem, n, in.data(), reinterpret_cast<const Change*>(in_changes.data()), out.data()};
  if (!version.why_not(arguments).empty()) return false;
  run_version(version, "augment", arguments);
  EXPECT_EQ(out.download(), want);
  EXPECT_TRUE(in.intact() && in_changes.intact() && out.intact());
  return true;
}

// Gives the resizing version a different source size.
Problem for_version(const device::Version<Augment>& version, Problem problem) {
  if (std::string_view(version.name) == "bilinear") {
    problem.from_h = problem.h + 1;
    problem.from_w = std::max<int64_t>(problem.w - 2, 1);
  }
  return problem;
}

VERSION_SUITE(AugmentCuda, augment_versions());

TEST_P(AugmentCuda, EveryChangeOfSmallImages) {
  int taken = 0;
  for (const Problem& problem : {Problem{4, 5, 3}, {3, 2, 4}, {1, 1, 1}, {2, 1, 16}, {3, 7, 1}}) {
    Changes changes;
    for (int64_t down = -problem.h - 1; down <= problem.h + 1; ++down)
      for (int64_t right = -problem.w - 1; right <= problem.w + 1; ++right)
        for (const int64_t value :
             {int64_t{0}, down, right, problem.h, int64_t{2}, int64_t{1}, down, right, int64_t{3}, problem.w})
          changes.push_back(static_cast<int32_t>(value));
    taken += expect_reference(GetParam(), for_version(GetParam(), problem), changes);
  }
  EXPECT_GE(taken, 3);
}

TEST_P(AugmentCuda, SizesNearTheBlockSize) {
  const Changes changes = {1, 1, -2, 2, 60, 0, -1, 3, 5, 5, 1, 0, 0, 1, 30};
  for (const Problem& problem :
       {Problem{1, 127, 4}, {1, 128, 4}, {1, 129, 4}, {43, 4, 3}, {1, 127, 1}, {1, 129, 1}, {7, 23, 3}, {32, 32, 3}})
    expect_reference(GetParam(), for_version(GetParam(), problem), changes);
  expect_reference(GetParam(), {129, 129, 1, 129, 129}, {0, 0, 0, 128, 128});  // the first pixel centres are at 127/256
  for (int64_t i = 0; i < random_case_count(3, 200); ++i) {
    Draw draw(i);
    Changes drawn;
    for (int64_t n = draw.from(1, 5); n > 0; --n)
      for (const int64_t value :
           {draw.from(0, 1), draw.from(-4, 4), draw.from(-4, 4), draw.from(1, 12), draw.from(1, 12)})
        drawn.push_back(static_cast<int32_t>(value));
    expect_reference(GetParam(), for_version(GetParam(), {draw.from(1, 15), draw.from(1, 15), draw.from(1, 5)}), drawn);
  }
}

TEST(AugmentCudaCalls, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  DeviceArray<uint8_t> a(64);
  const auto rejection_message = [&](std::size_t version, const Problem& problem, int64_t n, uint8_t* out) {
    return refusal([&] {
      device::launch(augment_versions()[version], "augment", Augment{problem, n, a.data(), nullptr, out}, nullptr,
                     nullptr);
    });
  };
  EXPECT_EQ(rejection_message(0, {4, 0, 3}, 1, a.data()),
            "augment v1 byte_per_thread: images of 4 x 0 pixels of 3 bytes: extents must be positive");
  EXPECT_EQ(rejection_message(0, {4, 4, 1}, 0, a.data()),
            "augment v1 byte_per_thread: batch size 0: it must be positive");
  EXPECT_EQ(
      rejection_message(0, {4096, 4096, 3}, 1, a.data()),
      "augment v1 byte_per_thread: images of 4096 x 4096 pixels of 3 bytes: the limit is 8388480 bytes per image");
  EXPECT_EQ(rejection_message(0, {4, 4, 1}, int64_t{1} << 31, a.data()),
            "augment v1 byte_per_thread: 2147483648 images: too many for a grid");
  EXPECT_EQ(rejection_message(1, {3, 3, 1}, 1, a.data()),
            "augment v2 four_bytes: images of 9 bytes: not a multiple of 4");
  EXPECT_NE(rejection_message(1, {4, 4, 1}, 1, a.data() + 1).find("is not a multiple of 4"), std::string::npos);
}

}  // namespace skewbench::augment::augment_cuda_test
