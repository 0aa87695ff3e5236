// Tests quadratics: closed forms, central differences, the spectrum, zeta2 and r0 of random instances,
// and invalid files.
#include "bench/train/tasks/quadratics.h"

#include <gtest/gtest.h>

#include <cmath>
#include <filesystem>
#include <fstream>
#include <limits>
#include <map>

#include "base/hdf5_handles.h"
#include "kernels/testing/temporary_folder.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::quadratics_test {

namespace fs = std::filesystem;
using hdf5::Handle;
using Vector = std::vector<double>;

Batch batch_of(const partitions::Split& split, const partitions::SampleShape& shape, int64_t first, int64_t count) {
  return {.count = count, .samples = split.sample(first, shape), .labels = split.labels.data() + first};
}

// Pads a vector with zeros to the task's layout.
AlignedVector<double> padded(const Quadratics& task, const Vector& x) {
  AlignedVector<double> parameters(static_cast<std::size_t>(task.layout().size()));
  std::copy(x.begin(), x.end(), parameters.begin());
  return parameters;
}

double square(std::span<const double> values) {
  double sum = 0;
  for (const double value : values) sum += value * value;
  return sum;
}

TEST(Quadratics, ByHand) {
  // A = [1 2; 3 4], b = [5 6], x = [1 -1]: A x - b = [-6 -7]; loss 42.5; gradient A^T r = [-27 -40].
  const QuadraticsData data{1, 2, {1, 2, 3, 4}, {5, 6}, {1, -1}};
  const auto dataset = quadratics_dataset(data, "quadratics", "by hand");
  Quadratics task(data);
  ASSERT_EQ(task.layout().size(), 16);
  EXPECT_EQ(task.layout().parameters(), 2);
  EXPECT_EQ(task.flops_per_sample(), 16);
  test_arrays::Guarded<double> x(16), gradient(16);
  task.initial_parameters(99, x.data());
  Vector want(16);
  want[0] = 1;
  want[1] = -1;
  EXPECT_TRUE(compare_bits(x.span(), want).ok);
  EXPECT_EQ(task.loss_and_gradient(x.data(), batch_of(dataset.train, dataset.shape, 0, 1), gradient.data()), 42.5);
  want[0] = -27;
  want[1] = -40;
  EXPECT_TRUE(compare_bits(gradient.span(), want).ok) << "the gap must be zero too";
  EXPECT_TRUE(x.guards_intact() && gradient.guards_intact());
  const Evaluation evaluation = task.evaluate(x.data(), batch_of(dataset.test, dataset.shape, 0, 1));
  EXPECT_EQ(evaluation.loss_sum, 42.5);
  EXPECT_FALSE(task.has_classes());
}

TEST(Quadratics, GradientMatchesCentralDifferences) {
  for (const int64_t d : {1, 7, 10, 16, 33}) {
    const QuadraticsData data = random_quadratics(4, d, 1, 10, 5);
    const auto dataset = quadratics_dataset(data, "quadratics", "random");
    Quadratics task(data);
    const auto point = test_arrays::normals<double>(d, 3);
    auto x = padded(task, Vector(point.begin(), point.end()));
    AlignedVector<double> gradient(x.size()), unused(x.size());
    const float weights[] = {0.5f, 2.0f, 0.0f};
    Batch batch = batch_of(dataset.train, dataset.shape, 1, 3);  // workers 1 to 3, as if their samples had been mixed
    for (const float* w : {static_cast<const float*>(nullptr), weights}) {
      batch.weights = w;
      task.loss_and_gradient(x.data(), batch, gradient.data());
      const auto loss = [&] { return task.loss_and_gradient(x.data(), batch, unused.data()); };
      EXPECT_TRUE(test_arrays::gradient_matches(loss, std::span(x).first(static_cast<std::size_t>(d)), gradient))
          << "d = " << d;
    }
  }
}

