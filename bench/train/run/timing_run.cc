#include "bench/train/run/timing_run.h"

#include "bench/train/io/progress.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/run/trainer.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/tasks/python_task.h"
#include "partitions/datasets/value_name.h"

namespace skewbench::train {
namespace {

/// A stub task with the layout of another task and zero gradients.
class ZeroGradients : public Task<float> {
 public:
  explicit ZeroGradients(const Task<float>& task)
      : layout_(task.layout()), why_no_batch_of_one_(task.why_no_batch_of_one()) {}
  const Layout& layout() const override { return layout_; }
  double flops_per_sample() const override { return 0; }
  bool has_classes() const override { return false; }
  std::string why_no_batch_of_one() const override { return why_no_batch_of_one_; }
  void initial_parameters(uint64_t, float* parameters) const override { std::fill_n(parameters, layout_.size(), 0.f); }
  double loss_and_gradient(const float*, const Batch&, float* gradient) override {
    std::fill_n(gradient, layout_.size(), 0.f);
    return 0;
  }
  Evaluation evaluate(const float*, const Batch&) override { return {}; }

 private:
  const Layout layout_;
  const std::string why_no_batch_of_one_;
};

/// An algorithm in Python may decide by its gradients when it sends, so it gets real ones.
std::shared_ptr<Task<float>> task_to_time(const Settings& settings, const CaseData& data) {
  if (settings.algorithm_file) return data.python;  // without one, the trainer creates the model
  if (data.python) return std::make_shared<ZeroGradients>(*data.python);
  return std::make_shared<ZeroGradients>(*make_task<float>(settings, data.dataset));
}

/// Takes all steps. Returns the bytes sent up to each evaluation, as the mean over the workers.
std::vector<double> take_steps(const Settings& settings, Trainer<float>& trainer, Progress& progress) {
  Context<float>& ctx = trainer.context();
  std::vector<double> payload_bytes;
  int64_t step = 0;
  progress.begin(step, trainer.planned_steps(), /*counts_steps=*/true, progress.seconds());
  for (const int64_t last_step : trainer.evaluation_steps()) {
    for (; step < last_step; ++step) {
      trainer.step(ctx.samples().epoch_after(step));
      progress.step(step + 1);
    }
    REQUIRE(ctx.exchange().has_fixed_lengths(),
            "--time-on needs messages of fixed sizes, which {} does not have; train it with --network",
            settings.options.text("algorithm"));
    double sum = 0;
    ctx.for_each_worker([&](int i) { sum += static_cast<double>(ctx.meter().ledger.sent_by(i).payload); });
    payload_bytes.push_back(sum / ctx.workers());
  }
  return payload_bytes;
}

/// Throws unless one run without gradients gives the times on all networks.
void check_can_be_timed(const Settings& settings, const exchange::Communicator& communicator) {
  check_can_be_replayed(settings, communicator, "--time-on");
  REQUIRE(!settings.is_quadratics && !settings.on_device,
          "--time-on takes a model on the host, but neither quadratics nor a GPU; train this case with --network");
  for (const char* option : {"latency", "bandwidth", "network"})
    REQUIRE(settings.options.is_default(option), "the networks of --time-on have their own links, so omit --{} {}",
            option, settings.options.text(option));
  REQUIRE(!settings.eval_seconds,
          "--time-on needs the same evaluations on all networks, so give --eval-every in epochs or steps, not as {}",
          settings.options.text("eval-every"));
  REQUIRE(settings.options.is_default("stop-at"), "--time-on evaluates no model, so omit --stop-at {}",
          settings.options.text("stop-at"));
  REQUIRE(find_algorithm(settings.options.text("algorithm")).entry.name != "splitnn",
          "--time-on runs no layers, so it cannot size the messages of splitnn; train it with --network");
}

}  // namespace

void check_can_be_replayed(const Settings& settings, const exchange::Communicator& communicator, const char* option) {
  REQUIRE(communicator.size() == 1, "{} runs on one rank, not on {}", option, communicator.size());
  REQUIRE(!find_algorithm(settings.options.text("algorithm")).entry.is_asynchronous,
          "{} does not apply to {}, whose result depends on the network; train it with --network", option,
          settings.options.text("algorithm"));
  REQUIRE(!settings.stream, "{} does not apply to --stream {}, whose waits depend on the network; train with --network",
          option, settings.options.text("stream"));
  REQUIRE(!settings.hyper.absence.any() || settings.hyper.partial_participation,
          "{} does not apply to gossip with --absence {}; train it with --network", option,
          settings.options.text("absence"));
  REQUIRE(settings.hyper.codec.group_size() == 1,
          "{} does not apply to the groups of --codec {}; train it with --network", option,
          settings.options.text("codec"));
}

std::string time_on_networks(const Settings& settings, const std::vector<std::string>& names,
                             const exchange::Communicator& communicator) {
  check_can_be_timed(settings, communicator);
  Progress progress(stderr, /*is_active=*/true);
  const ProgressTicker ticker(progress);
  for (const std::string& choice : settings.choices) progress.log(choice);
  const auto warn = [&](const std::string& warning) {
    if (!warning.empty()) progress.log("WARNING: " + warning);
  };
  std::vector<topology::Network> networks;
  for (const std::string& name : names) {
    const std::string located =
        partitions::name_by_content(topology::with_file_prefix(name), settings.data, /*is_only_named=*/false).located;
    networks.push_back(placed_network(located, settings));
    warn(topology::unused_sites_warning(located, settings.workers));
  }
  const CaseData data = load_case(settings);
  warn(partitions::coverage_warning(data.partition, data.dataset.train.count));
  Trainer<float> trainer(settings, data.dataset, data.partition, communicator, task_to_time(settings, data));
  REQUIRE(!trainer.is_shorter_than_a_step(), "--epochs {} is less than one step", settings.epochs.count);
  const std::vector<double> payload_bytes = take_steps(settings, trainer, progress);

  progress.evaluating();
  const std::vector<int64_t> steps = trainer.evaluation_steps();
  std::string table = "network,mean_route,step,virtual_seconds,payload_bytes\n";
  for (std::size_t k = 0; k < networks.size(); ++k) {
    const std::string route = trainer.mean_route(networks[k]);
    const std::vector<double> seconds = trainer.comm_trace()->replay(networks[k], settings.speeds.route, steps);
    for (std::size_t row = 0; row < steps.size(); ++row)
      table += fmt::format("{},{},{},{},{}\n", names[k], route, steps[row], seconds[row], payload_bytes[row]);
  }
  return table;
}

}  // namespace skewbench::train
