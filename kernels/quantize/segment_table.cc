#include "kernels/quantize/segment_table.h"

#include <algorithm>

#include "base/error.h"
#include "kernels/device/queue.h"

namespace skewbench::quantize {

SegmentTable::SegmentTable(Memory memory, std::vector<Segment> segments) : memory_(memory), uploaded_(memory) {
  assign(std::move(segments));
}

void SegmentTable::assign(std::vector<Segment> segments) {
  Segments all{.size = 0};
  for (Segment& s : segments) {
    REQUIRE(s.count >= 1 && s.k >= 0 && s.k <= s.count, "segment {} selects {} of {} coordinates", all.size, s.k,
            s.count);
    REQUIRE(s.offset % 4 == 0, "segment {} has offset {}, which is not a multiple of 4", all.size, s.offset);
    s.index = all.size++;
    s.count_before = all.count;
    s.k_before = all.k;
    all.count += s.count;
    all.k += s.k;
  }
  if (!memory_.on_device() || all.size <= 1) {
    calls_ = std::move(segments);
    view_ = {};
    return;
  }
  memory_.upload(uploaded_.at_least(all.size), segments.data(), all.size * int64_t{sizeof(Segment)});
  const Segment longest = std::ranges::max(segments, {}, &Segment::count);
  calls_ = {{.count = longest.count, .k = longest.k}};
  view_ = all;
  view_.table = uploaded_.data();
}

template <class T>
void SegmentTable::transfer(TransferKind kind, const T* from, T* to) const {
  for (const Segment& segment : calls_) {
    const auto call = Transfer<T>{{}, kind, from, to, view_}.for_segment(segment);
    if constexpr (std::is_same_v<T, float>)
      device::run(memory_, call);
    else
      run_host(call);
  }
}
template void SegmentTable::transfer(TransferKind, const float*, float*) const;
template void SegmentTable::transfer(TransferKind, const double*, double*) const;

}  // namespace skewbench::quantize
