// A common interface to host and CUDA device memory, so that the same code runs on both.
//
// Device work runs in order on one queue (queue.h) and is asynchronous unless stated otherwise.
// The host must never dereference a device pointer. Use upload() and download() instead.
#pragma once

#include <cstdint>
#include <utility>

namespace skewbench {

class Arena;
namespace device {
class Queue;
}

/// Location of an array. `compute`: the memory that kernels work in, which may be on a device (parameters, gradients).
/// `host`: always host memory, for values that host code reads and writes directly
/// (counters, settings, mixing weights).
enum class Location { compute, host };

/// A cheap, copyable handle to a memory space: host memory, shared host memory (arena.h),
/// or device memory with its queue. The queue or arena must outlive it.
class Memory {
 public:
  Memory() = default;
  explicit Memory(device::Queue& queue) : queue_(&queue) {}
  explicit Memory(Arena& arena) : arena_(&arena) {}

  bool on_device() const { return queue_ != nullptr; }
  device::Queue& queue() const { return *queue_; }  ///< only on a device
  Arena* arena() const { return arena_; }           ///< null unless shared with other processes

  /// Copies within this memory. The ranges must not overlap.
  void copy(void* to, const void* from, int64_t bytes) const;
  void zero(void* to, int64_t bytes) const;
  /// Copies from the host. The caller may reuse `host` immediately.
  void upload(void* to, const void* host, int64_t bytes) const;
  /// Copies to the host. Blocks until the copy and all earlier work are done.
  void download(void* host, const void* from, int64_t bytes) const;
  /// Blocks until all earlier work is done. Throws if it failed.
  void wait() const;

 private:
  device::Queue* queue_ = nullptr;
  Arena* arena_ = nullptr;
};

/// An owned, zero-initialised allocation, aligned to at least a cache line.
class Block {
 public:
  Block() = default;
  Block(Memory memory, int64_t bytes);
  ~Block();
  Block(Block&& other) noexcept { swap(other); }
  Block& operator=(Block&& other) noexcept {
    swap(other);
    return *this;
  }

  /// Returns a block that refers to this one's memory, and does not free it.
  Block alias() const;
  bool is_alias() const { return is_alias_; }

  void* data() const { return data_; }
  int64_t bytes() const { return bytes_; }
  Memory memory() const { return memory_; }

 private:
  void swap(Block& other) noexcept {
    std::swap(memory_, other.memory_);
    std::swap(data_, other.data_);
    std::swap(bytes_, other.bytes_);
    std::swap(is_alias_, other.is_alias_);
  }
  Memory memory_;
  void* data_ = nullptr;
  int64_t bytes_ = 0;
  bool is_alias_ = false;
};

/// A typed, zero-initialised array. Growing it with at_least() discards its contents.
template <class T>
class Buffer {
 public:
  explicit Buffer(Memory memory = {}, int64_t size = 0) : block_(memory, size * static_cast<int64_t>(sizeof(T))) {}

  T* data() { return static_cast<T*>(block_.data()); }
  const T* data() const { return static_cast<const T*>(block_.data()); }
  int64_t size() const { return block_.bytes() / static_cast<int64_t>(sizeof(T)); }
  T* at_least(int64_t size) {
    if (this->size() < size) {
      const Memory memory = block_.memory();
      block_ = Block();  // free first, to limit peak memory
      block_ = Block(memory, size * static_cast<int64_t>(sizeof(T)));
    }
    return data();
  }

 private:
  Block block_;
};

}  // namespace skewbench
