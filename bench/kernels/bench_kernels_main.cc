// build/bin/bench_kernels: times each kernel on the host and on a CUDA device. `skewbench bench kernels` starts it.
//
// It sweeps operation, direction, layer (shapes/*.txt), batch size, implementation and cache state.
//
//   build/bin/bench_kernels --only 'conv2d/forward/resnet20.conv16/n:32/'
//   build/bin/bench_kernels --models lenet --batches 1,32 --place host --out build/bench/lenet
//   build/cuda_on_cpu/bin/bench_kernels --place device     emulated kernels: counts instead of times
//   build/bin/bench_kernels --check 1 ...                  only checks the options, without a GPU
//
// README.md explains the output.
#include <benchmark/benchmark.h>
#include <CLI/CLI.hpp>
#include <fmt/format.h>
#include <omp.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <optional>
#include <set>

#include "base/error.h"
#include "base/names.h"
#include "base/partial_file.h"
#include "base/program_help.h"
#include "bench/harness/environment.h"
#include "bench/kernels/operations.h"
#include "bench/kernels/peaks.h"
#include "bench/kernels/pytorch.h"
#include "bench/kernels/runner.h"
#include "kernels/products/dnnl_version.h"

namespace skewbench::bench_kernels {
namespace {

/// Returns this folder below the current one, or else in the clone or installation that holds this program.
std::string own_folder(const std::filesystem::path& folder) {
  std::error_code ignored;
  if (std::filesystem::exists(folder, ignored)) return folder;
  return (std::filesystem::read_symlink("/proc/self/exe", ignored) / "../../.." / folder).lexically_normal();
}

struct CommandLine {
  std::string shapes = own_folder("bench/kernels/shapes"), package = own_folder("python/skewbench");
  std::string place = "all", cache = "all", out;
  std::vector<std::string> models;
  std::vector<int64_t> batches = {1, 8, 32, 128};
  RunOptions run;
  bool is_list = false, needs_gpu = false;
  int checked_ranks = 0;
};

/// Translates a filter of Google Benchmark into a regular expression.
/// There, "all" selects every row and "-X" those that X does not.
std::string filter_to_regex(const std::string& filter) {
  if (filter == "all") return "";
  if (filter.starts_with('-')) return fmt::format("^(?!.*(?:{}))", filter.substr(1));
  return filter;
}

/// Google Benchmark writes half a second as 0.5 or 0.5s.
std::string without_unit(std::string seconds) {
  if (seconds.ends_with('s')) seconds.pop_back();
  return seconds;
}

/// Throws for an option of Google Benchmark that has no meaning here, because rows have their own statistics and files.
void require_known_benchmark_option(const CLI::App& app, const std::string& word) {
  const std::string name = word.substr(0, word.find('='));
  REQUIRE(!name.starts_with("--benchmark_") || app.get_option_no_throw(name),
          "{} does not apply: only --benchmark_filter, --benchmark_min_time and --benchmark_list_tests do, and --out "
          "writes files",
          name);
}

/// Google Benchmark takes its flags from the variables BENCHMARK_* before main(), so this starts again without them.
void ignore_benchmark_variables() {
  if (!harness::unset_variables("BENCHMARK_.*")) return;
  std::ifstream command_line("/proc/self/cmdline");  // unlike argv, it includes the bundle's loader
  std::vector<std::string> words;
  for (std::string word; std::getline(command_line, word, '\0');) words.push_back(word);
  std::vector<char*> pointers(words.size() + 1);
  std::ranges::transform(words, pointers.begin(), [](std::string& word) { return word.data(); });
  execv(std::filesystem::read_symlink("/proc/self/exe").c_str(), pointers.data());
  fail("cannot start again without the variables BENCHMARK_*: {}", std::strerror(errno));
}

void describe(CLI::App& app, CommandLine& line) {
  app.add_option("--shapes", line.shapes, "Folder of shape files")->capture_default_str();
  app.add_option("--models", line.models, "Shape files to run, e.g. lenet,resnet20")->delimiter(',');
  app.add_option("--batches", line.batches, "Batch sizes")
      ->delimiter(',')
      ->check(CLI::Range(1, 65'536))
      ->capture_default_str();
  app.add_option("--place", line.place, "Where to run the kernels")
      ->transform(place_name)
      ->check(CLI::IsMember({"all", "host", "device"}))
      ->capture_default_str();
  app.add_option("--cache", line.cache, "Cache state of the arrays at each call")
      ->transform(in_lower_case)
      ->check(CLI::IsMember({"all", "cold", "hot"}))
      ->capture_default_str();
  app.add_option("--only,--benchmark_filter", line.run.only,
                 "Run only rows that match this regex;\n-REGEX leaves them out")
      ->transform(filter_to_regex);
  app.add_option("--min-time,--benchmark_min_time", line.run.min_time_s, "Sampling time per row, in seconds")
      ->transform(without_unit)
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_option("--limit", line.run.limit, "Max multiply-adds + words per emulated kernel")
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  app.add_option("--out", line.out, "Write OUT.jsonl, OUT.csv and OUT.h5");
  app.add_flag("--needs-gpu", line.needs_gpu, "Fail if there is no GPU");
  app.add_flag("--list,--benchmark_list_tests", line.is_list, "Print the row names and exit");
  app.add_option("--package", line.package)->group("");  // the folder of the Python package
  app.add_option("--check", line.checked_ranks)->check(CLI::Range(1, 1))->group("");
}

/// Returns "" if there is a real GPU. Emulated CUDA does not count.
std::string why_no_gpu() {
  const std::string reason = device::why_unusable();
  if (!reason.empty()) return reason;
  return device::properties().is_on_cpu ? "these kernels run on the CUDA emulator" : "";
}

harness::Columns result_attributes(const Peaks& host, const Peaks& on_device, const std::string& device_name,
                                   const std::string& pytorch_version, const std::string& argv) {
  const auto cores = static_cast<int>(sysconf(_SC_NPROCESSORS_ONLN));
  harness::Columns attributes;
  for (auto& [name, text] : harness::describe_environment({1, cores, false, {host_name()}}, argv))
    attributes.emplace_back(name, text);
  attributes.emplace_back("onednn", dnnl_support::onednn_version());
  attributes.emplace_back("pytorch", pytorch_version);
  attributes.emplace_back("instruction_set", dnnl_support::instruction_set());
  attributes.insert(attributes.end(), {{"device", device_name},
                                       {"host_peak_bytes_per_second", host.bytes_per_second},
                                       {"host_peak_flops_per_second", host.flops_per_second},
                                       {"device_peak_bytes_per_second", on_device.bytes_per_second},
                                       {"device_peak_flops_per_second", on_device.flops_per_second},
                                       {"device_peak_tensor_flops_per_second", on_device.tensor_flops_per_second}});
  return attributes;
}

void print_peaks(const CommandLine& line, const Peaks& host, const Peaks& on_device, const std::string& device_name) {
  if (line.run.on_host)
    fmt::print("# host: one core, {:.1f} GB/s in place, {:.1f} GFLOP/s FMA\n", 1e-9 * host.bytes_per_second,
               1e-9 * host.flops_per_second);
  if (!line.run.on_device)
    fmt::print("# device: {}\n", device_name);
  else if (on_device.bytes_per_second == 0)
    fmt::print("# device: {}: counts, no times\n", device_name);
  else
    fmt::print("# device: {}, {:.0f} GB/s, {:.0f} GFLOP/s FMA, {:.0f} GFLOP/s tf32 tensor cores\n", device_name,
               1e-9 * on_device.bytes_per_second, 1e-9 * on_device.flops_per_second,
               1e-9 * on_device.tensor_flops_per_second);
}

void register_benchmarks(Runner& runner, const CommandLine& line) {
  const std::vector<Shape> shapes = read_shapes(line.shapes);
  std::vector<std::string> known;
  for (const Shape& shape : shapes)
    if (known.empty() || known.back() != shape.model) known.push_back(shape.model);
  for (const std::string& model : line.models)
    if (std::ranges::count(known, model) == 0) fail_unknown("model", model, known);
  for (const Shape& shape : shapes) {
    if (!line.models.empty() && !std::ranges::contains(line.models, shape.model)) continue;
    std::set<int64_t> batches(line.batches.begin(), line.batches.end());
    if (make_benchmarks(shape, *batches.begin()).empty()) batches = {1};  // the operation has no batch
    for (const int64_t n : batches)
      for (Benchmark& bench : make_benchmarks(shape, n)) runner.add(std::move(bench));
  }
}

void choose_rows(CommandLine& line, bool has_device) {
  line.run.on_host = line.place != "device";
  line.run.on_device = line.place != "host" && has_device;
  line.run.cold = line.cache != "hot";
  line.run.hot = line.cache != "cold";
}

/// Throws if a node with a GPU would reject the options.
void check(CommandLine line) {
  choose_rows(line, /*has_device=*/true);
  Runner runner(line.run, {}, {}, [](const Row&) {});
  register_benchmarks(runner, line);
  const bool lacks_vendor_rows = line.run.on_device && !device::has_cudnn();  // the job's build may have them
  REQUIRE(!runner.names().empty() || lacks_vendor_rows, "no row matches; --list prints their names");
  if (!line.out.empty()) harness::require_unused_name(line.out);
}

int run(CommandLine line, const std::string& argv) {
  const std::string no_gpu = why_no_gpu(), no_device = device::why_unusable();
  REQUIRE(!line.needs_gpu || no_gpu.empty(), "there is no GPU here: {}", no_gpu);
  choose_rows(line, no_device.empty());
  REQUIRE(line.place != "device" || line.run.on_device, "no row for --place device: {}", no_device);

  Peaks host, on_device;
  if (!line.is_list && line.run.on_host) host = host_peaks();
  if (!line.is_list && line.run.on_device && no_gpu.empty()) on_device = train::device_peaks();
  const std::string device_name = !no_device.empty() ? no_device : device::properties().name;
  std::optional<harness::Results> results;
  Runner runner(line.run, host, on_device, [&](const Row& row) {
    if (results) results->add(result_columns(row));
  });
  register_benchmarks(runner, line);
  REQUIRE(!runner.names().empty(), "no row matches; --list prints their names");
  if (line.is_list) {
    for (const std::string& name : runner.names()) fmt::print("{}\n", name);
    return 0;
  }
  const auto is_pytorch = [](const std::string& name) { return name.contains("/pytorch"); };
  const auto python =
      std::ranges::any_of(runner.names(), is_pytorch) ? pytorch::start(line.package) : pytorch::Status{};
  if (!line.out.empty())
    results.emplace(line.out, result_attributes(host, on_device, device_name, python.version, argv));
  print_peaks(line, host, on_device, device_name);
  fmt::print("# libraries: oneDNN {}{}{}\n", dnnl_support::onednn_version(), python.version.empty() ? "" : ", PyTorch ",
             python.version);
  if (!python.error.empty()) fmt::print("# no PyTorch: {}\n", python.error);
  fmt::print("# {} rows; --only HEADING/ROW reruns one\n", runner.names().size());
  const bool is_correct = runner.run();
  if (results) results->finish();
  return is_correct ? 0 : 1;
}

}  // namespace
}  // namespace skewbench::bench_kernels

int main(int argc, char** argv) {
  using namespace skewbench;
  harness::ignore_onednn_variables();
  omp_set_num_threads(1);
  bench_kernels::CommandLine line;
  CLI::App app("Times each kernel on the host and on a CUDA device.", "bench_kernels");
  skewbench::set_help_and_version(app);
  bench_kernels::describe(app, line);
  std::string words;
  for (int i = 0; i < argc; ++i) words += (i ? " " : "") + std::string(argv[i]);
  try {
    bench_kernels::ignore_benchmark_variables();
    for (int i = 1; i < argc; ++i) bench_kernels::require_known_benchmark_option(app, argv[i]);
    app.parse(argc, argv);
    int none = 1;
    benchmark::Initialize(&none, argv);
    if (line.checked_ranks == 0) return bench_kernels::run(line, words);
    bench_kernels::check(line);
    return 0;
  } catch (const CLI::ParseError& error) {
    return app.exit(error);
  } catch (const std::exception& error) {
    fmt::print(stderr, "bench_kernels: {}\n", error.what());
    return 1;
  }
}
