// Turns values into the bytes of a checkpoint, and back. One function describes both directions.
#pragma once

#include <zlib.h>

#include <algorithm>
#include <functional>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/error.h"
#include "kernels/device/memory.h"

namespace skewbench::train {

/// The bytes [begin, end) of a file.
struct ByteRange {
  int64_t begin = 0, end = 0;
};

/// Writes or reads a range of bytes from its beginning, in pieces, and keeps their checksum.
class CheckpointStream {
 public:
  enum class Direction { measure, write, read };
  /// Stores or fetches the piece that begins at `offset`. The pieces depend on the range alone.
  using MovePiece = std::function<void(int64_t offset, std::span<std::byte> piece)>;
  using Content = std::function<void(CheckpointStream&)>;
  static constexpr int64_t kPieceBytes = 4 << 20;

  CheckpointStream(Direction direction, ByteRange range, MovePiece move)
      : direction_(direction), position_(range.begin), end_(range.end), move_(std::move(move)) {}

  /// Returns how many bytes `content` writes, without touching them.
  static int64_t measure(const Content& content) {
    CheckpointStream stream(Direction::measure, {}, nullptr);
    content(stream);
    return stream.position_;
  }

  bool is_reading() const { return direction_ == Direction::read; }
  int64_t position() const { return position_; }

  /// Returns the checksum of the bytes since the last call.
  int64_t take_checksum() { return static_cast<int64_t>(std::exchange(checksum_, 0)); }

  /// Transfers bytes that lie in `memory`. Throws if the range has fewer left.
  void transfer(void* data, int64_t bytes, Memory memory = {}) {
    if (direction_ == Direction::measure) {
      position_ += bytes;
      return;
    }
    require_left(bytes);
    auto* next = static_cast<std::byte*>(data);
    advance(bytes, [&](std::byte* in_piece, int64_t count) {
      if (is_reading())
        memory.upload(next, in_piece, count);
      else
        memory.download(in_piece, next, count);
      next += count;
    });
  }
  template <class T>
    requires std::is_trivially_copyable_v<T>
  void transfer(T& value) {
    transfer(&value, sizeof value);
  }
  template <class Container>
    requires requires(Container& values) { values.resize(1); }
  void transfer(Container& values) {
    transfer_size(values);
    using Value = typename Container::value_type;
    if constexpr (std::is_trivially_copyable_v<Value>)
      transfer(values.data(), std::ssize(values) * static_cast<int64_t>(sizeof(Value)));
    else
      for (Value& value : values) transfer(value);
  }
  /// Transfers the length of a container, whose elements the caller transfers next.
  template <class Container>
  void transfer_size(Container& values) {
    int64_t count = std::ssize(values);
    transfer(count);
    if (!is_reading()) return;
    require_left(count);
    values.resize(static_cast<std::size_t>(count));
  }

  /// Reads on to `position`, for the checksum alone.
  void skip_to(int64_t position) {
    advance(position - position_, [](std::byte*, int64_t) {});
  }

 private:
  void require_left(int64_t bytes) const {
    REQUIRE(0 <= bytes && bytes <= end_ - position_, "the checkpoint has {} bytes left where this program expects {}",
            end_ - position_, bytes);
  }

  template <class Copy>
  void advance(int64_t bytes, Copy copy) {
    while (bytes > 0) {
      if (used_ == std::ssize(piece_)) start_piece();
      const int64_t count = std::min(bytes, std::ssize(piece_) - used_);
      std::byte* const in_piece = piece_.data() + used_;
      copy(in_piece, count);
      checksum_ = crc32_z(checksum_, reinterpret_cast<const Bytef*>(in_piece), static_cast<std::size_t>(count));
      used_ += count;
      position_ += count;
      bytes -= count;
      if (!is_reading() && used_ == std::ssize(piece_)) move_(position_ - used_, piece_);
    }
  }

  void start_piece() {
    piece_.resize(static_cast<std::size_t>(std::min(kPieceBytes, end_ - position_)));
    used_ = 0;
    if (is_reading()) move_(position_, piece_);
  }

  const Direction direction_;
  int64_t position_;
  const int64_t end_;
  const MovePiece move_;
  std::vector<std::byte> piece_;
  int64_t used_ = 0;  // bytes of the piece
  uLong checksum_ = 0;
};

}  // namespace skewbench::train
