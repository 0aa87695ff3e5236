// Lets the outputs of a round overlap its inputs. Workers read each other's inputs in place until the round ends,
// so such outputs are formed in scratch memory and copied afterwards. Other outputs are written directly.
//
//   outputs.clear();
//   for (worker : local) outputs.add_input(source(worker)), outputs.add(worker, destination(worker));
//   outputs.place();
//   ... write outputs[k], and finish the round ...
//   outputs.require_disjoint();
//   outputs.commit();
#pragma once

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/addresses.h"
#include "base/error.h"
#include "kernels/device/memory.h"

namespace skewbench::exchange {

template <class T>
class Outputs {
 public:
  /// All vectors have `length` elements in `memory`.
  Outputs(Memory memory, int64_t length) : memory_(memory), length_(length) {}

  void clear() {
    uses_.clear();
    destinations_.clear();
  }
  /// Inputs may overlap each other. A null input is ignored.
  void add_input(const T* input) {
    if (input) uses_.push_back({addresses_of(input, length_), kInput});
  }
  void add(int worker, T* destination) {
    uses_.push_back({addresses_of(destination, length_), worker});
    destinations_.push_back(destination);
  }
  /// Adds an output that the caller writes itself, after commit().
  void add_number(int worker, const double* number) { uses_.push_back({addresses_of(number, 1), worker}); }

  /// Decides where the outputs are formed. Most rounds have the vectors of the one before, and need no search.
  void place() {
    if (uses_ != searched_) find_overlaps();
    while (needs_scratch_ && scratch_.size() < destinations_.size()) scratch_.emplace_back(memory_, length_);
  }
  /// Where to write the output of the k-th add().
  T* operator[](std::size_t k) { return needs_scratch_ ? scratch_[k].data() : destinations_[k]; }

  /// Throws if two outputs of this rank overlap. Call it after the round, so that no rank waits for its messages.
  void require_disjoint() const {
    if (conflict_)
      fail("an output of worker {} overlaps one of worker {}; each needs its own memory", conflict_->first,
           conflict_->second);
  }

  /// Completes the destinations. No rank may still read the inputs.
  void commit() {
    for (std::size_t k = 0; needs_scratch_ && k < destinations_.size(); ++k)
      memory_.copy(destinations_[k], scratch_[k].data(), length_ * int64_t{sizeof(T)});
  }

 private:
  static constexpr int kInput = -1;
  struct Use {
    Addresses addresses;
    int writer;  // a worker, or kInput
    bool operator==(const Use&) const = default;
  };

  void find_overlaps() {
    searched_ = uses_;
    needs_scratch_ = false;
    conflict_.reset();
    std::ranges::sort(uses_, {}, [](const Use& use) { return use.addresses.begin; });
    Use input{}, output{};  // those that reach furthest so far
    for (const Use& use : uses_) {
      const bool is_output = use.writer != kInput, meets_output = use.addresses.overlap(output.addresses);
      if (meets_output || (is_output && use.addresses.overlap(input.addresses))) needs_scratch_ = true;
      if (meets_output && is_output) conflict_ = std::minmax(output.writer, use.writer);
      Use& furthest = is_output ? output : input;
      if (use.addresses.end > furthest.addresses.end) furthest = use;
    }
  }

  Memory memory_;
  int64_t length_;
  std::vector<Use> uses_, searched_;  // of this round, and of the last find_overlaps()
  std::vector<T*> destinations_;
  std::vector<Buffer<T>> scratch_;               // [output], allocated on demand
  std::optional<std::pair<int, int>> conflict_;  // two workers whose outputs overlap
  bool needs_scratch_ = false;
};

}  // namespace skewbench::exchange
