#include "bench/throughput/speed.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <iostream>
#include <string>
#include <vector>

#include "base/random.h"
#include "bench/harness/sample_stats.h"
#include "bench/throughput/clock.h"
#include "bench/throughput/verdict.h"
#include "bench/train/models/models.h"
#include "bench/train/models/network.h"
#include "kernels/base/aligned.h"
#include "kernels/evo_norm/evo_norm.h"
#include "kernels/sgd/sgd.h"

namespace skewbench::train {
namespace {

std::string pytorch_norm(const NormLayer& layer, const std::string& norm) {
  REQUIRE(layer.statistics != NormLayer::renormalised, "PyTorch has no counterpart of the norm {}", norm);
  if (layer.statistics != NormLayer::per_sample)
    return fmt::format(R"("kind": "batch_norm", "c": {}, "affine": {}, "relu": {})", layer.c, layer.scale >= 0,
                       layer.relu);
  if (norm.starts_with("evo_norm"))
    return fmt::format(R"("kind": "evo_norm", "c": {}, "groups": {})", layer.c, evo_norm::default_groups(layer.c));
  return fmt::format(R"("kind": "group_norm", "c": {}, "groups": {}, "affine": {}, "relu": {})", layer.c, layer.groups,
                     layer.scale >= 0, layer.relu);
}

/// The name and the arguments of the function of python/skewbench/bench/pytorch_steps.py that makes a layer,
/// as members of a JSON object.
template <class Kind>
std::string pytorch_layer([[maybe_unused]] const Kind& layer, [[maybe_unused]] const std::string& norm) {
  if constexpr (std::is_same_v<Kind, ConvLayer>)
    return fmt::format(
        R"("kind": "conv", "c": {}, "k": {}, "size": {}, "stride": {}, "pad": {}, "bias": {}, "relu": {})",
        layer.problem.c, layer.problem.k, layer.problem.r, layer.problem.stride, layer.problem.pad, layer.bias >= 0,
        layer.relu);
  else if constexpr (std::is_same_v<Kind, LinearLayer>)
    return fmt::format(R"("kind": "linear", "c": {}, "k": {}, "relu": {})", layer.problem.c, layer.problem.k,
                       layer.relu);
  else if constexpr (std::is_same_v<Kind, NormLayer>)
    return pytorch_norm(layer, norm);
  else if constexpr (std::is_same_v<Kind, PoolLayer>)
    return fmt::format(R"("kind": "{}", "window": {}, "stride": {}, "pad": {}, "ceil": {})",
                       std::array{"max", "average", "global_average"}[static_cast<std::size_t>(layer.problem.kind)],
                       layer.problem.window, layer.problem.stride, layer.problem.pad, layer.problem.ceil);
  else if constexpr (std::is_same_v<Kind, LrnLayer>)
    return fmt::format(R"("kind": "response_norm", "size": {}, "alpha": {}, "beta": {})", layer.problem.size,
                       layer.problem.alpha, layer.problem.beta);
  else if constexpr (std::is_same_v<Kind, DropoutLayer>)
    return fmt::format(R"("kind": "dropout", "p": {})", layer.probability);
  else if constexpr (std::is_same_v<Kind, ConcatenationLayer>)
    return R"("kind": "concatenation")";
  else if constexpr (std::is_same_v<Kind, ReluLayer>)
    return R"("kind": "relu")";
  else
    throw Error("a layer has no counterpart in pytorch_steps.py");
}

void print_as_json(const ModelConfig& c, const Architecture& architecture, double peak) {
  std::vector<std::string> layers;
  for (const LayerNode& node : architecture.nodes())
    layers.push_back(fmt::format(
        R"({{"input": {}, "residual": {}, "loss_weight": {}, {}}})", node.input, node.residual, node.loss_weight,
        std::visit([&](const auto& layer) { return pytorch_layer(layer, c.norm); }, node.kind)));
  fmt::print(R"({{"norm": "{}", "image": [{}, {}, {}], "parameters": {}, "flops": {}, "peak": {}, "layers": [{}]}}{})",
             c.norm, c.input.c, c.input.h, c.input.w, architecture.layout().parameters(),
             architecture.flops_per_sample(), peak, fmt::join(layers, ", "), '\n');
}

// Prints microseconds per sample.
void print_layers(const Network& network, const std::vector<LayerSeconds>& before, double peak, double samples) {
  fmt::print("    {:<24}{:>12}{:>12}{:>12}\n", "layer", "forward us", "backward us", "% of peak");
  for (std::size_t i = 0; i < network.architecture().nodes().size(); ++i) {
    const LayerNode& node = network.architecture().nodes()[i];
    const double forward = network.layer_seconds()[i].forward - before[i].forward;
    const double backward = network.layer_seconds()[i].backward - before[i].backward;
    const auto* conv = std::get_if<ConvLayer>(&node.kind);
    const double flops = conv ? conv->problem.flops_forward(1) * (node.input == 0 ? 2 : 3) * samples : 0;
    const double percent = 100 * flops / (forward + backward) / peak;
    fmt::print("    {:<24}{:>12.2f}{:>12.2f}{:>12}\n", node.name, 1e6 * forward / samples, 1e6 * backward / samples,
               conv ? fmt::format("{:.0f}", percent) : "");
  }
}

struct Seconds {
  double step = 0, forward = 0, backward = 0, update = 0;
};

bool measure(const ModelConfig& c, const SpeedOptions& options, double peak) {
  Architecture architecture = make_architecture(c.model, {.input = c.input, .classes = 10, .norm = c.norm});
  if (options.micro_batch > 0) architecture.micro_batch = options.micro_batch;
  const auto channels = static_cast<std::size_t>(c.input.c);
  const InputTransform transform{std::vector<float>(channels, 127.5f), std::vector<float>(channels, 1 / 64.0f)};
  Network network(architecture, transform, Kernels::host, options.threads),
      reference(architecture, transform, Kernels::ref);

  Random random(1, 0, 0, Purpose::synthetic_data);
  std::vector<std::byte> images(static_cast<std::size_t>(options.batch * c.input.size()));
  std::vector<int32_t> labels(static_cast<std::size_t>(options.batch));
  for (std::byte& byte : images) byte = static_cast<std::byte>(random.bits());
  for (int32_t& label : labels) label = static_cast<int32_t>(random.below(10));
  const Batch batch{options.batch, images.data(), labels.data(), nullptr};
  const auto size = static_cast<std::size_t>(network.layout().size());
  AlignedVector<float> x(size), gradient(size), momentum(size);
  network.initial_parameters(1, x.data());

  // The reference is slow, so check only a few samples, and only two for a large model.
  const auto affordable =
      std::clamp(static_cast<int64_t>(2e9 / architecture.flops_per_sample()), int64_t{2}, int64_t{9});
  const int64_t checked = std::min(options.batch, affordable);
  int64_t next = 0;
  const Verdict verdict = check_gradient(network, reference, x.data(), [&] {
    const int64_t first = next++ * checked % (options.batch - checked + 1);
    return Batch{checked, images.data() + first * c.input.size(), labels.data() + first, nullptr};
  });
  if (verdict != Verdict::passed) {
    fmt::print("{} {}: its gradient differs from the reference\n", to_string(verdict), c.name());
    return false;
  }
  const sgd::Options sgd_options{.lr = 1e-3, .momentum = 0.9, .weight_decay = 1e-4};
  const auto step = [&] {
    const double start = now(), forward = network.forward_seconds(), backward = network.backward_seconds();
    network.loss_and_gradient(x.data(), batch, gradient.data());
    const double middle = now();
    run_host(sgd::Step{{&network.layout()}, sgd_options, x.data(), gradient.data(), momentum.data(), x.data(), true});
    const double end = now();
    return Seconds{end - start, network.forward_seconds() - forward, network.backward_seconds() - backward,
                   end - middle};
  };
  if (options.is_interactive) {
    serve_timing_requests(c, architecture, peak, [&](int64_t steps) {
      const double start = now();
      for (int64_t i = 0; i < steps; ++i) step();
      return (now() - start) / static_cast<double>(steps);
    });
    return true;
  }
  const double first = step().step;  // makes the plans
  const double warm = step().step;
  const std::vector<LayerSeconds> before = network.layer_seconds();
  const int64_t inner = std::max<int64_t>(1, static_cast<int64_t>(0.05 / warm));
  std::vector<double> steps, forwards, backwards, updates;  // [repetition], means of its inner steps
  for (int64_t repetition = 0; repetition < options.repetitions; ++repetition) {
    Seconds sum;
    for (int64_t i = 0; i < inner; ++i) {
      const Seconds seconds = step();
      sum.step += seconds.step;
      sum.forward += seconds.forward;
      sum.backward += seconds.backward;
      sum.update += seconds.update;
    }
    const auto count = static_cast<double>(inner);
    steps.push_back(sum.step / count);
    forwards.push_back(sum.forward / count);
    backwards.push_back(sum.backward / count);
    updates.push_back(sum.update / count);
  }
  const double seconds = median(steps), samples = static_cast<double>(options.batch);
  const double rate = architecture.flops_per_sample() * samples / seconds,
               least = architecture.min_host_flops_per_sample() * samples / seconds;
  if (const std::string why = harness::why_timing_invalid(rate / peak, least / peak); !why.empty()) {
    fmt::print("INVALID {}: {}\n", c.name(), why);
    return false;
  }
  fmt::print("{:<7}{:<28}{:>7.0f}{:>8.1f}{:>7.1f}{:>8.2f}{:>8.2f}{:>7.3f}\n", "PASSED", c.name(), samples / seconds,
             1e-9 * rate, 100 * rate / peak, 1e3 * median(forwards), 1e3 * median(backwards), 1e3 * median(updates));
  fmt::print("{}", format_interval(steps));
  if (options.layers) {
    fmt::print("    first step {:.0f} ms, {:.2f} MFLOP per sample\n", 1e3 * first,
               1e-6 * architecture.flops_per_sample());
    print_layers(network, before, peak, static_cast<double>(options.repetitions * inner) * samples);
  }
  return true;
}

}  // namespace

std::string ModelConfig::name() const { return fmt::format("{}/{} {}x{}x{}", model, norm, input.h, input.w, input.c); }

std::vector<ModelConfig> model_configs(const std::string& name) {
  const std::size_t slash = name.find('/');
  const std::string model = name.substr(0, slash);
  constexpr Shape kGrey{28, 28, 1}, kColour{32, 32, 3};
  std::vector<ModelConfig> found = {{"resnet20", "group", kColour},     {"lenet", "group", kGrey},
                                    {"lenet", "none", kGrey},           {"lenet5", "none", kGrey},
                                    {"lenet5_unpadded", "none", kGrey}, {"resnet20", "batch", kColour},
                                    {"vgg11", "none", kColour},         {"resnet18", "group", kColour}};
  std::erase_if(found, [&](const ModelConfig& config) { return !model.empty() && config.model != model; });
  if (model == "alexnet" || model == "googlenet") found.push_back({model, "none", kColour});  // as published
  if (found.empty())
    found.push_back(find_model(model).has_norms ? ModelConfig{model, "group", kColour}
                                                : ModelConfig{model, "none", kGrey});
  if (slash == name.npos) return found;
  return {{model, find_norm(name.substr(slash + 1)).name, found.front().input}};
}

void serve_timing_requests(const ModelConfig& c, const Architecture& architecture, double peak,
                           const std::function<double(int64_t)>& time) {
  print_as_json(c, architecture, peak);
  for (int64_t steps = 0; std::fflush(stdout) == 0 && std::cin >> steps;) fmt::print("{}\n", time(steps));
}

bool measure_models(const SpeedOptions& options, double peak) {
  if (options.is_interactive) return measure(model_configs(options.model).front(), options, peak);
  fmt::print("# The model alone: forward, backward and update of one worker, batch {}\n", options.batch);
  fmt::print("# FMA peak of the core: {:.1f} GFLOP/s float32; medians of {}\n", 1e-9 * peak, options.repetitions);
  fmt::print("{:<33}{:>9}{:>8}{:>7}{:>8}{:>8}{:>7}\n", "# status  model", "samples/s", "GFLOP/s", "% peak", "fwd ms",
             "bwd ms", "upd ms");
  const CpuUtilisation core;
  bool is_correct = true;
  for (const ModelConfig& c : model_configs(options.model)) is_correct &= measure(c, options, peak);
  fmt::print("{}# Requirements apply only to whole training steps.\n",
             format_cpu_utilisation(core.value() / options.threads));
  fmt::print("# Work counts filter taps on the padding, which kernels may skip: > 100 % is possible.\n");
  return is_correct;
}

}  // namespace skewbench::train
