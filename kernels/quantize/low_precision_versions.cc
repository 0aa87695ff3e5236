#include <string>

#include "kernels/quantize/low_precision.h"

namespace skewbench::low_precision {
namespace {

/// An Encoding is valid by construction, and the kernels take any stride and alignment.
template <class Arguments>
std::string accepts_every_encoding(const Arguments&) {
  return "";
}

template <class Arguments>
const device::Version<Arguments> kVersions[] = {
    {1, "warp_per_block", accepts_every_encoding<Arguments>, device::no_workspace<Arguments>, launch<1>}};

}  // namespace

device::Versions<Encode> encode_versions() { return {"low_precision_encode", kVersions<Encode>, {{"warp_per_block"}}}; }

device::Versions<DecodeSum> decode_sum_versions() {
  return {"low_precision_sum", kVersions<DecodeSum>, {{"warp_per_block"}}};
}

}  // namespace skewbench::low_precision
