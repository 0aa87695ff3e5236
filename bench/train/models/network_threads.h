// Splits a model's batch over threads, and adds the gradients in a fixed order.
// Part of network.cc, which instantiates these templates.
#pragma once

#include <omp.h>

#include <exception>

#include "bench/train/models/network.h"

namespace skewbench::train {

/// Calls action(i) for i in [0, count), each on its own thread. The calling thread runs i = 0.
template <class T>
template <class Action>
void BasicNetwork<T>::in_parallel(int64_t count, Action action) {
  if (count == 1) return action(0);
  std::exception_ptr error;  // exceptions must not escape the parallel region
#pragma omp parallel for num_threads(count) schedule(static, 1)
  for (int64_t i = 0; i < count; ++i) {
    try {
      action(i);
    } catch (...) {
#pragma omp critical
      error = std::current_exception();
    }
  }
  if (error) std::rethrow_exception(error);
}

/// Splits the samples into parts of `step` and calls part(thread, first sample, count) in rounds of one part
/// per thread. After each round, after(begin, end) receives the range of threads whose results must be added to
/// those of the first part.
template <class T>
template <class Part, class After>
void BasicNetwork<T>::in_parts(int64_t samples, int64_t step, Part part, After after) {
  const int64_t parts = (samples + step - 1) / step;
  // In a nested call the replicas are busy.
  const int64_t threads = omp_in_parallel() ? 1 : std::min(parts, std::ssize(replicas_) + 1);
  for (int64_t done = 0; done < parts; done += threads) {
    const int64_t count = std::min(threads, parts - done);
    in_parallel(count, [&](int64_t thread) {
      const int64_t first = (done + thread) * step;
      part(thread, first, std::min(step, samples - first));
    });
    after(done == 0 ? 1 : 0, count);
  }
}

/// Adds [begin, end) of the part_ of threads first .. count-1 to `gradient`, in that order.
/// Running statistics come from the first part.
template <class T>
void BasicNetwork<T>::add_parts(int64_t first, int64_t count, int64_t begin, int64_t end, T* gradient) {
  if (first == count) return;
  in_parallel(count, [&](int64_t range) {
    const int64_t from = begin + (end - begin) * range / count, to = begin + (end - begin) * (range + 1) / count;
    for (int64_t i = first; i < count; ++i) add(to - from, on_thread(i).part_.data() + from, gradient + from);
  });
}

}  // namespace skewbench::train
