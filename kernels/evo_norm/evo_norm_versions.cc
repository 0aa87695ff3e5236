#include "kernels/evo_norm/evo_norm.h"

#include <algorithm>
#include <bit>

#include "kernels/device/choice.h"

namespace skewbench::evo_norm {
namespace {

template <class Arguments>
std::string any(const Arguments& a) {
  const auto& p = a.problem;
  if (std::string reason = device::error_message_of([&] { check(p); }); !reason.empty()) return reason;
  constexpr int64_t kMaxInGroup = 1 << 30;
  if (a.n < 1) return fmt::format("batch size {}: it must be positive", a.n);
  if (product({4, a.n, p.pixels, p.c}) < 0)
    return fmt::format("{} samples of {} pixels and {} channels: the size overflows 64 bits", a.n, p.pixels, p.c);
  if (p.group_size() > kMaxInGroup)
    return fmt::format("groups of {} elements: the limit is {}", p.group_size(), kMaxInGroup);
  const int64_t blocks = product({a.n, p.groups});
  if (blocks < 0 || blocks > device::kMaxBlocks)
    return fmt::format("{} samples of {} groups: too many for a grid", a.n, p.groups);
  return "";
}

template <class Arguments>
std::string quads(const Arguments& a, std::initializer_list<const void*> arrays) {
  if (std::string reason = any(a); !reason.empty()) return reason;
  const int64_t c = a.problem.c, k = c / a.problem.groups;
  if (c % 4 != 0) return fmt::format("{} channels are not a multiple of 4", c);
  if (!std::has_single_bit(static_cast<uint64_t>(k)) || k > 128)
    return fmt::format("{} channels per group: this version supports powers of two up to 128", k);
  return device::why_not_aligned(arrays);
}

// A slab is a group, or four channels where groups are smaller.
std::string fits(const Problem& p, int64_t arrays) {
  const int64_t bytes = product({p.pixels, std::max<int64_t>(p.c / p.groups, 4), arrays, 4});
  if (bytes <= max_shared_bytes()) return "";
  return fmt::format("{} pixels of {} channels take {} bytes of shared memory, more than {}", p.pixels,
                     std::max<int64_t>(p.c / p.groups, 4), bytes, max_shared_bytes());
}

std::string pairs(const Forward&) { return ""; }
std::string pairs(const Backward& a) {
  return !a.dgamma == !a.dbeta ? "" : "dgamma and dbeta must both be set or both be null";
}

template <class Arguments>
std::string two_pass(const Arguments& a) {
  return device::first_of([&] { return any(a); }, [&] { return pairs(a); });
}
std::string quads(const Forward& a) { return quads(a, {a.x, a.gamma, a.beta, a.y}); }
std::string quads(const Backward& a) {
  return device::first_of([&] { return quads(a, {a.x, a.dy, a.gamma, a.dx}); }, [&] { return pairs(a); });
}
std::string slab(const Forward& a) {
  return device::first_of([&] { return quads(a); }, [&] { return fits(a.problem, 1); });
}
std::string slab(const Backward& a) {
  return device::first_of([&] { return quads(a); }, [&] { return fits(a.problem, 2); });
}

int64_t partial_sums(const Forward&) { return 0; }
int64_t partial_sums(const Backward& a) { return a.dgamma ? 8 * a.n * a.problem.c : 0; }

template <class Arguments>
const device::Version<Arguments> kVersions[] = {{1, "two_pass", two_pass, partial_sums, launch<1>},
                                                {2, "four_channels", quads, partial_sums, launch<2>},
                                                {3, "slab_in_shared_memory", slab, partial_sums, launch<3>}};
constexpr device::Preferred kPreferred{{"slab_in_shared_memory", "four_channels", "two_pass"}};

}  // namespace

device::Versions<Forward> forward_versions() { return {"evo_norm_forward", kVersions<Forward>, kPreferred}; }
device::Versions<Backward> backward_versions() { return {"evo_norm_backward", kVersions<Backward>, kPreferred}; }

const device::Registered kRegistered(forward_versions(), backward_versions());

}  // namespace skewbench::evo_norm
