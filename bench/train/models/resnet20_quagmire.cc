// The ResNet-20 of "The Non-IID Data Quagmire of Decentralized Machine Learning" (ICML 2020): 280,938 parameters.
//
// Source: kevinhsieh/non_iid_dml, apps/caffe/examples/cifar10/5parts/resnet20_train_val.prototxt.template.
// It has the stages of resnet20 (resnet.cc), but differs from it:
//   - No ReLU follows the additions.
//   - A shortcut that halves the image is a 2x2 convolution.
//   - Convolutions have a bias, although a norm follows. Biases start at 0 and do not decay.
//   - Weights use Caffe's Xavier initialisation, uniform in +-sqrt(3 / inputs), and have twice the weight decay.
#include <string>

#include "base/error.h"
#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

constexpr Multipliers kTwiceTheDecay{.decay = 2}, kNoDecay{.decay = 0};

int conv_bias_norm(Architecture& net, const std::string& name, int input, Architecture::ConvOptions conv,
                   const NormOptions& norm) {
  conv.initial = Initial::xavier(conv.size * conv.size * net.shape(input).c);
  conv.weight_multipliers = kTwiceTheDecay;
  conv.bias_multipliers = kNoDecay;
  return net.norm(name + ".norm", net.conv(name + ".conv", input, conv), norm);
}

int block_without_last_relu(Architecture& net, const std::string& name, int input, int64_t channels) {
  const int64_t stride = net.shape(input).c == channels ? 1 : 2;
  int residual = input;
  if (stride == 2)
    residual = conv_bias_norm(net, name + ".shortcut", input, {.channels = channels, .size = 2, .stride = 2}, {});
  const int at = conv_bias_norm(net, name + ".1", input, {.channels = channels, .size = 3, .stride = stride, .pad = 1},
                                {.relu = true});
  return conv_bias_norm(net, name + ".2", at, {.channels = channels, .size = 3, .pad = 1}, {.residual = residual});
}

void resnet20_quagmire(Architecture& net, int classes) {
  const Shape image = net.shape(0);
  REQUIRE(image.h % 4 == 0 && image.w % 4 == 0,
          "resnet20_quagmire needs images whose sides are multiples of 4, not {}x{}", image.h, image.w);
  // The other choices cannot add a residual without a nonlinearity.
  const std::string norm = net.norm_name();
  REQUIRE(norm != "none" && norm != "evo_norm",
          "resnet20_quagmire does not support --norm {}; its authors use batch or group", norm);

  int at = conv_bias_norm(net, "stem", 0, {.channels = 16, .size = 3, .pad = 1}, {.relu = true});
  int number = 0;
  for (const int64_t channels : {16, 32, 64})
    for (int i = 0; i < 3; ++i) at = block_without_last_relu(net, "block" + std::to_string(++number), at, channels);
  at = net.pool("pool", at, {.kind = pooling::Kind::global_average});
  net.linear("fc", at,
             {.outputs = classes,
              .initial = Initial::xavier(net.shape(at).c),
              .weight_multipliers = kTwiceTheDecay,
              .bias_multipliers = kNoDecay});
  net.micro_batch = 4;  // as measured for resnet20
}

const RegisteredModel kResnet20Quagmire(
    {"resnet20_quagmire", "the quagmire paper's ResNet-20: no ReLU after the additions, 2x2 shortcuts; needs a norm",
     resnet20_quagmire});

}  // namespace
}  // namespace skewbench::train
