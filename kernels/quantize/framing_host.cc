#include <cstring>

#include "kernels/quantize/framing.h"

namespace skewbench::quantize {

template <>
void run_host(const WriteHeader& a) {
  std::memcpy(a.message, &a.header, sizeof a.header);
}

template <class T>
static void transfer(TransferKind kind, int64_t count, const T* __restrict from, T* __restrict to) {
  const std::size_t bytes = static_cast<std::size_t>(count) * sizeof(T);
  if (kind == TransferKind::add)
    for (int64_t i = 0; i < count; ++i) to[i] += from[i];
  else if (kind == TransferKind::subtract)
    for (int64_t i = 0; i < count; ++i) to[i] -= from[i];
  else if (kind == TransferKind::zero)
    std::memset(to, 0, bytes);
  else
    std::memcpy(to, from, bytes);
}
template <>
void run_host(const Transfer<float>& a) {
  transfer(a.kind, a.problem.count, a.from, a.to);
}
template <>
void run_host(const Transfer<double>& a) {
  transfer(a.kind, a.problem.count, a.from, a.to);
}

}  // namespace skewbench::quantize
