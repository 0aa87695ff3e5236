#include "kernels/group_norm/group_norm.h"

#include "kernels/device/choice.h"
#include "kernels/group_norm/group_norm_split.h"

namespace skewbench::group_norm {
namespace {

using device::kMaxBlocks;
using device::kMaxBlocksY;

std::string check_sizes(const Problem& p, int64_t n) {
  if (n < 1 || p.pixels < 1 || p.c < 1 || p.groups < 1)
    return fmt::format("{} samples of {} pixels, {} channels, {} groups: sizes must be positive", n, p.pixels, p.c,
                       p.groups);
  if (p.c % p.groups != 0) return fmt::format("{} channels are not divisible by {} groups", p.c, p.groups);
  if (!(p.eps > 0)) return fmt::format("eps is {}, it must be positive", p.eps);
  if (product({n, p.pixels, p.c, 8}) < 0)
    return fmt::format("{} samples of {} pixels and {} channels overflow a 64-bit size", n, p.pixels, p.c);
  return "";
}

std::string check_blocks(const Problem& p, int64_t n) {
  if (n > kMaxBlocksY) return fmt::format("{} samples are more than a grid's {} rows of blocks", n, kMaxBlocksY);
  if (p.groups > kMaxBlocks)
    return fmt::format("{} groups are more than the {} blocks of a grid's row", p.groups, kMaxBlocks);
  return "";
}

// The groups of all samples share one 32-bit counter, and in v3 one index.
std::string check_items(const Problem& p, int64_t n) {
  if (product({n, p.groups}) <= kMaxBlocks) return "";
  return fmt::format("{} samples of {} groups are more than {} groups in all", n, p.groups, kMaxBlocks);
}

template <class Arguments>
std::string check_parts(const Arguments& a) {
  const int64_t parts = split_of(a).parts();
  if (a.n * a.problem.groups * parts <= kMaxBlocks) return "";
  return fmt::format("{} samples of {} groups in {} parts each are more than a grid's {} blocks", a.n, a.problem.groups,
                     parts, kMaxBlocks);
}

std::string check_quads(const Problem& p, std::initializer_list<const void*> pointers) {
  if (p.c / p.groups % 4 != 0)
    return fmt::format("{} channels in {} groups: 16-byte accesses need a multiple of 4 in each", p.c, p.groups);
  return device::why_not_aligned(pointers);
}

std::string check_fits(const Problem& p, int64_t arrays) {
  const int64_t bytes = product({p.pixels, p.c / p.groups, arrays, 4});
  if (bytes <= max_shared_bytes()) return "";
  return fmt::format("a group of {} pixels and {} channels takes {} bytes of shared memory, more than {}", p.pixels,
                     p.c / p.groups, bytes, max_shared_bytes());
}

std::string check_quads(const Forward& a) {
  return check_quads(a.problem, {a.x, a.y, a.problem.affine ? a.gamma : nullptr, a.problem.affine ? a.beta : nullptr,
                                 a.problem.add ? a.residual : nullptr});
}

std::string check_quads(const Backward& a) {
  return check_quads(a.problem, {a.x, a.dy, a.dx, a.problem.relu ? a.y : nullptr, a.problem.affine ? a.gamma : nullptr,
                                 a.wants_residual() ? a.dresidual : nullptr});
}

// Arrays in shared memory: x, and in the backward pass also the masked gradient.
int64_t arrays(const Forward&) { return 1; }
int64_t arrays(const Backward&) { return 2; }

std::string check_use(const Forward& a, bool is_fused) {
  if (is_fused || !a.problem.add || a.residual == nullptr || a.residual != a.y) return "";
  return "y is the residual, which this version overwrites before it is added";
}
std::string check_use(const Backward& a, bool) {
  if (!a.problem.affine || (a.dgamma == nullptr) == (a.dbeta == nullptr)) return "";
  return "dgamma and dbeta must both be set or both be null";
}

template <int version, class Arguments>
std::string why_not(const Arguments& a) {
  const Problem& p = a.problem;
  return device::first_error(
      [&] { return check_sizes(p, a.n); }, [&] { return version == 3 || version == 6 ? "" : check_blocks(p, a.n); },
      [&] { return check_items(p, a.n); }, [&] { return version >= 3 ? check_quads(a) : ""; },
      [&] { return version == 4 || version == 5 ? check_fits(p, arrays(a)) : ""; },
      [&] { return version == 6 ? check_parts(a) : ""; }, [&] { return check_use(a, version >= 5); });
}

// Scratch memory for the per-sample sums of dgamma and dbeta.
int64_t partial_bytes(const Forward&) { return 0; }
int64_t partial_bytes(const Backward& a) { return a.wants_parameters() ? 2 * a.n * a.problem.c * 4 : 0; }

template <class Arguments>
const device::Version<Arguments> kVersions[] = {{1, "two_pass", why_not<1>, partial_bytes, launch<1>},
                                                {2, "welford_shuffles", why_not<2>, partial_bytes, launch<2>},
                                                {3, "vectorised_persistent", why_not<3>, partial_bytes, launch<3>},
                                                {4, "group_in_shared_memory", why_not<4>, partial_bytes, launch<4>},
                                                {5, "fused_add_relu", why_not<5>, partial_bytes, launch<5>},
                                                {6, "split_groups", why_not<6>, split_bytes, launch<6>}};
constexpr device::Preferred kPreferred{{"fused_add_relu", "split_groups", "welford_shuffles"}};

}  // namespace

device::Versions<Forward> forward_versions() { return {"group_norm_forward", kVersions<Forward>, kPreferred}; }
device::Versions<Backward> backward_versions() { return {"group_norm_backward", kVersions<Backward>, kPreferred}; }

const device::Registered kRegistered(forward_versions(), backward_versions());

}  // namespace skewbench::group_norm
