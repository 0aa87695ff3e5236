// Wrappers for CUDA memory, copies, streams and events. This header needs no CUDA header,
// so the host compiler can build code that only passes device pointers around.
//
// Implemented in device_cuda.cc, which is built only with nvcc. The host must never dereference a device pointer. Under
// tools/emulator, doing so crashes.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>

#include "kernels/device/launch.h"

struct CUevent_st;
struct CUgraphExec_st;

namespace skewbench::device {

struct Properties {
  std::string name;
  int major = 0, minor = 0;  ///< compute capability
  int multiprocessors = 0;
  int64_t memory_bytes = 0;
  int64_t cache_bytes = 0;  ///< last-level cache, shared by all multiprocessors
  bool is_on_cpu = false;   ///< translated kernels run on the CPU, so timings are not GPU timings
};

/// Returns why CUDA cannot run (no device, a driver older than the toolkit, a device below sm_70), or "" if it can.
std::string why_unusable();

/// Whether the program is linked with cuDNN.
bool has_cudnn();

/// Returns why cuDNN cannot run (not built in, no device, kernels run on the CPU, failed initialisation),
/// or "" if it can. Evaluated once per process.
std::string why_no_cudnn();

/// Selects device `index % count` for the calling thread. Throws if CUDA is unusable.
void select(int index);

Properties properties();  ///< describes the selected device
int count();              ///< number of devices visible to this process

/// Allocates 256-byte aligned device memory. Returns null for zero bytes. Throws if out of memory.
void* allocate(int64_t bytes);
void release(void* pointer) noexcept;
int64_t releases();    ///< allocations released so far; while it stays the same, no device pointer has become invalid
int64_t free_bytes();  ///< device memory that no process has allocated
/// Allocates page-locked host memory, which asynchronous copies require.
void* allocate_pinned(int64_t bytes);
void release_pinned(void* pointer) noexcept;

/// Asynchronous on `stream`. Host memory must stay unchanged until the stream is synchronised.
void copy_to_device(void* device, const void* host, int64_t bytes, Stream stream);
void copy_to_host(void* host, const void* device, int64_t bytes, Stream stream);
void copy_on_device(void* to, const void* from, int64_t bytes, Stream stream);
void fill_bytes(void* device, int value, int64_t bytes, Stream stream);

void wait(Stream stream);  ///< blocks until the stream is idle; throws if its work failed

/// Owns a stream that does not synchronise with the default stream.
class OwnedStream {
 public:
  OwnedStream();
  ~OwnedStream();
  OwnedStream(const OwnedStream&) = delete;
  OwnedStream& operator=(const OwnedStream&) = delete;
  Stream get() const { return stream_; }

 private:
  Stream stream_ = nullptr;
};

/// A point in a stream, for synchronisation or timing.
class Event {
 public:
  Event();
  ~Event();
  Event(const Event&) = delete;
  Event& operator=(const Event&) = delete;
  void record(Stream stream);
  void make_stream_wait(Stream stream);  ///< makes `stream` wait for this event
  void wait();                           ///< blocks the host
  bool has_completed();                  ///< never blocks
  double seconds_since(Event& start);    ///< both events must have completed

 private:
  CUevent_st* event_ = nullptr;
};

/// A CUDA graph: recorded work that one launch repeats, with the same addresses and kernel arguments.
class Graph {
 public:
  Graph() = default;
  ~Graph();
  Graph(const Graph&) = delete;
  Graph& operator=(const Graph&) = delete;
  /// Records what work() enqueues on `stream`, without executing it. Replaces the previous recording,
  /// except for launches in flight. Throws if work() allocates, frees or waits. The stream remains usable.
  void capture(Stream stream, const std::function<void()>& work);
  void launch(Stream stream);  ///< on the stream that captured it (counters.h)

 private:
  CUgraphExec_st* executable_ = nullptr;
};

/// `size` elements of device memory, not initialised.
template <class T>
class Array {
 public:
  Array() = default;
  explicit Array(int64_t size)
      : data_(static_cast<T*>(allocate(size * static_cast<int64_t>(sizeof(T))))), size_(size) {}
  ~Array() { release(data_); }
  Array(Array&& other) noexcept : data_(std::exchange(other.data_, nullptr)), size_(std::exchange(other.size_, 0)) {}
  Array& operator=(Array&& other) noexcept {
    std::swap(data_, other.data_);
    std::swap(size_, other.size_);
    return *this;
  }
  T* data() { return data_; }
  const T* data() const { return data_; }
  int64_t size() const { return size_; }
  int64_t bytes() const { return size_ * static_cast<int64_t>(sizeof(T)); }

 private:
  T* data_ = nullptr;
  int64_t size_ = 0;
};

}  // namespace skewbench::device
