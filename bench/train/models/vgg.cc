// VGG-11 and VGG-19 (Simonyan and Zisserman, 2015): stages of 3x3 convolutions with ReLU,
// each followed by 2x2 max pooling.
//
//   vgg11           epfml/quasi-global-momentum, code/pcode/models/vgg.py, without norm.
//                   9,750,922 parameters at 32x32x3
//   vgg11_half      vgg_scaling 8 there: half as many channels, and one linear layer
//   vgg11_relaysum  epfml/relaysgd: vgg11, but the biases of its convolutions start at 0
//   vgg19           torchvision's: 143,667,240 parameters at 224x224x3 and 1,000 classes.
//                   torchvision pools smaller images to 7x7 pixels before the linear layers,
//                   which for 32x32 repeats a single pixel 49 times; here that pixel is used once
// A norm follows each convolution and replaces its bias. Pooling uses ceil mode, so sizes such as 28x28 work too.
#include <algorithm>
#include <cmath>

#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

/// PyTorch's default.
Initial uniform(int64_t inputs) { return {Initial::uniform, 1 / std::sqrt(static_cast<double>(inputs))}; }

/// `depths` lists the convolutions per stage; the first stage has `width` channels.
/// Biases start at 0 unless random_bias is set.
int convolutions(Architecture& net, const int64_t (&depths)[5], int64_t width, bool random_bias) {
  // On small images the filters outweigh the activations, and each micro-batch reads them from memory.
  net.micro_batch = net.shape(0).h <= 32 ? 32 : 16;
  int at = 0, number = 0;
  for (int stage = 0; stage < 5; ++stage) {
    const int64_t channels = width * std::min(1 << stage, 8);
    for (int64_t i = 0; i < depths[stage]; ++i)
      at = net.conv_norm("conv" + std::to_string(++number), at,
                         {.channels = channels,
                          .size = 3,
                          .pad = 1,
                          .relu = true,
                          .initial = {Initial::normal, std::sqrt(2.0 / static_cast<double>(9 * channels))},
                          .initial_bias = random_bias ? uniform(9 * net.shape(at).c) : Initial{}});
    at = net.pool("pool" + std::to_string(stage + 1), at,
                  {.kind = pooling::Kind::max, .window = 2, .stride = 2, .ceil = true});
  }
  return at;
}

constexpr int64_t kDepths11[] = {1, 1, 2, 2, 2}, kDepths19[] = {2, 2, 4, 4, 4};

void vgg11(Architecture& net, int classes, bool random_bias) {
  int at = convolutions(net, kDepths11, 64, random_bias);
  for (const char* name : {"fc1", "fc2"}) {
    at = net.dropout(std::string(name) + ".dropout", at, 0.5);
    const Initial initial = uniform(net.shape(at).size());
    at = net.linear(name, at, {.outputs = 512, .relu = true, .initial = initial, .initial_bias = initial});
  }
  net.linear("fc3", at, {.outputs = classes, .initial = uniform(512), .initial_bias = uniform(512)});
}

void vgg11_half(Architecture& net, int classes) {
  const int at = convolutions(net, kDepths11, 32, true);
  const Initial initial = uniform(net.shape(at).size());
  net.linear("fc", at, {.outputs = classes, .initial = initial, .initial_bias = initial});
}

void vgg19(Architecture& net, int classes) {
  int at = convolutions(net, kDepths19, 64, false);
  const Initial initial{Initial::normal, 0.01};
  for (const char* name : {"fc1", "fc2"}) {
    at = net.linear(name, at, {.outputs = 4096, .relu = true, .initial = initial});
    at = net.dropout(std::string(name) + ".dropout", at, 0.5);
  }
  net.linear("fc3", at, {.outputs = classes, .initial = initial});
}

const RegisteredModel kVgg11({"vgg11", "eight convolutions and three linear layers with dropout; needs 17x17 pixels",
                              [](Architecture& net, int classes) { vgg11(net, classes, /*random_bias=*/true); }});
const RegisteredModel kVgg11Relaysum(
    {"vgg11_relaysum", "vgg11 as in the RelaySum paper: the biases of its convolutions start at 0",
     [](Architecture& net, int classes) { vgg11(net, classes, /*random_bias=*/false); }});
const RegisteredModel kVgg11Half({"vgg11_half",
                                  "half-width VGG-11 with one linear layer, as in the quasi-global momentum paper",
                                  vgg11_half});
const RegisteredModel kVgg19(
    {"vgg19", "sixteen convolutions and three linear layers with dropout: torchvision's, without its 7x7 pooling",
     vgg19});

}  // namespace
}  // namespace skewbench::train
