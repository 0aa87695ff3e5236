#include "kernels/device/choice.h"
#include "kernels/low_rank/low_rank.h"

namespace skewbench::low_rank {
namespace {

template <class Problem>
std::string why_not_group(const Group<Problem>& group) {
  if (group.count > 0 && group.outputs > 0) return "";
  return fmt::format("{} problems with {} outputs: both must be positive", group.count, group.outputs);
}

const device::Version<Group<Product>> kProduct[] = {
    {1, "output_per_thread", why_not_group, device::no_workspace, launch<1>}};
const device::Version<Group<Orthonormalise>> kOrthonormalise[] = {
    {1, "one_block", why_not_group, device::no_workspace, launch<1>}};

}  // namespace

device::Versions<Group<Product>> product_versions() { return {"low_rank_product", kProduct, {{"output_per_thread"}}}; }
device::Versions<Group<Orthonormalise>> orthonormalise_versions() {
  return {"low_rank_orthonormalise", kOrthonormalise, {{"one_block"}}};
}

const device::Registered kRegistered(product_versions(), orthonormalise_versions());

}  // namespace skewbench::low_rank
