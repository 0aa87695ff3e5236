// The GoogLeNet of "The Non-IID Data Quagmire of Decentralized Machine Learning" (ICML 2020):
// BVLC's Inception v1 for 32x32 images.
//
// Source: kevinhsieh/non_iid_dml, apps/caffe/examples/cifar10/5parts/googlenet_train_val.prototxt.template. Weights
// use Caffe's Xavier initialisation, uniform in +-sqrt(3 / inputs). Biases start at 0.2, have twice the learning
// rate and do not decay. Auxiliary classifiers after blocks 4a and 4d add their losses with weight 0.3 in training.
// The source has response norms; here any other --norm follows every convolution and replaces its bias.
#include <algorithm>

#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

struct Inception {
  const char* name;
  int64_t c1, reduce3, c3, reduce5, c5, pooled;  ///< channels of the 1x1, 3x3, 5x5 and pooling branches
};
constexpr Inception kBlocks[] = {
    {"3a", 64, 96, 128, 16, 32, 32},     {"3b", 128, 128, 192, 32, 96, 64},   {"4a", 192, 96, 208, 16, 48, 64},
    {"4b", 160, 112, 224, 24, 64, 64},   {"4c", 128, 128, 256, 24, 64, 64},   {"4d", 112, 144, 288, 32, 64, 64},
    {"4e", 256, 160, 320, 32, 128, 128}, {"5a", 256, 160, 320, 32, 128, 128}, {"5b", 384, 192, 384, 48, 128, 128}};

void googlenet(Architecture& net, int classes) {
  const auto conv = [&](const std::string& name, int input, int64_t channels, int64_t size, int64_t stride = 1) {
    return net.conv_norm(name, input,
                         {.channels = channels,
                          .size = size,
                          .stride = stride,
                          .pad = size / 2,
                          .relu = true,
                          .initial = Initial::xavier(size * size * net.shape(input).c),
                          .initial_bias = {Initial::constant, 0.2},
                          .bias_multipliers = {.lr = 2, .decay = 0}});
  };
  const auto pool = [&](const std::string& name, int input, pooling::Kind kind, int64_t window, int64_t stride) {
    window = std::min({window, net.shape(input).h, net.shape(input).w});  // Caffe clips the window to the image
    return net.pool(name, input, {.kind = kind, .window = window, .stride = stride, .ceil = true});
  };
  const auto halve = [&](const std::string& name, int input) { return pool(name, input, pooling::Kind::max, 3, 2); };
  const auto response_norm = [&](const char* name, int input) {
    return !net.has_norm() ? net.response_norm(name, input, 5, 1e-4f, 0.75f) : input;
  };
  const auto linear = [&](const std::string& name, int input, Architecture::LinearOptions how) {
    how.initial = Initial::xavier(net.shape(input).size());
    how.bias_multipliers = {.lr = 2, .decay = 0};
    return net.linear(name, input, how);
  };
  const auto auxiliary_classifier = [&](const std::string& name, int input) {
    const int at = conv(name + ".conv", pool(name + ".pool", input, pooling::Kind::average, 2, 1), 128, 1);
    const int hidden =
        linear(name + ".linear", at, {.outputs = 1024, .relu = true, .initial_bias = {Initial::constant, 0.2}});
    linear(name + ".classifier", net.dropout(name + ".dropout", hidden, 0.7), {.outputs = classes, .loss_weight = 0.3});
  };

  int at = response_norm("norm1", halve("pool1", conv("conv1", 0, 64, 7, 2)));
  at = response_norm("norm2", conv("conv2", conv("conv2.reduce", at, 64, 1), 192, 3));
  for (const Inception& block : kBlocks) {
    const std::string name = block.name;
    if (name == "3a" || name == "4a" || name == "5a") at = halve("pool" + name, at);
    const int one = conv(name + ".1x1", at, block.c1, 1);
    const int three = conv(name + ".3x3", conv(name + ".3x3.reduce", at, block.reduce3, 1), block.c3, 3);
    const int five = conv(name + ".5x5", conv(name + ".5x5.reduce", at, block.reduce5, 1), block.c5, 5);
    const int maximum = net.pool(name + ".pool", at, {.kind = pooling::Kind::max, .window = 3, .pad = 1});
    const int pooled = conv(name + ".pooled", maximum, block.pooled, 1);
    at = net.concatenate(name, net.concatenate(name + ".first", one, three),
                         net.concatenate(name + ".last", five, pooled));
    if (name == "4a" || name == "4d") auxiliary_classifier("auxiliary" + name, at);
  }
  linear("classifier", at, {.outputs = classes});
}

const RegisteredModel kGooglenet(
    {"googlenet", "Inception v1 for 32x32 images with two auxiliary classifiers, as in the quagmire paper", googlenet});

}  // namespace
}  // namespace skewbench::train