TEST(Quadratics, WeightsAndMeanOverTheBatch) {
  const QuadraticsData data = random_quadratics(3, 10, 1, 10, 5);
  const auto dataset = quadratics_dataset(data, "quadratics", "random");
  Quadratics task(data);
  const auto x = padded(task, quadratics_optimum(data));
  AlignedVector<double> part(x.size()), whole(x.size());
  Vector sum(x.size());
  double loss = 0;
  const float weights[] = {0.5f, 2.0f, 1.0f};
  for (int64_t i = 0; i < 3; ++i) {
    loss +=
        weights[i] * task.loss_and_gradient(x.data(), batch_of(dataset.train, dataset.shape, i, 1), part.data()) / 3;
    for (std::size_t k = 0; k < x.size(); ++k) sum[k] += double(weights[i]) * part[k] / 3;
  }
  Batch batch = batch_of(dataset.train, dataset.shape, 0, 3);
  batch.weights = weights;
  EXPECT_NEAR(task.loss_and_gradient(x.data(), batch, whole.data()), loss, 1e-13);
  const Comparison same = compare(whole, sum, 1e-13, 0);
  EXPECT_TRUE(same.ok) << same.summary;
}

TEST(Quadratics, NoiseDependsOnTheWorkerAndTheDraw) {
  constexpr double kNoise = 0.3;
  constexpr int64_t kDimension = 10, kDraws = 2000;
  const QuadraticsData data = random_quadratics(2, kDimension, 1, 10, 3);
  const auto dataset = quadratics_dataset(data, "quadratics", "random");
  Quadratics exact(data), task(data, kNoise, 3);
  const auto x = padded(task, quadratics_optimum(data));
  Batch batch = batch_of(dataset.train, dataset.shape, 0, 1);
  const auto noise = [&](int worker, int64_t before) {
    batch.worker = worker;
    batch.before = before;
    AlignedVector<double> with(x.size()), without(x.size());
    EXPECT_EQ(task.loss_and_gradient(x.data(), batch, with.data()),
              exact.loss_and_gradient(x.data(), batch, without.data()));
    for (std::size_t k = 0; k < with.size(); ++k) with[k] -= without[k];
    return Vector(with.begin(), with.end());
  };
  EXPECT_EQ(noise(1, 7), noise(1, 7));
  EXPECT_NE(noise(1, 7), noise(0, 7));
  const Vector once = noise(1, 7);
  EXPECT_EQ(square(std::span(once).subspan(kDimension)), 0) << "gaps stay zero";
  Vector sum(x.size());
  double mean_square = 0;
  for (int64_t draw = 0; draw < kDraws; ++draw) {
    const Vector e = noise(1, draw);
    for (std::size_t k = 0; k < e.size(); ++k) sum[k] += e[k];
    mean_square += square(e) / kDraws;
  }
  const double spread = std::sqrt(2.0 / (kDimension * kDraws));  // of mean_square / noise^2, one standard deviation
  EXPECT_NEAR(mean_square / (kNoise * kNoise), 1, 5 * spread);
  EXPECT_LT(std::sqrt(square(sum)) / kDraws, 5 * kNoise / std::sqrt(kDraws)) << "its mean is zero";
}

