// The layout table, which describes the tensors in a worker's flat vector.
//
// All parameters of a worker form one aligned array. Layers, optimisers, codecs,
// statistics and files locate tensors only through this table. Each tensor starts at a multiple of 16 elements.
// The gaps between tensors are always zero, and neither parameter counts nor codecs include them.
// Running statistics come last, so the trainable tensors form the prefix [0, statistics_begin()).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skewbench {

enum class TensorKind { weight, bias, norm_scale, norm_shift, running_statistic };

const char* to_string(TensorKind kind);

struct Tensor {
  std::string name;  ///< unique in the table, e.g. "conv1.weight"
  TensorKind kind = TensorKind::weight;
  int64_t rows = 1, columns = 1;  ///< matrix shape (low-rank codecs): filters K x (R*S*C); rows * columns == length
  int64_t offset = 0;             ///< first element in the flat vector, a multiple of kTensorAlignment
  int64_t length = 0;             ///< elements
  double lr_multiplier = 1.0;     ///< the optimiser's learning rate for this tensor is lr * lr_multiplier
  double decay_multiplier = 1.0;  ///< its weight decay is weight_decay * decay_multiplier
};

class Layout {
 public:
  static constexpr int64_t kTensorAlignment = 16;  // elements: one cache line of float

  /// Appends a tensor and returns its index. Rejects an empty tensor, a duplicate name,
  /// and a trainable tensor after a running statistic.
  int add(std::string name, TensorKind kind, int64_t rows, int64_t columns, double lr_multiplier = 1.0,
          double decay_multiplier = 1.0);

  const std::vector<Tensor>& tensors() const { return tensors_; }
  const Tensor& tensor(int index) const { return tensors_[static_cast<std::size_t>(index)]; }

  int64_t size() const { return size_; }                          ///< elements of the flat vector, gaps included
  int64_t statistics_begin() const { return statistics_begin_; }  ///< offset of the running statistics; size() if none
  int64_t parameters() const;  ///< trainable parameters, gaps and statistics not counted

 private:
  std::vector<Tensor> tensors_;
  int64_t size_ = 0, statistics_begin_ = 0;
};

}  // namespace skewbench
