#include "bench/train/step/data_feed.h"

#include <numeric>

#include "base/error.h"
#include "base/names.h"
#include "kernels/augment/augment.h"

namespace skewbench::train {

DataFeed::DataFeed(const partitions::Dataset& dataset, const partitions::Partition& partition, StateTable& state,
                   uint64_t seed, const partitions::Augmentation& augmentation, bool task_changes_images,
                   partitions::FeatureSkew features)
    : dataset_(dataset), state_(state),
      cursor_(state.declare_worker("data_feed.place", ScalarType::i64, 2, Location::host)), seed_(seed),
      augmentation_(augmentation), task_changes_images_(task_changes_images), features_(std::move(features)) {
  // Rejects invalid options early.
  partitions::draw_changes(dataset.shape, dataset.larger, augmentation, seed, state.first(), {}, {});
  if (const auto& dims = dataset.shape.dims; dims.size() == 3) {
    images_ = {dims[0], dims[1], dims[2] * partitions::element_bytes(dataset.shape.type)};
    const auto& from = dataset.train_shape().dims;
    if (augmentation.resized_crop || !dataset.larger.empty()) {
      images_.from_h = from[0];
      images_.from_w = from[1];
    }
  }
  for (const auto& shard : partition) shard_sizes_.push_back(std::ssize(shard));
  for (int worker = state.first(); worker < state.last(); ++worker)
    feeds_.push_back({{}, partitions::Sampler(partition[static_cast<std::size_t>(worker)], seed, worker)});
}

const Batch& DataFeed::draw(int worker, int64_t count) {
  draw_originals(worker, count);
  Feed& feed = feeds_[static_cast<std::size_t>(worker - state_.first())];
  feed.changes = change(worker, augmentation_, task_changes_images_, feed.samples);
  feed.batch.samples = feed.samples.data();
  feed.batch.changes = feed.changes.empty() ? nullptr : feed.changes.data();
  return feed.batch;
}

void DataFeed::augment(int worker, int64_t step, std::vector<std::byte>& samples) {
  indices_.resize(samples.size() / static_cast<std::size_t>(dataset_.train_shape().bytes()));
  std::iota(indices_.begin(), indices_.end(), int64_t{0});
  passes_.assign(indices_.size(), step);
  change(worker, augmentation_, /*is_left_to_task=*/false, samples);
}

const Batch& DataFeed::draw_originals(int worker, int64_t count) {
  if (streams_) streams_->take(worker, count);
  Feed& feed = feeds_[static_cast<std::size_t>(worker - state_.first())];
  const std::span<int64_t> cursor = state_.worker<int64_t>(cursor_, worker);
  // After a restart.
  if (cursor[0] != feed.sampler.pass() || cursor[1] != feed.sampler.position())
    feed.sampler.restore(cursor[0], cursor[1]);
  const int64_t before = feed.sampler.samples_seen();
  indices_.clear();
  passes_.clear();
  feed.sampler.next(count, indices_, &passes_);
  cursor[0] = feed.sampler.pass();
  cursor[1] = feed.sampler.position();
  copy_samples(worker, feed);
  feed.batch = {.count = count,
                .samples = feed.samples.data(),
                .labels = feed.labels.data(),
                .worker = worker,
                .before = before,
                .numbers = feed.numbers.data(),
                .change = images_};
  return feed.batch;
}

const Batch& DataFeed::batch_of(int worker, std::span<const int64_t> numbers) {
  const partitions::Sampler& sampler = feeds_[static_cast<std::size_t>(worker - state_.first())].sampler;
  indices_.clear();
  passes_.assign(numbers.size(), 0);
  for (const int64_t number : numbers) indices_.push_back(sampler.sample(number));
  copy_samples(worker, indexed_);
  change(worker, {}, false, indexed_.samples);
  indexed_batch_ = {std::ssize(numbers), indexed_.samples.data(), indexed_.labels.data()};
  return indexed_batch_;
}

void DataFeed::copy_samples(int worker, Copies& to) {
  const partitions::SampleShape shape = dataset_.train_shape();
  to.samples.resize(indices_.size() * static_cast<std::size_t>(shape.bytes()));
  to.labels.clear();
  to.numbers = indices_;
  partitions::gather(dataset_.train, shape, indices_, to.samples.data());
  std::byte* image = to.samples.data();
  for (std::size_t k = 0; features_.any() && k < indices_.size(); ++k, image += shape.bytes())
    features_.apply(shape, worker, indices_[k], image);
  for (const int64_t i : indices_) to.labels.push_back(dataset_.train.labels[static_cast<std::size_t>(i)]);
}

int64_t DataFeed::samples_drawn() const {
  int64_t sum = 0;
  for (int worker = state_.first(); worker < state_.last(); ++worker) sum += samples_drawn(worker);
  return sum;
}

int64_t DataFeed::samples_drawn(int worker) const {
  const std::span<const int64_t> cursor = state_.worker<int64_t>(cursor_, worker);
  return cursor[0] * shard_size(worker) + cursor[1];
}

std::vector<augment::Change> DataFeed::change(int worker, const partitions::Augmentation& augmentation,
                                              bool is_left_to_task, std::vector<std::byte>& samples) {
  std::vector<augment::Change> changes;
  if (!augmentation.any() && dataset_.larger.empty()) return changes;
  const auto number = [](int64_t value) { return static_cast<int32_t>(value); };
  for (const auto& [mirror, down, right, height, width] :
       partitions::draw_changes(dataset_.shape, dataset_.larger, augmentation, seed_, worker, indices_, passes_))
    changes.push_back({mirror, number(down), number(right), number(height), number(width)});
  if (is_left_to_task) return changes;
  auto* images = reinterpret_cast<uint8_t*>(samples.data());
  if (images_.resizes()) {
    resized_.resize(changes.size() * static_cast<std::size_t>(images_.image_bytes()));
    auto* out = reinterpret_cast<uint8_t*>(resized_.data());
    for (const augment::Change& change : changes) {
      run_host(augment::Augment{images_, 1, images, &change, out});
      images += images_.bytes_in();
      out += images_.image_bytes();
    }
    std::swap(resized_, samples);
  } else {
    run_host(augment::Augment{images_, std::ssize(changes), images, changes.data(), images});
  }
  return {};
}

partitions::Augmentation parse_augmentation(const std::string& text) {
  if (text == "none") return {};
  if (text == "mirror") return {.mirror = true};
  if (text == "resized_crop") return {.mirror = true, .resized_crop = true};
  const auto [name, argument, has_argument] = split_argument(text);
  REQUIRE(has_argument && (name == "crop" || name == "mirror+crop"),
          "--augment must be none, mirror, crop:PAD, mirror+crop:PAD or resized_crop, not '{}'", text);
  const int64_t padding = parse_integer(argument, "the padding of --augment");
  REQUIRE(padding > 0, "the padding of --augment must be positive, not {}", padding);
  return {.mirror = name != "crop", .crop_pad = padding};
}

}  // namespace skewbench::train
