// CUDA graphs and several streams must save launches without changing a bit.
// The emulator interleaves the streams at random, so a missing wait or shared scratch memory changes the result.
// ranks: 2
// environment: SKEWBENCH_CUDA_CHECKS=0 SKEWBENCH_CUDA_ORDER=random:1
#include <gtest/gtest.h>

#include "bench/train/testing/network_cases.h"
#include "bench/train/testing/short_run.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "kernels/testing/device_arrays.h"
#include "tools/emulator/machine/counts.h"

namespace skewbench::train::train_graph_cuda_mpi_test {

using network_cases::Case;
using network_cases::ExampleSamples;

/// A model on its own queue, with the parameters and gradients of two workers.
struct OnDevice {
  OnDevice(const Case& of, const Architecture& architecture, device::Choice choice, bool uses_graphs)
      : c(of), queue(std::move(choice)), network(architecture, transform_of(c), queue) {
    queue.use_graphs(uses_graphs);
    for (const uint32_t i : {0u, 1u})
      network.memory().upload(x.data() + i * size, network_cases::random_parameters<float>(network.layout(), i).data(),
                              4 * size);
  }

  struct Call {
    int64_t n = 2, parameters = 0, gradient = 0;
    bool is_weighted = false, is_augmented = false;
    int worker = 0;
    int64_t before = 0;
  };
  /// Returns the gradient on new samples, followed by the loss.
  std::vector<float> run(const Call& call) {
    const ExampleSamples samples(c, call.n, static_cast<uint32_t>(++calls));
    const std::vector<augment::Change> changes(samples.labels.size(), {calls % 2, calls % 3 - 1, 1});
    float* const gradient = gradients.data() + call.gradient * size;
    device::fill_bytes(gradient, 0x7F, 4 * size, queue.stream());
    double loss = 0;
    const uint64_t before = cuda_on_cpu::stream_operations;
    network.enqueue_gradient(
        x.data() + call.parameters * size,
        {call.n, samples.images.data(), samples.labels.data(), call.is_weighted ? samples.weights.data() : nullptr,
         call.is_augmented ? changes.data() : nullptr, augment::Problem{c.input.h, c.input.w, c.input.c}, call.worker,
         call.before},
        gradient, loss);
    operations = cuda_on_cpu::stream_operations - before;
    network.settle();
    std::vector<float> result(static_cast<std::size_t>(size) + 1, static_cast<float>(loss));
    network.memory().download(result.data(), gradient, 4 * size);
    return result;
  }

