// Work on a CUDA device in one order: a stream, the versions of operations that are launched on it, and what they share:
// scratch memory and the page-locked memory through which the host's data go up.
#pragma once

#include <array>
#include <map>
#include <string>
#include <type_traits>

#include "kernels/device/choice.h"
#include "kernels/device/device.h"
#include "kernels/device/memory.h"

namespace skewbench::device {

/// Page-locked host memory. Grows where it is asked to; what it held is then lost, and no copy from it may be under way.
class PinnedBuffer {
 public:
  PinnedBuffer() = default;
  ~PinnedBuffer() { release_pinned(data_); }
  PinnedBuffer(const PinnedBuffer&) = delete;
  PinnedBuffer& operator=(const PinnedBuffer&) = delete;
  std::byte* at_least(int64_t bytes);
  int64_t bytes() const { return bytes_; }

 private:
  void* data_ = nullptr;
  int64_t bytes_ = 0;
};

/// Which version of each operation is launched.
struct Choice {
  bool vendor = false;                         ///< the vendor's library for every problem that it takes; by_hand() says what it does not
  std::map<std::string, std::string> ideas{};  ///< by the operation's name: this version and no other
};

class Queue {
 public:
  explicit Queue(Choice choice = {}) : choice_(std::move(choice)) {}

  Stream stream() const { return stream_.get(); }

  /// Launches the version that the choice names, or else the preferred one. A version that does not take the arguments is an
  /// Error with its reason.
  template <class Arguments>
  void launch(const Versions<Arguments>& versions, const std::type_identity_t<Arguments>& arguments) {
    const Version<Arguments>& version = choose(versions, arguments);
    require_taken(version, versions.name(), arguments);
    version.launch(arguments, scratch(version.workspace_bytes(arguments)), stream());
  }

  template <class Arguments>
  const Version<Arguments>& choose(const Versions<Arguments>& versions, const Arguments& arguments) const {
    const auto chosen = choice_.ideas.find(versions.name());
    if (chosen != choice_.ideas.end()) return find_version(versions, chosen->second);
    if (choice_.vendor && versions.vendor()) {
      const std::string refusal = versions.vendor()->why_not(arguments);
      if (refusal.empty()) return *versions.vendor();
      by_hand_.try_emplace(versions.name(), refusal);
    }
    return preferred_version(versions, arguments);
  }

  /// Operations that were launched by hand although the choice is the vendor's library, with its first refusal.
  const std::map<std::string, std::string>& by_hand() const { return by_hand_; }

  /// From host memory that may be changed at once: copied to page-locked memory first. Waits only where kUploads uploads
  /// are still under way.
  void upload(void* to, const void* host, int64_t bytes);

 private:
  void* scratch(int64_t bytes);

  static constexpr std::size_t kUploads = 8;
  struct Upload {
    PinnedBuffer memory;
    Event done;
  };
  Choice choice_;
  mutable std::map<std::string, std::string> by_hand_;
  OwnedStream stream_;
  Array<std::byte> scratch_;
  std::array<Upload, kUploads> uploads_;
  std::size_t uploaded_ = 0;  // so far
};

/// Runs an operation (versions.h) on arrays in `memory`: immediately on the host, or enqueued on the device.
template <class Arguments>
void run(Memory memory, const Arguments& arguments) {
  if (memory.on_device()) {
    if constexpr (requires { versions_of(arguments); }) return memory.queue().launch(versions_of(arguments), arguments);
    else fail("this operation supports double precision only on the host");
  }
  if constexpr (requires { run_host(arguments); }) run_host(arguments);
  else run_ref(arguments);
}

}  // namespace skewbench::device
