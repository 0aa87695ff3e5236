#include "kernels/elementwise/elementwise.h"

#include <algorithm>
#include <limits>

#include "kernels/device/choice.h"

namespace skewbench::elementwise {
namespace {

std::string check_count(int64_t count) {
  return count < 1 ? fmt::format("{} elements: there must be at least one", count) : "";
}

template <class Arguments>
std::string why_not_general(const Arguments& a) {
  return check_count(a.count);
}
std::string why_not_general(const ImageToReal& a) {
  if (a.channels < 1) return fmt::format("{} channels: there must be at least one", a.channels);
  return check_count(a.pixels);
}
std::string why_not_vectorised(const ReluForward& a) {
  return why_not_general(a) + device::why_not_aligned({a.x, a.y});
}
std::string why_not_vectorised(const ReluBackward& a) {
  return why_not_general(a) + device::why_not_aligned({a.y, a.dy, a.dx});
}
std::string why_not_vectorised(const Add& a) { return why_not_general(a) + device::why_not_aligned({a.a, a.b, a.out}); }

std::string why_not_vectorised(const ImageToReal& a) {
  constexpr int64_t kMaxChannels = 65535, kMaxElements = 1024 * device::kMaxBlocks;
  if (std::string reason = why_not_general(a); !reason.empty()) return reason;
  if (a.channels > kMaxChannels) return fmt::format("{} channels: the limit is {}", a.channels, kMaxChannels);
  const int64_t count = product({a.pixels, a.channels});
  if (count < 0 || count > kMaxElements)
    return fmt::format("{} pixels of {} channels: too many for a grid", a.pixels, a.channels);
  if (!device::is_aligned(a.images, 4))
    return fmt::format("the images at {} are not at a multiple of 4", static_cast<const void*>(a.images));
  return device::why_not_aligned({a.out});
}

std::string why_not_dropout(const Dropout& a) {
  if (a.n < 1 || a.mask.size < 1)
    return fmt::format("{} samples of {} elements: there must be at least one", a.n, a.mask.size);
  if (a.n > device::kMaxBlocks || a.mask.size > 1024 * device::kMaxBlocksY)
    return fmt::format("{} samples of {} elements: too many for a grid", a.n, a.mask.size);
  if (a.mask.draws.first < 0 || a.mask.draws.first % 4 != 0 || a.mask.draws.first + a.mask.size > Draws::kStreamLength)
    return fmt::format("random stream offset {} must be a multiple of 4, and the stream has only {} elements",
                       a.mask.draws.first, Draws::kStreamLength);
  return "";
}

std::string why_not_copy_channels(const CopyChannels& a) {
  if (a.pixels < 1 || a.channels < 1)
    return fmt::format("{} pixels of {} channels: there must be at least one", a.pixels, a.channels);
  if (a.channels > std::min(a.x_stride, a.y_stride))
    return fmt::format("{} channels of pixels that are {} and {} floats apart: they overlap", a.channels, a.x_stride,
                       a.y_stride);
  return "";
}

std::string why_not_transpose(const Transpose& a) {
  if (a.n < 1 || a.rows < 1 || a.columns < 1)
    return fmt::format("{} matrices of {} x {}: all sizes must be at least one", a.n, a.rows, a.columns);
  if (a.n > device::kMaxBlocks || a.rows > std::numeric_limits<int32_t>::max() / a.columns)
    return fmt::format("{} matrices of {} x {}: too many for a grid", a.n, a.rows, a.columns);
  return "";
}

const device::Version<Transpose> kTranspose[] = {
    {1, "block_per_matrix", why_not_transpose, device::no_workspace, launch<1>}};
const device::Version<Dropout> kDropout[] = {{1, "quad_per_thread", why_not_dropout, device::no_workspace, launch<1>}};
const device::Version<CopyChannels> kCopyChannels[] = {
    {1, "warp_per_pixel", why_not_copy_channels, device::no_workspace, launch<1>}};

template <class Arguments>
const device::Version<Arguments> kVersions[] = {
    {1, "grid_stride", why_not_general, device::no_workspace, launch<1>},
    {2, "four_at_once", why_not_vectorised, device::no_workspace, launch<2>}};
constexpr device::Preferred kPreferred{{"four_at_once", "grid_stride"}};

}  // namespace

device::Versions<ReluForward> relu_forward_versions() { return {"relu_forward", kVersions<ReluForward>, kPreferred}; }
device::Versions<ReluBackward> relu_backward_versions() {
  return {"relu_backward", kVersions<ReluBackward>, kPreferred};
}
device::Versions<Add> add_versions() { return {"add", kVersions<Add>, kPreferred}; }
device::Versions<ImageToReal> image_to_real_versions() { return {"image_to_real", kVersions<ImageToReal>, kPreferred}; }
device::Versions<Dropout> dropout_versions() { return {"dropout", kDropout, {{"quad_per_thread"}}}; }
device::Versions<CopyChannels> copy_channels_versions() {
  return {"copy_channels", kCopyChannels, {{"warp_per_pixel"}}};
}
device::Versions<Transpose> transpose_versions() { return {"transpose", kTranspose, {{"block_per_matrix"}}}; }

const device::Registered kRegistered(relu_forward_versions(), relu_backward_versions(), add_versions(),
                                     image_to_real_versions(), dropout_versions(), copy_channels_versions(),
                                     transpose_versions());

}  // namespace skewbench::elementwise
