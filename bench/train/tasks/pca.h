// The leading principal component of a stream of vectors: Krasulina's rule,
// whose mean over workers and mini-batches is DM-Krasulina.
//   g = (v'Cv / |v|^2) v - Cv,  C = 1/B sum_b z_b z_b'    the "gradient" at v; the algorithm applies v <- v - lr g
//   loss = 1 - (v'u)^2 / |v|^2                            the error: the squared sine of the angle to the component u
//
// Source: Raja and Bajwa, "Distributed stochastic algorithms for high-rate streaming principal component analysis",
// and its code, INSPIRE-Lab-US/Distributed-streaming-PCA. Its learning rate is gamma / k in iteration k:
// --lr GAMMA --lr-schedule inverse:1steps.
#pragma once

#include <vector>

#include "base/parameters.h"
#include "bench/train/step/task.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

/// The parameters in `--dataset pca:dimension=5,samples=1000000`.
const std::vector<Parameter>& pca_parameters();

/// Returns normal float vectors with covariance eigenvalues 1/d, 2/d .. 1, as in the source.
/// The eigenvectors are the axes, since the rule is rotation-invariant. There are no classes.
/// The test set is one dummy sample, because the error needs no data.
partitions::Dataset pca_dataset(const Parameters& parameters, uint64_t seed);

/// The true component is the last axis.
class Pca : public Task<float> {
 public:
  explicit Pca(int64_t dimension) { layout_.add("v", TensorKind::weight, 1, dimension); }

  const Layout& layout() const override { return layout_; }
  double flops_per_sample() const override { return 4.0 * static_cast<double>(layout_.parameters()); }
  bool has_classes() const override { return false; }
  double lowest_loss() const override { return 0; }
  void initial_parameters(uint64_t seed, float* v) const override;  ///< in a random direction
  double loss_and_gradient(const float* v, const Batch& batch, float* gradient) override;
  Evaluation evaluate(const float* v, const Batch& samples) override {
    return Evaluation::from_sums(samples.count, static_cast<double>(samples.count) * error(v));
  }

 private:
  double error(const float* v) const;

  Layout layout_;
};

}  // namespace skewbench::train