TEST(RandomQuadratics, ReachZeta2AndR0) {
  struct Case {
    int workers;
    int64_t dimension;
    double zeta2, r0;
  };
  for (const auto& [workers, d, zeta2, r0] : {Case{16, 10, 1, 100},
                                              {32, 10, 0.1, 1},
                                              {6, 10, 0.01, 100},
                                              {96, 10, 1, 100},
                                              {2, 1, 4, 3},
                                              {3, 40, 1000, 0},
                                              {5, 10, 0, 10},
                                              {1, 10, 0, 10}}) {
    const QuadraticsData data = random_quadratics(workers, d, zeta2, r0, 1);
    EXPECT_EQ(data.x0, Vector(static_cast<std::size_t>(d)));
    const Vector optimum = quadratics_optimum(data);
    EXPECT_NEAR(std::sqrt(square(optimum)), r0, 1e-5);

    const auto dataset = quadratics_dataset(data, "quadratics", "random");
    Quadratics task(data);
    const auto x = padded(task, optimum);
    AlignedVector<double> gradient(x.size());
    double mean_square = 0;
    for (int64_t i = 0; i < workers; ++i) {
      task.loss_and_gradient(x.data(), batch_of(dataset.train, dataset.shape, i, 1), gradient.data());
      mean_square += square(gradient) / workers;
    }
    EXPECT_NEAR(mean_square, zeta2, 1e-5) << workers << " workers";
    const double at_optimum =
        task.loss_and_gradient(x.data(), batch_of(dataset.train, dataset.shape, 0, workers), gradient.data());
    EXPECT_LT(std::sqrt(square(gradient)), 1e-11 * (1 + r0)) << "the mean gradient at the optimum";

    EXPECT_NEAR(task.lowest_loss(), at_optimum, 1e-11 * (1 + r0 * r0));

    // evaluate() over the test split is the global objective; nothing near the optimum is below it.
    const Batch everything = batch_of(dataset.test, dataset.shape, 0, workers);
    EXPECT_NEAR(task.evaluate(x.data(), everything).loss_sum / workers, at_optimum, 1e-11 * (1 + at_optimum));
    for (const double step : {-0.1, 0.1})
      for (std::size_t k = 0; k < static_cast<std::size_t>(d); ++k) {
        auto beside = x;
        beside[k] += step;
        EXPECT_GT(task.evaluate(beside.data(), everything).loss_sum / workers, at_optimum);
      }
  }
}

TEST(RandomQuadratics, SingularValuesAreEvenlySpaced) {
  constexpr int64_t d = 10;
  const QuadraticsData data = random_quadratics(3, d, 1, 100, 2);
  for (int64_t i = 0; i < 3; ++i) {
    const double* a = &data.a[static_cast<std::size_t>(i * d * d)];
    Vector m(d * d), power(d * d);
    for (int64_t r = 0; r < d; ++r)
      for (int64_t c = 0; c < d; ++c)
        for (int64_t k = 0; k < d; ++k) m[static_cast<std::size_t>(r * d + c)] += a[k * d + r] * a[k * d + c];
    power = m;
    for (int p = 1; p <= 3; ++p) {  // with M = A^T A, the trace of M^p is the sum of s^2p
      double trace = 0, want = 0;
      for (int k = 0; k < d; ++k) {
        trace += power[k * d + k];
        want += std::pow(0.5 + 0.5 * k / (d - 1), 2 * p);
      }
      EXPECT_NEAR(trace, want, 1e-12) << "matrix " << i << ", power " << p;
      Vector next(d * d);
      for (int r = 0; r < d; ++r)
        for (int c = 0; c < d; ++c)
          for (int k = 0; k < d; ++k) next[r * d + c] += power[r * d + k] * m[k * d + c];
      power = next;
    }
  }
}

TEST(RandomQuadratics, SeedsAndInvalidArguments) {
  const QuadraticsData one = random_quadratics(4, 10, 1, 10, 1), same = random_quadratics(4, 10, 1, 10, 1),
                       other = random_quadratics(4, 10, 1, 10, 2);
  EXPECT_TRUE(compare_bits(one.a, same.a).ok && compare_bits(one.b, same.b).ok);
  EXPECT_FALSE(compare(one.a, other.a, 0.01, 0).ok);
  EXPECT_NE(refusal([] { random_quadratics(0, 10, 1, 1, 1); }).find("at least 1 worker"), std::string::npos);
  EXPECT_NE(refusal([] { random_quadratics(2, 2000, 1, 1, 1); }).find("1 to 1024 dimensions"), std::string::npos);
  EXPECT_NE(refusal([] { random_quadratics(2, 10, -1, 1, 1); }).find("not negative"), std::string::npos);
  EXPECT_NE(refusal([] { random_quadratics(2, 10, 1, std::nan(""), 1); }).find("finite"), std::string::npos);
  EXPECT_NE(refusal([] { random_quadratics(1, 10, 1, 1, 1); }).find("one worker"), std::string::npos);
  EXPECT_NE(refusal([] { quadratics_optimum({1, 2, {1, 1, 1, 1}, {0, 0}, {0, 0}}); }).find("no unique optimum"),
            std::string::npos);
}

