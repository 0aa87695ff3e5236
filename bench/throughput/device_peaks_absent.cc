#include "base/error.h"
#include "bench/throughput/device_peaks.h"

namespace skewbench::train {

Peaks device_peaks() { fail("{}", device::why_unusable()); }
void launch_hold(uint32_t*, int64_t, device::Stream) { fail("{}", device::why_unusable()); }

}  // namespace skewbench::train
