// The interface and registry of training algorithms. Each algorithm is one file,
// with its update rule first and its registration last.
//
// Every rank runs the same algorithm code on its local workers. The constructor must declare all data that outlives
// a step in the state table. Vectors, LocalStep and the schemes do this automatically.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/names.h"
#include "base/parameters.h"
#include "bench/train/step/step_halves.h"

namespace skewbench::train {

class PythonProcess;

class Algorithm {
 public:
  virtual ~Algorithm() = default;
  /// One step of every local worker: ctx.x(i) at step t -> ctx.x(i) at step t + 1.
  virtual void step() = 0;
  /// For algorithms that average periodically: the steps since the last average. They must also average if
  /// ctx.ends_last_round(), and set AlgorithmEntry::ends_round.
  virtual int64_t steps_since_average() const { return 0; }
  /// Tells before each step whether the run waits for an average, in order to stop. An algorithm needs this only if
  /// its rounds do not end with one.
  virtual void set_awaits_average(bool) {}
  /// The element count of the largest all-reduce. The result reports the algorithm that is simulated for it.
  virtual int64_t all_reduce_length(int64_t model_length) const { return model_length; }
  /// A message for the start of the log, or "".
  virtual std::string note() const { return ""; }
  /// Collective. Returns a warning about the finished run, or "".
  virtual std::string closing_warning() { return ""; }
  /// The process that runs the algorithm, if it is written in Python.
  virtual PythonProcess* python() { return nullptr; }
};

// Topology requirements for AlgorithmEntry::runs_on. Each throws if the topology does not meet it.
void any_graph(const topology::Topology&);
void one_graph(const topology::Topology&);  ///< the same graph for all steps and coordinates
void one_undirected_graph(const topology::Topology&);
void complete_graph(const topology::Topology&);
void trees(const topology::Topology&);
void one_tree(const topology::Topology&);
void star(const topology::Topology&);      ///< centred on worker 0
void one_lane(const topology::Topology&);  ///< vectors are not split over several graphs
void no_edges(const topology::Topology&);  ///< the topology `none`, which all other algorithms reject

/// The parameter of gossip algorithms that allow local steps. The round of gossip follows the last step of each period.
inline Parameter gossip_period() { return {"every", "1", "1 ..", "steps between two rounds of gossip"}; }

/// The parameter of gossip between groups. The driver builds the topology from it, and GossipAverage follows that.
inline Parameter gossip_group() {
  return {"group", "1", "1 ..", "consecutive workers that average exactly; the topology links these groups"};
}

/// Returns that parameter, or 1 if the algorithm does not have it.
inline int64_t group_size_of(const Parameters& parameters) {
  return parameters.has("group") ? parameters.count("group") : 1;
}

/// AlgorithmEntry::ends_round for rounds of as many steps as the parameter `every` says.
inline bool is_multiple_of_every(const Parameters& parameters, int64_t steps) {
  return steps % parameters.count("every") == 0;
}

/// The effect of --codec on an algorithm's messages.
enum class Codecs {
  none,                 ///< rejected
  low_precision,        ///< only bf16 and int8, which the averaging schemes apply themselves
  rounded_differences,  ///< the same and int4, because the scheme rounds differences
  sums,                 ///< each message is compressed; the error is discarded unless the codec has error feedback
  differences,          ///< the error becomes part of the next message, so error feedback is built in
};

/// A parameter that the algorithm reads in every step, so that a controller such as skewscout can
/// change it during training.
struct TunableParameter {
  std::string parameter;
  std::vector<std::string> values;                ///< ordered from most to least communication; includes the default
  std::map<std::string, std::string> defaults{};  ///< of other parameters, while a controller tunes this one
};

/// An option that an algorithm does not support.
struct Rejection {
  std::string option;  ///< a name such as "optimizer": every value but the default; "running-stats=mixed": that value
  std::string reason;  ///< completes "NAME does not support --OPTION VALUE: "
  std::string form{};  ///< if set, only with this value of a parameter, such as "form=official"
};

/// A common reason for a rejection.
inline constexpr const char* kOwnMomentum = "its update rule has momentum built in, so omit the option";

/// A method from the literature that is a special case of an algorithm, or another name for it.
struct Alias {
  std::string name;
  std::string options;  ///< what follows --algorithm
  std::string remark{};
  std::string advice() const { return "--algorithm " + options + (remark.empty() ? "" : " (" + remark + ")"); }
};

/// The registration of an algorithm. The command line, --list, case strings and tests are derived from it.
struct AlgorithmEntry {
  std::string name;  ///< must match the file name
  std::string description;
  std::string paper{};           ///< a link to the paper that it comes from
  std::vector<Alias> aliases{};  ///< the command line turns them into options, so that a case has one string
  void (*runs_on)(const topology::Topology&);
  std::string
      default_topology;  ///< taken if the default does not fit, and in tests; must exist for any number of workers
  std::vector<Parameter> parameters{};
  std::vector<Rejection> rejects{};
  /// Name of the vectors that still hold the local step's result after step(), for --eval-point.
  const char* before_mixing = nullptr;
  bool tolerates_message_loss = false;   ///< allows --drop; set it if the source defines how to handle a lost message
  bool tolerates_absence = false;        ///< allows --absence
  bool is_asynchronous = false;          ///< derives from Asynchronous, so its results depend on simulated time
  bool has_own_weights = false;          ///< ignores the topology's mixing weights, so --weights is rejected
  bool sparsifies_statistics = false;    ///< allows --running-stats sparse
  bool uses_all_reduce = false;          ///< uses all-reduce throughout the run, so --all-reduce is allowed
  bool sends_samples = false;            ///< sends samples or activations, so quadratics and --task are rejected
  const char* shares_samples = nullptr;  ///< a parameter that makes it send samples unless it is 0
  /// For algorithms with rounds: returns whether one is known to end after that many steps. Enables --last-round.
  bool (*ends_round)(const Parameters&, int64_t steps) = nullptr;
  /// If set, the default mixing matrix is symmetric with all eigenvalues above the result. Any other gets a warning.
  double (*eigenvalues_above)(const Parameters&) = nullptr;
  Codecs codecs = Codecs::none;
  TunableParameter tunable{};  ///< if set, another algorithm can wrap this one with its parameter `over`
  std::function<std::unique_ptr<Algorithm>(Context<float>&)> make_float{};  // both set by Registered
  std::function<std::unique_ptr<Algorithm>(Context<double>&)> make_double{};
};

/// Returns all algorithms, sorted by name.
const std::vector<AlgorithmEntry>& algorithm_table();

/// The parsed form of a name such as "slowmo:every=6" or "mine.py:tau=1". find_algorithm() throws for an unknown name,
/// and suggests the nearest.
struct ChosenAlgorithm {
  const AlgorithmEntry& entry;
  Parameters parameters;  ///< includes those of `wrapped`, whose tunable parameter is limited to its list
  const AlgorithmEntry* wrapped = nullptr;  ///< the algorithm that the parameter `over` names
};
ChosenAlgorithm find_algorithm(const std::string& text);

/// Returns why the algorithm, or the one it wraps, rejects a value of an option, otherwise "".
/// `value` must not be the default.
std::string reason_to_reject(const ChosenAlgorithm& algorithm, const std::string& option, const std::string& value);

/// Throws if the algorithm does not support the topology.
/// Returns a warning if its mixing weights may cause divergence, otherwise "".
std::string check_topology_support(const ChosenAlgorithm& algorithm, const topology::Topology& topology);

bool supports_codec(const AlgorithmEntry& entry, const codec::Choice& codec);

/// Throws if the algorithm does not support the codec. Returns a warning if the codec causes divergence, otherwise "".
std::string check_codec_support(const AlgorithmEntry& entry, const codec::Choice& codec);

template <class T>
std::unique_ptr<Algorithm> make_algorithm(const AlgorithmEntry& entry, Context<T>& ctx) {
  if constexpr (std::is_same_v<T, float>)
    return entry.make_float(ctx);
  else
    return entry.make_double(ctx);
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