  Case c;
  device::Queue queue;
  Network network;
  const int64_t size = network.layout().size();
  Buffer<float> x{network.memory(), 2 * size}, gradients{network.memory(), 2 * size};
  int calls = 0;
  uint64_t operations = 0;  // of the last call; only the emulator counts them
};

TEST(GraphCuda, ResNet20ChoosesItsVersionsOnceAndIsOneLaunch) {
  NEEDS_DEVICE();
  const bool uses_graphs = exchange::test_communicator()->rank() == 0;
  const Case c{"resnet20", "group", {4, 4, 3}};
  OnDevice on(c, case_architecture(c), {}, uses_graphs);
  on.run({.n = 1, .is_augmented = true});
  const int64_t choices = on.queue.counts().choices;
  EXPECT_GE(choices, 2 * std::ssize(on.network.architecture().nodes()));
  for (int i = 1; i <= 3; ++i) on.run({.n = 1, .parameters = 1, .is_augmented = true, .before = i});
  fmt::print("ResNet-20: {} choices in all, {} stream operations per gradient\n", on.queue.counts().choices,
             on.operations);
  EXPECT_EQ(on.queue.counts().choices, choices);
  EXPECT_EQ(on.queue.counts().captures, uses_graphs ? 2 : 0);
  EXPECT_EQ(on.queue.counts().graph_launches, uses_graphs ? 3 : 0);
  if (!uses_graphs || !device::properties().is_on_cpu) return;
  EXPECT_EQ(on.operations, 1u);
}

void expect_graphs_to_follow_every_change(const device::Choice& choice) {
  for (const auto& [norm, has_dropout] : {std::pair{"group", false}, {"batch", true}, {"batch_renorm", false}}) {
    const Case c{"", norm, {3, 3, 4}};
    Architecture net(c.input, find_norm(norm), 2, false);
    net.run_samples = 100;
    int at = find_norm(norm).append(net, "norm", net.conv("conv", 0, {.channels = 8, .size = 2}), {.relu = true});
    net.linear("auxiliary", at, {.outputs = 10, .loss_weight = 0.3});
    if (has_dropout) at = net.dropout("dropout", at, 0.5);
    net.linear("output", at, {.outputs = 10});
    net.finish();
    OnDevice graph(c, net, choice, true), plain(c, net, choice, false);
    for (OnDevice* on : {&graph, &plain}) on->network.set_micro_batch(4);
    // Larger batches move the buffers. Those of 5 and 6 have two micro-batches, of which the first differs only in
    // the loss's divisor.
    const OnDevice::Call calls[] = {{},
                                    {.parameters = 1},
                                    {.gradient = 1},
                                    {.is_weighted = true},
                                    {.is_augmented = true},
                                    {.worker = 1},
                                    {.before = 50},
                                    {},
                                    {.n = 5},
                                    {.n = 6},
                                    {}};
    for (const OnDevice::Call& call : calls)
      for (int i = 0; i < 4; ++i)
        expect_same(graph.run(call), plain.run(call), fmt::format("{}, call {}, run {}", norm, &call - calls, i));
    EXPECT_GT(graph.queue.counts().graph_launches, graph.queue.counts().captures);
  }
}

void expect_streams_to_keep_the_bits(const std::string& model, const std::string& algorithm) {
  SCOPED_TRACE(algorithm);
  Settings settings = parse_case("train:synthetic:" + model + "/" + algorithm +
                                 "/batch=2/device=cuda/eval-samples=2/lr=0.1/lr-schedule=warmup:2");
  const auto run = [&](int streams, bool graph) {
    settings.cuda_streams = streams;
    settings.cuda_graph = graph;
    return train(settings, *exchange::test_communicator(), {.steps = 4, .evaluate = false});
  };
  const Outcome want = run(1, false), got = run(3, true);
  expect_same_models(got, want);
  expect_same(got.train_loss, want.train_loss, "training loss");
}

TEST(GraphCuda, FollowsEveryChange) {
  NEEDS_DEVICE();
  expect_graphs_to_follow_every_change({});
}

/// Compares the gradients of 12 batches of 2 samples.
void expect_host_gradients_without_new_captures(const Case& c, const Architecture& net) {
  OnDevice on(c, net, {}, /*uses_graphs=*/true);
  Network host(net, transform_of(c), Kernels::ref);
  const auto x = network_cases::random_parameters<float>(host.layout(), 0);
  for (int step = 0; step < 12; ++step) {
    const std::vector<float> got = on.run({.worker = step % 2, .before = 2 * step});
    const ExampleSamples samples(c, 2, static_cast<uint32_t>(on.calls));
    const LabelledImages<float> batch{
        2, samples.images.data(), samples.labels.data(), nullptr, nullptr, {}, step % 2, 2 * step};
    std::vector<float> want(x.size());
    double loss = 0;
    host.enqueue_gradient(x.data(), batch, want.data(), loss);
    for (std::size_t i = 0; i < want.size(); ++i) ASSERT_NEAR(got[i], want[i], 1e-4) << "step " << step;
  }
  EXPECT_EQ(on.queue.counts().captures, 4) << "two staging buffers for each of two workers";
}

TEST(GraphCuda, DropoutDrawsTheHostsMasksWithoutNewCaptures) {
  NEEDS_DEVICE();
  const Case c{"", "none", {3, 3, 4}};
  Architecture net(c.input, find_norm("none"), 2, false);
  net.linear("output", net.dropout("dropout", net.linear("hidden", 0, {.outputs = 24}), 0.5), {.outputs = 10});
  net.finish();
  expect_host_gradients_without_new_captures(c, net);
}

TEST(GraphCuda, BatchRenormWidensItsLimitsWithoutNewCaptures) {
  NEEDS_DEVICE();
  const Case c{"", "batch_renorm", {3, 3, 4}};
  Architecture net(c.input, find_norm("batch_renorm"), 2, false);
  net.run_samples = 32;  // the limits widen in batches 6 to 10, after the last capture
  const int conv = net.conv("conv", 0, {.channels = 8, .size = 2});
  net.linear("output", find_norm("batch_renorm").append(net, "norm", conv, {}), {.outputs = 10});
  net.finish();
  expect_host_gradients_without_new_captures(c, net);
}

// The reference waits for each gradient and passes the optimiser's options as kernel arguments. The emulator runs work
// as late as it may, so the graphs read the wrong batch and rate if the host reuses a staging buffer too early.
TEST(GraphCuda, StepsFollowTheOptimiserWhileTheHostRunsAhead) {
  NEEDS_DEVICE();
  const Case c{"logistic", "none", {8, 8, 3}};
  const auto run = [&](bool uses_graphs) {
    OnDevice on(c, case_architecture(c), {}, uses_graphs);
    const sgd::DeviceLayout layout(on.network.layout());
    Buffer<float> moments(on.network.memory(), 4 * on.size);
    on.run({.n = 5, .worker = 2});
    on.run({.n = 9, .worker = 2});  // from here on, only staging buffers grow
    std::vector<double> losses(48);
    std::vector<device::Event> ends(losses.size());
    for (uint32_t i = 0; i < losses.size(); ++i) {
      const int step = static_cast<int>(i / 2), worker = static_cast<int>(i % 2);
      const ExampleSamples samples(c, step == 8 ? 5 : 2, i);
      const LabelledImages<float> batch{samples.n, samples.images.data(), samples.labels.data(), nullptr, nullptr, {},
                                        worker};
      float *x = on.x.data() + worker * on.size, *gradient = on.gradients.data(),
            *m = moments.data() + 2 * worker * on.size;
      sgd::Step update{
          layout.table(), {.lr = 0.001 * i}, x, gradient, m, x, step < 20, step < 12 ? nullptr : m + on.size};
      update.options.correct_moments(step);
      if (uses_graphs) {
        EXPECT_TRUE(on.network.enqueue_step(batch, gradient, update, losses[i]));
      } else {
        on.network.enqueue_gradient(x, batch, gradient, losses[i]);
        on.network.settle();
        device::run(on.network.memory(), update);
      }
      ends[i].record(on.queue.stream());
      if (uses_graphs && step == 7 && device::properties().is_on_cpu) {
        EXPECT_FALSE(ends[i - 3].has_completed()) << "the host has waited for the worker's previous step";
      }
    }
    on.network.settle();
    std::vector<float> result(static_cast<std::size_t>(2 * on.size));
    on.network.memory().download(result.data(), on.x.data(), 8 * on.size);
    for (const double loss : losses) result.push_back(static_cast<float>(loss));
    return result;
  };
  expect_same(run(true), run(false), "parameters and losses");
}

TEST(StreamsCuda, EveryAlgorithmStaysBitIdentical) {
  NEEDS_DEVICE();
  for (const AlgorithmEntry& entry : algorithm_table())
    expect_streams_to_keep_the_bits("2x2x1,3,70,20/mlp/none",
                                    entry.default_topology + "/n7/iid/" + for_three_steps(entry.name) + "/seed2");
}

TEST(StreamsCuda, WorkspacesAndAugmentedImagesAreNotShared) {
  NEEDS_DEVICE();
  expect_streams_to_keep_the_bits("12x12x1,3,40,20/lenet5/group", "ring/n4/iid/d_psgd/seed2/augment=mirror+crop:2");
}

TEST(StreamsCuda, CudnnStaysBitIdentical) {
  NEEDS_DEVICE();
  if (const std::string reason = device::why_no_cudnn(); !reason.empty()) GTEST_SKIP() << reason;
  expect_graphs_to_follow_every_change({.vendor = true});
  expect_streams_to_keep_the_bits("16x16x3,3,70,20/resnet20/batch", "ring/n7/iid/d_psgd/seed2/kernels=vendor");
}

void expect_one_operation_per_worker(const std::string& algorithm) {
  SCOPED_TRACE(algorithm);
  const Settings settings = parse_case("train:synthetic:2x2x1,3,60,20/mlp/none/ring/n12/iid/" + algorithm +
                                       "/batch=2/device=cuda/lr-schedule=warmup:9");
  const CaseData data = load_case(settings);
  Trainer<float> trainer(settings, data.dataset, data.partition, *exchange::test_communicator());
  Context<float>& ctx = trainer.context();
  const device::Queue& queue = *trainer.queue();
  for (int step = 0; step < 3; ++step) trainer.step(step);
  const device::Queue::Counts before = queue.counts();
  std::map<device::Stream, int> launches;
  std::vector<uint64_t> operations;  // so far, after each graph launch
  ctx.task().between_layers = [&] {
    ++launches[queue.stream()];
    operations.push_back(cuda_on_cpu::stream_operations);
  };
  trainer.step(3);
  EXPECT_EQ(std::ssize(launches), kCudaStreams);
  EXPECT_EQ(queue.counts().captures, before.captures);
  EXPECT_EQ(queue.counts().graph_launches - before.graph_launches, ctx.last() - ctx.first());
  if (!device::properties().is_on_cpu) return;
  EXPECT_EQ(operations.back() - operations.at(operations.size() - 4), 3u)
      << "no message starts between the last four workers";
}

TEST(StreamsCuda, EachWorkerKeepsItsStreamAndItsStepIsOneOperation) {
  NEEDS_DEVICE();
  for (const char* algorithm :
       {"d_psgd/seed2", "qg_dsgdm_n/seed2", "qg_dsgdm_n/seed2/optimizer=adam", "relaysgd/seed2"})
    expect_one_operation_per_worker(algorithm);
}

}  // namespace skewbench::train::train_graph_cuda_mpi_test
