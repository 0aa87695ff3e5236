// Creates the dataset, the partition and the task of a case from its settings.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/names.h"
#include "bench/train/step/task.h"
#include "bench/train/tasks/seen_samples.h"
#include "partitions/datasets/dataset.h"
#include "partitions/partition.h"

namespace skewbench::train {

class Architecture;
class PythonTask;
struct InputTransform;
struct Settings;

std::vector<Named> list_all_datasets();  ///< those of partitions/, quadratics and pca
std::vector<Named> list_all_models();    ///< the image models, quadratics and pca

/// The dataset and its partition.
struct CaseData {
  partitions::Dataset dataset;
  partitions::Partition partition;
  std::shared_ptr<PythonTask> python{};  ///< the task of --task, which has supplied the dataset
  SeenSamples seen{};                    ///< for --save-model, on the first rank of a host
};

/// Reads the images of --dataset, if the case has any. --holdout is applied, unless --task must see them first.
/// Throws if they would give a meaningless test score.
std::optional<partitions::Dataset> load_images(const Settings& settings);

/// Reads files and is not collective. The rank on this host selects the GPU of --task.
/// `images` is the result of load_images(), if the caller has it already.
CaseData load_case(const Settings& settings, int local_rank = 0, std::optional<partitions::Dataset> images = {});

/// Returns the transform that --pixels names. The standard one is (byte - mean) / std per channel of the training set.
InputTransform input_transform(const std::string& pixels, const partitions::Dataset& dataset);

/// Returns a CRC-32 of all samples and labels as 8 hex digits. It skips file-backed samples,
/// whose hash is in the case string.
std::string content_digits(const partitions::Dataset& dataset);

/// Returns the built-in model of a case with images.
Architecture case_architecture(const Settings& settings, const partitions::Dataset& dataset);

/// Creates the task. T must be float for image models and pca (vectors in `memory`),
/// and double for quadratics (on the host).
template <class T>
std::unique_ptr<Task<T>> make_task(const Settings& settings, const partitions::Dataset& dataset, Memory memory = {});
template <>
std::unique_ptr<Task<float>> make_task(const Settings&, const partitions::Dataset&, Memory);
template <>
std::unique_ptr<Task<double>> make_task(const Settings&, const partitions::Dataset&, Memory);

}  // namespace skewbench::train
