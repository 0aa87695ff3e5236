#include "partitions/datasets/mapped_file.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <vector>

#include "base/error.h"

namespace skewbench::partitions {
namespace {

// Modified only when a dataset is loaded or destroyed, never while samples are being read.
std::vector<const MappedSamples*>& all_mapped() {
  static std::vector<const MappedSamples*> all;
  return all;
}

int64_t page_size() { return sysconf(_SC_PAGESIZE); }

}  // namespace

MappedSamples::MappedSamples(const std::string& path, const std::string& name, int64_t offset, int64_t count,
                             int64_t sample_bytes)
    : path_(path), name_(name), offset_(offset), count_(count), sample_bytes_(sample_bytes),
      descriptor_(open(path.c_str(), O_RDONLY | O_CLOEXEC)) {
  const int64_t within_page = offset % page_size();
  pages_bytes_ = static_cast<std::size_t>(within_page + count * sample_bytes);
  const bool is_open = descriptor_ >= 0 && fstat(descriptor_, &opened_) == 0;
  const bool is_whole = is_open && offset + count * sample_bytes <= opened_.st_size;
  pages_ =
      is_whole ? mmap(nullptr, pages_bytes_, PROT_READ, MAP_SHARED, descriptor_, offset - within_page) : MAP_FAILED;
  if (pages_ == MAP_FAILED) {
    const int error = errno;
    if (descriptor_ >= 0) close(descriptor_);
    REQUIRE(!is_open || is_whole, "{} ends within {}", path, name);
    fail("{} cannot be read: {}", name, std::strerror(error));
  }
  first_ = static_cast<const std::byte*>(pages_) + within_page;
  all_mapped().push_back(this);
  struct sigaction action{};
  action.sa_sigaction = explain_bus_error;
  action.sa_flags = SA_SIGINFO;
  sigaction(SIGBUS, &action, nullptr);
}

MappedSamples::~MappedSamples() {
  std::erase(all_mapped(), this);
  munmap(pages_, pages_bytes_);
  close(descriptor_);
}

void MappedSamples::prefetch(const std::byte* sample) const {
  const int64_t at = sample - static_cast<const std::byte*>(pages_), within_page = at % page_size();
  madvise(static_cast<std::byte*>(pages_) + at - within_page, static_cast<std::size_t>(within_page + sample_bytes_),
          MADV_WILLNEED);
}

void MappedSamples::require_unchanged() const {
  struct stat now{};
  REQUIRE(fstat(descriptor_, &now) == 0, "{} cannot be read: {}", path_, std::strerror(errno));
  REQUIRE(now.st_size == opened_.st_size && now.st_mtim.tv_sec == opened_.st_mtim.tv_sec &&
              now.st_mtim.tv_nsec == opened_.st_mtim.tv_nsec,
          "{} was modified while in use", path_);
}

// Handles SIGBUS, which is raised by an access to a page that was truncated away or cannot be read from disk.
void MappedSamples::explain_bus_error(int, siginfo_t* info, void*) {
  const auto* at = static_cast<const std::byte*>(info->si_addr);
  for (const MappedSamples* mapped : all_mapped()) {
    const std::byte* const end = mapped->first_ + mapped->bytes().size();
    if (at < mapped->pages_ || at >= end) continue;
    const int64_t sample = std::max<std::ptrdiff_t>(at - mapped->first_, 0) / mapped->sample_bytes_;
    dprintf(STDERR_FILENO,
            "sample %lld of %s cannot be read: the file was truncated while in use, or the disk failed\n",
            static_cast<long long>(sample), mapped->name_.c_str());
    _exit(1);
  }
  signal(SIGBUS, SIG_DFL);  // not our mapping, so the access faults again with the default action
}

}  // namespace skewbench::partitions
