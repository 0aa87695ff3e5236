// build/bin/bench_train measures the time and memory of training. `skewbench bench train` runs all its modes.
//
//   bench_train                                 the models alone on one core, or on --threads T
//   bench_train --device cuda                   whole steps and their phases on one GPU
//   mpirun -np R bench_train --training         whole steps: 1 and 8 workers per rank
//   mpirun -np R bench_train --memory WORKERS   peak memory of all ranks; one case per process
//   bench_train --check R ...                   only checks the options, without MPI or a GPU
//
// README.md explains the output and how FLOPs are counted.
#include <CLI/CLI.hpp>
#include <fmt/format.h>
#include <omp.h>

#include <algorithm>
#include <exception>
#include <map>
#include <optional>
#include <string>

#include "base/program_help.h"
#include "bench/harness/environment.h"
#include "bench/throughput/clock.h"
#include "bench/throughput/speed.h"
#include "bench/train/models/models.h"
#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/run/case_runner.h"
#include "bench/train/tasks/make_task.h"
#include "kernels/products/dnnl_version.h"

namespace skewbench::train {
namespace {

struct CommandLine {
  SpeedOptions speed;
  bool is_training = false;
  int memory_workers = 0, checked_ranks = 0;
  double memory_limit = 4;
  Options options;  // for --memory
  std::string data, device = "host";
};

void describe(CLI::App& app, CommandLine& line) {
  std::vector<std::string> models;
  for (const Named& model : list_models()) models.push_back(model.name);
  app.add_flag("--list")->description("List the models");
  app.add_option("--check", line.checked_ranks)->check(CLI::PositiveNumber)->group("");
  app.add_option("--batch", line.speed.batch, "Samples per worker and step")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_option("--repetitions", line.speed.repetitions, "Repetitions per median")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_option("--micro-batch", line.speed.micro_batch, "Models: micro-batch size; 0: the model's default")
      ->check(CLI::NonNegativeNumber)
      ->capture_default_str();
  app.add_flag("--layers", line.speed.layers, "Models: also print the time per layer");
  app.add_flag("--training", line.is_training, "Time whole training steps on all ranks");
  app.add_option("--model", line.speed.model, "Time only this model, or MODEL/NORM")
      ->transform([models](const std::string& name) {
        const std::size_t slash = std::min(name.find('/'), name.size());
        const std::string model = as_listed(name.substr(0, slash), list_models());
        if (const std::string why = CLI::IsMember(models)(model); !why.empty()) throw CLI::ValidationError(why);
        return model + in_lower_case(name.substr(slash));
      });
  app.add_option("--threads", line.speed.threads, "Models: compute threads")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_flag("--turns", line.speed.is_interactive, "Read step counts from stdin (for 'skewbench bench pytorch')")
      ->needs("--model");
  app.add_option("--memory", line.memory_workers, "Measure the peak memory of this many LeNet workers")
      ->check(CLI::PositiveNumber);
  app.add_option("--limit", line.memory_limit, "Memory: limit in GB")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  for (const std::string name : {"algorithm", "topology", "dataset"}) {
    const auto set = [&line, name](const std::string& value) { set_option(line.options, name, value); };
    app.add_option_function<std::string>("--" + name, set, "Memory: as for train")
        ->default_str(line.options.text(name));
  }
  app.add_option("--data", line.data, "Memory: as for train");
  app.add_option("--device", line.device, "cuda: time whole steps on one GPU")
      ->transform(device_name)
      ->check(CLI::IsMember({"host", "cuda"}));
  app.option_defaults()->always_capture_default();
  app.add_option("--workers", line.speed.workers, "GPU: workers on the ring")->check(CLI::Range(2, 1024));
  app.add_option("--kernels", line.speed.kernels, "GPU: as for train")->transform(in_lower_case);
  app.add_option("--precision", line.speed.precision, "GPU: as for train")->transform(in_lower_case);
  app.add_option("--cuda-graph", line.speed.cuda_graph, "GPU: as for train")->check(CLI::IsMember({"on", "off"}));
  app.add_option("--cuda-streams", line.speed.cuda_streams, "GPU: as for train")->check(CLI::Range(1, 32));
}

void check_device_options(const CLI::App& app, bool on_device, int ranks) {
  for (const char* name : {"--workers", "--kernels", "--precision", "--cuda-graph", "--cuda-streams"})
    REQUIRE(on_device || app.count(name) == 0, "{} requires --device cuda", name);
  for (const char* name :
       {"--training", "--memory", "--layers", "--threads", "--micro-batch", "--algorithm", "--topology", "--dataset"})
    REQUIRE(!on_device || app.count(name) == 0, "{} requires --device host", name);
  REQUIRE(!on_device || ranks == 1, "--device cuda times one GPU on 1 rank, not {}", ranks);
}

void print_header(const exchange::Communicator& communicator, int threads, bool& is_oversubscribed) {
  const harness::Cores cores = harness::count_cores(communicator.handle(), threads);
  is_oversubscribed = cores.is_oversubscribed;
  if (communicator.rank() != 0) return;
  std::map<std::string, std::string> known;
  for (const auto& [key, value] : harness::describe_environment(cores, "")) known[key] = value;
  fmt::print("# {}, {}, oneDNN {}\n# ranks: {} of {}; cores: {}; {}oversubscribed\n", known["cpu"],
             dnnl_support::instruction_set(), dnnl_support::onednn_version(), cores.ranks,
             threads == 1 ? "one thread" : fmt::format("{} threads", threads), cores.cores,
             cores.is_oversubscribed ? "" : "not ");
}

/// Validates the options before any measurement starts. Returns the settings for --memory.
std::optional<Settings> prepare(CommandLine& line, int ranks) {
  for (const ModelConfig& c : model_configs(line.speed.model))
    make_architecture(c.model, {.input = c.input, .classes = 10, .norm = c.norm});
  if (line.memory_workers == 0) {
    REQUIRE(!line.is_training || ranks >= 2, "--training needs at least 2 ranks, not {}", ranks);
    REQUIRE(line.is_training || ranks == 1, "models are timed on 1 rank, not {}; use --training for more", ranks);
    return std::nullopt;
  }
  set_option(line.options, "workers", std::to_string(line.memory_workers));
  set_option(line.options, "batch", std::to_string(line.speed.batch));
  set_option(line.options, "lr", "0.001");
  const Settings settings = check_options(line.options, line.data);
  REQUIRE(settings.has_images, "--memory needs an image dataset, not quadratics or pca");
  exchange::Placement(settings.workers, ranks, /*rank=*/0);
  return settings;
}

/// Throws if a job of --check ranks would reject the options.
void check(const CLI::App& app, CommandLine& line) {
  check_device_options(app, line.device == "cuda", line.checked_ranks);
  prepare(line, line.checked_ranks);
}

bool measure(CommandLine& line, const exchange::Communicator& communicator) {
  if (line.device == "cuda") return agreed([&] { return measure_device(line.speed, communicator); });
  std::optional<Settings> memory;
  CaseData data;
  agreed([&] {
    exchange::agree(communicator, [&] {
      memory = prepare(line, communicator.size());
      if (memory) data = load_case(*memory);
    });
  });
  if (memory) return measure_memory(*memory, data, line.memory_limit, communicator);
  print_header(communicator, line.speed.threads, line.speed.is_oversubscribed);
  MPI_CALL(MPI_Barrier(communicator.handle()));  // load all cores at once, which may lower their clock
  const double peak = fma_peak();
  return line.is_training ? measure_training(line.speed, peak, communicator) : measure_models(line.speed, peak);
}

}  // namespace
}  // namespace skewbench::train

