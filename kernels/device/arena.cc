#include "kernels/device/arena.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "base/error.h"
#include "kernels/base/aligned.h"

namespace skewbench {
namespace {

int64_t page_bytes() { return getpagesize(); }

/// Allocation size. Large allocations take whole pages so that they can be returned to the system.
int64_t allocation_bytes(int64_t bytes) {
  return round_up(bytes, bytes >= 16 * page_bytes() ? page_bytes() : static_cast<int64_t>(kAlignment));
}

}  // namespace

Arena::Arena(int64_t bytes) : bytes_(round_up(bytes, page_bytes())) {
  file_ = memfd_create("skewbench", MFD_CLOEXEC);
  REQUIRE(file_ >= 0, "cannot create shared memory: memfd_create failed: {}", std::strerror(errno));
  void* const begin = ftruncate(file_, bytes_) == 0 ? mmap(nullptr, static_cast<std::size_t>(bytes_),
                                                           PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, file_, 0)
                                                    : MAP_FAILED;
  if (begin != MAP_FAILED) {
    begin_ = static_cast<std::byte*>(begin);
    return;
  }
  const int saved_errno = errno;
  close(file_);
  fail("cannot reserve {} bytes of address space for shared memory: {}", bytes_, std::strerror(saved_errno));
}

Arena::~Arena() {
  munmap(begin_, static_cast<std::size_t>(bytes_));
  close(file_);
}

void* Arena::allocate(int64_t bytes) {
  const int64_t size = allocation_bytes(bytes);
  if (const auto at = released_.find(size); at != released_.end() && !at->second.empty()) {
    void* const allocation = at->second.back();
    at->second.pop_back();
    return allocation;
  }
  const int64_t begin = size % page_bytes() == 0 ? round_up(used_, page_bytes()) : used_;
  if (size > bytes_ - begin) return nullptr;
  used_ = begin + size;
  return begin_ + begin;
}

void Arena::release(void* allocation, int64_t bytes) {
  const int64_t size = allocation_bytes(bytes);
  // Whole pages are returned to the system and read as zeros afterwards.
  if (size % page_bytes() != 0 || madvise(allocation, static_cast<std::size_t>(size), MADV_REMOVE) != 0)
    std::memset(allocation, 0, static_cast<std::size_t>(size));
  released_[size].push_back(allocation);
}

}  // namespace skewbench
