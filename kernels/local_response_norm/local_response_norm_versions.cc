#include "kernels/local_response_norm/local_response_norm.h"

#include "kernels/device/choice.h"

namespace skewbench::local_response_norm {
namespace {

template <class Arguments>
std::string why_not_general(const Arguments& a) {
  if (std::string reason = device::error_message_of([&] { check(a.problem); }); !reason.empty()) return reason;
  constexpr int64_t kMaxInRow = 128 * device::kMaxBlocksY, kMaxWindow = 1 << 20;
  const auto& problem = a.problem;
  if (a.n < 1) return fmt::format("batch size {}: it must be positive", a.n);
  if (problem.size > kMaxWindow) return fmt::format("a window of {}: it may be at most {}", problem.size, kMaxWindow);
  const int64_t row = product({problem.w, problem.c}), rows = product({a.n, problem.h});
  if (row < 0 || row > kMaxInRow)
    return fmt::format("rows of {} x {} floats: the limit is {} per row", problem.w, problem.c, kMaxInRow);
  if (rows < 0 || rows > device::kMaxBlocks || product({4, row, rows}) < 0)
    return fmt::format("{} images of {} rows of {} floats: too many for a grid", a.n, problem.h, row);
  return "";
}

template <class Arguments>
std::string why_not_vectorised(const Arguments& a, std::initializer_list<const void*> arrays) {
  if (std::string reason = why_not_general(a); !reason.empty()) return reason;
  const auto& problem = a.problem;
  if (problem.c % 4 != 0) return fmt::format("{} channels are not a multiple of 4", problem.c);
  if (problem.form == Form::across_channels && problem.size != 3 && problem.size != 5)
    return fmt::format("a window of {} channels: this version supports 3 and 5", problem.size);
  return device::why_not_aligned(arrays);
}
std::string why_not_vectorised(const Forward& a) { return why_not_vectorised(a, {a.x, a.y, a.scale}); }
std::string why_not_vectorised(const Backward& a) { return why_not_vectorised(a, {a.x, a.y, a.scale, a.dy, a.dx}); }

template <class Arguments>
const device::Version<Arguments> kVersions[] = {
    {1, "output_per_thread", why_not_general, device::no_workspace, launch<1>},
    {2, "four_channels", why_not_vectorised, device::no_workspace, launch<2>}};
constexpr device::Preferred kPreferred{{"four_channels", "output_per_thread"}};

}  // namespace

device::Versions<Forward> forward_versions() { return {"local_response_norm_forward", kVersions<Forward>, kPreferred}; }
device::Versions<Backward> backward_versions() {
  return {"local_response_norm_backward", kVersions<Backward>, kPreferred};
}

const device::Registered kRegistered(forward_versions(), backward_versions());

}  // namespace skewbench::local_response_norm
