// An algorithm: what all workers do in one step. One file each, opened by its update rule and ended by its registration.
//
// An algorithm is written for the local workers of a rank and is the same program on every rank. What outlives a step it
// declares in the run's state when it is made (Vectors, LocalStep and the schemes do), and keeps nothing else.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "bench/train/context.h"
#include "kernels/base/names.h"
#include "kernels/base/parameters.h"

namespace skewbench::train {

class Algorithm {
 public:
  virtual ~Algorithm() = default;
  /// One step of every local worker: ctx.x(i) at step t -> ctx.x(i) at step t + 1.
  virtual void step() = 0;
  /// For algorithms that average all models periodically: the steps since the last average. A run that ends between two warns.
  virtual int64_t steps_since_average() const { return 0; }
};

// What graphs an algorithm runs on; each refuses a topology with the reason.
void any_graph(const topology::Topology&);
void one_graph(const topology::Topology&);  ///< the same one at every step, for every coordinate
void complete_graph(const topology::Topology&);
void trees(const topology::Topology&);
void star(const topology::Topology&);      ///< whose centre is worker 0
void one_lane(const topology::Topology&);  ///< any that does not send parts of a vector over different graphs

/// What --codec does to an algorithm's messages.
enum class Codecs {
  none,         ///< refused: whole models, whose errors would not vanish
  sums,         ///< each message is shortened; what is lost is lost, or kept where the codec has error feedback
  differences,  ///< what is lost is part of the next message: the algorithm is its own error feedback
};

/// A parameter that an algorithm reads anew in every step, so that another one can turn it while training goes on.
struct TunableParameter {
  std::string parameter;
  std::vector<std::string> values;  ///< from the one that sends most to the one that sends least; its default is among them
};

/// All that the suite knows of an algorithm: the command line, --list, case strings and all tests follow from it.
struct AlgorithmEntry {
  std::string name;  ///< also its file's
  std::string sentence;
  void (*runs_on)(const topology::Topology&);
  std::string tested_on;  ///< a topology for 3 to 8 workers; what a refusal suggests
  std::vector<Parameter> parameters{};
  const char* before_mixing = nullptr;  ///< name of the vectors that still hold the local step's result after step(), for --eval-point
  bool tolerates_message_loss = false;  ///< its source says what a worker does without a message: --drop is refused otherwise
  bool has_own_weights = false;         ///< it does not average by the topology's mixing weights: --weights is refused
  bool sends_samples = false;           ///< or what a network makes of them: quadratics, whose samples are functions, are refused
  double eigenvalues_above = -2;  ///< of symmetric mixing weights; with others training may diverge, and a warning says so. -2: any weights
  Codecs codecs = Codecs::none;
  TunableParameter tunable{};  ///< with one, a parameter `over` of another algorithm can name this one
  std::function<std::unique_ptr<Algorithm>(Context<float>&)> make_float{};  // these two are the registration's
  std::function<std::unique_ptr<Algorithm>(Context<double>&)> make_double{};
};

/// Every algorithm, by name.
const std::vector<AlgorithmEntry>& algorithm_table();

/// The entry and the parameters of "slowmo:every=6"; an unknown name is refused with the nearest.
struct ChosenAlgorithm {
  const AlgorithmEntry& entry;
  Parameters parameters;                  ///< those of `below` too, whose knob takes no value but those of its list
  const AlgorithmEntry* below = nullptr;  ///< the one that its parameter `over` names
};
ChosenAlgorithm find_algorithm(const std::string& text);

/// Refuses a topology that the algorithm cannot run on, with the reason and one that it can. Returns why training may diverge with its
/// mixing weights; empty if it need not.
std::string check_topology_of(const AlgorithmEntry& entry, const topology::Topology& topology);

/// Refuses a codec that the algorithm does not take, with those that do. Returns why training diverges with it; empty if it need not.
std::string check_codec_of(const AlgorithmEntry& entry, const codec::Choice& codec);

template <class T>
std::unique_ptr<Algorithm> make_algorithm(const AlgorithmEntry& entry, Context<T>& ctx) {
  if constexpr (std::is_same_v<T, float>) return entry.make_float(ctx);
  else return entry.make_double(ctx);
}

void register_algorithm(AlgorithmEntry entry);

/// Registers a class template over the scalar whose constructor takes Context<T>&.
template <template <class> class Class>
struct Registered {
  explicit Registered(AlgorithmEntry entry) {
    entry.make_float = [](Context<float>& ctx) { return std::make_unique<Class<float>>(ctx); };
    entry.make_double = [](Context<double>& ctx) { return std::make_unique<Class<double>>(ctx); };
    register_algorithm(std::move(entry));
  }
};

}  // namespace skewbench::train
