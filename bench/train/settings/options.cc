#include "bench/train/settings/options.h"

#include "base/error.h"
#include "base/names.h"

namespace skewbench::train {

const std::vector<OptionGroup>& case_options() {
  static const std::vector<OptionGroup> table = {
      {"Data and model",
       {{"dataset", "fashion_mnist", "Image dataset, quadratics or pca.", kCommon},
        {"skew", "iid", "Split of the training set among the workers.", kCommon},
        {"shard-order", "sequential",
         "Which worker gets which shard of the split: sequential | random (drawn from the seed). Label skews "
         "default to random, because sequential gives consecutive workers the same classes, which slows gossip."},
        {"class-split", "fitted",
         "Method of --skew classes:K: exact (K classes each, in equal shards where possible) | fitted (shards may "
         "differ, and a worker may get fewer classes). That skew defaults to exact."},
        {"model", "lenet", "Model architecture. The datasets quadratics and pca are their own models.", kCommon},
        {"norm", "group", "Normalisation layer. Models without such layers default to none.", kCommon},
        {"init", "published",
         "Initial parameters: published | fan-in (weights uniform in +-1/sqrt(inputs), for short runs) | pytorch "
         "(biases too) | file:RESULT.h5 (every worker starts from the averaged model that --save-model has stored "
         "there)."},
        {"pixels", "standard",
         "Input range: standard (mean 0 and variance 1 per channel) | -1..1 | 0..1 | 0..255-mean (bytes minus the mean "
         "training image) | relaysum | imagenet (the fixed means and deviations of RelaySum's CIFAR-10 code, or of "
         "torchvision's models)."},
        {"augment", "none",
         "Augmentation: none | mirror | crop:PAD | mirror+crop:PAD | resized_crop (resizes a box of 8 to 100 % of the "
         "image, and mirrors). Determined by seed, worker, sample and pass."},
        {"running-stats", "local",
         "Batch norm's running statistics: local | mixed (exchanged like parameters) | sparse (through the threshold "
         "of gaia or the top-k of dgc, with momentum 0.001 instead of 0.1; a negative variance ends the run) | "
         "frozen. Defaults to mixed if some workers train rarely, as sampled or absent ones do."}}},
      {"Communication",
       {{"workers", "16",
         "Number of workers. Each has its own data and model. A graph of fixed size replaces the default.", kCommon},
        {"topology", "ring", "Communication graph. An algorithm that cannot run on the default selects its own.",
         kCommon},
        {"algorithm", "d_psgd",
         "Training algorithm, as NAME[:KEY=VALUE,...], or your own as FILE.py[:KEY=VALUE,...]. With --case, it says "
         "where that file is.",
         kCommon},
        {"weights", "metropolis",
         "Mixing weights: metropolis | lazy (a worker keeps half) | max_degree | edge:W (W on every edge). "
         "An algorithm that is unstable with metropolis defaults to lazy."},
        {"codec", "none", "Message compression. Most algorithms support bf16 and int8."},
        {"as-published", "false",
         "Allow a published codec with which training can diverge. The result carries a warning."},
        {"drop", "0",
         "Probability of losing a message, determined by seed, edge and round. Each algorithm has its own rule for "
         "this."},
        {"absence", "none",
         "Steps in which workers are offline: none | random:ON:OFF (seeded intervals with these mean numbers of steps) "
         "| FILE.csv (with the columns worker,from,until)."},
        {"all-reduce", "fixed_order",
         "Summation of an all-reduce: fixed_order | library (MPI_Allreduce, or ncclAllReduce if the transport is "
         "nccl). library is not bit-identical across rank counts, and the result carries a warning."},
        {"exchange", "auto", "Transport between ranks. auto selects the one that copies least."}}},
      {"Training",
       {{"epochs", "3", "Length of the run. May be a fraction, or steps: 11800steps.", kCommon},
        {"last-round", "open",
         "End of a run whose last step falls between two periodic averages: average (that step ends the round, and "
         "--stop-at waits for a round's end) | open (no average). Such runs default to average."},
        {"batch", "32", "Samples per worker and step.", kCommon},
        {"lr", "0.05", "Learning rate.", kCommon},
        {"lr-schedule", "constant",
         "Learning rate schedule: constant, or a comma-separated list of warmup:EPOCHS[:START] (rises from START or 0; "
         "no warm-up if --lr is below START), ramp:EPOCHS (a warm-up from 0 that is one step ahead), "
         "decay:EPOCH:FACTOR, inverse:EPOCHS (divides by 1 + epoch / EPOCHS) and cosine (falls to 0 from the end of "
         "the warm-up to the end of the run). Times may be steps: decay:5900steps:0.1."},
        {"optimizer", "sgd", "Local optimiser: sgd | adam | adamw (beta1 is --momentum, beta2 is 0.999)."},
        {"momentum", "0.9", "Momentum of the local optimiser, or 0 for none."},
        {"momentum-kind", "nesterov", "Momentum variant: nesterov | heavy_ball."},
        {"weight-decay", "0.0001", "L2 penalty, added to the gradient; adamw applies it to the model directly."},
        {"clip-norm", "none",
         "Maximum norm of a worker's gradient, as in PyTorch's clip_grad_norm_. Applies before weight decay, momentum "
         "and any averaging."},
        {"stop-at", "none",
         "End at the first evaluation where the averaged model has this accuracy (87%) or this loss (2.2). On "
         "quadratics, the loss counts from the optimum."},
        {"stop-on", "subset",
         "Test samples on which the target of --stop-at must hold: full (an evaluation that meets it is repeated on "
         "the whole test set) | subset (see --eval-samples). Runs with a target default to full, unless --eval-full is "
         "0."},
        {"seed", "1", "Seed of all random numbers. Covers the initial parameters, the split and the sample order.",
         kCommon},
        {"device", "host", "Compute device: host (or cpu) | cuda (or gpu).", kCommon},
        {"kernels", "auto",
         "Kernel versions: auto (the device's defaults) | ref (reference loops on the host, accumulating in double). "
         "On cuda also hand (same as auto) | vendor (cuDNN where available) | hand:OPERATION=VERSION,..."},
        {"precision", "fp32",
         "Arithmetic of convolutions and linear layers: fp32. On cuda also, with tensor cores, tf32 (11-bit operands) "
         "| 3xtf32 (three tf32 products, close to fp32; not for cuDNN or --task)."}}},
      {"Evaluation",
       {{"eval-every", "1",
         "Epochs between evaluations. May be a fraction, steps (50steps), simulated seconds (30s), or a percentage of "
         "the "
         "steps so far (10%)."},
        {"eval-samples", "2000", "Size of the stratified test subset for intermediate evaluations."},
        {"eval-full", "1", "Number of evaluations at the end that use the whole test set. May be 0."},
        {"eval-workers", "64", "Maximum number of workers to evaluate. Larger runs evaluate a fixed sample."},
        {"eval-point", "after_mixing",
         "Models to evaluate: after_mixing | before_mixing (after the local step). Does not affect training."},
        {"eval-gossip", "0",
         "Rounds of gossip averaging after the last step. The result is recorded as accuracy_after_gossip."},
        {"eval-own", "false",
         "Also score each worker on its own test samples: those of its groups with --skew groups, otherwise a subset "
         "with its label distribution."},
        {"holdout", "0",
         "Size of a stratified validation set, held out from training and evaluated instead of the test set."},
        {"trajectory", "false", "Write every worker's parameters after every step."}}},
      {"Simulated time",
       {{"sample-time", "0.001",
         "Compute time per sample in seconds: one value, a comma-separated value per worker, uniform:LOW:HIGH or "
         "normal:MEAN:SD."},
        {"network", "none",
         "Simulated links between the workers: a name, or FILE.csv. With none, --latency and --bandwidth describe "
         "them."},
        {"mean-route", "fastest",
         "All-reduce algorithm assumed by the network model: ring | tree | hub | hub:WORKER | fastest (the best of "
         "these) | direct (as the driver "
         "sums; compare this one with real runs). Affects only simulated time."},
        {"latency", "0.0001",
         "One-way link latency in seconds. Takes the forms of --sample-time (per sender), or n x n values by "
         "sender and receiver."},
        {"bandwidth", "125000000",
         "Bytes per second of a link, and of a worker's uplink and downlink. Takes the forms of --latency; n x n "
         "values have the latter on the diagonal."},
        {"stream", "none",
         "Samples that arrive at each worker per second, from 8 to 1024. Workers wait for their batches. Takes the "
         "forms of --sample-time, or the ScaDLES paper's uniform38, uniform300, normal64 or normal256."}}},
  };
  return table;
}

Options::Options() {
  for (const OptionGroup& group : case_options())
    for (const Option& option : group.options) values_[option.name] = option.default_value;
}

double Options::number(const std::string& name) const { return parse_number(text(name), "--" + name); }
int64_t Options::integer(const std::string& name) const { return parse_integer(text(name), "--" + name); }

bool Options::flag(const std::string& name) const {
  const std::string& value = text(name);
  REQUIRE(value == "true" || value == "false", "--{} must be true or false, not '{}'", name, value);
  return value == "true";
}

bool Options::is_default(const std::string& name) const {
  static const Options standard;
  return text(name) == standard.text(name);
}

void Options::set(const std::string& name, const std::string& value) {
  const auto at = values_.find(name);
  if (at == values_.end()) {
    std::vector<std::string> known;
    for (const auto& option : values_) known.push_back(option.first);
    fail_unknown("option", name, known);
  }
  at->second = value;
}

std::vector<std::string> split_at(char separator, const std::string& text) {
  std::vector<std::string> parts(1);
  for (const char c : text) {
    if (c == separator)
      parts.emplace_back();
    else
      parts.back() += c;
  }
  return parts;
}

}  // namespace skewbench::train
