#include "kernels/batch_norm/batch_renorm.h"
#include "kernels/device/choice.h"

namespace skewbench::batch_norm {
namespace {

template <class Arguments>
std::string check_channels(const Arguments& a) {
  return a.c < 1 || a.c > device::kMaxBlocks ? fmt::format("{} channels: the range is 1 to {}", a.c, device::kMaxBlocks)
                                             : "";
}

template <class Arguments>
const device::Version<Arguments> kRenormalise[] = {
    {1, "channel_per_thread", check_channels, device::no_workspace, launch<1>}};

}  // namespace

device::Versions<Renormalise> renormalise_versions() {
  return {"renormalise", kRenormalise<Renormalise>, {{"channel_per_thread"}}};
}
device::Versions<RenormaliseBackward> renormalise_backward_versions() {
  return {"renormalise_backward", kRenormalise<RenormaliseBackward>, {{"channel_per_thread"}}};
}

const device::Registered kRenormRegistered(renormalise_versions(), renormalise_backward_versions());

}  // namespace skewbench::batch_norm
