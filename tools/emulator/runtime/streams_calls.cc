// Runtime API for streams and events.
#include <set>

#include "tools/emulator/machine/findings.h"
#include "tools/emulator/runtime/calls.h"
#include "tools/emulator/runtime/capture.h"
#include "tools/emulator/runtime/streams.h"

using namespace skewbench::cuda_on_cpu;

struct CUevent_st {
  OperationPointer recorded{};  // the latest recording, or null
};

namespace {

std::set<CUevent_st*>& events() {
  static std::set<CUevent_st*>& all = *new std::set<CUevent_st*>;
  return all;
}

bool is_event(cudaEvent_t event) { return events().contains(event); }

}  // namespace

extern "C" {

cudaError_t cudaStreamCreateWithFlags(cudaStream_t* stream, unsigned flags) {
  ENTER_CALL();
  if (stream == nullptr || (flags != cudaStreamDefault && flags != cudaStreamNonBlocking))
    return finish(cudaErrorInvalidValue);
  *stream = create_stream(flags == cudaStreamDefault);
  return finish(cudaSuccess);
}

cudaError_t cudaStreamDestroy(cudaStream_t stream) {
  ENTER_CALL();
  if (!is_stream(stream) || stream == nullptr || stream == cudaStreamLegacy || stream == cudaStreamPerThread)
    return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_in(stream));
  destroy_stream(stream);
  return finish(cudaSuccess);
}

cudaError_t cudaStreamSynchronize(cudaStream_t stream) {
  ENTER_CALL();
  if (!is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_in(stream));
  RETURN_IF_FAILED(prohibit_unsafe_call());
  synchronise(stream);
  return finish(sticky_error());
}

cudaError_t cudaStreamQuery(cudaStream_t stream) {
  ENTER_CALL();
  if (!is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_in(stream));
  RETURN_IF_FAILED(prohibit_unsafe_call());
  if (!is_idle(stream)) return cudaErrorNotReady;  // not stored as the last error
  return finish(sticky_error());
}

cudaError_t cudaStreamWaitEvent(cudaStream_t stream, cudaEvent_t event, unsigned flags) {
  ENTER_CALL();
  if (!is_stream(stream) || !is_event(event)) return finish(cudaErrorInvalidResourceHandle);
  if (flags != cudaEventWaitDefault) return finish(cudaErrorInvalidValue);
  RETURN_IF_FAILED(prohibit_in(stream, cudaErrorStreamCaptureIsolation));
  if (event->recorded != nullptr) enqueue(stream, nullptr, event->recorded);
  return finish(cudaSuccess);
}

cudaError_t cudaLaunchHostFunc(cudaStream_t stream, cudaHostFn_t function, void* data) {
  ENTER_CALL();
  if (!is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_in(stream, cudaErrorNotSupported));  // CUDA allows it in a graph
  enqueue(stream, [=] { function(data); });
  return finish(cudaSuccess);
}

cudaError_t cudaEventCreate(cudaEvent_t* event) {
  ENTER_CALL();
  if (event == nullptr) return finish(cudaErrorInvalidValue);
  *event = *events().insert(new CUevent_st).first;
  return finish(cudaSuccess);
}

cudaError_t cudaEventDestroy(cudaEvent_t event) {
  ENTER_CALL();
  if (events().erase(event) == 0) return finish(cudaErrorInvalidResourceHandle);
  delete event;
  return finish(cudaSuccess);
}

cudaError_t cudaEventRecord(cudaEvent_t event, cudaStream_t stream) {
  ENTER_CALL();
  if (!is_event(event) || !is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_in(stream, cudaErrorNotSupported));  // CUDA allows it, for graphs of several streams
  event->recorded = enqueue(stream, nullptr);
  return finish(cudaSuccess);
}

cudaError_t cudaEventSynchronize(cudaEvent_t event) {
  ENTER_CALL();
  if (!is_event(event)) return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_unsafe_call());
  finish_operation(event->recorded);
  return finish(sticky_error());
}

cudaError_t cudaEventQuery(cudaEvent_t event) {
  ENTER_CALL();
  if (!is_event(event)) return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_unsafe_call());
  if (!is_finished(event->recorded)) return cudaErrorNotReady;
  return finish(sticky_error());
}

cudaError_t cudaEventElapsedTime(float* milliseconds, cudaEvent_t begin, cudaEvent_t end) {
  ENTER_CALL();
  if (milliseconds == nullptr) return finish(cudaErrorInvalidValue);
  for (const cudaEvent_t event : {begin, end})
    if (!is_event(event) || event->recorded == nullptr) return finish(cudaErrorInvalidResourceHandle);
  if (!begin->recorded->is_done || !end->recorded->is_done) return cudaErrorNotReady;
  *milliseconds =
      std::chrono::duration<float, std::milli>(end->recorded->completion_time - begin->recorded->completion_time)
          .count();
  return finish(cudaSuccess);
}

}  // extern "C"
