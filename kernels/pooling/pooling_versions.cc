#include "kernels/pooling/pooling.h"

#include <algorithm>

#include "kernels/device/choice.h"

namespace skewbench::pooling {
namespace {

using device::no_workspace;

// Counts the pixels along one axis that are in at least one window.
int64_t covered(const Problem& problem, int64_t outputs, int64_t extent) {
  if (problem.kind == Kind::global_average) return extent;
  int64_t count = 0, covered_end = 0;  // end of the previous window
  for (int64_t index = 0; index < outputs; ++index) {
    const int64_t start = index * problem.stride - problem.pad, end = std::min(start + problem.window, extent);
    count += end - std::max(start, covered_end);
    covered_end = end;
  }
  return count;
}

// The grid's x covers the rows of all images. Its y splits a row among at most 65535 blocks of 128 threads.
constexpr int64_t kMaxInRow = 128 * device::kMaxBlocksY;

std::string check(const Problem& problem, int64_t n) {
  if (std::string reason = device::error_message_of([&] { problem.validate(); }); !reason.empty()) return reason;
  const auto& [kind, h, w, c, window, stride, pad, ceil] = problem;
  if (n < 1) return fmt::format("batch size {}: it must be positive", n);
  const int64_t p = problem.p(), q = problem.q();
  const int64_t row = product({std::max(w, q), c}), rows = product({n, std::max(h, p)});
  if (row < 0 || row > kMaxInRow)
    return fmt::format("rows of {} x {} floats: the limit is {} per row", std::max(w, q), c, kMaxInRow);
  if (rows < 0 || rows > device::kMaxBlocks || product({4, row, rows}) < 0)
    return fmt::format("{} images of {} rows of {} floats: too many for a grid", n, std::max(h, p), row);
  if (kind != Kind::global_average && std::max(window, stride) > device::kMaxBlocks / 4)
    return fmt::format("window={} and stride={}: they must be below 2^29", window, stride);
  return "";
}

std::string why_not_general(const Forward& a) { return check(a.problem, a.n); }
std::string why_not_general(const Backward& a) {
  const bool lacks_argmax = a.problem.kind == Kind::max && !a.workspace;
  return device::first_error([&] { return check(a.problem, a.n); },
                             lacks_argmax ? "the gradient of a maximum needs the forward pass's workspace" : "");
}

std::string why_not_vectorised(int64_t c, std::initializer_list<const void*> arrays, const void* workspace) {
  if (c % 4 != 0) return fmt::format("{} channels are not a multiple of 4", c);
  if (std::string reason = device::why_not_aligned(arrays); !reason.empty()) return reason;
  if (!device::is_aligned(workspace, 4)) return fmt::format("the workspace at {} is not a multiple of 4", workspace);
  return "";
}
std::string why_not_vectorised(const Forward& a) {
  return device::first_error([&] { return why_not_general(a); },
                             [&] { return why_not_vectorised(a.problem.c, {a.x, a.y}, a.workspace); });
}
std::string why_not_vectorised(const Backward& a) {
  return device::first_error([&] { return why_not_general(a); },
                             [&] { return why_not_vectorised(a.problem.c, {a.dy, a.dx}, a.workspace); });
}

std::string why_not_global(const Forward& a) {
  if (a.problem.kind != Kind::global_average) return "this version supports only the global average";
  constexpr int64_t kMaxChannels = device::kWarp * device::kMaxBlocksY;
  if (a.problem.c > kMaxChannels) return fmt::format("{} channels: the limit is {}", a.problem.c, kMaxChannels);
  return why_not_general(a);
}

const device::Version<Forward> kForward[] = {{1, "output_per_thread", why_not_general, no_workspace, launch<1>},
                                             {2, "four_channels", why_not_vectorised, no_workspace, launch<2>},
                                             {3, "pixels_over_warps", why_not_global, no_workspace, launch<3>}};
const device::Version<Backward> kBackward[] = {{1, "output_per_thread", why_not_general, no_workspace, launch<1>},
                                               {2, "four_channels", why_not_vectorised, no_workspace, launch<2>}};

}  // namespace

int64_t Problem::covered_pixels() const { return covered(*this, p(), h) * covered(*this, q(), w); }

device::Versions<Forward> forward_versions() {
  return {"pooling_forward", kForward, {{"pixels_over_warps", "four_channels", "output_per_thread"}}, &kCudnn};
}
device::Versions<Backward> backward_versions() {
  return {"pooling_backward", kBackward, {{"four_channels", "output_per_thread"}}};
}

const device::Registered kRegistered(forward_versions(), backward_versions());

}  // namespace skewbench::pooling
