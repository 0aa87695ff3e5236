#include "comm/exchange/meter.h"

#include <span>

namespace skewbench::exchange {

std::vector<std::pair<EdgeRange, EdgeBytes>> ByteLedger::ranges() const {
  struct Sum {
    int64_t entries = 0, payload = 0, wire = 0;
  };
  std::map<topology::Edge, Sum> changes;  // at the edges where an entry begins, and those after its end
  for (const auto& [range, bytes] : entries_)
    for (const auto& [to, sign] : {std::pair{range.to, 1}, std::pair{range.to + range.count, -1}}) {
      Sum& change = changes[{range.from, to}];
      change = {change.entries + sign, change.payload + sign * bytes.payload, change.wire + sign * bytes.wire};
    }
  std::vector<std::pair<EdgeRange, EdgeBytes>> disjoint;
  Sum sum;
  int begin = 0;
  for (const auto& [edge, change] : changes) {
    if (sum.entries > 0) disjoint.push_back({{edge.from, begin, edge.to - begin}, {sum.payload, sum.wire}});
    sum = {sum.entries + change.entries, sum.payload + change.payload, sum.wire + change.wire};
    begin = edge.to;
  }
  return disjoint;
}

std::map<topology::Edge, EdgeBytes> ByteLedger::edges() const {
  std::map<topology::Edge, EdgeBytes> edges;
  for (const auto& [range, bytes] : ranges())
    for (int to = range.to; to < range.to + range.count; ++to) edges[{range.from, to}] = bytes;
  return edges;
}

EdgeBytes ByteLedger::sent_by(int worker) const {
  EdgeBytes sum;
  for (auto at = entries_.lower_bound({worker, -1}); at != entries_.end() && at->first.from == worker; ++at) {
    sum.payload += at->first.count * at->second.payload;
    sum.wire += at->first.count * at->second.wire;
  }
  return sum;
}

/// An entry is three numbers. The first holds `to`, and in its upper half the number of further edges.
void ByteLedger::declare_in(StateTable& state) {
  const auto write = [this](int worker) {
    std::vector<int64_t> numbers;
    for (auto at = entries_.lower_bound({worker, -1}); at != entries_.end() && at->first.from == worker; ++at) {
      const auto& [range, bytes] = *at;
      numbers.insert(numbers.end(), {int64_t{range.count - 1} << 32 | range.to, bytes.payload, bytes.wire});
    }
    return numbers;
  };
  const auto read = [this](int worker, std::span<const int64_t> numbers) {
    for (auto at = entries_.lower_bound({worker, -1}); at != entries_.end() && at->first.from == worker; ++at)
      at->second = {};
    for (std::size_t k = 0; k < numbers.size(); k += 3) {
      const EdgeRange range{worker, static_cast<int>(numbers[k] & 0xffffffff), static_cast<int>(numbers[k] >> 32) + 1};
      on_each(range) = {numbers[k + 1], numbers[k + 2]};
    }
  };
  state.declare_growing({"bytes", write, read});
}

}  // namespace skewbench::exchange
