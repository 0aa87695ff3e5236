// A small problem on which an algorithm and its reference formula can both run. Included by tests only.
#pragma once

#include <memory>

#include "bench/train/testing/formula_world.h"
#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::formulas {

inline constexpr int kDimension = 10, kFirstTensor = 7, kStepsPerEpoch = 4;
inline constexpr double kFirstStatistic = 4;

struct Multipliers {
  double lr = 1, decay = 1;
};

/// f_i(x) = 1/2 |A_i x - b_i|^2, with x split into two tensors that have separate multipliers and a gap between them.
/// A scalar running statistic follows, whose batch value is b_i[0] of the first sample.
class TwoTensors : public Task<double> {
 public:
  TwoTensors(const QuadraticsData& data, Multipliers first, Multipliers second) : data_(data) {
    layout_.add("first", TensorKind::weight, 1, kFirstTensor, first.lr, first.decay);
    layout_.add("second", TensorKind::bias, 1, kDimension - kFirstTensor, second.lr, second.decay);
    layout_.add("statistic", TensorKind::running_statistic, 1, 1);
  }

  static int64_t position(int k) { return k < kFirstTensor ? k : Layout::kTensorAlignment + k - kFirstTensor; }

  const Layout& layout() const override { return layout_; }
  double flops_per_sample() const override { return 0; }
  bool has_classes() const override { return false; }
  void initial_parameters(uint64_t, double* parameters) const override {
    std::fill(parameters, parameters + layout_.size(), 0.0);
    for (int k = 0; k < kDimension; ++k) parameters[position(k)] = data_.x0[static_cast<std::size_t>(k)];
    parameters[layout_.statistics_begin()] = kFirstStatistic;
  }
  double loss_and_gradient(const double* x, const Batch& batch, double* gradient) override {
    std::fill(gradient, gradient + layout_.size(), 0.0);
    const auto* a = reinterpret_cast<const double*>(batch.samples);
    gradient[layout_.statistics_begin()] = a[kDimension * kDimension];
    double loss = 0;
    for (int64_t i = 0; i < batch.count; ++i, a += kDimension * (kDimension + 1))
      for (int r = 0; r < kDimension; ++r) {
        double residual = -a[kDimension * kDimension + r];
        for (int c = 0; c < kDimension; ++c) residual += a[r * kDimension + c] * x[position(c)];
        for (int c = 0; c < kDimension; ++c)
          gradient[position(c)] += a[r * kDimension + c] * residual / static_cast<double>(batch.count);
        loss += residual * residual / 2 / static_cast<double>(batch.count);
      }
    return loss;
  }
  // A worker has one sample, so the batch repeats it.
  Evaluation evaluate(const double* x, const Batch& batch) override {
    std::vector<double> ignored(static_cast<std::size_t>(layout_.size()));
    const auto count = static_cast<double>(batch.count);
    return Evaluation::from_sums(batch.count, count * loss_and_gradient(x, batch, ignored.data()), 0, count);
  }

 private:
  const QuadraticsData& data_;
  Layout layout_;
};

/// A case on random quadratics whose optima differ between workers.
struct Problem {
  explicit Problem(const std::string& case_text, double start = 0, Multipliers first = {}, Multipliers second = {})
      : settings(parse_case(case_text)), data(make_quadratics(settings.workers, start)),
        task(std::make_shared<TwoTensors>(data, first, second)),
        world{.settings = settings,
              .data = data,
              .lr_multiplier = {},
              .decay_multiplier = {},
              .position = {},
              .x = Matrix(static_cast<std::size_t>(settings.workers), kDimension),
              .x0 = {}} {
    for (int k = 0; k < kDimension; ++k) {
      const Multipliers& multipliers = k < kFirstTensor ? first : second;
      world.lr_multiplier.push_back(multipliers.lr);
      world.decay_multiplier.push_back(multipliers.decay);
      world.position.push_back(TwoTensors::position(k));
    }
    world.x = world.x.each([&](auto, auto k, double) { return data.x0[k]; });
    world.x0 = world.x;
  }

  Trainer<double> make_trainer(const exchange::Communicator& communicator) {
    dataset = quadratics_dataset(data, "quadratics", "random");
    partitions::Partition partition;
    for (int64_t i = 0; i < settings.workers; ++i) partition.push_back({i});
    return {settings, dataset, partition, communicator, task};
  }

  /// Trains and returns the state vectors called `name`, one row per worker. Rows of remote workers are empty.
  /// With `returns_statistic`, a row holds the running statistic instead of the parameters.
  Matrix run(int steps, bool returns_statistic = false, int64_t* payload_of_first = nullptr,
             const std::string& name = "x",
             const exchange::Communicator& communicator = *exchange::test_communicator()) {
    Trainer<double> trainer = make_trainer(communicator);
    for (int step = 0; step < steps; ++step) trainer.step(static_cast<double>(step) / kStepsPerEpoch);
    trainer.context().complete_models();
    if (payload_of_first)
      *payload_of_first = trainer.context().meter().ledger.sent_by(trainer.context().first()).payload;
    Matrix rows(static_cast<std::size_t>(settings.workers), 0);
    trainer.context().for_each_worker([&](int i) {
      const double* x = Vectors<double>(trainer.context().state(), name)(i);
      Vector& row = rows[static_cast<std::size_t>(i)];
      if (returns_statistic)
        row.push_back(x[task->layout().statistics_begin()]);
      else
        for (int k = 0; k < kDimension; ++k) row.push_back(x[TwoTensors::position(k)]);
    });
    return rows;
  }

  Matrix formula(const std::function<void(World&)>& rule, int steps) {
    for (world.step = 0; world.step < steps; ++world.step) {
      world.epoch = static_cast<double>(world.step) / kStepsPerEpoch;
      world.lr = settings.learning_rate.at(world.epoch);
      if (settings.hyper.partial_participation || !settings.hyper.absence.any())
        rule(world);
      else
        world.only([&](std::size_t i) { return !world.is_absent(i); }, [&] { rule(world); });
    }
    return world.x;
  }

  Settings settings;
  QuadraticsData data;
  std::shared_ptr<TwoTensors> task;
  World world;
  partitions::Dataset dataset;

 private:
  static QuadraticsData make_quadratics(int workers, double start) {
    QuadraticsData made = random_quadratics(workers, kDimension, 1, 10, 5);
    for (int k = 0; k < kDimension; ++k) made.x0[static_cast<std::size_t>(k)] = start / (k + 1);
    return made;
  }
};

}  // namespace skewbench::train::formulas
