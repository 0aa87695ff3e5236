#include "kernels/evo_norm/evo_norm.h"

#include <algorithm>
#include <bit>

#include "kernels/device/choice.h"

namespace skewbench::evo_norm {
namespace {

template <class Arguments>
std::string why_not_general(const Arguments& a) {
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
std::string why_not_vectorised(const Arguments& a, std::initializer_list<const void*> arrays) {
  if (std::string reason = why_not_general(a); !reason.empty()) return reason;
  const int64_t c = a.problem.c, k = c / a.problem.groups;
  if (c % 4 != 0) return fmt::format("{} channels are not a multiple of 4", c);
  if (!std::has_single_bit(static_cast<uint64_t>(k)) || k > 128)
    return fmt::format("{} channels per group: this version supports powers of two up to 128", k);
  return device::why_not_aligned(arrays);
}

// A slab is a group, or four channels where groups are smaller.
std::string check_shared_memory(const Problem& p, int64_t arrays) {
  const int64_t bytes = product({p.pixels, std::max<int64_t>(p.c / p.groups, 4), arrays, 4});
  if (bytes <= max_shared_bytes()) return "";
  return fmt::format("{} pixels of {} channels take {} bytes of shared memory, more than {}", p.pixels,
                     std::max<int64_t>(p.c / p.groups, 4), bytes, max_shared_bytes());
}

std::string check_parameter_gradients(const Forward&) { return ""; }
std::string check_parameter_gradients(const Backward& a) {
  return !a.dgamma == !a.dbeta ? "" : "dgamma and dbeta must both be set or both be null";
}

template <class Arguments>
std::string why_not_two_pass(const Arguments& a) {
  return device::first_error([&] { return why_not_general(a); }, [&] { return check_parameter_gradients(a); });
}
std::string why_not_vectorised(const Forward& a) { return why_not_vectorised(a, {a.x, a.gamma, a.beta, a.y}); }
std::string why_not_vectorised(const Backward& a) {
  return device::first_error([&] { return why_not_vectorised(a, {a.x, a.dy, a.gamma, a.dx}); },
                             [&] { return check_parameter_gradients(a); });
}
std::string why_not_slab(const Forward& a) {
  return device::first_error([&] { return why_not_vectorised(a); }, [&] { return check_shared_memory(a.problem, 1); });
}
std::string why_not_slab(const Backward& a) {
  return device::first_error([&] { return why_not_vectorised(a); }, [&] { return check_shared_memory(a.problem, 2); });
}

int64_t partial_sums_bytes(const Forward&) { return 0; }
int64_t partial_sums_bytes(const Backward& a) { return a.dgamma ? 8 * a.n * a.problem.c : 0; }

template <class Arguments>
const device::Version<Arguments> kVersions[] = {
    {1, "two_pass", why_not_two_pass, partial_sums_bytes, launch<1>},
    {2, "four_channels", why_not_vectorised, partial_sums_bytes, launch<2>},
    {3, "slab_in_shared_memory", why_not_slab, partial_sums_bytes, launch<3>}};
constexpr device::Preferred kPreferred{{"slab_in_shared_memory", "four_channels", "two_pass"}};

}  // namespace

device::Versions<Forward> forward_versions() { return {"evo_norm_forward", kVersions<Forward>, kPreferred}; }
device::Versions<Backward> backward_versions() { return {"evo_norm_backward", kVersions<Backward>, kPreferred}; }

const device::Registered kRegistered(forward_versions(), backward_versions());

}  // namespace skewbench::evo_norm
