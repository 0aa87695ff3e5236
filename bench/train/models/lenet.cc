// The LeNet of "The Non-IID Data Quagmire of Decentralized Machine Learning" (ICML 2020), which is Caffe's
// cifar10_full: three 5x5 convolutions of 32, 32 and 64 channels with 3/2 pooling in ceil mode, and one linear layer.
//
// Source: kevinhsieh/non_iid_dml,
// apps/caffe/examples/cifar10/5parts/{lenet,bnlenet,gnlenet}_train_val.prototxt.template.
//   none                                   batch, group
//   conv1 - max pool - ReLU - LRN          conv1 - max pool - norm - ReLU
//   conv2 - ReLU - average pool - LRN      conv2 - norm - ReLU - average pool
//   conv3 - ReLU - average pool            conv3 - norm - ReLU - average pool
//   linear                                 linear
// With `batch` and `group`, convolutions have no bias, and norms have no scale and shift. There are two groups.
// The response norm spans 3 channels (Caffe's default; the source comments out norm_region), with alpha 5e-5 and
// beta 0.75. The linear bias never decays. With `none`, the biases of conv1, conv2 and the linear layer also have twice
// the learning rate, and the linear weights have 250 times the weight decay.
#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

void lenet(Architecture& net, int classes) {
  const bool response = !net.has_norm();
  auto conv = [&](const char* name, int input, int64_t channels, double deviation, bool relu, double bias_lr) {
    return net.conv(name, input,
                    {.channels = channels,
                     .size = 5,
                     .pad = 2,
                     .bias = response,
                     .relu = response && relu,
                     .initial = {Initial::normal, deviation},
                     .bias_multipliers = {.lr = bias_lr}});
  };
  auto pool = [&](const char* name, int input, pooling::Kind kind) {
    return net.pool(name, input, {.kind = kind, .window = 3, .stride = 2, .ceil = true});
  };
  auto norm = [&](const char* name, int input) { return net.norm(name, input, {.affine = false, .relu = true}); };
  auto lrn = [&](const char* name, int input) { return net.response_norm(name, input, 3, 5e-5f, 0.75f); };

  int at = conv("conv1", 0, 32, 1e-4, false, 2);
  at = pool("pool1", at, pooling::Kind::max);
  at = response ? lrn("norm1", net.relu("relu1", at)) : norm("norm1", at);
  at = conv("conv2", at, 32, 0.01, true, 2);
  if (!response) at = norm("norm2", at);
  at = pool("pool2", at, pooling::Kind::average);
  if (response) at = lrn("norm2", at);
  at = conv("conv3", at, 64, 0.01, true, 1);
  if (!response) at = norm("norm3", at);
  at = pool("pool3", at, pooling::Kind::average);
  net.linear("ip1", at,
             {.outputs = classes,
              .initial = {Initial::normal, 0.01},
              .weight_multipliers = {.decay = response ? 250.0 : 1.0},
              .bias_multipliers = {.lr = response ? 2.0 : 1.0, .decay = 0}});
  net.micro_batch = 8;  // measured: 16 is 1 % faster and 2 is 10 % slower
}

const RegisteredModel kLenet(
    {"lenet",
     "three 5x5 convolutions and a linear layer, as in the non-IID quagmire paper; norm none selects its response norm",
     lenet});

}  // namespace
}  // namespace skewbench::train
