#include "tools/emulator/runtime/capture.h"

#include <algorithm>
#include <map>
#include <thread>
#include <vector>

#include "tools/emulator/machine/counts.h"
#include "tools/emulator/runtime/calls.h"
#include "tools/emulator/runtime/streams.h"

struct CUgraph_st {
  struct Node {
    cudaGraphNodeType type;
    std::function<void()> work;  // holds the arguments as they were during the capture
  };
  std::vector<Node> nodes;
};

struct CUgraphExec_st {
  CUgraph_st graph;
  skewbench::cuda_on_cpu::OperationPointer last{};  // launches of one graph never overlap, even on different streams
};

namespace skewbench::cuda_on_cpu {
namespace {

struct Capture {
  cudaStreamCaptureMode mode;
  std::thread::id thread = std::this_thread::get_id();
  bool is_valid = true;
  CUgraph_st graph{};
};

std::map<cudaStream_t, Capture>& captures() {
  // Static objects may still free memory when the program ends.
  static auto& by_stream = *new std::map<cudaStream_t, Capture>;
  return by_stream;
}

template <class IsAffected>
cudaError_t invalidate(cudaError_t error, IsAffected is_affected) {
  cudaError_t result = cudaSuccess;
  for (auto& [stream, capture] : captures()) {
    if (is_affected(stream, capture)) {
      capture.is_valid = false;
      result = error;
    }
  }
  return result;
}

bool is_capturing(cudaStream_t stream) { return captures().contains(stream); }
bool is_legacy(cudaStream_t stream) { return stream == nullptr || stream == cudaStreamLegacy; }

/// Work on the legacy stream waits for all blocking streams, which is impossible for one that is capturing.
cudaError_t prohibit_implicit_wait(cudaStream_t stream) {
  return invalidate(cudaErrorStreamCaptureImplicit, [&](cudaStream_t other, const Capture&) {
    return is_legacy(stream) && waits_for_default_stream(other);
  });
}

}  // namespace

cudaError_t submit(cudaStream_t stream, cudaGraphNodeType type, std::function<void()> work) {
  RETURN_IF_FAILED(prohibit_implicit_wait(stream));
  if (is_capturing(stream)) {
    Capture& capture = captures().at(stream);
    if (!capture.is_valid) return cudaErrorStreamCaptureInvalidated;
    capture.graph.nodes.push_back({type, std::move(work)});
  } else {
    ++stream_operations;
    enqueue(stream, std::move(work));
  }
  return cudaSuccess;
}

cudaError_t prohibit_in(cudaStream_t stream, cudaError_t error) {
  RETURN_IF_FAILED(prohibit_implicit_wait(stream));
  return invalidate(error, [&](cudaStream_t other, const Capture&) { return other == stream; });
}

cudaError_t prohibit_unsafe_call() {
  return invalidate(cudaErrorStreamCaptureUnsupported, [](cudaStream_t, const Capture& capture) {
    return capture.mode == cudaStreamCaptureModeGlobal ||
           (capture.mode == cudaStreamCaptureModeThreadLocal && capture.thread == std::this_thread::get_id());
  });
}

cudaError_t prohibit_in_all() {
  return invalidate(cudaErrorStreamCaptureUnsupported, [](cudaStream_t, const Capture&) { return true; });
}

}  // namespace skewbench::cuda_on_cpu

using namespace skewbench::cuda_on_cpu;

extern "C" {

cudaError_t cudaStreamBeginCapture(cudaStream_t stream, cudaStreamCaptureMode mode) {
  ENTER_CALL();
  if (!is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  if (is_legacy(stream)) return finish(cudaErrorStreamCaptureUnsupported);
  return finish(captures().emplace(stream, Capture{mode}).second ? cudaSuccess : cudaErrorIllegalState);
}

cudaError_t cudaStreamEndCapture(cudaStream_t stream, cudaGraph_t* graph) {
  ENTER_CALL();
  if (graph == nullptr) return finish(cudaErrorInvalidValue);
  *graph = nullptr;
  if (!is_capturing(stream)) return finish(cudaErrorIllegalState);
  Capture capture = std::move(captures().extract(stream).mapped());
  if (capture.mode != cudaStreamCaptureModeRelaxed && capture.thread != std::this_thread::get_id())
    return finish(cudaErrorStreamCaptureWrongThread);
  if (!capture.is_valid) return finish(cudaErrorStreamCaptureInvalidated);
  *graph = new CUgraph_st(std::move(capture.graph));
  return finish(cudaSuccess);
}

cudaError_t cudaGraphInstantiate(cudaGraphExec_t* executable, cudaGraph_t graph, unsigned long long flags) {
  ENTER_CALL();
  if (executable == nullptr || graph == nullptr) return finish(cudaErrorInvalidValue);
  if (flags != 0) return finish(cudaErrorNotSupported);
  *executable = new CUgraphExec_st{*graph};
  return finish(cudaSuccess);
}

// Launches that are already enqueued keep the old arguments.
cudaError_t cudaGraphExecUpdate(cudaGraphExec_t executable, cudaGraph_t graph, cudaGraphExecUpdateResultInfo* info) {
  ENTER_CALL();
  if (executable == nullptr || graph == nullptr || info == nullptr) return finish(cudaErrorInvalidValue);
  *info = {};
  const auto type = &CUgraph_st::Node::type;
  if (executable->graph.nodes.size() != graph->nodes.size())
    info->result = cudaGraphExecUpdateErrorTopologyChanged;
  else if (!std::ranges::equal(executable->graph.nodes, graph->nodes, {}, type, type))
    info->result = cudaGraphExecUpdateErrorNodeTypeChanged;
  else
    executable->graph = *graph;
  return finish(info->result == cudaGraphExecUpdateSuccess ? cudaSuccess : cudaErrorGraphExecUpdateFailure);
}

// Each node becomes an operation, so the graphs of different streams interleave.
cudaError_t cudaGraphLaunch(cudaGraphExec_t executable, cudaStream_t stream) {
  ENTER_CALL();
  if (executable == nullptr) return finish(cudaErrorInvalidValue);
  if (!is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  RETURN_IF_FAILED(prohibit_in(stream));
  ++stream_operations;
  for (const CUgraph_st::Node& node : executable->graph.nodes)
    executable->last = enqueue(stream, node.work, executable->last);
  return finish(cudaSuccess);
}

cudaError_t cudaGraphDestroy(cudaGraph_t graph) {
  ENTER_CALL();
  if (graph == nullptr) return finish(cudaErrorInvalidValue);
  delete graph;
  return finish(cudaSuccess);
}

cudaError_t cudaGraphExecDestroy(cudaGraphExec_t executable) {
  ENTER_CALL();
  if (executable == nullptr) return finish(cudaErrorInvalidValue);
  delete executable;
  return finish(cudaSuccess);
}

}  // extern "C"
