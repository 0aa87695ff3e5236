// Assigns consecutive workers to each rank. The first (workers % ranks) ranks host one extra worker.
#pragma once

#include <vector>

#include "base/error.h"

namespace skewbench::topology {

class RankPlacement {
 public:
  /// Rejects more ranks than workers, because an idle rank would only slow the others down.
  RankPlacement(int workers, int ranks, int rank) : workers_(workers), ranks_(ranks), rank_(rank) {
    REQUIRE(workers > 0, "the number of workers must be at least 1, not {}", workers);
    REQUIRE(ranks <= workers, "{} ranks for {} workers: a rank hosts at least one worker; start at most {} ranks",
            ranks, workers, workers);
  }

  int workers() const { return workers_; }
  int ranks() const { return ranks_; }
  int rank() const { return rank_; }
  int first() const { return first_of(rank_); }     ///< first worker hosted here
  int last() const { return first_of(rank_ + 1); }  ///< one past the last
  int local() const { return last() - first(); }
  bool hosts(int worker) const { return first() <= worker && worker < last(); }

  int first_of(int rank) const {
    const int per_rank = workers_ / ranks_, extra = workers_ % ranks_;
    return rank * per_rank + (rank < extra ? rank : extra);
  }
  int rank_of(int worker) const {
    const int per_rank = workers_ / ranks_, extra = workers_ % ranks_, boundary = extra * (per_rank + 1);
    return worker < boundary ? worker / (per_rank + 1) : extra + (worker - boundary) / per_rank;
  }
  std::vector<int> ranks_of_workers() const {
    std::vector<int> ranks;
    for (int worker = 0; worker < workers_; ++worker) ranks.push_back(rank_of(worker));
    return ranks;
  }

 private:
  int workers_, ranks_, rank_;
};

}  // namespace skewbench::topology
