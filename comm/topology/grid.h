// Translation-invariant (circulant) graphs and matrices: rings, tori, exponential and complete graphs,
// also when read from a file.
#pragma once

#include <optional>
#include <vector>

namespace skewbench::topology {

/// Workers on a periodic grid, numbered r * columns + c. A single row is a ring.
struct Grid {
  int rows, columns;

  /// Adds the grid coordinates of two workers.
  int moved(int worker, int other) const {
    const int row = (worker / columns + other / columns) % rows,
              column = (worker % columns + other % columns) % columns;
    return row * columns + column;
  }
  /// Negates the grid coordinates of a worker.
  int opposite(int worker) const {
    return (rows - worker / columns) % rows * columns + (columns - worker % columns) % columns;
  }
};

/// A graph in which worker w sends to moved(w, r) for each r in `receivers`, the sorted receivers of worker 0.
/// This also represents graphs whose edge lists would not fit in memory.
struct Circulant {
  Grid grid;
  std::vector<int> receivers;

  int workers() const { return grid.rows * grid.columns; }
  std::vector<int> senders() const;  ///< to worker 0, ascending
};

/// Returns the first grid on which `matches_worker_0(grid, worker)` holds for all workers:
/// each has worker 0's neighbourhood, translated.
template <class Predicate>
std::optional<Grid> find_invariant_grid(int workers, Predicate matches_worker_0) {
  for (int rows = 1; rows <= workers / rows; ++rows) {
    if (workers % rows != 0) continue;
    const Grid grid{rows, workers / rows};
    int worker = 1;
    while (worker < workers && matches_worker_0(grid, worker)) ++worker;
    if (worker >= workers) return grid;
  }
  return {};
}

}  // namespace skewbench::topology
