#include "kernels/device/queue.h"
#include "kernels/mix/mix.h"

namespace skewbench::mix {
namespace {

template <class T>
std::string why_not_general(const Mix<T>& a) {
  if (std::string reason = device::error_message_of([&] { check(a.inputs, a.count, a.out_stride); }); !reason.empty())
    return reason;
  int64_t longest = a.out_stride;
  for (const Input<T>& input : a.inputs) longest = std::max(longest, input.stride);
  if (a.count > 256 * device::kMaxBlocks || product({sizeof(T), a.count, longest}) < 0)
    return fmt::format("{} elements with a stride of {}: too many for a grid", a.count, longest);
  return "";
}

std::string why_not_contiguous(const void* data, int64_t stride) {
  return stride == 1 ? device::why_not_aligned({data}) : fmt::format("a stride of {}: 16-byte accesses need 1", stride);
}

template <class T>
std::string why_not_vectorised(const Mix<T>& a) {
  if (std::string reason = why_not_general(a); !reason.empty()) return reason;
  for (const Input<T>& input : a.inputs)
    if (std::string reason = why_not_contiguous(input.data, input.stride); !reason.empty()) return reason;
  return why_not_contiguous(a.out, a.out_stride);
}

// Scratch memory for the partial sum between launches. `out` cannot hold it, because it may be an input of
// a later launch.
template <class T>
int64_t partial_sum_bytes(const Mix<T>& a) {
  return std::ssize(a.inputs) > kInputsPerLaunch ? static_cast<int64_t>(sizeof(T)) * a.count : 0;
}

template <class T>
const device::Version<Mix<T>> kMix[] = {{1, "strided", why_not_general<T>, partial_sum_bytes<T>, launch<1>},
                                        {2, "sixteen_bytes", why_not_vectorised<T>, partial_sum_bytes<T>, launch<2>}};

}  // namespace

template <class T>
device::Versions<Mix<T>> mix_versions() {
  return {"mix", kMix<T>, {{"sixteen_bytes", "strided"}}};
}

template <class T>
void mix(Memory memory, std::span<const Input<T>> inputs, int64_t count, T* out, int64_t out_stride) {
  if (count != 0) device::run(memory, Mix<T>{inputs, count, out, out_stride});
}

template device::Versions<Mix<float>> mix_versions();
template device::Versions<Mix<double>> mix_versions();
template void mix(Memory, std::span<const Input<float>>, int64_t, float*, int64_t);
template void mix(Memory, std::span<const Input<double>>, int64_t, double*, int64_t);

const device::Registered kRegistered(mix_versions<float>());

}  // namespace skewbench::mix