int main(int argc, char** argv) {
  using namespace skewbench;
  harness::ignore_onednn_variables();
  omp_set_num_threads(1);
  train::CommandLine line;
  CLI::App app("Measures the time and memory of training, relative to the measured peak.", "bench_train");
  skewbench::set_help_and_version(app);
  train::describe(app, line);
  if (std::find(argv, argv + argc, std::string("--list")) != argv + argc) {  // needs no MPI
    for (const Named& model : train::list_models()) fmt::print("{}\n", model.name);
    return 0;
  }
  std::exception_ptr parse_error;  // waits for MPI, so that only one rank reports it
  try {
    app.parse(argc, argv);
  } catch (const std::exception&) {
    parse_error = std::current_exception();
  }
  try {
    if (app.count("--check") > 0) {
      if (parse_error) std::rethrow_exception(parse_error);
      train::check(app, line);
      return 0;
    }
    const exchange::MpiSession session(&argc, &argv);
    const exchange::Communicator communicator;
    try {
      if (parse_error) std::rethrow_exception(parse_error);
      train::agreed([&] { train::check_device_options(app, line.device == "cuda", communicator.size()); });
      return train::measure(line, communicator) ? 0 : 1;
    } catch (const CLI::ParseError& error) {
      return communicator.rank() == 0 ? app.exit(error) : error.get_exit_code();
    } catch (const train::CollectiveError& error) {
      if (communicator.rank() == 0) fmt::print(stderr, "bench_train: {}\n", error.what());
      return 1;
    } catch (const std::exception& error) {
      fmt::print(stderr, "bench_train: rank {}: {}\n", communicator.rank(), error.what());
      exchange::abort_all_ranks();
    }
  } catch (const CLI::ParseError& error) {
    return app.exit(error);
  } catch (const std::exception& error) {
    if (*error.what()) fmt::print(stderr, "bench_train: {}\n", error.what());
  }
  return 1;
}
