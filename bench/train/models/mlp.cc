// One hidden layer of 128 units with ReLU. All parameters start uniform in +-1/sqrt(fan in), torch's default.
#include <cmath>

#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

void mlp(Architecture& net, int classes) {
  constexpr int64_t kHidden = 128;
  auto uniform = [](int64_t inputs) { return Initial{Initial::uniform, 1 / std::sqrt(static_cast<double>(inputs))}; };
  const int64_t inputs = net.shape(0).size();
  const int hidden = net.linear(
      "hidden", 0, {.outputs = kHidden, .relu = true, .initial = uniform(inputs), .initial_bias = uniform(inputs)});
  net.linear("output", hidden, {.outputs = classes, .initial = uniform(kHidden), .initial_bias = uniform(kHidden)});
}

const RegisteredModel kMlp({"mlp", "one hidden layer of 128 units with ReLU; norm none only", mlp,
                            /*has_norms=*/false});

}  // namespace
}  // namespace skewbench::train
