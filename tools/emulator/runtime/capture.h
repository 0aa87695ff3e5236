// Stream capture, which records a stream's work as a graph instead of executing it.
// Only graphs of a single stream are supported.
//
// The rules are those of "Prohibited and Unhandled Operations" and "Invalidation" in the CUDA C++ Programming Guide,
// and of cudaThreadExchangeStreamCaptureMode. A prohibited call fails and invalidates the capture,
// which then yields no graph.
#pragma once

#include <cuda_runtime_api.h>

#include <functional>

namespace skewbench::cuda_on_cpu {

/// Records a kernel, copy or fill if the stream is capturing, and enqueues it otherwise.
cudaError_t submit(cudaStream_t stream, cudaGraphNodeType type, std::function<void()> work);

/// If `stream` is capturing, invalidates the capture and returns `error`. Otherwise returns cudaSuccess.
cudaError_t prohibit_in(cudaStream_t stream, cudaError_t error = cudaErrorStreamCaptureUnsupported);

/// The same for a call that allocates, frees, waits or polls.
/// It affects every capture whose mode restricts the calling thread.
cudaError_t prohibit_unsafe_call();

/// The same for a call that affects every capture, whatever its mode.
cudaError_t prohibit_in_all();

}  // namespace skewbench::cuda_on_cpu
