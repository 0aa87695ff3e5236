// The task of --task: a PyTorch module in a Python process, which maps this rank's vectors.
// See python/skewbench/pytorch/README.md.
#pragma once

#include <optional>
#include <sstream>

#include "bench/train/step/task.h"
#include "bench/train/tasks/python_process.h"
#include "kernels/device/arena.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

struct Settings;

class PythonTask : public Task<float> {
 public:
  /// Starts Python, which calls the user's task(). `local_rank` selects the GPU. The settings must outlive the task.
  /// Like every other method, this throws with the user's traceback if Python fails.
  /// `images` is the result of load_images(), if the caller has it already.
  PythonTask(const Settings& settings, int local_rank, std::optional<partitions::Dataset> images = {});

  /// Returns --dataset if the task passes it on unchanged, and otherwise a dataset whose samples are indices into the
  /// task's own. Throws for options that do not apply to it.
  partitions::Dataset take_dataset();

  PythonProcess& process() { return python_; }
  /// Checksums of the layout and of what Python holds outside the vector.
  const std::string& digits() const { return fingerprint_; }
  std::string samples_checksum() const { return call("samples").str(); }  ///< of the data alone, without the model
  uint64_t initial_checksum() const { return initial_checksum_; }         ///< valid after initial_parameters()

  /// Log messages about what the task's numbers mean, or why one is missing. An evaluation can add one.
  std::vector<std::string> notes() const;

  const Layout& layout() const override { return layout_; }
  double flops_per_sample() const override { return 0; }
  bool has_classes() const override { return has_accuracy_; }
  std::vector<std::string> metric_names() const override { return metric_names_; }
  bool evaluations_add_up() const override { return evaluations_add_up_; }
  std::string why_no_batch_of_one() const override { return single_sample_train_error_; }
  std::string why_no_evaluation_of(int64_t samples) const override {
    return samples == 1 ? single_sample_test_error_ : "";
  }
  double decay_of_statistics() const override;
  Memory memory() const override { return memory_; }
  void use_memory(Memory memory) override { memory_ = memory; }
  void initial_parameters(uint64_t seed, float* parameters) const override;
  double loss_and_gradient(const float* parameters, const Batch& batch, float* gradient) override;
  Evaluation evaluate(const float* parameters, const Batch& samples) override;

  /// Adds the module's state_dict at `parameters` to an HDF5 file, as the group `group`.
  void save_model(const float* parameters, const std::string& path, const std::string& group);

 private:
  std::istringstream call(const std::string& request) const;
  std::string answer(const std::string& question, std::istream& words) const;
  partitions::Dataset& images() const;
  void add_hits_by_class(const Batch& samples);
  std::vector<int64_t> read_groups(const std::string& part);

  int64_t vector_bytes() const { return layout_.size() * int64_t{sizeof(float)}; }
  std::string shared_address(const void* data) const;
  std::string share_parameters(const float* parameters);
  std::string share_samples(const Batch& batch, int64_t first, int64_t count);

  const Settings& settings_;
  const bool is_on_gpu_;
  mutable Arena arena_;  // also holds the rank's vectors, unless they are on a device or in the transport's arena
  Memory memory_{arena_};
  Buffer<float> staged_parameters_{memory_}, staged_gradient_{memory_};  // empty until a vector cannot be mapped
  mutable Buffer<std::byte> batch_{memory_}, image_{memory_};
  mutable std::optional<partitions::Dataset> images_;  // --dataset, loaded at the latest when Python asks for it
  mutable bool uses_images_ = false;
  mutable PythonProcess python_;
  Layout layout_;
  std::string fingerprint_;
  std::string single_sample_train_error_, single_sample_test_error_;  // empty if the model takes a batch of one sample
  mutable uint64_t initial_checksum_ = 0;
  std::vector<std::string> metric_names_;
  bool evaluations_add_up_ = true, has_accuracy_ = false, takes_images_ = false;
  int64_t evaluation_batch_ = 1, sample_bytes_ = 0;
};

}  // namespace skewbench::train
