// Workers send quantised samples instead of gradients. A parameter server, worker 0 of a star, computes all gradients:
//   q_i = the worker's batch b_i at `bits` bits per value                     uplink, with the labels
//   g   = 1/n sum_i grad f(x; q_i)                                            on worker 0, which augments q_i
//   x   = sgd_step(x, g)
// --codec C: workers also compute and send C(grad f(x; b_i) - grad f(x; q_i)), whose mean is added to g.
// select s < 1: a sample with loss l in a batch with mean loss m is sent with probability
// p = min(1, s (1 + l/m) / 2) and weight 1/p. With --augment, worker 0 may train on another crop than the one that
// gave l, because a message does not say where a sample stood in its batch. Its expected weight is still 1.
// cache=on: worker 0 caches the samples, and a repeated sample is sent as its index.
// Only --codec and select need x on the workers, and only then is it broadcast in each step. Otherwise the workers are
// evaluated with the server's model, which costs no bytes.
//
// Hanna, Ezzeldin, Fragouli, Diggavi, "Quantizing data for distributed learning", arXiv 2012.07913.
// ONLY THE ABSTRACT WAS AVAILABLE. It describes quantised samples, an optional compressed gradient correction
// and importance sampling. The levels (sample_messages.h), probabilities, protocol and cache are ours,
// so this reproduces none of the paper's numbers.
//
// Worker 0 computes the running statistics as means over the workers' quantised batches.
// Importance sampling would bias them, so it requires a model without running statistics.
#include <numeric>

#include "base/random.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/parameter_server.h"
#include "bench/train/algorithms/sample_messages.h"
#include "comm/all_reduce/all_reduce.h"

namespace skewbench::train {

template <class T>
struct DataQuantization : Algorithm {
  explicit DataQuantization(Context<T>& c) : ctx(c) {
    REQUIRE(fraction == 1 || ctx.layout().statistics_begin() == ctx.layout().size(),
            "data_quantization:select={} would bias the running statistics; use --norm group or none", fraction);
    REQUIRE(fraction == 1 || ctx.task().why_no_batch_of_one().empty(),
            "data_quantization:select={} makes batches of one sample, where {}; use --norm group or none", fraction,
            ctx.task().why_no_batch_of_one());
    REQUIRE(!has_cache || !ctx.feed().has_feature_skew(),
            "data_quantization:cache=on needs the samples of the dataset, which a feature skew changes");
    if (!workers_need_model) ctx.complete_models = [this] { broadcast_server_model(); };
  }
  Context<T>& ctx;
  const partitions::Dataset& data = ctx.feed().dataset();
  const double fraction = ctx.parameters().number("select");
  const bool has_cache = ctx.parameters().word("cache") == "on", sends_difference = !ctx.hyper().codec.is_none();
  const bool workers_need_model = sends_difference || fraction < 1;
  const int64_t original_bytes = data.train_shape().bytes();
  SampleMessages samples{data.train_shape(), data.classes, ctx.parameters().count("bits"), fraction < 1,
                         has_cache ? &data.train : nullptr};
  LocalStep<T> local{ctx};
  ParameterServer<T> server{ctx};
  exchange::Meter uncounted;
  all_reduce::AllReduce<T> broadcast{ctx.exchange().transport(), ctx.exchange().placement(), uncounted,
                                     ctx.layout().size()};
  Vectors<T> difference = ctx.vectors("difference", Keep::scratch), sum = ctx.vectors("sum", Keep::scratch);
  const int sent =
      ctx.state().declare_worker("sent", ScalarType::i32, has_cache ? data.train.count / 32 + 1 : 1, Location::host);
  const int up = ctx.exchange().open({.name = "samples",
                                      .bound = samples.bytes(ctx.hyper().batch),
                                      .fixed_length = false,
                                      .location = Location::host});
  std::vector<std::vector<std::byte>> messages =
      std::vector<std::vector<std::byte>>(static_cast<std::size_t>(ctx.last() - ctx.first()));

