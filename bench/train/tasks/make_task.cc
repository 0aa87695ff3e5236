#include "bench/train/tasks/make_task.h"

#include <zlib.h>

#include <algorithm>

#include "base/error.h"
#include "bench/train/models/models.h"
#include "bench/train/models/network.h"
#include "bench/train/settings/settings.h"
#include "bench/train/tasks/collaboration.h"
#include "bench/train/tasks/pca.h"
#include "bench/train/tasks/python_task.h"
#include "bench/train/tasks/pytorch_order.h"
#include "bench/train/tasks/quadratics.h"
#include "kernels/base/aligned.h"
#include "partitions/datasets/data_warnings.h"
#include "partitions/datasets/dataset_name.h"
#include "partitions/feature_skew.h"
#include "partitions/similarity.h"

namespace skewbench::train {

namespace {

constexpr const char* kQuadraticsDescription =
    "one quadratic function per worker in double, f_i(x) = |A_i x - b_i|^2 / 2: random, or from an HDF5 file with A, "
    "b, x0 (--dataset file:PATH --model quadratics)";

constexpr const char* kPcaDescription =
    "the leading principal component of normally distributed vectors, by Krasulina's rule; the loss is the error 1 - "
    "(v'u)^2 / |v|^2";

Parameters dataset_parameters(const Settings& settings) {
  const auto [name, argument, has_argument] = split_argument(settings.options.text("dataset"));
  return {name, name == "pca" ? pca_parameters() : quadratics_parameters(), name == "file" ? "" : argument};
}

QuadraticsData case_quadratics(const Settings& settings) {
  const auto [name, path, has_path] = split_argument(settings.located.at("dataset"));
  if (name != "file") {
    const Parameters parameters = dataset_parameters(settings);
    const auto generator =
        parameters.word("generator") == "relaysum" ? QuadraticsGenerator::relaysum : QuadraticsGenerator::philox;
    return random_quadratics(settings.workers, parameters.count("dimension"), parameters.number("zeta2"),
                             parameters.number("distance"), settings.hyper.seed, generator);
  }
  QuadraticsData data = load_quadratics(path);
  REQUIRE(data.workers == settings.workers, "{} holds the functions of {} workers, not of {} (--workers)", path,
          data.workers, settings.workers);
  return data;
}

void apply_holdout(const Settings& settings, partitions::Dataset& dataset) {
  if (settings.holdout > 0) partitions::hold_out(dataset, settings.holdout, settings.hyper.seed);
}

/// The mean of the training images, byte by byte.
std::vector<float> mean_image(const partitions::Dataset& dataset) {
  REQUIRE(dataset.larger.empty(), "--pixels 0..255-mean needs training and test images of one size; those of {} differ",
          dataset.name);
  std::vector<int64_t> sums(static_cast<std::size_t>(dataset.shape.bytes()));
  for (int64_t i = 0; i < dataset.train.count; ++i) {
    const std::byte* byte = dataset.train.sample(i, dataset.shape);
    for (int64_t& sum : sums) sum += std::to_integer<int>(*byte++);
  }
  std::vector<float> mean;
  for (const int64_t sum : sums)
    mean.push_back(static_cast<float>(static_cast<double>(sum) / static_cast<double>(dataset.train.count)));
  return mean;
}

/// The arguments of torchvision's Normalize: red, green and blue on a scale of 0 to 1.
struct ColourStatistics {
  double mean[3], deviation[3];
};
// epfml/relaysgd, tasks/cifar.py. These deviations are below CIFAR-10's, so the pixels are 1.2 to 1.3 times as
// large as `standard` ones.
constexpr ColourStatistics kRelaysumColours{{0.4914, 0.4822, 0.4465}, {0.2023, 0.1994, 0.2010}};
constexpr ColourStatistics kImagenetColours{{0.485, 0.456, 0.406}, {0.229, 0.224, 0.225}};

InputTransform normalised_by(const ColourStatistics& colours, const std::string& pixels,
                             const partitions::Dataset& dataset) {
  REQUIRE(dataset.channel_mean.size() == 3,
          "--pixels {} needs images with 3 channels; those of {} have {}; change --dataset or --pixels", pixels,
          dataset.name, dataset.channel_mean.size());
  InputTransform transform;
  for (int c = 0; c < 3; ++c) {
    transform.mean.push_back(static_cast<float>(255 * colours.mean[c]));
    transform.scale.push_back(static_cast<float>(1 / (255 * colours.deviation[c])));
  }
  return transform;
}

/// Wraps a host task for vectors on a device, by copying them to the host and back.
/// `--device cuda --kernels ref` uses it to verify the device's updates and messages bit for bit against a host run.
class CopyThroughTask : public Task<float> {
 public:
  CopyThroughTask(std::unique_ptr<Task<float>> task, Memory memory)
      : task_(std::move(task)), memory_(memory), parameters_(static_cast<std::size_t>(layout().size())),
        gradient_(parameters_.size()) {
    task_->between_layers = [this] { between_layers(); };
  }

