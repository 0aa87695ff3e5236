#include "kernels/device/queue.h"

#include <cstring>

namespace skewbench::device {

std::byte* PinnedBuffer::at_least(int64_t bytes) {
  if (bytes_ < bytes) {
    release_pinned(std::exchange(data_, nullptr));
    bytes_ = 0;
    data_ = allocate_pinned(bytes);
    bytes_ = bytes;
  }
  return static_cast<std::byte*>(data_);
}

void Queue::run_on_streams(int first, int last, const std::function<void(int)>& action) {
  if (is_forked_ || streams() == 1) return device::run_on_streams(Memory(), first, last, action);
  streams_[0].sync_event.record(stream());
  for (std::size_t k = 1; k < streams(); ++k) streams_[0].sync_event.make_stream_wait(streams_[k].stream.get());
  is_forked_ = true;
  try {
    for (int i = first; i < last; ++i) {
      stream_index_ = static_cast<std::size_t>(i) % streams();
      action(i);
    }
  } catch (...) {
    is_forked_ = false;
    stream_index_ = 0;
    throw;
  }
  is_forked_ = false;
  stream_index_ = 0;
  for (std::size_t k = 1; k < streams(); ++k) {
    streams_[k].sync_event.record(streams_[k].stream.get());
    streams_[k].sync_event.make_stream_wait(stream());
  }
}

void run_on_streams(Memory memory, int first, int last, const std::function<void(int)>& action) {
  if (memory.on_device()) return memory.queue().run_on_streams(first, last, action);
  for (int i = first; i < last; ++i) action(i);
}

const void* Queue::cached_version(const void* table, const char* operation) {
  if (!routine_ || launched_ == routine_->size()) return nullptr;
  const Selected& next = (*routine_)[launched_++];
  REQUIRE(next.table == table, "operation {} of a routine is {}, unlike in its first run", launched_, operation);
  return next.version;
}

void Queue::cache_version(Selected selected) {
  ++counts_.choices;
  if (routine_) {
    routine_->push_back(selected);
    ++launched_;
  }
}

void Queue::upload(void* to, const void* host, int64_t bytes) {
  if (bytes == 0) return;
  REQUIRE(!is_capturing_, "an upload of {} bytes cannot be part of a graph, because its staging buffer is reused",
          bytes);
  PerStream& current = streams_[stream_index_];
  Upload& upload = current.uploads[current.uploaded % kUploads];
  if (current.uploaded >= kUploads) upload.done.wait();
  ++current.uploaded;
  std::byte* const staged = upload.memory.at_least(bytes);
  std::memcpy(staged, host, static_cast<std::size_t>(bytes));
  copy_to_device(to, staged, bytes, stream());
  upload.done.record(stream());
}

void Queue::synchronise() {
  wait(stream());
  for (const auto& [key, check] : std::exchange(checks_, {})) check();  // a check may synchronise again
}

void* Queue::scratch(int64_t bytes) {
  Array<std::byte>& memory = streams_[stream_index_].scratch;
  if (memory.bytes() < bytes) {
    wait(stream());  // a kernel may still be using the old buffer
    memory = Array<std::byte>();
    memory = Array<std::byte>(bytes);
    fill_bytes(memory.data(), 0, bytes, stream());  // 16-byte loads may include bytes that were never written
  }
  return memory.data();
}

}  // namespace skewbench::device
