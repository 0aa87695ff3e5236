#include <algorithm>
#include <vector>

#include "kernels/sgd/device_layout.h"

namespace skewbench::sgd {
namespace {

std::string why_not_general(const Step& a) {
  if (a.second_moment && !a.momentum) return "a second moment without the first";
  if (a.table.range_count < 1) return "a layout without tensors";
  if (ceil_div(a.table.size, 256) > device::kMaxBlocks)
    return fmt::format("{} elements: too many for a grid", a.table.size);
  return "";
}

std::string why_not_vectorised(const Step& a) {
  return device::first_error(device::why_not_aligned({a.x, a.gradient, a.momentum, a.x_out, a.second_moment}),
                             why_not_general(a));
}

const device::Version<Step> kStep[] = {{1, "search", why_not_general, device::no_workspace, launch<1>},
                                       {2, "chunks", why_not_vectorised, device::no_workspace, launch<2>}};

template <class T>
device::Array<T> uploaded(const std::vector<T>& values) {
  device::Array<T> array(std::ssize(values));
  device::copy_to_device(array.data(), values.data(), array.bytes(), nullptr);
  device::wait(nullptr);
  return array;
}

}  // namespace

DeviceLayout::DeviceLayout(const Layout& layout, bool upload)
    : table_{.layout = &layout, .size = layout.size(), .parameters = layout.parameters()} {
  std::vector<Range> ranges;
  std::vector<Chunk> chunks;
  const auto quads = [](int64_t elements) {
    return static_cast<int32_t>(std::clamp<int64_t>(elements, 0, kChunk) / 4);
  };
  const auto& tensors = layout.tensors();
  for (std::size_t i = 0; i < tensors.size(); ++i) {
    const Tensor& tensor = tensors[i];
    const int64_t end = tensor.offset + tensor.length,
                  next = i + 1 < tensors.size() ? tensors[i + 1].offset : layout.size();
    const bool is_statistic = tensor.kind == TensorKind::running_statistic;
    if (is_statistic) table_.statistics += tensor.length;
    ranges.push_back({tensor.offset, end, next, tensor.lr_multiplier, tensor.decay_multiplier, is_statistic});
    for (int64_t begin = tensor.offset; begin < next; begin += kChunk)
      chunks.push_back({begin, static_cast<int32_t>(i), quads(next - begin), quads(end - begin)});
  }
  if (!upload) return;
  ranges_ = uploaded(ranges);
  chunks_ = uploaded(chunks);
  table_.ranges = ranges_.data();
  table_.range_count = ranges_.size();
  table_.chunks = chunks_.data();
  table_.chunk_count = chunks_.size();
}

device::Versions<Step> step_versions() { return {"sgd", kStep, {{"chunks", "search"}}}; }

const device::Registered kRegistered(step_versions());

}  // namespace skewbench::sgd
