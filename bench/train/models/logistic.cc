// Multinomial logistic regression: one linear layer under the softmax. It is convex, so it starts at zero.
#include "bench/train/models/models.h"

namespace skewbench::train {
namespace {

void logistic(Architecture& net, int classes) { net.linear("output", 0, {.outputs = classes}); }

const RegisteredModel kLogistic({"logistic", "linear softmax classifier; norm none only", logistic,
                                 /*has_norms=*/false});

}  // namespace
}  // namespace skewbench::train
