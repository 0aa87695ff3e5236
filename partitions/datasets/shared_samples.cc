#include "partitions/datasets/shared_samples.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "base/error.h"

namespace skewbench::partitions {
namespace {

/// Gives the whole pages among these bytes back to the system. Their content is lost.
void discard_pages(std::span<std::byte> bytes) {
  const auto page = static_cast<uintptr_t>(sysconf(_SC_PAGESIZE)), address = reinterpret_cast<uintptr_t>(bytes.data());
  const uintptr_t begin = (address + page - 1) / page * page, end = (address + bytes.size()) / page * page;
  if (begin < end) madvise(reinterpret_cast<void*>(begin), end - begin, MADV_DONTNEED);
}

/// Returns whether all bytes were written.
bool move_to_file(std::span<std::byte> bytes, int descriptor) {
  constexpr std::size_t kPiece = 1 << 22;
  while (!bytes.empty()) {
    const ssize_t written = write(descriptor, bytes.data(), std::min(kPiece, bytes.size()));
    if (written <= 0) return false;
    discard_pages(bytes.first(static_cast<std::size_t>(written)));
    bytes = bytes.subspan(static_cast<std::size_t>(written));
  }
  return true;
}

}  // namespace

SharedSamples::SharedSamples(AlignedVector<std::byte> samples) : owns_descriptor_(true) {
  rlimit limit{};
  getrlimit(RLIMIT_FSIZE, &limit);  // a write beyond it would kill the process
  REQUIRE(samples.size() <= limit.rlim_cur, "cannot share {} bytes, because files may have only {}", samples.size(),
          limit.rlim_cur);
  const int descriptor = memfd_create("skewbench-samples", MFD_CLOEXEC);
  REQUIRE(descriptor >= 0, "cannot create shared memory: {}", std::strerror(errno));
  address_ = describe_file(descriptor, samples.size());
  pages_ = move_to_file(samples, descriptor) ? mmap(nullptr, address_.bytes, PROT_READ, MAP_SHARED, descriptor, 0)
                                             : MAP_FAILED;
  if (pages_ != MAP_FAILED) return;
  const int why = errno;
  close(descriptor);
  fail("cannot share {} bytes: {}", address_.bytes, std::strerror(why));
}

SharedSamples::SharedSamples(const ProcessFile& address)
    : address_(address), pages_(map_file(address, "the shared samples")) {}

SharedSamples::~SharedSamples() {
  munmap(pages_, address_.bytes);
  if (owns_descriptor_) close(address_.descriptor);
}

}  // namespace skewbench::partitions
