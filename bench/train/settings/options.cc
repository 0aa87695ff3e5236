#include "bench/train/settings/options.h"

#include "kernels/base/error.h"
#include "kernels/base/names.h"
#include "partitions/value_name.h"

namespace skewbench::train {

const std::vector<Option>& option_table() {
  static const std::vector<Option> table = {
      {"dataset", "fashion_mnist", "the images, or `quadratics`"},
      {"model", "lenet", "the network; `quadratics` with the data set of that name"},
      {"norm", "group",
       "none | batch | group | group:G (G groups a layer; group means 2) | evo_norm (EvoNorm-S0 everywhere) | evo_norm_first (as "
       "published: "
       "batch norm before a residual is added, with the test batch's statistics) | batch_renorm; a model without norms turns the default "
       "into none"},
      {"workers", "16", "nodes of the topology, each with its own data and parameters"},
      {"topology", "ring", "who sends to whom"},
      {"weights", "metropolis", "of mixing with neighbours: metropolis | lazy (half of it stays) | max_degree | edge:W (W on every edge)"},
      {"skew", "iid", "how the training set is divided over the workers"},
      {"algorithm", "d_psgd", "how workers learn and agree"},
      {"codec", "none", "how messages are shortened, by algorithms that bear it"},
      {"as-published", "false",
       "true: run a codec that some source used although training can diverge with it; the result carries a warning"},
      {"lr", "0.05", "learning rate"},
      {"lr-schedule", "constant",
       "constant, or warmup:EPOCHS, decay:EPOCH:FACTOR and inverse:EPOCHS (divided by 1 + epoch / EPOCHS) parts with commas between; times "
       "may be steps: decay:5900steps:0.1"},
      {"optimizer", "sgd", "of a worker's own step: sgd | adam (--momentum is its first beta, the second is 0.999)"},
      {"momentum", "0.9", "of a worker's own step, 0 for none"},
      {"momentum-kind", "nesterov", "nesterov | heavy_ball"},
      {"weight-decay", "0.0001", "times the parameter, added to its gradient"},
      {"batch", "32", "samples per worker and step"},
      {"epochs", "3", "passes over all training samples together, may be a fraction; or steps: 11800steps"},
      {"stop-at", "none", "for quadratics: end the run at the first evaluation where the mean model's loss is within this of the optimum"},
      {"seed", "1", "of the initial parameters, the split, the order of samples and every other draw"},
      {"init", "published",
       "initial parameters: published | fan-in (weights uniform in +-1/sqrt(inputs), for short runs) | pytorch (biases too)"},
      {"pixels", "standard",
       "range of the network's input: standard (mean 0 and variance 1 per channel) | -1..1 | 0..1 | 0..255-mean (bytes minus the mean "
       "training image)"},
      {"device", "host", "host | cuda: where vectors, batches and activations are"},
      {"exchange", "auto",
       "how vectors travel: shared (ranks of a host read them in place) | mpi (point to point) | neighbours (MPI's neighbour "
       "collectives); on a device mpi | staged (MPI through page-locked copies) | nccl; auto: what copies least"},
      {"kernels", "auto",
       "auto: per operation the default of the device; ref: plain loops with double accumulators on the host; on cuda also "
       "hand (the same as auto), vendor (cuDNN where it has the operation), and hand:OPERATION=VERSION,... "
       "to name versions"},
      {"eval-every", "1", "epochs between evaluations, may be a fraction; or steps: 50steps"},
      {"eval-samples", "2000", "test images, class-balanced, of the evaluations before those that use all"},
      {"eval-full", "1", "how many evaluations use the whole test set, counted from the last; may be none"},
      {"eval-workers", "64", "evaluate every worker up to so many, otherwise a fixed sample of so many"},
      {"eval-point", "after_mixing", "models to evaluate: after_mixing | before_mixing (right after the local step); training is the same"},
      {"eval-gossip", "0", "rounds of gossip averaging after the last step; the result records each worker's accuracy after them"},
      {"holdout", "0",
       "so many training samples, class-balanced, are held back and evaluated instead of the test set: for choosing options"},
      {"drop", "0", "the probability that a message is lost, by (seed, edge, round); what a worker does then is its algorithm's"},
      {"sample-time", "0.001",
       "seconds that a worker takes for a sample on the virtual clock: one for all, or for each with commas between, or "
       "uniform:LOW:HIGH, normal:MEAN:SD by seed"},
      {"latency", "0.0001",
       "seconds that a message takes on that clock: in the same forms, by sender, or n x n of them by sender and receiver"},
      {"bandwidth", "125000000", "bytes a second of a link on that clock, in the same forms"},
      {"stream", "none",
       "training samples arrive at each worker at so many a second of that clock, and whoever needs them waits: one number, or the "
       "other forms; or uniform38, uniform300, normal64, normal256, from 8 to 1024, as in the ScaDLES paper"},
      {"running-stats", "local", "batch norm's running statistics: local | mixed (exchanged like parameters) | frozen"},
      {"augment", "none",
       "none | mirror | crop:PAD | mirror+crop:PAD | resized_crop (a box of 8 to 100 % of the image stretched to its size, and mirror), by "
       "(seed, worker, sample, pass)"},
      {"trajectory", "false", "true: write every worker's vector after every step"},
  };
  return table;
}

Options::Options() {
  for (const Option& option : option_table()) values_[option.name] = option.standard;
}

double Options::number(const std::string& name) const { return parse_number(text(name), "--" + name); }
int64_t Options::integer(const std::string& name) const { return parse_integer(text(name), "--" + name); }

bool Options::flag(const std::string& name) const {
  const std::string& value = text(name);
  REQUIRE(value == "true" || value == "false", "--{} is true or false, not '{}'", name, value);
  return value == "true";
}

void Options::set(const std::string& name, const std::string& value) {
  const auto at = values_.find(name);
  if (at == values_.end()) {
    std::vector<std::string> known;
    for (const Option& option : option_table()) known.push_back(option.name);
    fail_unknown("option", name, known);
  }
  at->second = partitions::one_spelling(value);
}

}  // namespace skewbench::train
