// The addresses that an array occupies, on the host or on a device.
#pragma once

#include <algorithm>
#include <cstdint>

namespace skewbench {

struct Addresses {
  uintptr_t begin, end;

  bool overlap(const Addresses& other) const { return std::max(begin, other.begin) < std::min(end, other.end); }
  bool operator==(const Addresses&) const = default;
};

template <class T>
Addresses addresses_of(const T* data, int64_t count) {
  const auto begin = reinterpret_cast<uintptr_t>(data);
  return {begin, begin + static_cast<uintptr_t>(count) * sizeof(T)};
}

}  // namespace skewbench
