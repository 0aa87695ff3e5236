// Tests PowerSGD on models with matrices, which the quadratics of algorithms_mpi_test.cc lack: against its formula,
// and against bytes and seconds counted by hand. python/tests/pytorch/powersgd_test.py compares with PyTorch.
// ranks: 1 3
#include <gtest/gtest.h>

#include <memory>
#include <numeric>

#include "bench/train/testing/formula_world.h"
#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::powersgd_mpi_test {

using formulas::Matrix, formulas::Vector, formulas::World;

// A matrix and a bias, with no gap between them. Factors up to rank 3 halve the matrix.
constexpr std::size_t kRows = 12, kColumns = 16, kBias = 16, kDimension = kRows * kColumns + kBias, kWorkers = 5;

/// Quadratics whose vector is read as a matrix and a bias.
class MatrixAndBias : public Task<double> {
 public:
  explicit MatrixAndBias(const QuadraticsData& data) : data_(data) {
    layout_.add("matrix", TensorKind::weight, kRows, kColumns);
    layout_.add("bias", TensorKind::bias, kBias, 1);
  }
  const Layout& layout() const override { return layout_; }
  double flops_per_sample() const override { return 0; }
  bool has_classes() const override { return false; }
  void initial_parameters(uint64_t, double* x) const override { std::ranges::copy(data_.x0, x); }
  double loss_and_gradient(const double* x, const Batch& batch, double* gradient) override {
    const auto* a = reinterpret_cast<const double*>(batch.samples);  // A_i, then b_i
    std::fill_n(gradient, kDimension, 0.0);
    for (std::size_t r = 0; r < kDimension; ++r) {
      const double* const row = a + r * kDimension;
      const double residual = std::inner_product(row, row + kDimension, x, -a[kDimension * kDimension + r]);
      for (std::size_t c = is_idle ? kRows * kColumns : 0; c < kDimension; ++c) gradient[c] += row[c] * residual;
    }
    return 0;
  }
  Evaluation evaluate(const double*, const Batch&) override { return {}; }

  bool is_idle = false;  ///< the matrix gets a gradient of zero

 private:
  const QuadraticsData& data_;
  Layout layout_;
};

Matrix transposed(const Matrix& m) {
  return Matrix(m[0].size(), m.size()).each([&](auto i, auto j, double) { return m[j][i]; });
}

/// Classical Gram-Schmidt of the columns.
Matrix orthonormal(const Matrix& m) {
  Matrix done;
  for (const Vector& column : transposed(m)) {
    Matrix v;
    v.push_back(column);
    if (!done.empty()) v = v - v * transposed(done) * done;
    done.push_back(((1 / std::sqrt((v * transposed(v))[0][0])) * v)[0]);
  }
  return transposed(done);
}

/// One step of algorithms 1 and 2 of the paper. The mean is linear, so the mean of M_i stands for all workers.
void powersgd(World& all, Matrix& q) {
  Matrix& error = all.keep("error");
  const Matrix corrected = all.loss_gradient(all.x) + error, mean = all.mean() * corrected;
  const Matrix m = Matrix(kRows, kColumns).each([&](auto r, auto c, double) { return mean[0][r * kColumns + c]; });
  const Matrix p = orthonormal(m * q);
  q = transposed(m) * p;
  const Matrix low = p * transposed(q);
  const auto is_in_matrix = [](std::size_t k) { return k < kRows * kColumns; };
  const Matrix g =
      mean.each([&](auto, auto k, double v) { return is_in_matrix(k) ? low[k / kColumns][k % kColumns] : v; });
  error = (corrected - g).each([&](auto, auto k, double v) { return is_in_matrix(k) ? v : 0; });
  all.x = all.x + all.update(g + all.decay(all.x));
}

