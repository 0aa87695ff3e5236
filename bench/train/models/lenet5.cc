// LeNet-5 with ReLU and max pooling: 5x5 convolutions of 6 and 16 channels, then linear layers of 120 and 84 units.
//
//   lenet5           the first convolution pads by 2; 61,706 parameters at 28x28x1. Source: Diyako754/DPA
//   lenet5_unpadded  44,426 parameters. Source: SimpleCNNMNIST of Xtra-Computing/NIID-Bench
//
// Weights and biases start uniform in +-1/sqrt(fan-in), as in PyTorch. The sources have no norm;
// here one follows each convolution.
#include <algorithm>

#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

void lenet5_padded_by(int64_t padding, Architecture& net, int classes) {
  const int64_t least = 16 - 2 * padding;
  REQUIRE(std::min(net.shape(0).h, net.shape(0).w) >= least,
          "images of {}x{} are too small for this model: it needs {}x{} pixels; try --model mlp", net.shape(0).h,
          net.shape(0).w, least, least);
  auto stage = [&](const std::string& name, int at, int64_t channels, int64_t pad) {
    const bool has_norm = net.has_norm();
    at = net.conv_norm(name, at, {.channels = channels, .size = 5, .pad = pad, .relu = has_norm});
    at = net.pool(name + ".pool", at, {.kind = pooling::Kind::max, .window = 2, .stride = 2});
    // ReLU commutes with the maximum and has a quarter of the work after it.
    return has_norm ? at : net.relu(name + ".relu", at);
  };

  int at = stage("stage1", 0, 6, padding);
  at = stage("stage2", at, 16, 0);
  at = net.linear("hidden1", at, {.outputs = 120, .relu = true});
  at = net.linear("hidden2", at, {.outputs = 84, .relu = true});
  net.linear("output", at, {.outputs = classes});
  net.start_from_fan_in(/*with_biases=*/true);
}

const RegisteredModel kLenet5(
    {"lenet5", "LeNet-5: convolutions of 6 and 16 channels, three linear layers; with norm none as in the DPA paper",
     [](Architecture& net, int classes) { lenet5_padded_by(2, net, classes); }});
const RegisteredModel kLenet5Unpadded(
    {"lenet5_unpadded", "LeNet-5 without padding; with norm none as in benchmarks of federated averaging",
     [](Architecture& net, int classes) { lenet5_padded_by(0, net, classes); }});

}  // namespace
}  // namespace skewbench::train
