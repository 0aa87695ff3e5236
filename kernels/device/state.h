// The table of all arrays that outlive a step, each declared once by name, scope, type and length.
//
// Algorithms, schemes, codecs and streams declare their arrays here and keep no other state between steps.
// Allocation, the memory report, checkpoints and the determinism check iterate over this table.
// A rank allocates arrays for its own workers and their outgoing edges.
// An array's Location selects the run's memory, which may be on a device, or host memory.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/error.h"
#include "base/host_memory.h"
#include "kernels/device/memory.h"

namespace skewbench {

enum class Scope { worker, edge, global };
enum class Keep { kept, scratch };  ///< whether an array outlives a step; only kept arrays are checkpointed
enum class ScalarType { f32, f64, i32, i64 };

template <class T>
constexpr ScalarType scalar_type() {
  static_assert(std::is_signed_v<T> && (sizeof(T) == 4 || sizeof(T) == 8),
                "state must be float, double, int32_t or int64_t");
  if (std::is_floating_point_v<T>) return sizeof(T) == 4 ? ScalarType::f32 : ScalarType::f64;
  return sizeof(T) == 4 ? ScalarType::i32 : ScalarType::i64;
}

const char* to_string(Scope scope);

class StateTable {
 public:
  /// Owner of an array: {worker, -1}, {from, to} for a directed edge, or {-1, -1} if it is global.
  using Owner = std::pair<int, int>;

  struct Array {
    std::string name;
    Scope scope;
    ScalarType type;
    int64_t length;             ///< elements per owner
    std::vector<Owner> owners;  ///< ascending
    Location location;
    Keep keep;
    std::vector<Block> memory;  ///< one zeroed block per owner
  };

  /// Creates the table of a rank that hosts workers [first, last). Location::compute arrays are allocated in `memory`.
  StateTable(int first, int last, Memory memory = {}) : first_(first), last_(last), memory_(memory) {}

  /// The host memory that was free before the ranks of a host declared their arrays.
  struct Budget {
    std::vector<std::pair<int, int>> ranks;  ///< the workers [first, last) of each rank on the host
    FreeMemory of_host, of_rank;
  };
  /// From here on, the table adds up the host memory that it needs, before it allocates. Beyond the budget, all owners
  /// of an array share one block. Set-up can then go on to declare the rest, and require_fit() knows the whole sum.
  void set_budget(Budget budget) { budget_ = std::move(budget); }
  /// Adds the bytes that every rank allocates in memory(), outside the table.
  void count_undeclared(int64_t bytes) { count(Location::compute, bytes, 1, std::ssize(budget_.ranks)); }
  bool fits() const { return host_bytes_ <= budget_.of_host.bytes && rank_bytes_ <= budget_.of_rank.bytes; }
  /// Throws unless fits(). The arrays of a table that does not fit have no meaningful values.
  void require_fit() const;

  /// Declares a zero-initialised array and returns its handle. Names must be unique.
  int declare_worker(std::string name, ScalarType type, int64_t length, Location location = Location::compute,
                     Keep keep = Keep::kept);
  int declare_global(std::string name, ScalarType type, int64_t length, Location location = Location::compute);
  /// `edges` lists (from, to) for the whole topology. Only edges whose sender is on this rank are allocated.
  int declare_edges(std::string name, ScalarType type, int64_t length, std::vector<Owner> edges,
                    Location location = Location::compute, Keep keep = Keep::kept);
  /// Declares the receivers' copies of an array on edges, all of which have a reverse. Entry (to, from) is the copy of
  /// the original's (from, to). If this rank hosts both workers, the two are the same memory.
  int declare_receiver_copies(std::string name, int original);

  /// Leaves an array out of checkpoints, because it can be recomputed from other state.
  void mark_as_scratch(int handle) { arrays_[static_cast<std::size_t>(handle)].keep = Keep::scratch; }
  /// Exchanges the memory of two arrays without copying, so a double buffer needs only one kept array.
  /// Throws unless they have the same type, length, owners and location.
  void swap(int handle, int other_handle);

  /// State that grows during a run and so has no fixed length. Callbacks save and restore it per worker.
  struct Growing {
    std::string name;
    std::function<std::vector<int64_t>(int worker)> write;
    std::function<void(int worker, std::span<const int64_t>)> read;
  };
  void declare_growing(Growing growing) { growing_.push_back(std::move(growing)); }
  const std::vector<Growing>& growing() const { return growing_; }

  int first() const { return first_; }
  int last() const { return last_; }
  Memory memory() const { return memory_; }

  /// Returns an owner's array. Throws if T is not the declared type or the owner is on another rank.
  template <class T>
  std::span<T> worker(int handle, int id) {
    return view<T>(handle, static_cast<std::size_t>(id - first_));
  }
  template <class T>
  std::span<T> global(int handle) {
    return view<T>(handle, 0);
  }
  template <class T>
  std::span<T> edge(int handle, int from, int to) {
    return view<T>(handle, edge_position(handle, from, to));
  }

  const std::vector<Array>& arrays() const { return arrays_; }
  int64_t bytes() const;  ///< memory of all arrays on this rank

 private:
  template <class T>
  std::span<T> view(int handle, std::size_t position) {
    Array& array = arrays_[static_cast<std::size_t>(handle)];
    REQUIRE(array.type == scalar_type<T>() && position < array.memory.size(),
            "state {} is accessed with the wrong type, or its {} is on another rank", array.name,
            to_string(array.scope));
    return {static_cast<T*>(array.memory[position].data()), static_cast<std::size_t>(array.length)};
  }
  std::size_t edge_position(int handle, int from, int to) const;
  int64_t workers_on_host(int first, int last) const;
  void count(Location location, int64_t bytes, int64_t on_rank, int64_t on_host);
  int add(Array array, int64_t owners_on_host);

  int first_, last_;
  Memory memory_;
  Budget budget_;
  double host_bytes_ = 0, rank_bytes_ = 0;  // counted against the budget
  std::vector<Array> arrays_;
  std::vector<Growing> growing_;
};

}  // namespace skewbench
