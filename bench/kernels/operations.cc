#include "bench/kernels/operations.h"

#include <cmath>

#include "base/error.h"

namespace skewbench::bench_kernels {

std::vector<Benchmark> make_benchmarks(const Shape& shape, int64_t n) {
  for (const BenchmarkTable* table :
       {&kProductBenchmarks, &kNormBenchmarks, &kElementwiseBenchmarks, &kCodecBenchmarks}) {
    if (!table->contains(shape.operation)) continue;
    BenchmarkList benchmarks{shape, n};
    table->at(shape.operation)(benchmarks, shape, n);
    if (!benchmarks.all.empty()) shape.require_all_used();
    return std::move(benchmarks.all);
  }
  fail("{}: unknown operation {}", shape.name(), shape.operation);
}

Benchmark& BenchmarkList::begin(const char* direction, const Arrays& arrays) {
  Benchmark& bench = all.emplace_back();
  bench.arrays = arrays.described;
  bench.operation = shape.operation + "/" + direction;
  bench.shape = shape.name();
  bench.dimensions = shape.dimensions;
  bench.n = n;
  return bench;
}

double sum_tolerance(int64_t length) { return 16 * 1.2e-7 * std::sqrt(static_cast<double>(length)); }

}  // namespace skewbench::bench_kernels