/// Compares ten steps. In `idle` steps before them, the learning rate and the matrix's gradient are zero.
void expect_formula(std::size_t rank, const std::string& options, int idle = 0) {
  static const QuadraticsData data = random_quadratics(kWorkers, kDimension, 1, 10, 5);
  const Settings settings = parse_case(
      fmt::format("train:quadratics/quadratics/none/complete/n5/iid/powersgd:rank={}/seed7{}", rank, options));
  SCOPED_TRACE(settings.case_string);
  const partitions::Dataset dataset = quadratics_dataset(data, "quadratics", "random");
  const partitions::Partition partition = {{0}, {1}, {2}, {3}, {4}};
  const auto task = std::make_shared<MatrixAndBias>(data);
  Trainer<double> trainer(settings, dataset, partition, *exchange::test_communicator(), task);

  const Vector ones(kDimension, 1);
  const Matrix start(kWorkers, kDimension);
  World world{settings, data, ones, ones, {}, start, start};
  Random random(7, 0, 0, Purpose::codec);
  Matrix q = transposed(Matrix(rank, kColumns).each([&](auto, auto, double) { return random.normal(); }));
  for (; world.step < idle + 10; ++world.step) {
    task->is_idle = world.step < idle;
    const double epoch = task->is_idle ? 0 : static_cast<double>(world.step);
    trainer.step(epoch);
    world.lr = settings.learning_rate.at(epoch);
    if (!task->is_idle) powersgd(world, q);
  }
  trainer.context().for_each_worker([&](int i) {
    const std::span<const double> got(trainer.context().x(i), kDimension), want(world.x[static_cast<std::size_t>(i)]);
    const Comparison same = compare(got, want, 1e-11, 0);
    EXPECT_TRUE(same.ok) << "worker " << i << ": " << same.summary;
  });
}

TEST(PowerSgd, MatchesItsFormula) {
  for (const std::size_t rank : {1, 2, 3}) expect_formula(rank, "/lr=0.05/weight-decay=0.03");
  expect_formula(2, "/lr=0.01/weight-decay=0.1/optimizer=adamw");
  expect_formula(2, "/lr=0.05/clip-norm=2/momentum-kind=heavy_ball");
}

TEST(PowerSgd, AMatrixLearnsAfterGradientsOfZero) {  // as behind a layer that starts at zero
  expect_formula(2, "/lr=0.05/momentum=0/lr-schedule=warmup:1", /*idle=*/2);
}

Outcome two_steps(const std::string& model, const std::string& algorithm, const std::string& options = "") {
  return train(
      parse_case("train:synthetic:" + model + "/complete/n4/label:100/" + algorithm + "/seed3/batch=3" + options),
      *exchange::test_communicator(), {.steps = 2, .evaluate = false});
}

constexpr const char* kMlp = "6x6x1,4,48,8/mlp/none";  // matrices of 128 x 36 and 4 x 128, biases of 128 and 4

TEST(PowerSgd, SendsTheBytesOfItsFactorsAndWholeTensors) {
  for (const auto& [rank, floats] : {std::pair{1, (128 + 36) + (4 + 128) + 132},
                                     {2, 2 * (128 + 36) + 4 * 128 + 132},  // 2 (4 + 128) is more than half of 4 x 128
                                     {14, 14 * (128 + 36) + 4 * 128 + 132},
                                     {15, 128 * 36 + 4 * 128 + 132}}) {
    const std::vector<int64_t> payload = two_steps(kMlp, fmt::format("powersgd:rank={}", rank)).payload;
    // In each of two steps, a float of 4 bytes travels 2 (n - 1) times.
    EXPECT_EQ(std::reduce(payload.begin(), payload.end()), 2 * 4 * 6 * floats) << "rank " << rank;
  }
}

TEST(PowerSgd, WaitsForTwoMeansInEachStep) {
  const Settings settings =
      parse_case(fmt::format("train:synthetic:{}/complete/n4/iid/powersgd/seed3/batch=3/sample-time=0/latency=1/"
                             "bandwidth=1000/mean-route=ring",
                             kMlp));
  const CaseData data = load_case(settings);
  const exchange::Communicator alone(MPI_COMM_SELF);
  Trainer<float> trainer(settings, data.dataset, data.partition, alone);
  trainer.step(0);
  // A mean on the ring has six rounds, each with a quarter of the 972 floats.
  EXPECT_NEAR(trainer.context().clock().latest(), 2 * 6 + 6 * 972 / 1000.0, 1e-9);
}

TEST(PowerSgd, WithoutFactorsItIsBitIdenticalToAllReduce) {
  for (const char* statistics : {"", "/running-stats=mixed"})
    expect_same_models(two_steps("12x12x1,4,48,8/lenet5/batch", "powersgd:rank=1000", statistics),
                       two_steps("12x12x1,4,48,8/lenet5/batch", "all_reduce_sgd", statistics));
}

}  // namespace skewbench::train::powersgd_mpi_test
