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
  if (takes_turns_ || streams() == 1) return device::run_on_streams(Memory(), first, last, action);
  streams_[0].reached.record(stream());
  for (std::size_t k = 1; k < streams(); ++k) streams_[0].reached.hold(streams_[k].stream.get());
  takes_turns_ = true;
  try {
    for (int i = first; i < last; ++i) {
      turn_ = static_cast<std::size_t>(i) % streams();
      action(i);
    }
  } catch (...) {
    takes_turns_ = false;
    turn_ = 0;
    throw;
  }
  takes_turns_ = false;
  turn_ = 0;
  for (std::size_t k = 1; k < streams(); ++k) {
    streams_[k].reached.record(streams_[k].stream.get());
    streams_[k].reached.hold(stream());
  }
}

void run_on_streams(Memory memory, int first, int last, const std::function<void(int)>& action) {
  if (memory.on_device()) return memory.queue().run_on_streams(first, last, action);
  for (int i = first; i < last; ++i) action(i);
}

const void* Queue::recall(const void* table, const char* operation) {
  if (!routine_ || launched_ == routine_->size()) return nullptr;
  const Selected& next = (*routine_)[launched_++];
  REQUIRE(next.table == table, "operation {} of a routine is {}, unlike in its first run", launched_, operation);
  return next.version;
}

void Queue::remember(Selected selected) {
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
  PerStream& own = streams_[turn_];
  Upload& upload = own.uploads[own.uploaded % kUploads];
  if (own.uploaded >= kUploads) upload.done.wait();
  ++own.uploaded;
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
  Array<std::byte>& memory = streams_[turn_].scratch;
  if (memory.bytes() < bytes) {
    wait(stream());  // a kernel may still be using the old buffer
    memory = Array<std::byte>();
    memory = Array<std::byte>(bytes);
    fill_bytes(memory.data(), 0, bytes, stream());  // 16-byte loads may include bytes that were never written
  }
  return memory.data();
}

}  // namespace skewbench::device