// The values come from torch.randn and torch.linalg.svd. With odd counts, a spare normal carries over to the next draw.
TEST(RandomQuadratics, RelaySumGeneratorMatchesPyTorch) {
  const QuadraticsData data = random_quadratics(3, 3, 1, 1, 7, QuadraticsGenerator::relaysum);
  const Vector elements = {data.a[1], data.a[10], data.a[19]};
  EXPECT_TRUE(compare(elements, Vector{0.327732967094858, 0.205175929497642, 0.473887566111081}, 1e-12, 0).ok);
  const Vector optimum = quadratics_optimum(data);
  EXPECT_TRUE(compare(optimum, Vector{0.300342114862583, 0.811381989934254, -0.501451772805921}, 1e-12, 0).ok);
}

TEST(RandomQuadratics, BisectionEndsWhereItsToleranceIsBelowRounding) {
  const auto lowest_loss = [](double zeta2) {
    return random_quadratics(3, 3, zeta2, 1, 7, QuadraticsGenerator::relaysum).lowest_loss;
  };
  EXPECT_NEAR(lowest_loss(1e30) / lowest_loss(1), 1e30, 2e25);
}

// One dataset of a test file. Tests start from a valid file and replace or omit datasets.
struct Stored {
  hid_t type;
  std::vector<hsize_t> dims;
  Vector values;
};

class QuadraticsFile : public ::testing::Test {
 protected:
  void SetUp() override {
    hdf5::silence();
    content_ = {{"A", {H5T_NATIVE_DOUBLE, {2, 3, 3}, data_.a}},
                {"b", {H5T_NATIVE_DOUBLE, {2, 3}, data_.b}},
                {"x0", {H5T_NATIVE_DOUBLE, {3}, x0_}}};
  }

  void store() const {
    const Handle file =
        hdf5::take(H5Fcreate(path_.c_str(), H5F_ACC_TRUNC, H5P_DEFAULT, H5P_DEFAULT), H5Fclose, "cannot create");
    for (const auto& [name, stored] : content_) {
      const Handle space(H5Screate_simple(static_cast<int>(stored.dims.size()), stored.dims.data(), nullptr), H5Sclose);
      const Handle set =
          hdf5::take(H5Dcreate2(file, name.c_str(), stored.type, space, H5P_DEFAULT, H5P_DEFAULT, H5P_DEFAULT),
                     H5Dclose, "cannot create");
      hdf5::check(H5Dwrite(set, H5T_NATIVE_DOUBLE, H5S_ALL, H5S_ALL, H5P_DEFAULT, stored.values.data()),
                  "cannot write");
    }
  }
  void expect_rejected(const std::string& part) const {
    const std::string description = refusal([this] { load_quadratics(path_); });
    EXPECT_NE(description.find(part), std::string::npos) << description;
    EXPECT_NE(description.find("problem.h5"), std::string::npos) << description;
  }
  // Expects the file to be rejected when one dataset is replaced.
  void expect_rejected(const std::string& name, Stored stored, const std::string& part) {
    const auto kept = content_;
    content_[name] = std::move(stored);
    store();
    expect_rejected(part);
    content_ = kept;
  }

  const TemporaryFolder folder_;
  const std::string path_ = folder_.path("problem.h5");
  const QuadraticsData data_ = random_quadratics(2, 3, 1, 10, 1);
  const Vector x0_ = {1, -2, 3};
  std::map<std::string, Stored> content_;
};

TEST_F(QuadraticsFile, RoundTrip) {
  store();
  const QuadraticsData loaded = load_quadratics(path_);
  EXPECT_EQ(loaded.workers, 2);
  EXPECT_EQ(loaded.dimension, 3);
  EXPECT_EQ(loaded.a, data_.a);
  EXPECT_EQ(loaded.b, data_.b);
  EXPECT_EQ(loaded.x0, x0_);
  const auto dataset = quadratics_dataset(loaded, "quadratics", path_);
  ASSERT_EQ(dataset.train.count, 2);
  EXPECT_EQ(dataset.shape.elements(), 12);
  EXPECT_EQ(dataset.classes, 0);
  EXPECT_EQ(std::ssize(dataset.train.samples), 2 * 12 * 8);
  EXPECT_EQ(dataset.test.samples, dataset.train.samples);
  const auto* second = reinterpret_cast<const double*>(dataset.train.sample(1, dataset.shape));
  EXPECT_EQ(Vector(second, second + 9), Vector(data_.a.begin() + 9, data_.a.end()));
  EXPECT_EQ(Vector(second + 9, second + 12), Vector(data_.b.begin() + 3, data_.b.end()));
}

