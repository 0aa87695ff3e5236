#include "kernels/device/state.h"

#include <algorithm>
#include <limits>

#include "base/error.h"
#include "base/names.h"

namespace skewbench {

const char* to_string(Scope scope) {
  switch (scope) {
    case Scope::worker:
      return "worker";
    case Scope::edge:
      return "edge";
    case Scope::global:
      return "global";
  }
  return "?";
}

namespace {
int64_t bytes_of(ScalarType type) { return type == ScalarType::f32 || type == ScalarType::i32 ? 4 : 8; }
}  // namespace

/// Returns how many of the workers [first, last) the ranks of the budget have.
int64_t StateTable::workers_on_host(int first, int last) const {
  int64_t workers = 0;
  for (const auto& [begin, end] : budget_.ranks) workers += std::max(0, std::min(last, end) - std::max(first, begin));
  return workers;
}

/// Counts blocks of `bytes` each.
void StateTable::count(Location location, int64_t bytes, int64_t on_rank, int64_t on_host) {
  const Memory memory = location == Location::compute ? memory_ : Memory();
  if (memory.on_device()) return;
  host_bytes_ += static_cast<double>(bytes) * static_cast<double>(on_host);
  // An arena has its addresses already.
  if (!memory.arena()) rank_bytes_ += static_cast<double>(bytes) * static_cast<double>(on_rank);
}

void StateTable::require_fit() const {
  constexpr const char* kAdvice = "use fewer workers, a smaller model or batch, or";
  REQUIRE(host_bytes_ <= budget_.of_host.bytes,
          "training needs at least {} of memory on one host, but {}; {} more hosts or memory",
          quantity_text(host_bytes_, kSizes), budget_.of_host.text(), kAdvice);
  REQUIRE(rank_bytes_ <= budget_.of_rank.bytes,
          "training needs at least {} of memory on one rank, but {}; {} more ranks or a higher limit",
          quantity_text(rank_bytes_, kSizes), budget_.of_rank.text(), kAdvice);
}

int StateTable::add(Array array, int64_t owners_on_host) {
  REQUIRE(array.length > 0, "state {} has length {}; it must be positive", array.name, array.length);
  for (const Array& other : arrays_) REQUIRE(other.name != array.name, "state {} is declared twice", array.name);
  array.memory.resize(array.owners.size());
  const int64_t bytes = array.length * bytes_of(array.type);
  const int64_t blocks = std::ranges::count(array.memory, false, &Block::is_alias);
  count(array.location, bytes, blocks, std::max(blocks, owners_on_host));
  const Block* shared = nullptr;
  for (Block& block : array.memory) {
    if (block.is_alias()) continue;
    block = shared ? shared->alias() : Block(array.location == Location::compute ? memory_ : Memory(), bytes);
    if (!fits()) shared = &block;
  }
  arrays_.push_back(std::move(array));
  return static_cast<int>(arrays_.size()) - 1;
}

int StateTable::declare_worker(std::string name, ScalarType type, int64_t length, Location location, Keep keep) {
  std::vector<Owner> owners;
  for (int id = first_; id < last_; ++id) owners.emplace_back(id, -1);
  return add({std::move(name), Scope::worker, type, length, std::move(owners), location, keep, {}},
             workers_on_host(0, std::numeric_limits<int>::max()));
}

int StateTable::declare_global(std::string name, ScalarType type, int64_t length, Location location) {
  return add({std::move(name), Scope::global, type, length, {{-1, -1}}, location, Keep::kept, {}},
             std::ssize(budget_.ranks));
}

int StateTable::declare_edges(std::string name, ScalarType type, int64_t length, std::vector<Owner> edges,
                              Location location, Keep keep) {
  const int64_t on_host = std::ranges::count_if(
      edges, [this](const Owner& edge) { return workers_on_host(edge.first, edge.first + 1) > 0; });
  std::erase_if(edges, [this](const Owner& edge) { return edge.first < first_ || edge.first >= last_; });
  std::sort(edges.begin(), edges.end());
  return add({std::move(name), Scope::edge, type, length, std::move(edges), location, keep, {}}, on_host);
}

int StateTable::declare_receiver_copies(std::string name, int original) {
  const Array& sent = arrays_[static_cast<std::size_t>(original)];
  Array copies{std::move(name), Scope::edge, sent.type, sent.length, sent.owners, sent.location, sent.keep, {}};
  for (const auto& [to, from] : copies.owners) {
    const bool is_local = first_ <= from && from < last_;
    copies.memory.push_back(is_local ? sent.memory[edge_position(original, from, to)].alias() : Block());
  }
  return add(std::move(copies), /*owners_on_host=*/0);  // only those of this rank are known
}

void StateTable::swap(int handle, int other_handle) {
  Array& one = arrays_[static_cast<std::size_t>(handle)];
  Array& other = arrays_[static_cast<std::size_t>(other_handle)];
  REQUIRE(one.type == other.type && one.length == other.length && one.owners == other.owners &&
              one.location == other.location,
          "state {} cannot be swapped with {}, which is declared differently", one.name, other.name);
  one.memory.swap(other.memory);
}

std::size_t StateTable::edge_position(int handle, int from, int to) const {
  const Array& array = arrays_[static_cast<std::size_t>(handle)];
  const Owner edge{from, to};
  const auto at = std::lower_bound(array.owners.begin(), array.owners.end(), edge);
  REQUIRE(at != array.owners.end() && *at == edge, "state {} has no edge {} -> {} on this rank", array.name, from, to);
  return static_cast<std::size_t>(at - array.owners.begin());
}

int64_t StateTable::bytes() const {
  int64_t sum = 0;
  for (const Array& array : arrays_)
    for (const Block& block : array.memory)
      if (!block.is_alias()) sum += block.bytes();
  return sum;
}

}  // namespace skewbench
