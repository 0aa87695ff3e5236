// share_dataset() and open_shared_dataset() of dataset.h.
// A description holds the bytes of all fields, and the places of the samples. Only the same program reads it.
#include <cstring>
#include <ranges>
#include <type_traits>

#include "base/error.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::partitions {
namespace {

struct DescriptionWriter {
  std::string text;

  template <class T>
  void transfer(const T& value) {
    if constexpr (std::ranges::range<T>) {
      transfer(value.size());
      for (const auto& element : value) transfer(element);
    } else {
      static_assert(std::is_trivially_copyable_v<T>);
      text.append(reinterpret_cast<const char*>(&value), sizeof value);
    }
  }

  void transfer(const std::shared_ptr<const SharedSamples>& shared) {
    transfer(shared != nullptr);
    if (shared) transfer(shared->address());
  }

  void transfer(const std::shared_ptr<const MappedSamples>& file) {
    transfer(file != nullptr);
    if (!file) return;
    transfer(file->path());
    transfer(file->name());
    transfer(file->offset());
    transfer(std::ssize(file->bytes()) / file->sample_bytes());
    transfer(file->sample_bytes());
  }
};

struct DescriptionReader {
  std::string_view text;

  template <class T>
  T next() {
    T value{};
    transfer(value);
    return value;
  }

  template <class T>
  void transfer(T& value) {
    if constexpr (std::ranges::range<T>) {
      value.resize(next<std::size_t>());
      for (auto& element : value) transfer(element);
    } else {
      REQUIRE(text.size() >= sizeof value, "the description of a shared dataset ends early");
      std::memcpy(&value, text.data(), sizeof value);
      text.remove_prefix(sizeof value);
    }
  }

  void transfer(std::shared_ptr<const SharedSamples>& shared) {
    if (next<bool>()) shared = std::make_shared<SharedSamples>(next<ProcessFile>());
  }

  void transfer(std::shared_ptr<const MappedSamples>& file) {
    if (!next<bool>()) return;
    const auto path = next<std::string>(), name = next<std::string>();
    const auto offset = next<int64_t>(), count = next<int64_t>(), sample_bytes = next<int64_t>();
    file = std::make_shared<MappedSamples>(path, name, offset, count, sample_bytes);
  }
};

/// Writes or reads every field. The bindings stop compiling if a field is added and not listed here.
template <class Description>
void transfer_dataset(Description& description, Dataset& dataset) {
  const auto transfer = [&](auto&... fields) { (description.transfer(fields), ...); };
  auto& [name, shape, classes, source, train, test, mean, deviation, larger, requests, replies, partitioned] = dataset;
  transfer(name, shape.type, shape.dims, classes, source, mean, deviation, larger, requests, replies, partitioned);
  for (Split* split : {&train, &test}) {
    auto& [samples, file, shared, places, labels, groups, workers, count] = *split;
    transfer(samples, file, shared, places, labels, groups, workers, count);
  }
}

}  // namespace

std::string share_dataset(Dataset& dataset) {
  for (Split* split : {&dataset.train, &dataset.test})
    if (!split->samples.empty()) split->shared = std::make_shared<SharedSamples>(std::move(split->samples));
  DescriptionWriter writer;
  transfer_dataset(writer, dataset);
  return std::move(writer.text);
}

Dataset open_shared_dataset(std::string_view description) {
  DescriptionReader reader{description};
  Dataset dataset;
  transfer_dataset(reader, dataset);
  return dataset;
}

}  // namespace skewbench::partitions
