#include "bench/train/tasks/seen_samples.h"

#include <algorithm>
#include <iterator>

#include "base/hdf5_handles.h"
#include "bench/train/settings/settings.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/tasks/python_task.h"
#include "partitions/datasets/sample_fingerprints.h"

namespace skewbench::train {
namespace {

constexpr const char* kSeenSamples = "seen_samples";

using Fingerprints = std::vector<uint64_t>;

Fingerprints in_ascending_order(Fingerprints fingerprints) {
  std::ranges::sort(fingerprints);
  return fingerprints;
}

/// The run that has saved the model of --init.
class InitialRun {
 public:
  explicit InitialRun(const Settings& settings) : settings_(settings), path_(settings.initial_model) {
    file_ = hdf5::open_input(path_);
    REQUIRE(H5Lexists(file_, "saved_model", H5P_DEFAULT) > 0,
            "--init: {} holds no model; a run stores one with --save-model average", path_);
    config_ = hdf5::take(H5Gopen2(file_, "config", H5P_DEFAULT), H5Gclose, "--init: {} is not a result", path_);
    if (H5Lexists(file_, kSeenSamples, H5P_DEFAULT) > 0)
      seen_ = hdf5::take(H5Gopen2(file_, kSeenSamples, H5P_DEFAULT), H5Gclose, "--init: {} is damaged", path_);
  }

  /// Returns SeenSamples::fingerprints.
  Fingerprints fingerprints() const {
    if (!seen_.is_open() || H5Lexists(seen_, "fingerprints", H5P_DEFAULT) <= 0) return {};
    const hdf5::Handle set =
        hdf5::take(H5Dopen2(seen_, "fingerprints", H5P_DEFAULT), H5Dclose, "--init: {} is damaged", path_);
    const hdf5::Handle space(H5Dget_space(set), H5Sclose);
    Fingerprints values(static_cast<std::size_t>(std::max<hssize_t>(0, H5Sget_simple_extent_npoints(space))));
    hdf5::check(H5Dread(set, H5T_NATIVE_UINT64, H5S_ALL, H5S_ALL, H5P_DEFAULT, values.data()), "--init: {} is damaged",
                path_);
    return in_ascending_order(std::move(values));
  }

  /// Throws unless it has held out the same samples as this run, and so have the runs before it.
  /// A run that has written the group seen_samples has checked the one before it.
  void require_same_holdout(const std::string& own_data) const {
    const auto require = [&](bool holds, const std::string& reason) {
      REQUIRE(holds, "--holdout: the model in {} may have been trained on the held-out samples, because {}; {}", path_,
              reason, remedy());
    };
    const auto require_same = [&](const char* name) {
      require(option(name) == settings_.options.text(name),
              fmt::format("its run had --{} {}, not {}", name, option(name), settings_.options.text(name)));
    };
    for (const char* name : {"holdout", "seed", "dataset"}) require_same(name);
    if (seen_.is_open())
      return require(hdf5::read_text(seen_, "own_data").value_or("") == own_data, "its task had other data");
    require(!option("init").starts_with("file:"), "its run started from another saved model");
    require_same("model");  // which names the file of --task
  }

  std::string remedy() const {
    return fmt::format("train that model on the same data with --holdout {} --seed {}, or use --holdout 0",
                       settings_.holdout, settings_.hyper.seed);
  }

 private:
  std::string option(const char* name) const { return hdf5::read_text(config_, name).value_or("unknown"); }

  const Settings& settings_;
  const std::string path_;
  hdf5::Handle file_, config_, seen_;
};

/// Counts the held-out samples among `seen`. A duplicate of a sample that stays in the training set counts only if
/// the model has seen more copies than stay, so that equal holdouts always pass.
int64_t count_seen(const Fingerprints& seen, const Fingerprints& training, const Fingerprints& held_out) {
  Fingerprints elsewhere, both;
  std::ranges::set_difference(seen, in_ascending_order(training), std::back_inserter(elsewhere));
  std::ranges::set_intersection(elsewhere, in_ascending_order(held_out), std::back_inserter(both));
  return std::ssize(both);
}

/// Returns the fingerprints of the samples that some worker has. A partition file may omit or repeat samples.
Fingerprints of_partitioned_samples(const Fingerprints& training, const partitions::Partition& partition) {
  std::vector<bool> is_used(training.size());
  for (const auto& shard : partition)
    for (const int64_t i : shard) is_used[static_cast<std::size_t>(i)] = true;
  Fingerprints used;
  for (std::size_t i = 0; i < training.size(); ++i)
    if (is_used[i]) used.push_back(training[i]);
  return in_ascending_order(std::move(used));
}

}  // namespace

SeenSamples check_seen_samples(const Settings& settings, const CaseData& data) {
  const bool continues = !settings.initial_model.empty(), validates = continues && settings.holdout > 0;
  if (!validates && settings.save_model == "none") return {};
  const partitions::Dataset& dataset = data.dataset;
  SeenSamples seen;
  Fingerprints training, earlier;
  if (data.python && settings.task && dataset.name == settings.task->file)  // the samples index the task's data
    seen.own_data = data.python->samples_checksum();
  else
    training = partitions::sample_fingerprints(dataset, dataset.train);
  if (continues) {
    const InitialRun initial(settings);
    earlier = initial.fingerprints();
    if (validates && (earlier.empty() || training.empty())) {
      initial.require_same_holdout(seen.own_data);
    } else if (validates) {
      const int64_t count = count_seen(earlier, training, partitions::sample_fingerprints(dataset, dataset.test));
      REQUIRE(count == 0, "--holdout: the model in {} has been trained on {} of the {} held-out samples; {}",
              settings.initial_model, count, settings.holdout, initial.remedy());
    }
  }
  if (!training.empty() && !(continues && earlier.empty()))
    std::ranges::set_union(earlier, of_partitioned_samples(training, data.partition),
                           std::back_inserter(seen.fingerprints));
  return seen;
}

void write_seen_samples(const std::string& path, const SeenSamples& seen) {
  hdf5::Handle file = hdf5::open_output(path), group = hdf5::create_group(file, kSeenSamples);
  if (!seen.own_data.empty()) hdf5::write_text(group, "own_data", seen.own_data);
  if (!seen.fingerprints.empty())
    hdf5::write_dataset(group, "fingerprints", {seen.fingerprints.size()}, H5T_NATIVE_UINT64, seen.fingerprints.data());
  hdf5::check(group.close(), "cannot write {}", kSeenSamples);
  hdf5::check(file.close(), "cannot write {}", kSeenSamples);
}

}  // namespace skewbench::train
