// Routines are sequences of operations that recur, such as a model's forward and backward pass.
// Only a routine's first run chooses kernel versions. That run also grows the buffers,
// loads the kernels and makes cuDNN's plans, so later runs can be captured as a CUDA graph.
#pragma once

#include <functional>
#include <map>
#include <utility>
#include <vector>

#include "kernels/device/queue.h"

namespace skewbench::device {

/// Everything that may differ between two runs, apart from the contents of memory and the addresses of buffers
/// that have grown.
struct RoutineKey {
  std::vector<int64_t> sizes;  ///< whatever decides the operations and their shapes; identifies the routine
  /// Each combination has its own graph; may be null, and must overlap alike in every run.
  std::vector<const void*> arrays;
  std::vector<int64_t> values{};  ///< other kernel arguments; a change captures the graph again
};

/// The routines of one caller. Their buffers may grow between runs, but never shrink. Runs cannot be nested.
class Routines {
 public:
  static constexpr std::size_t kMaxGraphs = 512;  ///< bounds the driver's memory; further keys run without a graph

  /// Calls work(), whose operations reuse the versions of the first run with these sizes and equally aligned arrays.
  void run(Queue& queue, const RoutineKey& key, const std::function<void()>& work);

  /// Like run(), but every run after the first is one graph launch. work() is called only to capture the graph,
  /// so it must do nothing but enqueue work. Any release of device memory leads to a new capture, because a buffer may
  /// have moved. Page-locked memory must be covered by the key. Returns whether it launched a graph.
  bool replay(Queue& queue, const RoutineKey& key, const std::function<void()>& work);

 private:
  struct Captured {
    Graph graph;
    std::vector<int64_t> values;
    int64_t releases = -1;  // at the time of the capture; -1: there is none
  };
  struct Routine {
    std::vector<Queue::Selected> versions;
    bool has_run = false;
    std::map<std::vector<const void*>, Captured> graphs;
  };
  Routine& find(const Queue& queue, const RoutineKey& key);
  static void call(Queue& queue, Routine& routine, const std::function<void()>& work, bool is_captured);

  // By sizes, then stream and alignments.
  std::map<std::pair<std::vector<int64_t>, std::vector<std::size_t>>, Routine> routines_;
  std::size_t graphs_ = 0;
};

}  // namespace skewbench::device
