// The result of a training run, written by rank 0. Rows go to NAME.running.txt,
// which survives a kill and also serves as the lock. NAME.h5 is written once, at the end. See docs/schema.md.
#pragma once

#include <array>
#include <cstdint>
#include <cstdio>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "base/partial_file.h"
#include "bench/train/io/result_lock.h"

namespace skewbench::train {

using TextPairs = std::vector<std::pair<std::string, std::string>>;
using Attributes = std::map<std::string, std::string>;  ///< keyed by HDF5 path, such as "case" or "config/lr"
using File = std::unique_ptr<std::FILE, int (*)(std::FILE*)>;

/// The constant part of a result, for n workers, m evaluated workers, R ranks and K classes.
struct RunDescription {
  std::string case_string;
  TextPairs config, environment, topology, model;     ///< become groups of string attributes
  std::vector<std::array<int32_t, 4>> edges;          ///< phase, lane, from, to; none for `complete`
  std::vector<std::vector<int64_t>> class_histogram;  ///< [n][K]; empty for tasks without classes
  std::vector<int64_t> samples;                       ///< [n] training samples of each worker
  std::vector<std::array<int64_t, 2>> groups;         ///< each group and its worker; only with --skew groups
  std::vector<int32_t> evaluated_workers;             ///< [m]
  int workers = 0, ranks = 0;
  int64_t vector_length = 0;  ///< d, elements of a worker's vector
  TextPairs recorded;         ///< name and description of each additional per-worker column
  bool trajectory = false;    ///< whether append_trajectory() will be called
};

/// One evaluation. docs/schema.md defines the fields.
struct EvaluationRow {
  double epoch = 0;
  int64_t step = 0, samples = 0;
  double train_loss = 0;
  int64_t evaluated_samples = 0;
  bool full = false;
  std::vector<double> loss, accuracy, accuracy_top5;  ///< [m]
  double loss_of_average = 0, accuracy_of_average = 0, consensus_distance = 0;
  std::vector<double> accuracy_by_class;                                                                 ///< [K]
  std::vector<int64_t> payload_bytes, wire_bytes;                                                        ///< [n]
  std::vector<double> seconds_compute, seconds_exchange, seconds_wait, seconds_mix, seconds_evaluation;  ///< [R]
  double seconds_total = 0;
  std::vector<std::vector<double>> recorded;  ///< [name][n]
};

/// Bytes that worker `from` sent to worker `to` in the whole run. If both are the same: to all others, in collectives.
struct EdgeRow {
  int64_t from = 0, to = 0, payload = 0, wire = 0;
  int64_t count = 1;  ///< of consecutive receivers, each of which got these bytes
};

class ResultFile {
 public:
  /// Atomically creates NAME.running.txt for `path` = NAME.h5, with the `rows` of a resumed run.
  /// Throws as require_startable() does. The file of a dead process is replaced if `rows` covers it,
  /// and is moved aside otherwise.
  ResultFile(const std::string& path, const RunDescription& description, const std::vector<EvaluationRow>& rows = {});

  const RunDescription& description() const { return run_; }

  /// Appends one line and flushes it. Throws without writing if the row has the wrong shape or the file was deleted.
  void append(const EvaluationRow& row);

  /// Appends the vectors of all workers after one step, [n, d]. They appear only in NAME.h5.
  void append_trajectory(std::span<const double> vectors);

  /// Returns the path of the HDF5 file that finish() will complete and rename. The first call creates it.
  /// Callers may add groups.
  const std::string& unfinished_hdf5();

  /// Sets an attribute of the group `environment` for NAME.h5.
  void set_environment(const std::string& name, const std::string& value) {
    attributes_["environment/" + name] = value;
  }

  /// Writes NAME.h5 atomically and removes the text file. Throws, and keeps the text file,
  /// if NAME.h5 exists or cannot be written.
  /// `verdict` is PASSED or DIVERGED. `warning` is appended to the attribute environment/warning.
  void finish(const std::string& verdict, const std::string& reason, const std::vector<EdgeRow>& edges,
              const std::string& warning = "");

  /// Lets a run on another host or in another container resume at once. Write nothing afterwards.
  void expire_lock();

 private:
  void require_lock() const;

  ResultPaths paths_;
  RunDescription run_;
  Attributes attributes_;
  std::string header_;  // of the text file
  std::vector<EvaluationRow> rows_;
  File text_{nullptr, std::fclose};
  File trajectory_{nullptr, std::fclose};  // an unlinked scratch file, because a trajectory may not fit in memory
  std::unique_ptr<PartialFile> hdf5_;
  std::jthread heartbeat_;
};

}  // namespace skewbench::train
