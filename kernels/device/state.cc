#include "kernels/device/state.h"

#include <algorithm>

#include "kernels/base/error.h"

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

int StateTable::add(Array array) {
  REQUIRE(array.length > 0, "state {} has length {}; it must be positive", array.name, array.length);
  for (const Array& other : arrays_) REQUIRE(other.name != array.name, "state {} is declared twice", array.name);
  array.memory.resize(array.owners.size());
  for (Block& block : array.memory)
    if (!block.is_alias())
      block = Block(array.location == Location::compute ? memory_ : Memory(), array.length * bytes_of(array.type));
  arrays_.push_back(std::move(array));
  return static_cast<int>(arrays_.size()) - 1;
}

int StateTable::declare_worker(std::string name, ScalarType type, int64_t length, Location location, Keep keep) {
  std::vector<Owner> owners;
  for (int id = first_; id < last_; ++id) owners.emplace_back(id, -1);
  return add({std::move(name), Scope::worker, type, length, std::move(owners), location, keep, {}});
}

int StateTable::declare_global(std::string name, ScalarType type, int64_t length, Location location) {
  return add({std::move(name), Scope::global, type, length, {{-1, -1}}, location, Keep::kept, {}});
}

int StateTable::declare_edges(std::string name, ScalarType type, int64_t length, std::vector<Owner> edges,
                              Location location, Keep keep) {
  std::erase_if(edges, [this](const Owner& edge) { return edge.first < first_ || edge.first >= last_; });
  std::sort(edges.begin(), edges.end());
  return add({std::move(name), Scope::edge, type, length, std::move(edges), location, keep, {}});
}

int StateTable::declare_receiver_copies(std::string name, int original) {
  const Array& sent = arrays_[static_cast<std::size_t>(original)];
  Array copies{std::move(name), Scope::edge, sent.type, sent.length, sent.owners, sent.location, sent.keep, {}};
  for (const auto& [to, from] : copies.owners) {
    const bool is_local = first_ <= from && from < last_;
    copies.memory.push_back(is_local ? sent.memory[edge_position(original, from, to)].alias() : Block());
  }
  return add(std::move(copies));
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
