// Streams and events. Work executes as late as the program allows.
//
// An operation is queued with its dependencies: its predecessor in the stream, those implied by the default stream,
// and the events that its stream waits for. It executes when the program waits for it or for a dependent operation,
// so a missing wait shows up as stale data. SKEWBENCH_CUDA_STREAMS=eager executes everything immediately.
#pragma once

#include <cuda_runtime_api.h>

#include <chrono>
#include <functional>
#include <memory>
#include <vector>

namespace skewbench::cuda_on_cpu {

struct Operation;
using OperationPointer = std::shared_ptr<Operation>;

struct Operation {
  uint64_t number = 0;  ///< in the order of the program's calls
  std::function<void()> work;
  std::vector<OperationPointer> dependencies;  ///< dependencies
  bool is_done = false;
  std::chrono::steady_clock::time_point completion_time;  ///< completion time
};

/// Whether the handle is valid. The null stream and CUDA's default-stream constants are.
bool is_stream(cudaStream_t stream);
cudaStream_t create_stream(bool waits_for_default_stream);
bool waits_for_default_stream(cudaStream_t stream);
void destroy_stream(cudaStream_t stream);  ///< queued work still executes

/// Adds work, which may touch device memory and must not call the runtime. `extra_dependency` may be null.
OperationPointer enqueue(cudaStream_t stream, std::function<void()> work, OperationPointer extra_dependency = nullptr);

/// Executes `operation` and its dependencies.
void finish_operation(const OperationPointer& operation);
void synchronise(cudaStream_t stream);
void synchronise_all();

/// Whether the operation is done. If not, executes one pending operation, so a polling loop terminates.
bool is_finished(const OperationPointer& operation);
bool is_idle(cudaStream_t stream);

}  // namespace skewbench::cuda_on_cpu
