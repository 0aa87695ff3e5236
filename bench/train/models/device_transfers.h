// Moves a model's inputs to a device and its losses back, with one copy each. A CUDA graph may contain both copies.
//
// A graph always copies from and to the same page-locked memory, which the host must leave
// alone until the graph has run. Each worker therefore alternates between two staging buffers,
// and the host waits only for the worker's last batch but one.
#pragma once

#include <cstring>
#include <span>
#include <utility>

#include "bench/train/models/network.h"

namespace skewbench::train {

/// A batch takes stage(), upload(), its computation, download() and add_later().
/// A graph may replace the three in the middle.
template <class T>
class DeviceTransfers {
 public:
  using Result = softmax_cross_entropy::Evaluation;
  explicit DeviceTransfers(Memory memory) : memory_(memory) {}

  /// Copies the samples and the update's options to the worker's next staging buffer,
  /// and points them at their places on the device.
  /// `update` may be null. `results` is the device memory that download() copies.
  void stage(LabelledImages<T>& samples, const Shape& image, sgd::BasicStep<T>* update,
             std::span<const Result> results) {
    auto& [older, newer] = worker_buffers_[samples.worker];
    older->settle();
    std::swap(older, newer);
    current_ = newer.get();
    results_ = results;

    const sgd::Scalars scalars(update ? update->options : sgd::Options{});
    const sgd::Scalars* options = update ? &scalars : nullptr;
    const auto for_each_input = [&](auto action) {  // action(pointer, offset, bytes)
      input_bytes_ = 0;
      const auto next = [&](auto*& array, int64_t count) {
        if (!array) return;
        action(array, input_bytes_, count * int64_t{sizeof *array});
        input_bytes_ += round_up(count * int64_t{sizeof *array}, kInputAlignment);
      };
      const int64_t n = samples.count;
      next(samples.images, n * samples.image_bytes(image));
      next(samples.changes, n);
      next(samples.labels, n);
      next(samples.weights, n);
      next(samples.uploaded, 1);
      next(options, 1);
    };
    for_each_input([](const void*, int64_t, int64_t) {});
    staged_ = current_->memory.at_least(input_bytes_ + static_cast<int64_t>(results.size_bytes()));
    inputs_.at_least(input_bytes_);
    for_each_input([&]<class Element>(const Element*& array, int64_t offset, int64_t bytes) {
      std::memcpy(staged_ + offset, array, static_cast<std::size_t>(bytes));
      array = reinterpret_cast<const Element*>(inputs_.data() + offset);
    });
    if (update) update->uploaded = options;
  }

  /// Gives each staging buffer its own graph, which is captured again after the buffer has grown.
  void add_to(device::RoutineKey& key) const {
    key.arrays.push_back(current_);
    key.values.push_back(current_->memory.bytes());
  }

  void upload() { device::copy_to_device(inputs_.data(), staged_, input_bytes_, stream_); }
  void download() {
    device::copy_to_host(staged_ + input_bytes_, results_.data(), static_cast<int64_t>(results_.size_bytes()), stream_);
  }

  /// Applies the changes of uploaded samples and returns the resulting images.
  const uint8_t* augmented(const LabelledImages<T>& staged) {
    uint8_t* const out = augmented_.at_least(staged.count * staged.change.image_bytes());
    device::run(memory_, augment::Augment{staged.change, staged.count, staged.images, staged.changes, out});
    return out;
  }

  /// Ends the batch. Its results are added to `loss` and `counts`, last one first, by settle() at the latest.
  /// `counts` may be null.
  void add_later(double* loss, Result* counts) {
    current_->done.record(stream_);
    current_->results = {reinterpret_cast<const Result*>(staged_ + input_bytes_), results_.size()};
    current_->loss = loss;
    current_->counts = counts;
    current_->is_in_flight = true;
  }

  void settle() {
    for (auto& [worker, buffers] : worker_buffers_) {
      buffers.older->settle();
      buffers.newer->settle();
    }
  }

 private:
  static constexpr int64_t kInputAlignment = 256;  // as if each input were an allocation

  struct alignas(16) Staging {  // routines distinguish the addresses in their keys by alignment
    ~Staging() {
      try {
        if (is_in_flight) done.wait();  // cudaFreeHost does not promise to wait
      } catch (const Error&) {          // a device that has failed copies nothing more
      }
    }
    void settle() {
      if (!std::exchange(is_in_flight, false)) return;
      done.wait();
      for (auto result = results.rbegin(); result != results.rend(); ++result) {
        *loss += result->loss_sum;
        if (counts) {
          counts->correct += result->correct;
          counts->correct_top5 += result->correct_top5;
        }
      }
    }

    device::PinnedBuffer memory;  // the inputs, then the results
    device::Event done;
    bool is_in_flight = false;
    std::span<const Result> results;
    double* loss = nullptr;
    Result* counts = nullptr;
  };
  struct TwoBuffers {
    std::unique_ptr<Staging> older = std::make_unique<Staging>(), newer = std::make_unique<Staging>();
  };

  Memory memory_;
  const device::Stream stream_ = memory_.queue().stream();
  Buffer<uint8_t> inputs_{memory_}, augmented_{memory_};  // the stream's order lets its workers share them
  std::map<int, TwoBuffers> worker_buffers_;

  // The latest batch.
  Staging* current_ = nullptr;
  std::byte* staged_ = nullptr;
  int64_t input_bytes_ = 0;
  std::span<const Result> results_;
};

}  // namespace skewbench::train
