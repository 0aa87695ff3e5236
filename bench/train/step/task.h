// Task is the objective that workers minimise. It defines the parameter layout, the initial vector,
// the loss and its gradient.
//
// One task object serves all workers of a rank in turn. It holds buffers and library handles but no worker state,
// so results depend only on the parameters and samples, and memory does not grow with the worker count.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <span>
#include <string>
#include <vector>

#include "kernels/augment/augment.h"
#include "kernels/base/layout.h"
#include "kernels/device/memory.h"
#include "kernels/sgd/sgd.h"
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

namespace skewbench::train {

/// A running statistic has settled once this fraction of its initial value is left: 50 batches at a momentum of 0.1.
constexpr double kSettledFraction = 0.005;

/// A view of `count` contiguous samples in host memory, each of the dataset's SampleShape.
/// A data feed or a message owns them.
struct Batch {
  int64_t count = 0;
  const std::byte* samples = nullptr;        ///< count x sample bytes; may be null for tasks whose samples are indices
  const int32_t* labels = nullptr;           ///< [count]
  const float* weights = nullptr;            ///< [count] sample weights; null: all 1
  const augment::Change* changes = nullptr;  ///< [count] pending augmentation, or null; only if Task::changes_images()
  int worker = 0;                            ///< the worker that drew the samples
  int64_t before = 0;                ///< samples it drew earlier; with `worker`, the key of the task's random numbers
  const int64_t* numbers = nullptr;  ///< [count] indices into the training set, or null if unknown
  augment::Problem change{};         ///< image geometry for `changes`
  /// Empty, or [classes]: evaluate() adds its hits by label, or NaN if labels are not classes.
  std::span<double> correct_by_class{};
};

/// The training loss of a batch in which no target counts, as when all are padding.
/// It is left out of the mean, and does not count as divergence.
constexpr double kNoTargets = std::numeric_limits<double>::lowest();

constexpr std::size_t kMaxMetrics = 16;

/// Sums over samples, and what to divide them by. Without classes, only the loss is meaningful.
struct Evaluation {
  double loss_sum = 0, correct = 0, correct_top5 = 0;
  double loss_weight = 0;  ///< what the loss's mean divides by: samples, counted targets or their class weights
  double targets = 0;      ///< the predictions that count
  std::array<double, kMaxMetrics> metrics{};  ///< the values of Task::metric_names(); not summed
  bool is_at_chance = false;                  ///< see chance_level.h; false if unknown; not summed

  /// For `count` samples that have one target each, and the same weight.
  static Evaluation from_sums(int64_t count, double loss_sum, double correct = 0, double correct_top5 = 0) {
    return {loss_sum, correct, correct_top5, static_cast<double>(count), static_cast<double>(count)};
  }

  /// Adds the sums of further samples.
  void add(const Evaluation& other) {
    loss_sum += other.loss_sum;
    correct += other.correct;
    correct_top5 += other.correct_top5;
    loss_weight += other.loss_weight;
    targets += other.targets;
  }

  // NaN if no target counts.
  double loss() const { return loss_sum / loss_weight; }
  double accuracy() const { return correct / targets; }
  double accuracy_top5() const { return correct_top5 / targets; }
};

template <class T>
class Task {
 public:
  virtual ~Task() = default;

  virtual const Layout& layout() const = 0;
  /// Forward and backward, by the suite's convention; 0 if not meaningful.
  virtual double flops_per_sample() const = 0;
  virtual bool has_classes() const = 0;

  /// Names what evaluate() computes besides loss and accuracy, at most kMaxMetrics.
  virtual std::vector<std::string> metric_names() const { return {}; }
  /// Returns whether the evaluations of two sets of samples add up to that of their union. With metrics they do not.
  virtual bool evaluations_add_up() const { return true; }

  /// Returns why the task cannot train on a batch of one sample. Empty if it can.
  virtual std::string why_no_batch_of_one() const { return ""; }
  /// Returns why evaluate() cannot take that many samples. Empty if it can.
  virtual std::string why_no_evaluation_of(int64_t /*samples*/) const { return ""; }

  /// Returns the fraction of its old value that the slowest running statistic keeps in a batch.
  virtual double decay_of_statistics() const { return 1 - sgd::Options{}.statistic_momentum; }

  /// Returns the minimum of the mean test loss, or NaN if it is unknown.
  virtual double lowest_loss() const { return std::numeric_limits<double>::quiet_NaN(); }

  /// Returns the memory of parameters and gradients. Samples are always on the host.
  virtual Memory memory() const { return {}; }
  /// Tells a task that was created before its trainer where the vectors are.
  virtual void use_memory(Memory) {}

  /// Returns whether the task augments images on the device. Otherwise the feed does it.
  virtual bool changes_images() const { return false; }

  /// Allocates buffers for a batch size, so that a lack of device memory shows before the first step.
  virtual void reserve(int64_t) {}
  /// Returns a lower bound on the bytes that reserve() allocates.
  virtual int64_t reserved_bytes(int64_t /*batch*/) const { return 0; }

  /// Estimates the device memory that each additional stream needs.
  /// 0: the task computes one gradient at a time and uses one stream.
  virtual int64_t bytes_per_stream(int64_t /*batch*/) const { return 0; }

  /// A built-in model calls this on the calling thread after each layer or graph launch.
  /// The exchange uses it to progress messages in flight.
  std::function<void()> between_layers = [] {};

  /// Writes the initial vector [layout().size()] on the host, gaps zero; the same for every worker.
  virtual void initial_parameters(uint64_t seed, T* parameters) const = 0;

  /// Writes the whole gradient [layout().size()] of sum_i w_i loss_i / count at `parameters` and returns that loss,
  /// or kNoTargets. Gaps are zero; the range of a running statistic receives the statistic of this batch,
  /// which the optimiser folds in.
  virtual double loss_and_gradient(const T* parameters, const Batch& batch, T* gradient) = 0;

  /// The asynchronous version. `loss` is written by settle() and must live until then.
  /// The samples may be overwritten immediately, and later device work sees the gradient.
  virtual void enqueue_gradient(const T* parameters, const Batch& batch, T* gradient, double& loss) {
    loss = loss_and_gradient(parameters, batch, gradient);
  }
  /// The same at update.x, followed by the update, whose gradient must be `gradient`. Both can then be one CUDA graph.
  /// A task that cannot combine them does nothing and returns false.
  virtual bool enqueue_step(const Batch&, T* /*gradient*/, const sgd::BasicStep<T>& /*update*/, double& /*loss*/) {
    return false;
  }
  virtual void settle() {}

  /// Returns sums over all samples, using the running statistics in `parameters`. The task chooses the batch size.
  virtual Evaluation evaluate(const T* parameters, const Batch& samples) = 0;
};

}  // namespace skewbench::train
