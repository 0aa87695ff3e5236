// Owns a table of tensors (segments.h). The same loop then makes one call on a device, and one per tensor on the host:
//
//   for (const Segment& s : table.calls())
//     device::run(memory, ScaledSignEncode{{s.count}, x + s.offset, nullptr, message + s.at, table.view()});
#pragma once

#include <vector>

#include "kernels/device/memory.h"
#include "kernels/quantize/framing.h"

namespace skewbench::quantize {

class SegmentTable {
 public:
  explicit SegmentTable(Memory memory, std::vector<Segment> segments = {});

  /// Replaces the segments, in stream order. A single segment needs no upload, and only a longer table allocates.
  /// Throws if a segment is empty, has k outside [0, count], or has an offset that is not a multiple of 4.
  void assign(std::vector<Segment> segments);

  /// The segments themselves or, if view() has a table, one with the longest tensor's sizes and zero offsets.
  const std::vector<Segment>& calls() const { return calls_; }
  /// Has a table on a device with several segments.
  const Segments& view() const { return view_; }

  /// Runs Transfer on all segments. T is float, or double on the host.
  template <class T>
  void transfer(TransferKind kind, const T* from, T* to) const;

 private:
  Memory memory_;
  Buffer<Segment> uploaded_;
  std::vector<Segment> calls_;
  Segments view_;
};

}  // namespace skewbench::quantize
