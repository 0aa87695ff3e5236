// Base-(k+1) graphs: a period of graphs with degree at most k whose mixing matrices multiply to the exact mean,
// for any number of workers. Takezawa, Sato, Bao, Niwa, Yamada, "Beyond exponential graph", NeurIPS 2023.
// Workers are numbered as in yukiTakezawa/BaseGraph. Below, `base` is k + 1.
#include <algorithm>
#include <numeric>

#include "base/error.h"
#include "comm/topology/families.h"

namespace skewbench::topology {

namespace {

struct WeightedPair {
  int one, other;
  double weight;
};
using Phase = std::vector<WeightedPair>;

/// Returns the factors of n up to `base`, chosen as large as possible, in ascending order. Larger primes are left out.
std::vector<int> small_factors(int n, int base) {
  std::vector<int> factors;
  for (int factor = base; factor >= 2; --factor)
    for (; n % factor == 0; n /= factor) factors.insert(factors.begin(), factor);
  return factors;
}

int factor_product(std::span<const int> factors) {
  return std::accumulate(factors.begin(), factors.end(), 1, std::multiplies());
}

/// Adds one step of the paper's hyper-hypercube. The `count` workers from `first` form grids with the given sides,
/// whose cells are `stride` ids apart. Each step averages exactly along one axis, cyclically.
void average_along_axis(Phase& phase, int first, int count, std::span<const int> sides, size_t step, int stride = 1) {
  if (sides.empty()) return;
  const int side = sides[step % sides.size()];
  stride *= factor_product(sides.first(step % sides.size()));
  for (int i = 0; i < count; ++i)
    for (int hops = 1; hops <= i / stride % side; ++hops)
      phase.push_back({first + i, first + i - hops * stride, 1.0 / side});
}

/// The workers that one non-zero digit of n stands for: `digit` consecutive blocks, each a power of the base in size.
struct DigitGroup {
  int first, digit, block;
  int size() const { return digit * block; }
};

/// Links each worker of the later groups to one worker in every block of groups[0].
/// The weight gives each block the global mean.
void balance_first_group(Phase& phase, std::span<const DigitGroup> groups, int n, int base) {
  const DigitGroup& group = groups[0];
  const double weight = static_cast<double>(group.block) / (n - group.first);
  int unlinked = group.block;  // per block
  for (size_t later = groups.size() - 1; later > 0; --later)
    for (int i = 0; i < groups[later].size(); ++i) {
      --unlinked;
      for (int b = 0; b < group.digit; ++b)
        phase.push_back({groups[later].first + i, group.first + b * group.block + unlinked, weight});
    }
  // The other workers of the group average in cliques. Exactness does not need this,
  // but in training their models drift apart.
  const auto worker = [&](int i) { return group.first + i / unlinked * group.block + i % unlinked; };
  for (int i = 0, count = group.digit * unlinked; i < count; ++i)
    for (int begin = i - i % base, j = begin; j < i; ++j)
      phase.push_back({worker(i), worker(j), 1.0 / std::min(base, count - begin)});
}

/// Returns the paper's Simple Base graph, for an n that is 1 or has a prime factor above the base.
/// First every group averages internally. Then one group per step is balanced against the later ones,
/// after which its blocks average internally.
std::vector<Phase> simple_base_graph(int n, int base) {
  if (n == 1) return {};
  std::vector<DigitGroup> groups;  // largest first
  for (int rest = n, block = 1;; block *= base) {
    if (rest % base > 0) groups.insert(groups.begin(), {(rest - rest % base) * block, rest % base, block});
    rest /= base;
    if (rest == 0) break;
  }
  const size_t opening = small_factors(groups[0].size(), base).size();
  std::vector<Phase> phases(opening + 1 + small_factors(groups[0].block, base).size());
  for (size_t g = 0; g < groups.size(); ++g) {
    const DigitGroup& group = groups[g];
    const auto whole = small_factors(group.size(), base),
               blocks = group.block > 1 ? small_factors(group.block, base) : whole;
    for (size_t step = 0; step < opening; ++step)
      average_along_axis(phases[step], group.first, group.size(), whole, step);
    size_t next = opening + g;
    if (g + 1 < groups.size()) balance_first_group(phases[next++], std::span(groups).subspan(g), n, base);
    for (size_t step = next; step < phases.size(); ++step)
      average_along_axis(phases[step], group.first, group.size(), blocks, step - next);
  }
  return phases;
}

/// Splits n into rows whose length has no small factor. Averages within the rows and then across them,
/// unless the simple graph is shorter.
std::vector<Phase> base_phases(int n, int base) {
  if (n == 1) return {Phase()};
  const std::vector<int> sides = small_factors(n, base);
  const int row = n / factor_product(sides);
  std::vector<Phase> phases;
  for (const Phase& row_phase : simple_base_graph(row, base)) {
    Phase& phase = phases.emplace_back();
    for (int first = 0; first < n; first += row)
      for (const auto& [one, other, weight] : row_phase) phase.push_back({first + one, first + other, weight});
  }
  for (size_t step = 0; step < sides.size(); ++step) average_along_axis(phases.emplace_back(), 0, n, sides, step, row);
  if (row == 1 || row == n) return phases;
  const std::vector<Phase> simple = simple_base_graph(n, base);
  return simple.size() < phases.size() ? simple : phases;
}

MixingMatrix phase_matrix(const Phase& phase, int n) {
  MixingMatrix matrix;
  for (int i = 0; i < n; ++i) matrix.rows.push_back({{i}, {1.0}});
  const auto take = [&](int i, int from, double weight) {
    MixingRow& row = matrix.rows[static_cast<size_t>(i)];
    const auto place = [&](int worker) { return std::ranges::lower_bound(row.worker, worker) - row.worker.begin(); };
    row.weight[static_cast<size_t>(place(i))] -= weight;
    row.weight.insert(row.weight.begin() + place(from), weight);
    row.worker.insert(row.worker.begin() + place(from), from);
  };
  for (const auto& [one, other, weight] : phase) {
    take(one, other, weight);
    take(other, one, weight);
  }
  return matrix;
}

}  // namespace

std::vector<MixingMatrix> base_graph(int workers, const std::string& argument) {
  const int64_t typed = argument.empty() ? 2 : parse_integer(argument, "the base of a base graph");
  REQUIRE(typed >= 2, "the base of a base graph is its largest degree plus 1, so at least 2, not {}", typed);
  const int64_t base = std::min<int64_t>(typed, workers), edges = workers * (base - 1);
  constexpr int64_t kMaxPerStep = 1 << 22;
  REQUIRE(workers <= kMaxWorkers && edges <= kMaxPerStep,
          "a base graph is built for up to {} workers and {} edges per step, not {} and {}", kMaxWorkers, kMaxPerStep,
          workers, edges);
  std::vector<MixingMatrix> matrices;
  for (const Phase& phase : base_phases(workers, static_cast<int>(base)))
    matrices.push_back(phase_matrix(phase, workers));
  return matrices;
}

}  // namespace skewbench::topology
