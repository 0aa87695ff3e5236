// Residual networks (He et al., 2016). A basic block has two 3x3 convolutions. A bottleneck block has a 1x1, a 3x3 and
// a 1x1 with four times the channels. If a block changes the shape, its shortcut is a 1x1 convolution with a norm.
//
//   resnet20           for 32x32 images, as the quasi-global momentum and RelaySum papers train it: 16, 32 and 64
//                      channels, three blocks each. epfml/relaysgd, tasks/models/resnet20.py (from epfml/ChocoSGD);
//                      group norm of two groups from epfml/quasi-global-momentum
//   resnet18, 50, 152  torchvision's: 11,689,512, 25,557,032 and 60,192,808 parameters with 1,000 classes.
//                      Images below 64 pixels would be 1x1 after half of the network:
//                      they get a 3x3 stem without pooling, 7,680 weights fewer at 3 channels
//   resnet152_scadles  torchvision's unchanged, as the ScaDLES paper trains it on CIFAR-10:
//                      the 7x7 stem with pooling for every image, and 1,000 outputs however few classes there are
// Convolutions have no bias and start as N(0, sqrt(2 / (k * k * output channels))).
// Norms start at scale 1 and shift 0. The linear layer and its bias start uniform in +-1/sqrt(fan-in), as in PyTorch.
// `--norm none` is our addition: it gives each convolution a zero-initialised bias instead.
#include <algorithm>
#include <cmath>
#include <initializer_list>

#include "base/error.h"
#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

int conv_norm(Architecture& net, const std::string& name, int input, int64_t channels, int64_t size, int64_t stride,
              bool relu, int residual = -1) {
  const double deviation = std::sqrt(2.0 / static_cast<double>(size * size * channels));
  return net.conv_norm(name, input,
                       {.channels = channels,
                        .size = size,
                        .stride = stride,
                        .pad = size / 2,
                        .relu = relu,
                        .initial = {Initial::normal, deviation}},
                       residual);
}

int block(Architecture& net, const std::string& name, int input, int64_t channels, int64_t stride, bool is_bottleneck) {
  const int64_t outputs = is_bottleneck ? 4 * channels : channels;
  const bool same = stride == 1 && net.shape(input).c == outputs;
  const int residual = same ? input : conv_norm(net, name + ".shortcut", input, outputs, 1, stride, false);
  int at = conv_norm(net, name + ".1", input, channels, is_bottleneck ? 1 : 3, is_bottleneck ? 1 : stride, true);
  if (is_bottleneck) at = conv_norm(net, name + ".2", at, channels, 3, stride, true);
  return conv_norm(net, name + (is_bottleneck ? ".3" : ".2"), at, outputs, is_bottleneck ? 1 : 3, 1, true, residual);
}

enum class Stem { by_image_size, always_7x7 };

/// `depths` lists the blocks per stage. Each stage after the first doubles the channels and halves the resolution.
void residual(Architecture& net, int classes, int64_t channels, std::initializer_list<int> depths, bool is_bottleneck,
              int64_t micro_batch, Stem stem = Stem::by_image_size) {
  const bool is_large = stem == Stem::always_7x7 || (channels == 64 && std::min(net.shape(0).h, net.shape(0).w) >= 64);
  int at = conv_norm(net, "stem", 0, channels, is_large ? 7 : 3, is_large ? 2 : 1, true);
  if (is_large) at = net.pool("stem.pool", at, {.kind = pooling::Kind::max, .window = 3, .stride = 2, .pad = 1});
  int number = 0;
  for (const int depth : depths) {
    for (int i = 0; i < depth; ++i) {
      const int64_t stride = i == 0 && number > 0 ? 2 : 1;
      at = block(net, "block" + std::to_string(++number), at, channels, stride, is_bottleneck);
    }
    channels *= 2;
  }
  at = net.pool("pool", at, {.kind = pooling::Kind::global_average});
  const Initial initial{Initial::uniform, 1 / std::sqrt(static_cast<double>(net.shape(at).c))};
  net.linear("fc", at, {.outputs = classes, .initial = initial, .initial_bias = initial});
  net.micro_batch = micro_batch;
}

void resnet152_scadles(Architecture& net, int classes) {
  constexpr int kOutputs = 1000;
  REQUIRE(classes <= kOutputs, "resnet152_scadles has {} outputs, too few for {} classes", kOutputs, classes);
  residual(net, kOutputs, 64, {3, 8, 36, 3}, true, 8, Stem::always_7x7);
}

// Micro-batch sizes were measured at 32x32x3. ResNet-20 (1 MB of activations per sample):
// 16 is 5 % slower than 4, and 1 is 11 % slower. ResNet-18: 4 takes 1.6 times as long as 8, and 16 takes 1.3 times.
// The deeper networks reuse its size.
const RegisteredModel kResnet20(
    {"resnet20", "20-layer residual network of 16, 32 and 64 channels, as in the quasi-global momentum paper",
     [](Architecture& net, int classes) { residual(net, classes, 16, {3, 3, 3}, false, 4); }});
const RegisteredModel kResnet18(
    {"resnet18", "torchvision's ResNet-18; images below 64 pixels get a 3x3 stem without pooling",
     [](Architecture& net, int classes) { residual(net, classes, 64, {2, 2, 2, 2}, false, 8); }});
const RegisteredModel kResnet50({"resnet50", "torchvision's ResNet-50, with the stems of resnet18",
                                 [](Architecture& net, int classes) {
                                   residual(net, classes, 64, {3, 4, 6, 3}, true, 8);
                                 }});
const RegisteredModel kResnet152({"resnet152", "torchvision's ResNet-152, with the stems of resnet18",
                                  [](Architecture& net, int classes) {
                                    residual(net, classes, 64, {3, 8, 36, 3}, true, 8);
                                  }});
const RegisteredModel kResnet152Scadles({"resnet152_scadles",
                                         "ResNet-152 as in the ScaDLES paper: always the 7x7 stem and 1,000 outputs",
                                         resnet152_scadles});

}  // namespace
}  // namespace skewbench::train
