#include "kernels/device/routines.h"

namespace skewbench::device {

Routines::Routine& Routines::find(const Queue& queue, const RoutineKey& key) {
  constexpr std::size_t kWidestAccess = 16;
  std::vector<std::size_t> stream_and_alignments{queue.stream_index()};  // a graph contains its stream's scratch memory
  for (const void* array : key.arrays)
    stream_and_alignments.push_back(array ? reinterpret_cast<uintptr_t>(array) % kWidestAccess : kWidestAccess);
  return routines_[{key.sizes, std::move(stream_and_alignments)}];
}

void Routines::call(Queue& queue, Routine& routine, const std::function<void()>& work, bool is_captured) {
  REQUIRE(!queue.routine_, "a routine starts inside another, after {} of its operations", queue.launched_);
  struct Running {
    Queue& on;
    ~Running() {
      on.routine_ = nullptr;
      on.is_capturing_ = false;
    }
  } const running{queue};
  queue.routine_ = &routine.versions;
  queue.launched_ = 0;
  queue.is_capturing_ = is_captured;
  work();
  routine.has_run = true;
}

void Routines::run(Queue& queue, const RoutineKey& key, const std::function<void()>& work) {
  call(queue, find(queue, key), work, /*is_captured=*/false);
}

bool Routines::replay(Queue& queue, const RoutineKey& key, const std::function<void()>& work) {
  Routine& routine = find(queue, key);
  const bool is_known = routine.graphs.contains(key.arrays);
  if (!queue.uses_graphs_ || !routine.has_run || (!is_known && graphs_ == kMaxGraphs)) {
    call(queue, routine, work, /*is_captured=*/false);
    return false;
  }
  if (!is_known) ++graphs_;
  Captured& captured = routine.graphs[key.arrays];
  if (captured.releases != releases() || captured.values != key.values) {
    captured.releases = -1;
    captured.graph.capture(queue.stream(), [&] { call(queue, routine, work, /*is_captured=*/true); });
    captured.releases = releases();
    captured.values = key.values;
    ++queue.counts_.captures;
  }
  captured.graph.launch(queue.stream());
  ++queue.counts_.graph_launches;
  return true;
}

}  // namespace skewbench::device
