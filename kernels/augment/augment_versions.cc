#include "kernels/augment/augment.h"

#include "kernels/device/choice.h"

namespace skewbench::augment {
namespace {

std::string why_not_general(const Augment& a) {
  if (std::string reason = device::error_message_of([&] { check(a.problem); }); !reason.empty()) return reason;
  constexpr int64_t kMaxBytes = 128 * device::kMaxBlocksY;
  const int64_t image = product({a.problem.h, a.problem.w, a.problem.pixel_bytes});
  if (a.n < 1) return fmt::format("batch size {}: it must be positive", a.n);
  if (image < 0 || image > kMaxBytes)
    return fmt::format("images of {} x {} pixels of {} bytes: the limit is {} bytes per image", a.problem.h,
                       a.problem.w, a.problem.pixel_bytes, kMaxBytes);
  if (a.n > device::kMaxBlocks) return fmt::format("{} images: too many for a grid", a.n);
  return "";
}

std::string why_not_crop(const Augment& a) {
  return a.problem.resizes() ? "this version cannot resize" : why_not_general(a);
}

std::string why_not_resize(const Augment& a) {
  return a.problem.resizes() ? why_not_general(a) : "this version only resizes";
}

std::string why_not_vectorised(const Augment& a) {
  if (std::string reason = why_not_crop(a); !reason.empty()) return reason;
  if (a.problem.image_bytes() % 4 != 0)
    return fmt::format("images of {} bytes: not a multiple of 4", a.problem.image_bytes());
  if (!device::is_aligned(a.out, 4))
    return fmt::format("the address {} is not a multiple of 4", static_cast<const void*>(a.out));
  return "";
}

const device::Version<Augment> kAugment[] = {{1, "byte_per_thread", why_not_crop, device::no_workspace, launch<1>},
                                             {2, "four_bytes", why_not_vectorised, device::no_workspace, launch<2>},
                                             {3, "bilinear", why_not_resize, device::no_workspace, launch<3>}};

}  // namespace

device::Versions<Augment> augment_versions() {
  return {"augment", kAugment, {{"four_bytes", "byte_per_thread", "bilinear"}}};
}

const device::Registered kRegistered(augment_versions());

}  // namespace skewbench::augment
