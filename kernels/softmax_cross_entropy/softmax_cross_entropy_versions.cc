#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

#include "kernels/device/choice.h"

namespace skewbench::softmax_cross_entropy {
namespace {

constexpr int64_t kMaxClasses = 1 << 28;  // five times this must fit into an int

template <class Arguments>
std::string why_not_general(const Arguments& a) {
  if (a.n < 1 || a.classes < 1) return fmt::format("{} samples of {} classes: sizes must be positive", a.n, a.classes);
  if (a.classes > kMaxClasses) return fmt::format("{} classes: the limit is {}", a.classes, kMaxClasses);
  if (a.n > device::kMaxBlocks || product({4, a.n, a.classes}) < 0)
    return fmt::format("{} samples of {} classes: too many for a grid", a.n, a.classes);
  return "";
}

template <class Arguments>
std::string why_not_vectorised(const Arguments& a, std::initializer_list<const void*> arrays) {
  if (std::string reason = why_not_general(a); !reason.empty()) return reason;
  if (a.classes % 4 != 0) return fmt::format("{} classes are not a multiple of 4", a.classes);
  if (a.classes > kMaxClassesInRegisters)
    return fmt::format("{} classes: the registers of a warp hold {}", a.classes, kMaxClassesInRegisters);
  return device::why_not_aligned(arrays);
}
std::string why_not_vectorised(const LossAndGradient& a) { return why_not_vectorised(a, {a.logits, a.dlogits}); }
std::string why_not_vectorised(const Evaluate& a) { return why_not_vectorised(a, {a.logits}); }

int64_t loss_workspace_bytes(const LossAndGradient&) { return 0; }  // the caller provides `losses`
int64_t loss_workspace_bytes(const Evaluate& a) { return 8 * a.n; }

template <class Arguments>
const device::Version<Arguments> kVersions[] = {
    {1, "thread_per_sample", why_not_general, loss_workspace_bytes, launch<1>},
    {2, "warp_per_sample", why_not_general, loss_workspace_bytes, launch<2>},
    {3, "row_in_registers", why_not_vectorised, loss_workspace_bytes, launch<3>}};
constexpr device::Preferred kPreferred{{"row_in_registers", "warp_per_sample"}};

}  // namespace

device::Versions<LossAndGradient> loss_and_gradient_versions() {
  return {"loss_and_gradient", kVersions<LossAndGradient>, kPreferred};
}
device::Versions<Evaluate> evaluate_versions() { return {"evaluate", kVersions<Evaluate>, kPreferred}; }

const device::Registered kRegistered(loss_and_gradient_versions(), evaluate_versions());

}  // namespace skewbench::softmax_cross_entropy
