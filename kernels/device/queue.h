// An in-order work queue on a CUDA device. It owns the choice of kernel versions and one or more streams.
// Each stream has its own scratch memory for kernels, and page-locked staging buffers for uploads.
// All work goes to stream 0, except inside run_on_streams().
#pragma once

#include <array>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <type_traits>
#include <vector>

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
  bool vendor = false;  ///< use the vendor library where possible; fallbacks() lists the exceptions
  std::map<std::string, std::string> names{};  ///< forced version, by operation name
  std::string precision = "fp32";  ///< "3xtf32" or "tf32" selects the version of that name in operations that have one
};

class Queue {
 public:
  explicit Queue(Choice choice = {}) : choice_(std::move(choice)), streams_(1) {}

  Stream stream() const { return streams_[stream_index_].stream.get(); }  ///< the stream that receives work now
  /// The index of stream(), by which callers select their own scratch memory.
  std::size_t stream_index() const { return stream_index_; }
  std::size_t streams() const { return streams_.size(); }
  void add_stream() { streams_.emplace_back(); }

  /// Calls action(i) for i in [first, last), with its work on stream i % streams(). That work follows everything
  /// enqueued before this call and precedes everything after it. Actions may overlap on the device, so none may write
  /// memory that another one uses, except scratch memory selected by stream_index(). A nested call stays on its stream.
  void run_on_streams(int first, int last, const std::function<void(int)>& action);

  void use_graphs(bool uses) { uses_graphs_ = uses; }  ///< for Routines::replay(); on by default
  bool is_capturing() const { return is_capturing_; }  ///< if so, the calling thread must not allocate, wait or poll

  struct Counts {
    int64_t choices = 0;  ///< searches of a table of versions
    int64_t captures = 0, graph_launches = 0;
  };
  const Counts& counts() const { return counts_; }

  /// Launches the chosen version, or the default. Throws with the reason if that version rejects the arguments.
  template <class Arguments>
  void launch(const Versions<Arguments>& versions, const std::type_identity_t<Arguments>& arguments) {
    auto version = static_cast<const Version<Arguments>*>(cached_version(versions.begin(), versions.name()));
    if (!version) {
      version = &choose(versions, arguments);
      require_supported(*version, versions.name(), arguments);
      cache_version({versions.begin(), version});
    }
    version->launch(arguments, scratch(version->workspace_bytes(arguments)), stream());
  }

  template <class Arguments>
  const Version<Arguments>& choose(const Versions<Arguments>& versions, const Arguments& arguments) const {
    const auto chosen = choice_.names.find(versions.name());
    if (chosen != choice_.names.end()) return find_version(versions, chosen->second);
    if (choice_.vendor && versions.vendor()) {
      const Version<Arguments>* vendor = versions.vendor();
      if constexpr (requires { tf32_vendor_of(arguments); })
        if (choice_.precision == "tf32") vendor = tf32_vendor_of(arguments);
      const std::string reason = vendor->why_not(arguments);
      if (reason.empty()) return *vendor;
      fallbacks_.try_emplace(versions.name(), reason);
    }
    for (const auto& version : versions)
      if (version.name == choice_.precision) return version;
    return preferred_version(versions, arguments);
  }

  /// Operations that fell back from the vendor library to a hand-written version, each with the first reason.
  const std::map<std::string, std::string>& fallbacks() const { return fallbacks_; }

  /// Uploads through a staging buffer, so the caller may reuse `host` immediately.
  /// Blocks only if kUploads uploads are in flight.
  void upload(void* to, const void* host, int64_t bytes);

  /// Calls check() once, after the next Memory::wait() or download(). It can throw for an error that a kernel has
  /// recorded, so the host need not wait for that kernel now. Only one check per `key` is pending.
  void defer_check(const void* key, std::function<void()> check) { checks_.try_emplace(key, std::move(check)); }
  /// Blocks until the current stream is idle, and runs the deferred checks.
  void synchronise();

 private:
  friend class Routines;
  struct Selected {
    const void *table, *version;
  };
  // The running routine's next version, or null if it has none yet.
  const void* cached_version(const void* table, const char* operation);
  void cache_version(Selected selected);
  void* scratch(int64_t bytes);

  static constexpr std::size_t kUploads = 8;
  struct Upload {
    PinnedBuffer memory;
    Event done;
  };
  struct PerStream {
    OwnedStream stream;
    Event sync_event;  // the start of run_on_streams() on stream 0, and its end on the others
    Array<std::byte> scratch;
    std::array<Upload, kUploads> uploads;
    std::size_t uploaded = 0;  // uploads started so far
  };
  Choice choice_;
  mutable std::map<std::string, std::string> fallbacks_;
  std::deque<PerStream> streams_;
  std::size_t stream_index_ = 0;
  bool is_forked_ = false, uses_graphs_ = true, is_capturing_ = false;
  std::vector<Selected>* routine_ = nullptr;  // the versions of the running routine, in launch order
  std::size_t launched_ = 0;                  // its launches so far
  Counts counts_;
  std::map<const void*, std::function<void()>> checks_;
};

/// Queue::run_on_streams() on a device, and a plain loop on the host.
void run_on_streams(Memory memory, int first, int last, const std::function<void(int)>& action);

/// Runs an operation (versions.h) on arrays in `memory`: immediately on the host, or enqueued on the device.
template <class Arguments>
void run(Memory memory, const Arguments& arguments) {
  if (memory.on_device()) {
    if constexpr (requires { versions_of(arguments); })
      return memory.queue().launch(versions_of(arguments), arguments);
    else
      fail("this operation supports double precision only on the host");
  }
  if constexpr (requires { run_host(arguments); })
    run_host(arguments);
  else
    run_ref(arguments);
}

}  // namespace skewbench::device
