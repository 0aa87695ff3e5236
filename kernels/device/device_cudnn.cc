#include "kernels/device/cudnn.h"

#include <limits>
#include <map>

#include "base/error.h"
#include "kernels/device/cuda_check.h"

namespace skewbench::device {

void cudnn_failed(const char* call, cudnnStatus_t status, const char* file, int line) {
  char message[512] = "";
#if CUDNN_MAJOR >= 9
  cudnnGetLastErrorString(message, sizeof message);
#endif
  const std::string& context = error_context();
  fail("{} failed: {} (status {}{}{}) at {}:{}{}{}", call, cudnnGetErrorString(status), static_cast<int>(status),
       *message ? ": " : "", message, file, line, context.empty() ? "" : ", ", context);
}

namespace {

std::string probe_cudnn() {
  if (const std::string reason = why_unusable(); !reason.empty()) return reason;
  if (properties().is_on_cpu) return "cuDNN cannot be emulated on the CPU";
  if (cudnnGetVersion() == 0) return "cuDNN is not installed";  // the placeholder of tools/bundle/pack.py
  cudnnHandle_t handle = nullptr;
  const cudnnStatus_t status = cudnnCreate(&handle);
  if (status != CUDNN_STATUS_SUCCESS)
    return fmt::format("cuDNN {} failed to initialise: {} (status {})", cudnnGetVersion(), cudnnGetErrorString(status),
                       static_cast<int>(status));
  (void)cudnnDestroy(handle);
  return "";
}

}  // namespace

bool has_cudnn() { return true; }

std::string why_no_cudnn() {
  static const std::string answer = probe_cudnn();
  return answer;
}

cudnnHandle_t cudnn_on(Stream stream) {
  // Streams do not share a handle. Its internal buffers would race, and planning on the default stream would rebind it
  // during a launch.
  thread_local std::map<std::pair<int, Stream>, cudnnHandle_t> handles;
  int device = 0;
  CUDA_CALL(cudaGetDevice(&device));
  cudnnHandle_t& handle = handles[{device, stream}];
  if (!handle) CUDNN_CALL(cudnnCreate(&handle));
  CUDNN_CALL(cudnnSetStream(handle, stream));
  return handle;
}

TensorDescriptor nhwc_descriptor(int64_t n, int64_t h, int64_t w, int64_t c) {
  constexpr int64_t kMaxExtent = std::numeric_limits<int>::max();
  // Strides are ints too, and the largest is that of an image.
  REQUIRE(n <= kMaxExtent && h <= kMaxExtent && w <= kMaxExtent && c <= kMaxExtent &&
              double(h) * double(w) * double(c) <= double(kMaxExtent),
          "cuDNN does not support the tensor n={} h={} w={} c={}: extents and strides must be below 2^31", n, h, w, c);
  TensorDescriptor result;
  CUDNN_CALL(cudnnSetTensor4dDescriptor(result.get(), CUDNN_TENSOR_NHWC, CUDNN_DATA_FLOAT, static_cast<int>(n),
                                        static_cast<int>(c), static_cast<int>(h), static_cast<int>(w)));
  return result;
}

}  // namespace skewbench::device