TEST_F(QuadraticsFile, BigEndianIsConverted) {
  for (auto& [name, stored] : content_) stored.type = H5T_IEEE_F64BE;
  store();
  EXPECT_EQ(load_quadratics(path_).a, data_.a);
}

TEST_F(QuadraticsFile, BadFiles) {
  expect_rejected("is missing");
  std::ofstream(path_) << "A = 1";
  expect_rejected("is not a readable HDF5 file");
  store();
  fs::resize_file(path_, fs::file_size(path_) / 2);
  expect_rejected("is not a readable HDF5 file");
  for (const char* name : {"A", "b", "x0"}) {
    const auto kept = content_;
    content_.erase(name);
    store();
    expect_rejected(fmt::format("it has no dataset '{}'", name));
    content_ = kept;
  }
}

TEST_F(QuadraticsFile, BadDatasets) {
  const hid_t f64 = H5T_NATIVE_DOUBLE;
  expect_rejected("A", {H5T_NATIVE_FLOAT, {2, 3, 3}, data_.a}, "'A' of");
  expect_rejected("b", {H5T_NATIVE_INT64, {2, 3}, data_.b}, "is not of type float64");
  expect_rejected("A", {f64, {6, 3}, data_.a}, "has 2 dimensions instead of 3");
  expect_rejected("x0", {f64, {1, 3}, x0_}, "has 2 dimensions instead of 1");
  expect_rejected("A", {f64, {3, 3, 2}, data_.a}, "must be square");
  expect_rejected("A", {f64, {0, 3, 3}, {}}, "has 0 elements");
  expect_rejected("A", {f64, {1, 3, 3}, data_.a}, "'b' of");
  expect_rejected("b", {f64, {3, 2}, data_.b}, "has shape 3 x 2 instead of 2 x 3");
  expect_rejected("x0", {f64, {2}, x0_}, "has 2 elements instead of 3");
  expect_rejected("batches", {f64, {3}, {1, 2, 3}}, "has 3 elements instead of 2");
  for (const double bad : {0.0, 1.5, 1e9})
    expect_rejected("batches", {f64, {2}, {1, bad}}, "must hold integers from 1");
  for (const double bad : {std::nan(""), std::numeric_limits<double>::infinity()}) {
    Vector a = data_.a, x0 = x0_;
    x0[1] = bad;
    a.back() = bad;
    expect_rejected("A", {f64, {2, 3, 3}, a}, fmt::format("is not finite: element 17 is {}, at A[1, 2, 2]", bad));
    expect_rejected("x0", {f64, {3}, x0}, fmt::format("is not finite: element 1 is {}", bad));
  }
}

TEST_F(QuadraticsFile, HugeDeclaredExtent) {
  // 2^40 elements of which none is stored.
  const Handle file(H5Fcreate(path_.c_str(), H5F_ACC_TRUNC, H5P_DEFAULT, H5P_DEFAULT), H5Fclose);
  const hsize_t dims[] = {1 << 20, 1 << 10, 1 << 10};
  const Handle space(H5Screate_simple(3, dims, nullptr), H5Sclose);
  {
    const Handle set(H5Dcreate2(file, "A", H5T_NATIVE_DOUBLE, space, H5P_DEFAULT, H5P_DEFAULT, H5P_DEFAULT), H5Dclose);
  }
  H5Fflush(file, H5F_SCOPE_GLOBAL);
  expect_rejected("1099511627776 elements");
}

}  // namespace skewbench::train::quadratics_test
