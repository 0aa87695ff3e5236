#include "kernels/device/choice.h"
#include "kernels/squared_distance/squared_distance.h"

namespace skewbench::squared_distance {
namespace {

std::string why_not_general(const Distance& a) {
  return a.count < 1 ? fmt::format("{} elements: there must be at least one", a.count) : "";
}

int64_t block_sums_bytes(const Distance& a) { return int64_t{a.blocks()} * static_cast<int64_t>(sizeof(double)); }

const device::Version<Distance> kDistance[] = {{1, "block_sums", why_not_general, block_sums_bytes, launch<1>}};

}  // namespace

device::Versions<Distance> distance_versions() { return {"squared_distance", kDistance, {{"block_sums"}}}; }

const device::Registered kRegistered(distance_versions());

}  // namespace skewbench::squared_distance
