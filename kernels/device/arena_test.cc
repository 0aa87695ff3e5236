// Tests of Arena on a simulated system with pages of 64 KiB, as many Arm servers have.
// own program: it replaces functions of the C library
#include "kernels/device/arena.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>

namespace {

constexpr int kPage = 64 << 10;
const skewbench::Arena* current_arena = nullptr;
int64_t removed_bytes = 0;

}  // namespace

extern "C" int getpagesize() noexcept { return kPage; }

/// MADV_REMOVE as in Linux: the address must start a page, and the length is rounded up to whole pages.
extern "C" int madvise(void* address, std::size_t bytes, int advice) noexcept {
  if (advice != MADV_REMOVE || current_arena->offset_of(address) % kPage != 0) return -1;
  const std::size_t rounded = (bytes + kPage - 1) / kPage * kPage;
  std::memset(address, 0, rounded);
  removed_bytes += static_cast<int64_t>(rounded);
  return 0;
}

namespace skewbench::arena_test {

TEST(Arena, ReleaseZeroesOnlyItsOwnAllocationWithLargePages) {
  for (const int bytes : {100, 4096, kPage, kPage + 8192, 16 * kPage + 1}) {
    SCOPED_TRACE(bytes);
    Arena arena(64 * kPage);
    current_arena = &arena;
    char* const released = static_cast<char*>(arena.allocate(bytes));
    char* const live = static_cast<char*>(arena.allocate(bytes));
    std::fill_n(released, bytes, 1);
    std::fill_n(live, bytes, 1);

    arena.release(released, bytes);
    EXPECT_EQ(std::count(live, live + bytes, 0), 0);
    ASSERT_EQ(arena.allocate(bytes), static_cast<void*>(released));
    EXPECT_EQ(std::count(released, released + bytes, 0), bytes);
  }
  EXPECT_GT(removed_bytes, 16 * kPage) << "large allocations go back to the system";
}

}  // namespace skewbench::arena_test
