#include "partitions/datasets/mapped_file.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "kernels/testing/temporary_folder.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::partitions::mapped_file_test {

// 40 samples of 1,000 bytes at an offset that is not page-aligned.
constexpr int64_t kOffset = 5000, kCount = 40, kBytes = 1000;

std::string write_file(const TemporaryFolder& folder) {
  std::string content(static_cast<std::size_t>(kOffset), '#');
  for (int64_t i = 0; i < kCount; ++i) content.append(static_cast<std::size_t>(kBytes), static_cast<char>(i));
  return folder.write("x", content);
}

TEST(MappedSamples, MatchTheFile) {
  TemporaryFolder folder;
  const std::string path = write_file(folder);
  const MappedSamples samples(path, "x", kOffset, kCount, kBytes);
  ASSERT_EQ(std::ssize(samples.bytes()), kCount * kBytes);
  for (int64_t i = 0; i < kCount; ++i) {
    samples.prefetch(&samples.bytes()[static_cast<std::size_t>(i * kBytes)]);
    EXPECT_EQ(std::to_integer<int>(samples.bytes()[static_cast<std::size_t>((i + 1) * kBytes - 1)]), i);
  }
  EXPECT_EQ(refusal([&] { MappedSamples(path, "images of x", kOffset, kCount + 1, kBytes); }),
            path + " ends within images of x");
}

TEST(MappedSamples, DetectChangesToTheFile) {
  TemporaryFolder folder;
  const std::string path = write_file(folder);
  const MappedSamples samples(path, "images of x", kOffset, kCount, kBytes);
  samples.require_unchanged();
  std::ofstream(path, std::ios::app) << "more";
  EXPECT_EQ(refusal([&] { samples.require_unchanged(); }), path + " was modified while in use");
  std::filesystem::resize_file(path, 12288);  // three pages: sample 7 is the last that begins there
  EXPECT_EQ(std::to_integer<int>(samples.bytes()[7000]), 7);
  const auto touch = [](const volatile std::byte& byte) { return byte; };
  EXPECT_EXIT(static_cast<void>(touch(samples.bytes()[9999])), testing::ExitedWithCode(1),
              "sample 9 of images of x cannot be read: the file was truncated while in use, or the disk failed");
}

}  // namespace skewbench::partitions::mapped_file_test
