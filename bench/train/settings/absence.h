// --absence: the steps in which workers are offline. Every rank computes them, so they are not checkpointed.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace skewbench::train {

class Absence {
 public:
  Absence() = default;  ///< all workers are always online
  /// Parses one of these, and throws for anything else:
  ///   none
  ///   random:ON:OFF  each worker is online and offline in turn, for geometric numbers of steps with these means.
  ///                  It starts offline with the probability OFF / (ON + OFF).
  ///   file:PATH      a CSV file with the columns worker,from,until. The worker misses the steps from <= step < until,
  ///                  counted from 0. Without `until` it never returns.
  Absence(const std::string& text, int workers, uint64_t seed);

  bool any() const { return !intervals_.empty(); }  ///< whether the option is given
  bool is_absent(int worker, int64_t step) const { return misses_any(worker, step, step + 1); }
  /// Returns whether the worker is absent in one of the steps from `begin` to `end` - 1.
  bool misses_any(int worker, int64_t begin, int64_t end) const;

 private:
  struct Interval {
    int64_t from, until;
  };
  struct Means {
    double online, offline;  // in steps
  };
  void read_file(const std::string& path);
  void add_row(const std::vector<std::string>& fields);
  void draw_interval(int worker) const;

  // [worker], ascending and disjoint; random ones are drawn on demand.
  mutable std::vector<std::vector<Interval>> intervals_;
  std::optional<Means> means_;
  uint64_t seed_ = 0;
};

}  // namespace skewbench::train
