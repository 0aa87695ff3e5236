#include "bench/kernels/benchmark.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/random.h"

namespace skewbench::bench_kernels {
namespace {

// Random inputs repeat with this period, because generating them all takes longer than the measurement.
// A prime matches no array extent.
constexpr std::size_t kPeriod = 65537;

// tf32 operands have 10 mantissa bits instead of 23. 3xtf32 compensates for this; plain tf32 does not.
constexpr double kPlainTf32 = 1 << 13;

}  // namespace

std::string Variant::label() const { return version.empty() ? back_end : back_end + "." + version; }

std::string Variant::name() const { return (on_device ? "device/" : "host/") + label(); }

std::string Benchmark::name() const { return fmt::format("{}/{}/n:{}", operation, shape, n); }

int Benchmark::index_of(const std::string& array) const {
  const auto found = std::ranges::find(arrays, array, &Array::name);
  REQUIRE(found != arrays.end(), "{} has no array {}", name(), array);
  return static_cast<int>(found - arrays.begin());
}

void Benchmark::set_image_extents(const std::vector<std::string>& names, const std::vector<int64_t>& extents) {
  for (Array& array : arrays)
    if (std::ranges::contains(names, array.name)) array.image_extents = extents;
}

Addresses Benchmark::generate_inputs() {
  std::vector<void*> pointers;
  for (Array& array : arrays) {
    if (array.content != Array::none) array.before.resize(static_cast<std::size_t>(array.bytes));
    pointers.push_back(array.before.data());
    if (array.content == Array::image)
      for (std::size_t i = 0; i < array.before.size(); ++i) array.before[i] = static_cast<std::byte>(i * 89 % 251);
    if (array.content != Array::normals) continue;
    Random random(17, static_cast<uint32_t>(pointers.size()), 0, Purpose::synthetic_data);
    float* const values = static_cast<float*>(pointers.back());
    for (std::size_t i = 0; i < array.before.size() / 4; ++i)
      values[i] = i < kPeriod ? static_cast<float>(random.normal()) : values[i - kPeriod];
  }
  Addresses addresses(pointers);
  bind(addresses);
  return addresses;
}

Addresses Benchmark::allocate_expected() {
  std::vector<void*> pointers;
  for (Array& array : arrays) {
    if (array.is_written) {
      array.want = array.before;
      array.want.resize(static_cast<std::size_t>(array.bytes));
    }
    pointers.push_back(array.is_written ? array.want.data() : array.before.data());
  }
  Addresses addresses(pointers);
  bind(addresses);
  return addresses;
}

void Benchmark::on_host(const std::string& back_end, const std::string& variant_name,
                        std::function<void(const Addresses&)> run) {
  Variant variant{false, back_end};
  variant.variant_name = variant_name;
  variant.run = [run = std::move(run)](const Addresses& at, device::Stream) { run(at); };
  variants.push_back(std::move(variant));
}

Variant& Benchmark::add_baseline(Variant variant) {
  return *variants.insert(std::ranges::find_if_not(variants, &Variant::is_baseline), std::move(variant));
}

Variant& Benchmark::on_device(int version, const std::string& variant_name) {
  Variant& added = version == 0
                       ? add_baseline({true, "vendor", "", variant_name})
                       : variants.emplace_back(Variant{true, "hand", fmt::format("v{}", version), variant_name});
  if (variant_name.starts_with("cudnn_")) added.version = variant_name.substr(variant_name.find('_') + 1);
  added.may_transform = variant_name.starts_with("cudnn_fastest");
  if (added.may_transform) added.tolerance_factor = kTransformed;
  if (added.is_plain_tf32()) added.tolerance_factor = kPlainTf32;
  return added;
}

}  // namespace skewbench::bench_kernels
