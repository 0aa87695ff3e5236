// Tests of the papers' models, which are too large to check tensor by tensor,
// and of layers that depend on the position in the run.
#include <cstdlib>

#include "bench/train/models/network.h"
#include "bench/train/testing/network_cases.h"

namespace skewbench::train::published_networks_test {

using namespace network_cases;

class PublishedNetworks : public testing::TestWithParam<Case> {
  void SetUp() override {
    const std::string model = GetParam().model;
    const char* const full = std::getenv("SKEWBENCH_TEST_FULL");
    if ((model == "resnet152" || model == "vgg19") && !(full && *full))
      GTEST_SKIP() << "make test-full runs it; resnet50 and vgg11 have the same layers";
  }
};
INSTANTIATE_TEST_SUITE_P(Smallest, PublishedNetworks, testing::ValuesIn(kPublished),
                         [](const auto& at) { return std::string(at.param.model); });

int64_t few(const Case& c) { return case_architecture(c).couples_samples() ? 3 : 1; }

// Checks one directional derivative. The random direction is scaled so that all tensors contribute equally,
// so an error in any shows.
TEST_P(PublishedNetworks, GradientMatchesFiniteDifferences) {
  const Case& c = GetParam();
  BasicNetwork<double> network(case_architecture(c), transform_of(c), Kernels::ref);
  const ExampleSamples samples(c, few(c), 1);
  const AlignedVector<double> parameters = random_parameters<double>(network.layout(), 1);
  const HostResult<double> result = run(network, parameters, samples);
  AlignedVector<double> direction(parameters.size());
  Random random(6, 0, 0, Purpose::probe);
  double slope = 0, step = 1, count = 0;
  for (const Tensor& tensor : network.layout().tensors()) {
    if (tensor.kind == TensorKind::running_statistic) continue;
    const auto begin = static_cast<std::size_t>(tensor.offset), end = begin + static_cast<std::size_t>(tensor.length);
    double squares = 0, size = 0, along = 0;
    for (std::size_t i = begin; i < end; ++i) {
      direction[i] = random.uniform() - 0.5;
      squares += result.gradient[i] * result.gradient[i];
      size += std::fabs(parameters[i]) / static_cast<double>(tensor.length);
      along += direction[i] * result.gradient[i];
    }
    ASSERT_GT(squares, 0) << tensor.name;
    for (std::size_t i = begin; i < end; ++i) direction[i] /= std::sqrt(squares);
    slope += along / std::sqrt(squares);
    step = std::min(step, 1e-6 * size * std::sqrt(squares));  // no tensor moves by more than a millionth of itself
    ++count;
  }
  const auto loss_at = [&](double distance) {
    AlignedVector<double> moved = parameters;
    for (std::size_t i = 0; i < moved.size(); ++i) moved[i] += distance * direction[i];
    return run(network, moved, samples).loss;
  };
  const double found = (loss_at(step) - loss_at(-step)) / (2 * step);
  RecordProperty("step", fmt::format("{:.2g}", step));
  RecordProperty("slope", fmt::format("{} for {} of {} tensors", found, slope, count));
  EXPECT_NEAR(found, slope, 1e-4) << "each of " << count << " tensors contributes about 0.3";
}

TEST_P(PublishedNetworks, HostMatchesReference) { expect_host_matches_reference(GetParam(), few(GetParam())); }

/// Calls check(tensor, its initial values) for each tensor of a model on CIFAR-10's images.
template <class Check>
void for_initial_tensors(const char* model, const char* norm, Check check) {
  const Architecture net = case_architecture({model, norm, {32, 32, 3}});
  std::vector<float> parameters(static_cast<std::size_t>(net.layout().size()));
  net.initial_parameters(1, parameters.data());
  for (const Tensor& tensor : net.layout().tensors()) {
    SCOPED_TRACE(fmt::format("{} of {}", tensor.name, model));
    check(tensor, std::span<const float>(parameters.data() + tensor.offset, static_cast<std::size_t>(tensor.length)));
  }
}

void expect_constant(std::span<const float> values, float constant) {
  EXPECT_EQ(std::ranges::count(values, constant), std::ssize(values));
}

/// Allows four standard errors of the estimated deviation.
void expect_deviation(std::span<const float> values, double deviation) {
  double squares = 0;
  for (const double value : values) squares += value * value;
  const auto count = static_cast<double>(values.size());
  EXPECT_NEAR(std::sqrt(squares / count), deviation, 4 * deviation / std::sqrt(2 * count));
}

void expect_uniform(std::span<const float> values, double bound) {
  expect_deviation(values, bound / std::sqrt(3.0));
  EXPECT_LE(std::max(std::ranges::max(values), -std::ranges::min(values)), static_cast<float>(bound));
}

TEST(AuthorsRules, Vgg11OfRelaysum) {
  for_initial_tensors("vgg11_relaysum", "none", [](const Tensor& tensor, std::span<const float> values) {
    if (tensor.name.starts_with("fc"))
      expect_uniform(values, 1 / std::sqrt(512.0));
    else if (tensor.kind == TensorKind::bias)
      expect_constant(values, 0);
    else
      expect_deviation(values, std::sqrt(2.0 / static_cast<double>(9 * tensor.rows)));
  });
}

TEST(AuthorsRules, Resnet20OfTheQuagmire) {
  for_initial_tensors("resnet20_quagmire", "batch", [](const Tensor& tensor, std::span<const float> values) {
    if (tensor.kind == TensorKind::weight) {
      expect_uniform(values, std::sqrt(3.0 / static_cast<double>(tensor.columns)));
      EXPECT_EQ(tensor.decay_multiplier, 2);
    } else if (tensor.kind == TensorKind::bias) {
      expect_constant(values, 0);
      EXPECT_EQ(tensor.decay_multiplier, 0);
    } else if (tensor.kind != TensorKind::running_statistic) {
      expect_constant(values, tensor.kind == TensorKind::norm_scale ? 1 : 0);
      EXPECT_EQ(tensor.decay_multiplier, 1);
    }
  });
  const Architecture net = case_architecture({"resnet20_quagmire", "batch", {32, 32, 3}});
  int additions = 0, relus = 0;
  for (const LayerNode& node : net.nodes()) {
    const auto* norm = std::get_if<NormLayer>(&node.kind);
    if (!norm) continue;
    additions += node.residual >= 0;
    relus += norm->relu;
    EXPECT_FALSE(norm->relu && node.residual >= 0) << node.name;
  }
  EXPECT_EQ(additions, 9);
  EXPECT_EQ(relus, 10);
}

TEST(AuthorsRules, AlexnetAndGooglenetOfTheQuagmire) {
  for_initial_tensors("alexnet", "none", [](const Tensor& tensor, std::span<const float> values) {
    if (tensor.kind == TensorKind::bias || tensor.name.starts_with("ip2"))
      expect_constant(values, 0);
    else
      expect_uniform(values, std::sqrt(3.0 / static_cast<double>(tensor.columns)));
  });
  for_initial_tensors("googlenet", "none", [](const Tensor& tensor, std::span<const float> values) {
    if (tensor.kind == TensorKind::bias)
      expect_constant(values, tensor.name.ends_with("classifier.bias") ? 0 : 0.2f);
    else
      expect_uniform(values, std::sqrt(3.0 / static_cast<double>(tensor.columns)));
  });
}

TEST(AuthorsRules, Resnet152OfScadles) {
  const Architecture net = case_architecture({"resnet152_scadles", "batch", {32, 32, 3}});
  const LayerNode& stem_pool = *std::ranges::find(net.nodes(), "stem.pool", &LayerNode::name);
  EXPECT_EQ(net.shape(stem_pool.output).h, 8);
  EXPECT_EQ(net.shape(net.activations() - 1).size(), 1000);
  for_initial_tensors("resnet152_scadles", "batch", [](const Tensor& tensor, std::span<const float> values) {
    if (tensor.name.starts_with("fc")) expect_uniform(values, 1 / std::sqrt(2048.0));
    if (tensor.name == "stem.conv.weight") expect_deviation(values, std::sqrt(2.0 / (7 * 7 * 64)));
    if (tensor.kind == TensorKind::norm_scale) expect_constant(values, 1);
  });
}

/// The convolutions of all models at the sizes of the suite's datasets, each once.
/// A layer with a norm has neither bias nor ReLU.
std::vector<ConvLayer> convolutions_of_all_models() {
  std::vector<ConvLayer> layers;
  for (const Model& model : model_table())
    for (const Shape input : {Shape{28, 28, 1}, Shape{32, 32, 3}})
      for (const std::string norm : {"none", "batch"}) {
        const bool is_supported = norm == "none" ? model.name != "resnet20_quagmire" : model.has_norms;
        if (!is_supported) continue;
        const Architecture net = make_architecture(model.name, {.input = input, .norm = norm});
        for (const LayerNode& node : net.nodes()) {
          const auto* layer = std::get_if<ConvLayer>(&node.kind);
          const auto is_same = [&](const ConvLayer& other) {
            return other.problem == layer->problem && other.relu == layer->relu;
          };
          if (layer && std::ranges::none_of(layers, is_same)) layers.push_back(*layer);
        }
      }
  return layers;
}

// oneDNN's reference kernels take over 100 ms a call. The sizes are a micro-batch, what --batch 9 leaves over,
// and a whole batch.
TEST(Convolutions, NoModelGetsAReferenceKernel) {
  for (const ConvLayer& layer : convolutions_of_all_models()) {
    const conv2d::Problem& of = layer.problem;
    conv2d::HostPlan plan(of, layer.bias >= 0, layer.relu);
    for (const int64_t n : {8, 1, 33}) {
      const conv2d::HostPlan::KernelNames names = plan.kernel_names(n);
      for (const std::string& name : {names.forward, names.backward_input, names.backward_filter})
        EXPECT_EQ(name.find("ref"), std::string::npos)
            << fmt::format("{} for n{}h{}c{}k{}r{}stride{}", name, n, of.h, of.c, of.k, of.r, of.stride);
    }
  }
}

/// Runs samples that `worker` drew after `before` others.
template <class T>
HostResult<T> run_at(BasicNetwork<T>& network, const AlignedVector<T>& parameters, const ExampleSamples& samples,
                     int worker, int64_t before) {
  HostResult<T> result{0, AlignedVector<T>(parameters.size()), {}};
  network.enqueue_gradient(
      parameters.data(),
      {samples.n, samples.images.data(), samples.labels.data(), nullptr, nullptr, {}, worker, before},
      result.gradient.data(), result.loss);
  network.settle();
  return result;
}

// With zero parameters, all three classifiers predict the uniform distribution.
TEST(Auxiliary, ClassifiersAddTheirShareOfTheLoss) {
  const Case c{"googlenet", "none", {2, 2, 1}};
  Network network(case_architecture(c), transform_of(c), Kernels::host);
  const AlignedVector<float> zeros(static_cast<std::size_t>(network.layout().size()));
  EXPECT_NEAR(run_at(network, zeros, ExampleSamples(c, 1, 1), 0, 0).loss, (1 + 2 * 0.3) * std::log(10.0), 1e-5);
}

TEST(PositionInRun, KeysTheDropoutMask) {
  const Case c{"alexnet", "none", {12, 12, 1}};
  Architecture architecture = case_architecture(c), other = architecture;
  other.layer_seed = 1;
  Network network(architecture, transform_of(c), Kernels::host), reseeded(other, transform_of(c), Kernels::host);
  const ExampleSamples samples(c, 4, 1);
  const AlignedVector<float> parameters = random_parameters<float>(network.layout(), 1);
  const double loss = run_at(network, parameters, samples, 2, 8).loss;
  EXPECT_NE(run_at(network, parameters, samples, 3, 8).loss, loss);
  EXPECT_NE(run_at(network, parameters, samples, 2, 12).loss, loss);
  EXPECT_NE(run_at(reseeded, parameters, samples, 2, 8).loss, loss);
  EXPECT_EQ(run_at(network, parameters, samples, 2, 8).loss, loss);
  const AlignedVector<float> whole = run_at(network, parameters, samples, 2, 8).gradient;
  for (const int64_t samples_at_once : {1, 3}) {
    network.set_micro_batch(samples_at_once);
    EXPECT_LE(distance(run_at(network, parameters, samples, 2, 8).gradient, whole), 1e-5 * length(whole))
        << samples_at_once;
  }
}

TEST(PositionInRun, WidensTheLimitsOfBatchRenormalisation) {
  const Case batch{"lenet", "batch", {12, 12, 1}}, renorm{"lenet", "batch_renorm", {12, 12, 1}};
  Architecture architecture = case_architecture(renorm);
  architecture.run_samples = 640;
  Network plain(case_architecture(batch), transform_of(batch), Kernels::host),
      network(architecture, transform_of(renorm), Kernels::host);
  BasicNetwork<double> exact(architecture, transform_of(renorm), Kernels::ref);
  const ExampleSamples samples(renorm, 5, 1);
  const AlignedVector<float> parameters = random_parameters<float>(network.layout(), 1);
  const AlignedVector<double> x(parameters.begin(), parameters.end());
  const double as_batch_norm = run_at(plain, parameters, samples, 0, 0).loss;
  EXPECT_NEAR(run_at(network, parameters, samples, 0, 200).loss, as_batch_norm, 1e-5 * as_batch_norm);
  double last = as_batch_norm;
  for (const int64_t before : {210, 640}) {
    const HostResult<float> got = run_at(network, parameters, samples, 0, before);
    const HostResult<double> want = run_at(exact, x, samples, 0, before);
    EXPECT_GT(std::fabs(got.loss - last), 1e-3 * last) << before;
    EXPECT_NEAR(got.loss, want.loss, 1e-5 * want.loss) << before;
    EXPECT_LE(distance(got.gradient, want.gradient), 1e-4 * length(want.gradient)) << before;
    last = got.loss;
  }
}

}  // namespace skewbench::train::published_networks_test
