// An in-order work queue on a CUDA device. It owns a stream, the choice of kernel versions, their shared scratch memory, and page-locked
// staging buffers for uploads.
#pragma once

#include <array>
#include <map>
#include <string>
#include <type_traits>

#include "kernels/device/choice.h"
#include "kernels/device/device.h"
#include "kernels/device/memory.h"

namespace skewbench::device {

/// Page-locked host memory. Growing it discards its contents, so no copy may be in flight.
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

/// Selects the version of each operation.
struct Choice {
  bool vendor = false;                         ///< use the vendor library where possible; fallbacks() lists the exceptions
  std::map<std::string, std::string> ideas{};  ///< forced version, by operation name
  std::string precision = "fp32";              ///< "3xtf32" or "tf32" selects the version of that name in operations that have one
};

class Queue {
 public:
  explicit Queue(Choice choice = {}) : choice_(std::move(choice)) {}

  Stream stream() const { return stream_.get(); }

  /// Launches the chosen version, or the default. Throws with the reason if that version rejects the arguments.
  template <class Arguments>
  void launch(const Versions<Arguments>& versions, const std::type_identity_t<Arguments>& arguments) {
    const Version<Arguments>& version = choose(versions, arguments);
    require_supported(version, versions.name(), arguments);
    version.launch(arguments, scratch(version.workspace_bytes(arguments)), stream());
  }

  template <class Arguments>
  const Version<Arguments>& choose(const Versions<Arguments>& versions, const Arguments& arguments) const {
    const auto chosen = choice_.ideas.find(versions.name());
    if (chosen != choice_.ideas.end()) return find_version(versions, chosen->second);
    if (choice_.vendor && versions.vendor()) {
      const Version<Arguments>* vendor = versions.vendor();
      if constexpr (requires { tf32_vendor_of(arguments); })
        if (choice_.precision == "tf32") vendor = tf32_vendor_of(arguments);
      const std::string refusal = vendor->why_not(arguments);
      if (refusal.empty()) return *vendor;
      fallbacks_.try_emplace(versions.name(), refusal);
    }
    for (const auto& version : versions)
      if (version.idea == choice_.precision) return version;
    return preferred_version(versions, arguments);
  }

  /// Operations that fell back from the vendor library to a hand-written version, each with the first reason.
  const std::map<std::string, std::string>& fallbacks() const { return fallbacks_; }

  /// Uploads through a staging buffer, so the caller may reuse `host` immediately. Blocks only if kUploads uploads are in flight.
  void upload(void* to, const void* host, int64_t bytes);

 private:
  void* scratch(int64_t bytes);

  static constexpr std::size_t kUploads = 8;
  struct Upload {
    PinnedBuffer memory;
    Event done;
  };
  Choice choice_;
  mutable std::map<std::string, std::string> fallbacks_;
  OwnedStream stream_;
  Array<std::byte> scratch_;
  std::array<Upload, kUploads> uploads_;
  std::size_t uploaded_ = 0;  // uploads started so far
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