  void step() override {
    ctx.for_each_worker([&](int i) {
      const Batch& batch = ctx.feed().draw_originals(i, ctx.hyper().batch);
      std::vector<std::byte>& message = messages[static_cast<std::size_t>(i - ctx.first())];
      message = samples.encode(fraction < 1 ? importance_sample(i, batch).batch() : batch,
                               ctx.state().template worker<int32_t>(sent, i));
      ctx.exchange().post(up, i, {message.data(), i == 0 ? 0 : std::ssize(message)});
      if (!sends_difference) return;
      compute_gradient(i, i, copy_samples(batch), difference(i));
      compute_gradient(i, i, decoded(message), ctx.gradient());
      ctx.combine_with_mixed_statistics({{1, difference(i)}, {-1, ctx.gradient()}}, difference(i));
    });
    ctx.exchange().run(/*phase=*/0, {up});
    T* const gradient = sum(ctx.first());
    ctx.zero(gradient, ctx.layout().size());
    if (sends_difference) server.reduce(difference, gradient);
    for (int j = 0; server.is_here() && j < ctx.workers(); ++j) {
      const exchange::Slice message =
          j == 0 ? exchange::Slice{messages[0].data(), std::ssize(messages[0])} : ctx.exchange().received(up, j, 0);
      Samples received = decoded({message.as<std::byte>(), static_cast<std::size_t>(message.count)});
      ctx.record_loss(0, compute_gradient(0, j, std::move(received), ctx.gradient()));
      ctx.combine_with_all_statistics({{1, gradient}, {1.0 / ctx.workers(), ctx.gradient()}}, gradient);
    }
    if (server.is_here()) local.update(0, gradient, ctx.x(0));
    if (workers_need_model) server.broadcast(ctx.layout().size());
  }

  void broadcast_server_model() {
    const T* model = broadcast.combine_among({0}, {1.0}, ctx.x);
    ctx.for_each_worker([&](int i) { ctx.copy(model, ctx.x(i)); });
  }

  Samples decoded(std::span<const std::byte> message) const {
    Samples received;
    samples.decode(message, received);
    return received;
  }

  Samples copy_samples(const Batch& originals) const {
    Samples copy;
    copy.values.assign(originals.samples, originals.samples + originals.count * original_bytes);
    copy.labels.assign(originals.labels, originals.labels + originals.count);
    return copy;
  }

  /// Loss and gradient on samples of `sender`, computed by `worker`. Every worker augments them alike.
  double compute_gradient(int worker, int sender, Samples sender_samples, T* gradient) {
    if (sender_samples.labels.empty()) {
      ctx.zero(gradient, ctx.layout().size());
      return 0;
    }
    ctx.feed().augment(sender, ctx.step(), sender_samples.values);
    Batch batch = sender_samples.batch();
    batch.worker = sender;
    batch.before = ctx.step() * ctx.hyper().batch;
    return ctx.loss_and_gradient(worker, ctx.x(worker), batch, gradient);
  }

  /// Samples a batch by importance. The weights make the mean over the selection an unbiased
  /// estimate of the batch mean.
  Samples importance_sample(int worker, const Batch& batch) {
    Samples seen = copy_samples(batch);
    ctx.feed().augment(worker, ctx.step(), seen.values);
    std::vector<double> loss;
    for (int64_t k = 0; k < batch.count; ++k)
      loss.push_back(
          ctx.evaluate(worker, ctx.x(worker), {1, seen.values.data() + k * data.shape.bytes(), batch.labels + k})
              .loss_sum);
    const double mean = std::accumulate(loss.begin(), loss.end(), 0.0) / static_cast<double>(batch.count);
    Random random(ctx.hyper().seed, static_cast<uint32_t>(worker), static_cast<uint32_t>(ctx.step()),
                  Purpose::importance);
    Samples selected;
    for (int64_t k = 0; k < batch.count; ++k) {
      const double probability =
          std::min(1.0, fraction * (1 + (mean > 0 ? loss[static_cast<std::size_t>(k)] / mean : 1)) / 2);
      if (random.uniform() >= probability) continue;
      selected.values.insert(selected.values.end(), batch.samples + k * original_bytes,
                             batch.samples + (k + 1) * original_bytes);
      selected.labels.push_back(batch.labels[k]);
      selected.numbers.push_back(batch.numbers[k]);
      selected.weights.push_back(static_cast<float>(1 / probability / static_cast<double>(batch.count)));
    }
    for (float& weight : selected.weights) weight *= static_cast<float>(selected.weights.size());
    return selected;
  }
};

const Registered<DataQuantization> data_quantization{
    {.name = "data_quantization",
     .description = "workers send quantised samples to a server, which trains on them (our design, after Hanna "
                    "et al. 2020)",
     .paper = "https://arxiv.org/abs/2012.07913",
     .runs_on = star,
     .default_topology = "star",
     .parameters = {{"bits", "4", "1 | 2 | 3 | 4 | 5 | 6 | 7 | 8", "bits per sample value"},
                    {"select", "1", "(0, 1]", "fraction of the samples to send, preferring those with a high loss"},
                    {"cache", "off", "off | on", "send a repeated sample as its index"}},
     .has_own_weights = true,
     .sends_samples = true,
     .codecs = Codecs::sums}};

}  // namespace skewbench::train
