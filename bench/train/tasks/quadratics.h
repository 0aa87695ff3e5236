// One quadratic function per worker, in double: f_i(x) = 1/2 |A_i x - b_i|^2, with optional gradient noise.
// This task checks algorithms against closed forms and published step counts.
//
// Source: Vogels et al., "RelaySum for Decentralized Deep Learning on Heterogeneous Data", 2021, and its code,
// epfml/relaysgd paper-figures/random_quadratics.py. There f_i has no factor 1/2, but the gradient is the same; so a
// suboptimality of eps there is one of eps/2 here.
#pragma once

#include <string>
#include <vector>

#include "base/parameters.h"
#include "bench/train/step/task.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

/// The objectives of all n workers, in d dimensions.
struct QuadraticsData {
  int64_t workers = 0, dimension = 0;
  std::vector<double> a;   ///< [n, d, d], row-major
  std::vector<double> b;   ///< [n, d]
  std::vector<double> x0;  ///< [d], where every worker starts
  /// The mean of all f_i at x*; known for random quadratics.
  double lowest_loss = std::numeric_limits<double>::quiet_NaN();
  std::vector<int64_t> batches{};  ///< [n] or empty: batches in a pass over each shard, 1 by default
};

/// The parameters in `--dataset quadratics:zeta2=0.1,noise=0.1`.
const std::vector<Parameter>& quadratics_parameters();

/// The origin of random quadratics. `relaysum` gives the source's own problem for a seed, up to rounding.
enum class QuadraticsGenerator { philox, relaysum };

/// Generates quadratics as in the source.
/// Each A_i has singular values evenly spaced from 1/2 to 1 between two random rotations. The workers' optima are
/// scattered so that mean_i |grad f_i(x*)|^2 = zeta2, and the common optimum x* is at distance r0 from x0 = 0.
/// With `philox`, zeta2 is exact. With `relaysum`, it is within 1e-5, and only the low 32 bits of the seed count.
///
/// Throws for workers < 1, a dimension outside 1 to 1,024, zeta2 > 0 with one worker,
/// and a negative or non-finite zeta2 or r0.
QuadraticsData random_quadratics(int workers, int64_t dimension, double zeta2, double r0, uint64_t seed,
                                 QuadraticsGenerator generator = QuadraticsGenerator::philox);

/// Reads the float64 datasets A [n, d, d], b [n, d] and x0 [d] from an HDF5 file.
/// Throws if the file or a dataset is missing or malformed, or if a value is not finite.
/// An optional dataset, batches [n], gives the workers unequal numbers of local steps in rounds by epochs.
QuadraticsData load_quadratics(const std::string& path);

/// x*, the minimiser of the mean of all f_i, by Cholesky factorisation of sum_i A_i^T A_i,
/// which must be positive definite.
std::vector<double> quadratics_optimum(const QuadraticsData& data);

/// Returns one sample per worker: A_i then b_i, d*d + d doubles. Sample i is the shard of worker i,
/// and all labels are 0. The test split is identical, so a full evaluation sums the workers' functions.
partitions::Dataset quadratics_dataset(const QuadraticsData& data, const std::string& name, const std::string& source);

class Quadratics : public Task<double> {
 public:
  /// Starts from data.x0 for every seed.
  /// As in the source, gradients (but not losses) get normal noise e with E |e|^2 = noise^2.
  /// The noise is keyed by the seed, the worker and the number of samples it has drawn.
  explicit Quadratics(const QuadraticsData& data, double noise = 0, uint64_t seed = 0);

  const Layout& layout() const override { return layout_; }
  double flops_per_sample() const override;  ///< 4 d^2: A x and A^T r, a multiplication and an addition each
  bool has_classes() const override { return false; }
  double lowest_loss() const override { return lowest_loss_; }
  void initial_parameters(uint64_t seed, double* parameters) const override;
  double loss_and_gradient(const double* parameters, const Batch& batch, double* gradient) override;
  Evaluation evaluate(const double* parameters, const Batch& samples) override;

 private:
  double loss(const double* parameters, const double* sample);  ///< leaves A x - b in residual_
  const double* sample(const Batch& batch, int64_t i) const;    ///< A_i, then b_i

  Layout layout_;
  std::vector<double> x0_, residual_;
  double lowest_loss_, noise_;
  uint64_t seed_;
};

}  // namespace skewbench::train
