#include "bench/kernels/operations.h"

#include <cmath>

#include "kernels/base/error.h"

namespace skewbench::bench_kernels {

std::vector<Contest> contests_of(const Shape& shape, int64_t n) {
  for (const ContestTable* table : {&kProductContests, &kNormContests, &kElementwiseContests, &kCodecContests}) {
    if (!table->contains(shape.operation)) continue;
    Contests contests{shape, n};
    table->at(shape.operation)(contests, shape, n);
    return std::move(contests.all);
  }
  fail("{}: unknown operation {}", shape.name(), shape.operation);
}

Contest& Contests::begin(const char* direction, const Arrays& arrays) {
  Contest& contest = all.emplace_back();
  contest.arrays = arrays.described;
  contest.operation = shape.operation + "/" + direction;
  contest.shape = shape.name();
  contest.dimensions = shape.dimensions;
  contest.n = n;
  return contest;
}

double sum_tolerance(int64_t length) { return 16 * 1.2e-7 * std::sqrt(static_cast<double>(length)); }

}  // namespace skewbench::bench_kernels
