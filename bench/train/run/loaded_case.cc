#include "bench/train/run/loaded_case.h"

#include <fmt/ranges.h>

#include <algorithm>

#include "bench/harness/gpu_affinity.h"
#include "bench/train/io/build_hash.h"
#include "bench/train/io/checkpoint.h"
#include "bench/train/io/topology_facts.h"
#include "bench/train/io/user_sources.h"
#include "bench/train/parsing/checks.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/run/host_images.h"
#include "bench/train/tasks/python_task.h"
#include "comm/all_reduce/encoded_plan.h"
#include "comm/exchange/reordering.h"
#include "kernels/device/device.h"
#include "kernels/device/ipc.h"
#include "kernels/products/dnnl_version.h"
#include "partitions/datasets/data_warnings.h"

namespace skewbench::train {
namespace {

std::string joined_warnings(const Settings& settings, const CaseData& data, const Platform& platform,
                            const std::string& codec_warning) {
  std::vector<std::string> warnings = partitions::data_warnings(data.dataset);
  if (!settings.is_quadratics)
    warnings.push_back(partitions::coverage_warning(data.partition, data.dataset.train.count));
  warnings.push_back(settings.warning);
  warnings.push_back(codec_warning);
  warnings.push_back(platform.warning);
  std::erase(warnings, "");
  return fmt::format("{}", fmt::join(warnings, "; "));
}

template <class T>
std::shared_ptr<Task<T>> python_task(const CaseData& data) {
  if constexpr (std::is_same_v<T, float>)
    return data.python;
  else
    return nullptr;
}

/// Each rank calls the user's task() by itself, so their results may differ.
void require_same_task(const Settings& settings, const std::vector<std::string>& checksums, const char* what) {
  REQUIRE(std::ranges::count(checksums, checksums.front()) == std::ssize(checksums),
          "{} gives the ranks different {}; derive all randomness from data.seed", settings.task->file, what);
}

/// Collective.
CaseData load_on_all_ranks(const Settings& settings, const std::string& out,
                           const exchange::Communicator& communicator) {
  const exchange::Communicator& host = communicator.host();
  CaseData data;
  const exchange::PropertiesByRank all = exchange::gather_properties(communicator, [&] {
    exchange::agree(host, [&] {  // the ranks of a host load together
      exchange::Placement(settings.workers, communicator.size(), communicator.rank());
      if (communicator.rank() != 0) return;
      wait_for_lock_of_job(ResultPaths(out));
      require_startable(ResultPaths(out));
    });
    data = load_case(settings, host.rank(), load_shared_images(settings, host));
    return exchange::Properties{{"task", data.python ? data_checksum(data) : ""}};
  });
  if (data.python) require_same_task(settings, all.at("task"), "modules or data");
  return data;
}

/// Returns this rank's values of Platform::facts.
template <class T>
TextPairs local_platform(const LoadedCase<T>& run) {
  const std::string device = run.trainer.queue() ? device::properties().name : "host";
  TextPairs own = {{"compiler", harness::compiler()},
                   {"onednn", dnnl_support::onednn_version()},
                   {"instruction_set", dnnl_support::instruction_set()},
                   {"device", device},
                   {"build", run.build}};
  const PythonProcess* python = run.data.python ? &run.data.python->process() : run.trainer.algorithm().python();
  if (python) {
    own.emplace_back("python", python->python_version);
    own.emplace_back("pytorch", python->pytorch_version);
  }
  return own;
}

/// Returns the world ranks in the order of their workers, or "" if that is ascending.
std::string rank_order_text(const exchange::PropertiesByRank& all) {
  const std::vector<std::string>& ranks = all.at("world_rank");
  const std::vector<std::string>& positions = all.at("position");
  std::vector<std::string> order(ranks.size());
  for (std::size_t k = 0; k < ranks.size(); ++k) order[std::stoul(positions[k])] = ranks[k];
  return order == ranks ? "" : fmt::format("{}", fmt::join(order, " "));
}

/// Throws if one step draws more samples than the data or the whole run has.
/// With --task and the default --batch, it returns a note for the log instead.
template <class T>
std::string check_samples_per_step(const LoadedCase<T>& run) {
  const Settings& settings = run.settings;
  const SampleCount& samples = run.ctx.samples();
  const bool fits_data = settings.hyper.partial_participation || samples.epoch_after(1) <= 1;
  if (fits_data && !run.trainer.is_shorter_than_a_step()) return "";
  if (settings.task && settings.options.is_default("batch"))
    return fmt::format("one step draws {} samples, which is {:.3g} epochs; a smaller --batch gives more steps",
                       samples.after(1), samples.epoch_after(1));
  REQUIRE(fits_data,
          "{} workers with batches of {} need {} samples per step, but the training set has {}; lower --batch or "
          "--workers",
          settings.workers, settings.hyper.batch, settings.hyper.batch * settings.workers,
          run.data.dataset.samples_per_epoch());
  fail("--epochs {} is less than one step; an epoch has {:g}; raise --epochs or lower --batch", settings.epochs.count,
       samples.steps_in(1));
}

/// Collective. Returns a warning if the codec makes the run send more instead of less.
template <class T>
std::string codec_traffic_warning(const LoadedCase<T>& run) {
  const Settings& settings = run.settings;
  const codec::Choice& codec = settings.hyper.codec;
  if (!codec.is_low_precision()) return message_size_warning(settings, run.ctx.layout(), run.ctx.exchanged());
  if (!uses_all_reduce(settings) || settings.hyper.partial_participation) return "";
  const std::string option = fmt::format("--codec {}:group=", split_argument(codec.canonical_name()).name);
  return all_reduce::host_traffic_warning(run.ctx.encoding(), codec.group_size(), sizeof(T),
                                          run.ctx.exchange().placement(), run.communicator.hosts(), settings.on_device,
                                          option);
}

}  // namespace

std::string data_checksum(const CaseData& data) {
  return content_digits(data.dataset) + (data.python ? data.python->digits() : "");
}

template <class T>
LoadedCase<T>::LoadedCase(const Settings& checked, const std::string& result_path, const exchange::Communicator& ranks)
    : settings(checked), communicator(ranks), out(result_path), data(load_on_all_ranks(settings, out, communicator)),
      build(build_hash(settings.options.text("algorithm"), settings.options.text("model"))),
      trainer(settings, data.dataset, data.partition, communicator, python_task<T>(data)) {
  const TextPairs own = local_platform(*this);
  const exchange::PropertiesByRank all = exchange::gather_in_world_order(communicator, [&] {
    exchange::Properties properties = harness::core_properties(communicator.host(), settings.threads);
    properties.insert(own.begin(), own.end());
    if (trainer.queue()) properties.merge(harness::gpu_affinity(device::pci_bus_id()));
    if (data.python) properties["initial"] = std::to_string(data.python->initial_checksum());
    note = check_samples_per_step(*this);
    if (communicator.rank() == 0) {
      topology_texts = describe_topology(settings.topology);
      if (!checkpoint_files(out).empty()) properties["checkpoints"] = "yes";
    }
    return properties;
  });
  cores = harness::cores_from(all);
  platform = compare_platforms(own, all);
  if (const std::string order = rank_order_text(all); !order.empty()) platform.facts.emplace_back("rank_order", order);
  gpu_affinity = harness::gpu_affinity_warning(all);
  if (!gpu_affinity.empty()) platform.facts.emplace_back("gpu_affinity", gpu_affinity);
  has_checkpoints = all.contains("checkpoints");
  warning = joined_warnings(settings, data, platform, codec_traffic_warning(*this));
  if (data.python) require_same_task(settings, all.at("initial"), "initial parameters");
  if (settings.preflight) {
    const int64_t message_bytes = ctx.exchanged() * static_cast<int64_t>(sizeof(T));
    preflight_report = preflight(settings, data.dataset, platform, out, ctx.exchange(), message_bytes);
  }
  exchange::activity.can_checkpoint = !settings.trajectory;  // up to here, SIGTERM has no work to save
}

template <class T>
std::string LoadedCase<T>::user_sources(const std::string& earlier) const {
  PythonProcess* task_process = data.python ? &data.python->process() : nullptr;
  return gather_user_sources(communicator, {task_process, trainer.algorithm().python()}, earlier);
}

template struct LoadedCase<float>;
template struct LoadedCase<double>;

}  // namespace skewbench::train
