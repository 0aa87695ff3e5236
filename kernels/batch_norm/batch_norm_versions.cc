#include "kernels/batch_norm/batch_norm.h"

#include <cmath>

#include "kernels/device/choice.h"
#include "kernels/device/counters.h"

namespace skewbench::batch_norm {
namespace {

using device::kMaxBlocks;
using device::kMaxBlocksY;

std::string check_sizes(const Problem& p, int64_t rows) {
  if (p.c < 1 || rows < 1) return fmt::format("c={} and rows={} must be positive", p.c, rows);
  if (!(std::isfinite(p.eps) && p.eps > 0)) return fmt::format("eps={} must be finite and positive", p.eps);
  if (p.c > kMaxBlocks) return fmt::format("{} channels are more than a grid's {} blocks", p.c, kMaxBlocks);
  if (product({rows, p.c, 8}) < 0) return fmt::format("{} rows of {} channels overflow a 64-bit size", rows, p.c);
  return "";
}

std::string check_parts(const Problem& p, int64_t rows) {
  if (p.c > device::kCounters * kMaxColumns)
    return fmt::format("{} channels are more than {} tiles of {}", p.c, device::kCounters, kMaxColumns);
  if (rows <= kMaxBlocksY * kRowsPerSplit) return "";
  return fmt::format("{} rows are more than {} blocks of {} rows", rows, kMaxBlocksY, kRowsPerSplit);
}

std::string check_quads(const Problem& p, std::initializer_list<const void*> pointers) {
  if (p.c % 4 != 0) return fmt::format("{} channels: 16-byte accesses need a multiple of 4", p.c);
  return device::why_not_aligned(pointers);
}
std::string check_quads(const ForwardTraining& a) { return check_quads(a.problem, {a.x, a.residual, a.y}); }
std::string check_quads(const ForwardInference& a) {
  return check_quads(a.problem, {a.x, a.mean, a.variance, a.gamma, a.beta, a.residual, a.y});
}
std::string check_quads(const Backward& a) {
  return check_quads(a.problem,
                     {a.x, a.problem.relu ? a.y : nullptr, a.dy, a.mean, a.variance, a.gamma, a.dx, a.dresidual});
}

std::string check_fits(int64_t rows, int64_t arrays) {
  const int64_t bytes = product({rows, arrays, 16});
  if (bytes <= max_shared_bytes()) return "";
  return fmt::format("{} rows of 4 channels take {} bytes of shared memory, more than {}", rows, bytes,
                     max_shared_bytes());
}

template <class Arguments>
std::string check_separate_addition(const Arguments& a) {
  if constexpr (!std::is_same_v<Arguments, Backward>)
    if (a.residual && a.residual == a.y) return "y is the residual, which this version overwrites before it is added";
  return "";
}

template <int version, class Arguments>
std::string why_not(const Arguments& a) {
  constexpr int64_t kArrays = std::is_same_v<Arguments, Backward> ? 2 : 1;  // in shared memory
  return device::first_error([&] { return check_sizes(a.problem, a.rows); },
                             [&] { return version == 2 ? check_parts(a.problem, a.rows) : ""; },
                             [&] { return version >= 3 ? check_quads(a) : ""; },
                             [&] { return version == 4 ? check_fits(a.rows, kArrays) : ""; },
                             [&] { return version < 5 ? check_separate_addition(a) : ""; });
}

// Scratch memory per channel: three partial terms per part (two in the backward pass) and three coefficients.
template <int version, class Arguments>
int64_t parts_bytes(const Arguments& a) {
  return (row_splits(version, a.problem, a.rows) * (std::is_same_v<Arguments, Backward> ? 2 : 3) + 3) * a.problem.c * 4;
}

using device::no_workspace;

const device::Version<ForwardTraining> kForwardTraining[] = {
    {1, "two_pass", why_not<1>, no_workspace, launch<1>},
    {2, "welford_shuffles", why_not<2>, parts_bytes<2>, launch<2>},
    {3, "vectorised_persistent", why_not<3>, parts_bytes<3>, launch<3>},
    {4, "channels_in_shared_memory", why_not<4>, no_workspace, launch<4>},
    {5, "fused_add_relu", why_not<5>, parts_bytes<5>, launch<5>}};
const device::Version<ForwardInference> kForwardInference[] = {
    {1, "two_pass", why_not<1>, no_workspace, launch<1>},
    {3, "vectorised_persistent", why_not<3>, no_workspace, launch<3>},
    {5, "fused_add_relu", why_not<5>, no_workspace, launch<5>}};
const device::Version<Backward> kBackwardTraining[] = {
    {1, "two_pass", why_not<1>, no_workspace, launch<1>},
    {2, "welford_shuffles", why_not<2>, parts_bytes<2>, launch<2>},
    {3, "vectorised_persistent", why_not<3>, parts_bytes<3>, launch<3>},
    {4, "channels_in_shared_memory", why_not<4>, no_workspace, launch<4>},
    {5, "fused_add_relu", why_not<5>, parts_bytes<5>, launch<5>}};
const device::Version<Backward> kBackwardFrozen[] = {
    {1, "two_pass", why_not<1>, no_workspace, launch_frozen<1>},
    {2, "welford_shuffles", why_not<2>, parts_bytes<2>, launch_frozen<2>},
    {3, "vectorised_persistent", why_not<3>, parts_bytes<3>, launch_frozen<3>},
    {5, "fused_add_relu", why_not<5>, parts_bytes<5>, launch_frozen<5>}};
constexpr device::Preferred kPreferred{{"fused_add_relu", "welford_shuffles", "two_pass"}};

}  // namespace

device::Versions<ForwardTraining> forward_training_versions() {
  return {"batch_norm_forward_training", kForwardTraining, kPreferred, &kCudnnTraining};
}
device::Versions<ForwardInference> forward_inference_versions() {
  return {"batch_norm_forward_inference", kForwardInference, {{"fused_add_relu", "two_pass"}}, &kCudnnInference};
}
device::Versions<Backward> backward_training_versions() {
  return {"batch_norm_backward_training", kBackwardTraining, kPreferred, &kCudnnBackward};
}
device::Versions<Backward> backward_frozen_versions() {
  return {"batch_norm_backward_frozen", kBackwardFrozen, kPreferred};
}

const device::Registered kRegistered(forward_training_versions(), forward_inference_versions(),
                                     backward_training_versions(), backward_frozen_versions());

}  // namespace skewbench::batch_norm
