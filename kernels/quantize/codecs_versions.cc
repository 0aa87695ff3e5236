// The CUDA versions of the codec operations: their requirements, scratch memory and order of preference.
#include "kernels/device/choice.h"
#include "kernels/quantize/check.h"
#include "kernels/quantize/framing.h"
#include "kernels/quantize/image_levels.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"

namespace skewbench::quantize {

using device::first_error;
using device::no_workspace;
using device::Version;
using device::why_not_aligned;

// Requirements of versions with 16-byte accesses.
template <class Arguments>
static std::string why_not_vectorised(const Arguments& a) {
  const void* coordinates = nullptr;
  const void* memory = nullptr;
  if constexpr (requires { a.x; })
    coordinates = a.x;
  else if constexpr (requires { a.out; })
    coordinates = a.out;
  else
    coordinates = a.images;
  if constexpr (requires { a.memory; }) memory = a.memory;
  return first_error(why_invalid(a), why_not_aligned({coordinates, memory}));
}

// Requirements of versions that also index quads with 32 bits.
template <class Arguments>
static std::string why_not_quad_indices(const Arguments& a) {
  constexpr int64_t kMaxCoordinates = int64_t{1} << 33;
  const int64_t count = a.problem.count;
  return first_error(
      why_invalid(a),
      count <= kMaxCoordinates ? "" : fmt::format("{} coordinates: there must be at most {}", count, kMaxCoordinates),
      why_not_vectorised(a));
}

static std::string why_not_warp_per_bucket(const QsgdEncode& a) {
  if (a.problem.bucket <= kChunk) return why_not_vectorised(a);
  return first_error(why_invalid(a),
                     fmt::format("buckets of {} coordinates: a warp takes at most {}", a.problem.bucket, kChunk));
}

// Scratch memory of `doubles` partial sums per chunk.
template <int doubles, class Arguments>
static int64_t partial_sums_bytes(const Arguments& a) {
  return 8 * doubles * launch_segments(a).tiles(kChunk);
}

static int64_t partial_norms_bytes(const QsgdEncode& a) { return 8 * launch_segments(a).tiles(a.problem.norm_tile()); }

template <int version>
static int64_t top_k_bytes(const TopK& a) {
  return select_bytes<version>(launch_segments(a));
}
template <int version>
static int64_t random_k_bytes(const RandomK& a) {
  return numbers_begin<version>(launch_segments(a)) + 16 * launch_segments(a).tiles(4);
}

// One offset per chunk and one bit per coordinate.
static int64_t significant_bytes(const Significant<float>& a) {
  const int64_t chunks = ceil_div(a.problem.count, kMaskChunk);
  return 8 * (chunks + 1) + kMaskChunk / 8 * chunks;
}

template <>
device::Versions<QsgdEncode> versions() {
  static constexpr Version<QsgdEncode> kTable[] = {
      {1, "coordinate_per_thread", why_invalid, partial_norms_bytes, launch<1>},
      {2, "four_at_once", why_not_quad_indices, partial_norms_bytes, launch<2>},
      {3, "warp_per_bucket", why_not_warp_per_bucket, no_workspace, launch<3>}};
  return {"qsgd_encode", kTable, {{"warp_per_bucket", "four_at_once", "coordinate_per_thread"}}};
}

// Most operations have two versions: one coordinate per thread, and four.
template <class Arguments, int64_t (*workspace)(const Arguments&) = no_workspace,
          std::string (*why_not_four)(const Arguments&) = why_not_vectorised>
static device::Versions<Arguments> scalar_and_vector_versions(const char* name) {
  static constexpr Version<Arguments> kTable[] = {{1, "coordinate_per_thread", why_invalid, workspace, launch<1>},
                                                  {2, "four_at_once", why_not_four, workspace, launch<2>}};
  return {name, kTable, {{"four_at_once", "coordinate_per_thread"}}};
}
template <>
device::Versions<QsgdDecode> versions() {
  return scalar_and_vector_versions<QsgdDecode, no_workspace, why_not_quad_indices>("qsgd_decode");
}
template <>
device::Versions<TernaryScale> versions() {
  return scalar_and_vector_versions<TernaryScale, partial_sums_bytes<2>>("ternary_scale");
}
template <>
device::Versions<TernaryEncode> versions() {
  return scalar_and_vector_versions<TernaryEncode>("ternary_encode");
}
template <>
device::Versions<ScaledSignEncode> versions() {
  return scalar_and_vector_versions<ScaledSignEncode, partial_sums_bytes<1>>("scaled_sign_encode");
}
template <>
device::Versions<ScaledSignDecode> versions() {
  return scalar_and_vector_versions<ScaledSignDecode>("scaled_sign_decode");
}

// The table shared by the three image operations.
template <class Arguments>
static device::Versions<Arguments> image_versions(const char* name) {
  static constexpr Version<Arguments> kTable[] = {
      {1, "byte_per_thread", why_invalid, no_workspace, launch<1>},
      {2, "tables_in_shared_memory", why_not_vectorised, no_workspace, launch<2>}};
  return {name, kTable, {{"tables_in_shared_memory", "byte_per_thread"}}};
}
template <>
device::Versions<ImageLevelsEncode> versions() {
  return image_versions<ImageLevelsEncode>("image_levels_encode");
}
template <>
device::Versions<ImageLevelsToBytes> versions() {
  return image_versions<ImageLevelsToBytes>("image_levels_to_bytes");
}
template <>
device::Versions<ImageLevelsToFloats> versions() {
  return image_versions<ImageLevelsToFloats>("image_levels_to_floats");
}

template <>
device::Versions<TopK> versions() {
  static constexpr Version<TopK> kTable[] = {{1, "byte_digits", why_invalid, top_k_bytes<1>, launch<1>},
                                             {2, "eleven_bit_digits", why_not_vectorised, top_k_bytes<2>, launch<2>}};
  return {"top_k", kTable, {{"eleven_bit_digits", "byte_digits"}}};
}

template <>
device::Versions<RandomK> versions() {
  static constexpr Version<RandomK> kTable[] = {{1, "byte_digits", why_invalid, random_k_bytes<1>, launch<1>},
                                                {2, "eleven_bit_digits", why_invalid, random_k_bytes<2>, launch<2>}};
  return {"random_k", kTable, {{"eleven_bit_digits"}}};
}

template <>
device::Versions<Significant<float>> versions() {
  static constexpr Version<Significant<float>> kTable[] = {{1, "ballots", why_invalid, significant_bytes, launch<1>}};
  return {"significant", kTable, {{"ballots"}}};
}

// The table shared by gather, take and scatter.
template <class Arguments>
static device::Versions<Arguments> move_versions(const char* name) {
  static constexpr Version<Arguments> kTable[] = {{1, "value_per_thread", why_invalid, no_workspace, launch<1>}};
  return {name, kTable, {{"value_per_thread"}}};
}
template <>
device::Versions<Gather> versions() {
  return move_versions<Gather>("gather");
}
template <>
device::Versions<Take<float>> versions() {
  return move_versions<Take<float>>("take");
}
template <>
device::Versions<Scatter<float>> versions() {
  return move_versions<Scatter<float>>("scatter");
}

static std::string why_not_transfer(const Transfer<float>& a) { return why_not_count(a.problem.count); }

template <>
device::Versions<Transfer<float>> versions() {
  static constexpr Version<Transfer<float>> kTable[] = {{1, "tiles", why_not_transfer, no_workspace, launch<1>}};
  return {"transfer", kTable, {{"tiles"}}};
}

template <class Arguments>
static std::string why_not_header(const Arguments& a) {
  return a.message ? "" : "the message is null";
}
template <class Arguments>
static device::Versions<Arguments> header_versions(const char* name) {
  static constexpr Version<Arguments> kTable[] = {{1, "one_thread", why_not_header, no_workspace, launch<1>}};
  return {name, kTable, {{"one_thread"}}};
}
template <>
device::Versions<WriteHeader> versions() {
  return header_versions<WriteHeader>("write_header");
}
template <>
device::Versions<CheckHeader> versions() {
  return header_versions<CheckHeader>("check_header");
}

}  // namespace skewbench::quantize
