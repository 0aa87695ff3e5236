#include "bench/train/models/models.h"

#include "kernels/base/error.h"

namespace skewbench::train {
namespace {

struct Model {
  Named named;
  bool has_norms;
  Architecture (*make)(const ModelOptions&);
};

const std::vector<Model>& table() {
  static const std::vector<Model> models = {
      {{"lenet", "three 5x5 convolutions and a linear layer, as in the non-IID quagmire paper; norm none is its response norm"},
       true,
       lenet},
      {{"lenet5", "LeNet-5: convolutions of 6 and 16 channels, three linear layers; with norm none as in the DPA paper"}, true, lenet5},
      {{"lenet5_unpadded", "LeNet-5 without padding; with norm none as in benchmarks of federated averaging"}, true, lenet5_unpadded},
      {{"resnet20", "20-layer residual network of 16, 32 and 64 channels, as in the quasi-global momentum paper"}, true, resnet20},
      {{"alexnet", "five small convolutions and two linear layers with dropout, as in the quagmire paper; 12x12 pixels at least"},
       true,
       alexnet},
      {{"googlenet", "Inception v1 for 32x32 images with two auxiliary classifiers, as in the quagmire paper"}, true, googlenet},
      {{"vgg11", "eight convolutions and three linear layers with dropout, as in the RelaySum paper; 17x17 pixels at least"}, true, vgg11},
      {{"vgg11_half", "VGG-11 of half the width with one linear layer, as in the quasi-global momentum paper"}, true, vgg11_half},
      {{"vgg19", "sixteen convolutions and three linear layers with dropout: torchvision's, as in the ScaDLES paper"}, true, vgg19},
      {{"resnet18", "torchvision's ResNet-18; images below 64 pixels get a 3x3 stem without pooling"}, true, resnet18},
      {{"resnet50", "torchvision's ResNet-50, with the same stems"}, true, resnet50},
      {{"resnet152", "torchvision's ResNet-152, with the same stems, as in the ScaDLES paper"}, true, resnet152},
      {{"mlp", "one hidden layer of 128 units with ReLU; norm none only"}, false, mlp},
      {{"logistic", "linear softmax classifier; norm none only"}, false, logistic},
  };
  return models;
}

const Model& find_model(const std::string& name) {
  std::vector<std::string> known;
  for (const Model& model : table()) {
    if (model.named.name == name) return model;
    known.push_back(model.named.name);
  }
  fail_unknown("model", name, known);
}

}  // namespace

std::vector<Named> list_models() {
  std::vector<Named> list;
  for (const Model& model : table()) list.push_back(model.named);
  return list;
}

bool has_norms(const std::string& name) { return find_model(name).has_norms; }

Architecture make_architecture(const std::string& name, const ModelOptions& options) {
  const Model& model = find_model(name);
  REQUIRE(options.classes >= 2, "a classifier of {} classes: there must be at least 2", options.classes);
  Architecture architecture = model.make(options);
  architecture.layer_seed = options.seed;
  architecture.run_samples = options.run_samples;
  return architecture;
}

}  // namespace skewbench::train
