// Moves a network's samples to a device and its losses back, without waiting for the device.
#pragma once

#include "bench/train/models/network.h"

namespace skewbench::train {

template <class T>
class DeviceTransfers {
 public:
  using Result = softmax_cross_entropy::Evaluation;
  explicit DeviceTransfers(Memory memory) : memory_(memory) {}

  /// Uploads the samples and points them at the device's copies. These stay valid until the next call.
  void upload(LabelledImages<T>& samples, const Shape& image) {
    const int64_t n = samples.count;
    samples.images = upload(images_, samples.images, n * samples.image_bytes(image));
    samples.changes = upload(changes_, samples.changes, n);
    samples.labels = upload(labels_, samples.labels, n);
    samples.weights = upload(weights_, samples.weights, n);
  }

  /// Applies the changes of uploaded samples and returns the resulting images.
  const uint8_t* augmented(const LabelledImages<T>& staged) {
    uint8_t* const out = augmented_.at_least(staged.count * staged.change.image_bytes());
    device::run(memory_, augment::Augment{staged.change, staged.count, staged.images, staged.changes, out});
    return out;
  }

  /// Starts to download `result`. settle() adds its loss to `loss` and its counts to `counts`, which may be null.
  void add_later(const Result* result, double& loss, Result* counts) {
    if (std::ssize(pending_) == kMaxPending) settle();
    device::copy_to_host(downloaded_ + pending_.size(), result, sizeof(Result), stream_);
    pending_.emplace_back(&loss, counts);
  }

  void settle() {
    if (pending_.empty()) return;
    device::wait(stream_);
    const Result* result = downloaded_;
    for (const auto& [loss, counts] : pending_) {
      *loss += result->loss_sum;
      if (counts) counts->correct += result->correct, counts->correct_top5 += result->correct_top5;
      ++result;
    }
    pending_.clear();
  }

 private:
  template <class Element>
  const Element* upload(Buffer<Element>& buffer, const Element* host, int64_t count) {
    if (!host) return nullptr;
    memory_.upload(buffer.at_least(count), host, count * int64_t{sizeof(Element)});
    return buffer.data();
  }

  static constexpr int64_t kMaxPending = 1024;
  Memory memory_;
  const device::Stream stream_ = memory_.queue().stream();  // settle() may be called in another stream's turn
  Buffer<uint8_t> images_{memory_}, augmented_{memory_};
  Buffer<augment::Change> changes_{memory_};
  Buffer<int32_t> labels_{memory_};
  Buffer<T> weights_{memory_};
  device::PinnedBuffer pinned_;
  Result* const downloaded_ = reinterpret_cast<Result*>(pinned_.at_least(kMaxPending * int64_t{sizeof(Result)}));
  std::vector<std::pair<double*, Result*>> pending_;
};

}  // namespace skewbench::train
