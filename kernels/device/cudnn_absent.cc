// Fallback for programs that are linked without cuDNN.
#include "kernels/device/device.h"

namespace skewbench::device {

bool has_cudnn() { return false; }

std::string why_no_cudnn() {
  const std::string reason = why_unusable();
  return reason.empty() ? "skewbench was built without cuDNN" : reason;
}

}  // namespace skewbench::device
