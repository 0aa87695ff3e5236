// The AlexNet of "The Non-IID Data Quagmire of Decentralized Machine Learning" (ICML 2020) for 32x32 images:
// 765,738 parameters.
//
// Source: kevinhsieh/non_iid_dml, apps/caffe/examples/cifar10/5parts/alexnet_train_val.prototxt.template.
// Weights use Caffe's Xavier initialisation, uniform in +-sqrt(3 / inputs).
// The last layer and all biases start at 0. All biases but the last have twice the learning rate.
// The source has no norm; here --norm adds one after every convolution, in place of its bias.
#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

void alexnet(Architecture& net, int classes) {
  int at = 0, number = 0;
  const auto conv = [&](int64_t channels, int64_t size) {
    at = net.conv_norm("conv" + std::to_string(++number), at,
                       {.channels = channels,
                        .size = size,
                        .pad = size / 2,
                        .relu = true,
                        .initial = Initial::xavier(size * size * net.shape(at).c),
                        .bias_multipliers = {.lr = 2}});
  };
  const auto pool = [&](const char* name) {
    at = net.pool(name, at, {.kind = pooling::Kind::max, .window = 3, .stride = 2, .ceil = true});
  };
  conv(24, 7);
  pool("pool1");
  conv(64, 5);
  pool("pool2");
  conv(96, 3);
  conv(96, 3);
  conv(64, 3);
  pool("pool3");
  at = net.linear(
      "ip1", at,
      {.outputs = 512, .relu = true, .initial = Initial::xavier(net.shape(at).size()), .bias_multipliers = {.lr = 2}});
  at = net.dropout("dropout", at, 0.5);
  net.linear("ip2", at, {.outputs = classes});
}

const RegisteredModel kAlexnet(
    {"alexnet",
     "five small convolutions and two linear layers with dropout, as in the quagmire paper; needs 12x12 pixels",
     alexnet});

}  // namespace
}  // namespace skewbench::train
