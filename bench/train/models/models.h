// The models, in one table: a new one is a file that describes it and a line in models.cc.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "bench/train/models/network.h"
#include "kernels/base/names.h"

namespace skewbench::train {

/// What a user can choose about a model.
struct ModelOptions {
  Shape input;  ///< of one image
  int classes = 10;
  Norm norm = Norm::group;
  int64_t groups = 2;  ///< of every group norm
  bool frozen_statistics = false;
  uint64_t seed = 0;       ///< of dropout
  double run_samples = 0;  ///< that a worker draws in the whole run; 0: unknown
};

// Each describes its network, or refuses options that make none in one sentence.
Architecture lenet(const ModelOptions& options);
Architecture lenet5(const ModelOptions& options);
Architecture lenet5_unpadded(const ModelOptions& options);
Architecture alexnet(const ModelOptions& options);
Architecture googlenet(const ModelOptions& options);
Architecture vgg11(const ModelOptions& options);
Architecture vgg11_half(const ModelOptions& options);
Architecture vgg19(const ModelOptions& options);
Architecture resnet20(const ModelOptions& options);
Architecture resnet18(const ModelOptions& options);
Architecture resnet50(const ModelOptions& options);
Architecture resnet152(const ModelOptions& options);
Architecture mlp(const ModelOptions& options);
Architecture logistic(const ModelOptions& options);

/// Names and sentences, as `--list` prints them.
std::vector<Named> list_models();

/// Whether a model has places for norms; the others take `none` only. Refuses an unknown name.
bool has_norms(const std::string& name);

/// Refuses an unknown name (with the nearest), classes < 2 and what the model itself refuses.
Architecture make_architecture(const std::string& name, const ModelOptions& options);

// The operations of training on a device: what `--kernels` and `--list` name, and whose versions the tests walk.

/// An operation by its name, with the ideas of its versions in order; has_vendor: the vendor's library has it, too.
struct DeviceOperation {
  std::string name;
  std::vector<std::string> ideas;
  bool has_vendor = false;
};

std::vector<DeviceOperation> device_operations();

}  // namespace skewbench::train