  const Layout& layout() const override { return task_->layout(); }
  double flops_per_sample() const override { return task_->flops_per_sample(); }
  bool has_classes() const override { return task_->has_classes(); }
  std::string why_no_batch_of_one() const override { return task_->why_no_batch_of_one(); }
  std::string why_no_evaluation_of(int64_t samples) const override { return task_->why_no_evaluation_of(samples); }
  Memory memory() const override { return memory_; }
  void initial_parameters(uint64_t seed, float* parameters) const override {
    task_->initial_parameters(seed, parameters);
  }

  double loss_and_gradient(const float* parameters, const Batch& batch, float* gradient) override {
    const double loss = task_->loss_and_gradient(on_host(parameters), batch, gradient_.data());
    memory_.upload(gradient, gradient_.data(), bytes());
    return loss;
  }
  Evaluation evaluate(const float* parameters, const Batch& samples) override {
    return task_->evaluate(on_host(parameters), samples);
  }

 private:
  int64_t bytes() const { return layout().size() * static_cast<int64_t>(sizeof(float)); }
  const float* on_host(const float* parameters) {
    memory_.download(parameters_.data(), parameters, bytes());
    return parameters_.data();
  }

  std::unique_ptr<Task<float>> task_;
  Memory memory_;
  AlignedVector<float> parameters_, gradient_;
};

}  // namespace

InputTransform input_transform(const std::string& pixels, const partitions::Dataset& dataset) {
  const auto per_channel = [&](float value) { return std::vector<float>(dataset.channel_mean.size(), value); };
  if (pixels == "-1..1") return {per_channel(127.5f), per_channel(1 / 127.5f)};
  if (pixels == "0..1") return {per_channel(0), per_channel(1 / 255.0f)};
  if (pixels == "0..255-mean")
    return {mean_image(dataset), std::vector<float>(static_cast<std::size_t>(dataset.shape.bytes()), 1)};
  if (pixels == "relaysum") return normalised_by(kRelaysumColours, pixels, dataset);
  if (pixels == "imagenet") return normalised_by(kImagenetColours, pixels, dataset);
  InputTransform transform;
  for (std::size_t c = 0; c < dataset.channel_mean.size(); ++c) {
    REQUIRE(dataset.channel_std[c] > 0, "channel {} of {} is constant at {} and cannot be scaled to unit variance: {}",
            c, dataset.name, dataset.channel_mean[c],
            std::ranges::max(dataset.channel_std) > 0
                ? fmt::format("remove it with numpy.delete(images, {}, axis=3)", c)
                : "all training images are blank, so write them again with values from 0 to 255");
    transform.mean.push_back(static_cast<float>(dataset.channel_mean[c]));
    transform.scale.push_back(static_cast<float>(1 / dataset.channel_std[c]));
  }
  return transform;
}

std::vector<Named> list_all_datasets() {
  std::vector<Named> table = partitions::list_datasets();
  table.push_back({"collaboration:NAME",
                   "dataset NAME, privately projected by each worker and aligned once by worker 0 to 50 values per "
                   "image; for mlp or logistic"});
  table.push_back({kOwn, "the data that the file of --task brings; the default with --task"});
  table.push_back({"quadratics", kQuadraticsDescription});
  table.push_back({"pca", kPcaDescription});
  return table;
}

std::vector<Named> list_all_models() {
  std::vector<Named> table = list_models();
  table.push_back({"quadratics", kQuadraticsDescription});
  table.push_back({"pca", kPcaDescription});
  return table;
}

std::optional<partitions::Dataset> load_images(const Settings& settings) {
  const std::string& located = settings.located.at("dataset");
  if (!settings.has_images || located == kOwn) return {};
  const NameWithArgument parts = split_argument(located);
  partitions::Dataset images = partitions::load_dataset(parts.name == "collaboration" ? parts.argument : located,
                                                        settings.data, settings.hyper.seed);
  const bool uses_test = settings.holdout == 0;
  partitions::require_sound_images(images, uses_test);
  if (settings.task) return images;  // it may ignore the labels
  partitions::require_sound_labels(images, uses_test);
  apply_holdout(settings, images);
  return images;
}

CaseData load_case(const Settings& settings, int local_rank, std::optional<partitions::Dataset> images) {
  CaseData data;
  if (settings.is_quadratics) {
    const QuadraticsData functions = case_quadratics(settings);
    data.dataset = quadratics_dataset(functions, "quadratics", settings.located.at("dataset"));
    for (int64_t i = 0; i < settings.workers; ++i)
      data.partition.emplace_back(functions.batches.empty() ? 1 : functions.batches[static_cast<std::size_t>(i)], i);
    return data;
  }
  if (settings.task) {
    data.python = std::make_shared<PythonTask>(settings, local_rank, std::move(images));
    data.dataset = data.python->take_dataset();
    apply_holdout(settings, data.dataset);
  } else if (settings.has_images) {
    if (!images) images = load_images(settings);
    data.dataset = std::move(images.value());
  } else {
    data.dataset = pca_dataset(dataset_parameters(settings), settings.hyper.seed);
    apply_holdout(settings, data.dataset);
  }
  const std::string dataset_name = partitions::without_dataset_checksum(settings.options.text("dataset"));
  data.partition = partitions::make_partition(settings.located.at("skew"), data.dataset.train.labels,
                                              data.dataset.classes, settings.workers, settings.hyper.seed, dataset_name,
                                              &data.dataset, settings.options.text("class-split"));
  const std::vector<int64_t> order =
      partitions::shard_order(settings.options.text("shard-order"), settings.workers, settings.hyper.seed);
  data.partition = partitions::assign_shards(std::move(data.partition), order);
  data.dataset.partitioned_samples = partitions::total_shard_size(data.partition);
  if (local_rank == 0) data.seen = check_seen_samples(settings, data);
  if (split_argument(settings.located.at("skew")).name == "similar")
    data.dataset.test.workers = partitions::best_workers(data.dataset, data.partition, settings.hyper.seed);
  if (split_argument(settings.located.at("dataset")).name == "collaboration") {
    const std::string coverage = partitions::coverage_warning(data.partition, data.dataset.train.count);
    REQUIRE(coverage.empty(), "collaboration needs every sample on exactly one worker, but {}", coverage);
    collaborate(data.dataset, data.partition, settings.hyper.seed);
  }
  return data;
}

std::string content_digits(const partitions::Dataset& dataset) {
  uLong crc = 0;
  for (const partitions::Split* split : {&dataset.train, &dataset.test}) {
    const std::span<const std::byte> samples = split->bytes();
    if (!split->file) crc = crc32_z(crc, reinterpret_cast<const Bytef*>(samples.data()), samples.size());
    crc = crc32_z(crc, reinterpret_cast<const Bytef*>(split->labels.data()), split->labels.size() * sizeof(int32_t));
  }
  return fmt::format("{:08x}", crc);
}

Architecture case_architecture(const Settings& settings, const partitions::Dataset& dataset) {
  const auto& dims = dataset.shape.dims;
  const double run_samples =
      settings.epochs.is_steps
          ? settings.epochs.count * static_cast<double>(settings.hyper.batch)
          : settings.epochs.count * static_cast<double>(dataset.samples_per_epoch()) / settings.workers;
  const ModelOptions options{.input = {dims[0], dims[1], dims[2]},
                             .classes = dataset.classes,
                             .norm = settings.norm,
                             .groups = settings.groups,
                             .frozen_statistics = settings.hyper.freeze_statistics,
                             .seed = settings.hyper.seed,
                             .run_samples = run_samples};
  Architecture architecture = make_architecture(settings.options.text("model"), options);
  if (const std::string& init = settings.options.text("init"); init != "published")
    architecture.start_from_fan_in(init == "pytorch");
  return architecture;
}

template <>
std::unique_ptr<Task<double>> make_task(const Settings& settings, const partitions::Dataset&, Memory) {
  return std::make_unique<Quadratics>(case_quadratics(settings), dataset_parameters(settings).number("noise"),
                                      settings.hyper.seed);
}

template <>
std::unique_ptr<Task<float>> make_task(const Settings& settings, const partitions::Dataset& dataset, Memory memory) {
  const auto& dims = dataset.shape.dims;
  const auto on_host = [&](std::unique_ptr<Task<float>> task) -> std::unique_ptr<Task<float>> {
    if (!memory.on_device()) return task;
    return std::make_unique<CopyThroughTask>(std::move(task), memory);
  };
  if (!settings.has_images) return on_host(std::make_unique<Pca>(dims[0]));
  Architecture architecture = case_architecture(settings, dataset);
  const InputTransform transform = input_transform(settings.options.text("pixels"), dataset);
  const Kernels kernels = settings.hyper.reference_kernels ? Kernels::ref : Kernels::host;
  const auto ordered = [&](std::unique_ptr<Network> network) -> std::unique_ptr<Task<float>> {
    if (settings.topology.name == kTreesInPytorchOrder) return in_pytorch_order(std::move(network));
    return network;
  };
  if (!memory.on_device() || kernels == Kernels::ref)
    return on_host(ordered(std::make_unique<Network>(std::move(architecture), transform, kernels, settings.threads)));
  return ordered(std::make_unique<Network>(std::move(architecture), transform, memory.queue()));
}

}  // namespace skewbench::train
