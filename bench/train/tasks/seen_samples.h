// The training samples behind a saved model, so that a run that starts from it cannot validate on them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skewbench::train {

struct CaseData;
struct Settings;

/// The samples that a run's model has been trained on, including those of the runs that led to its --init file.
struct SeenSamples {
  /// Ascending values of sample_fingerprint(). A sample that a dataset has twice appears twice.
  /// It is empty if they are unknown, because one of the runs had a task with its own data or did not record them.
  std::vector<uint64_t> fingerprints;
  std::string own_data;  ///< the checksum of this run's data, if its task brings them
};

/// Returns what --save-model must record. Throws if the model of --init has seen samples of --holdout, or if that
/// cannot be ruled out. `data` has its partition, and its samples are as they were loaded.
SeenSamples check_seen_samples(const Settings& settings, const CaseData& data);

/// Adds the group `seen_samples` to an unfinished result file.
void write_seen_samples(const std::string& path, const SeenSamples& seen);

}  // namespace skewbench::train
