#include "bench/train/io/result_file.h"

#include <fmt/chrono.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "base/error.h"
#include "base/liveness.h"
#include "base/partial_file.h"
#include "bench/train/io/result_formats.h"

namespace skewbench::train {
namespace {

using namespace result_formats;

std::string utc_now() { return fmt::format("{:%Y-%m-%dT%H:%M:%SZ}", fmt::gmtime(std::time(nullptr))); }

Attributes initial_attributes(const RunDescription& run) {
  Attributes attributes = {{"schema", "3"},
                           {"suite", "skewbench"},
                           {"kind", "train"},
                           {"case", run.case_string},
                           {"status", "running"},
                           {"verdict", "NOT_VERIFIED"},
                           {"reason", ""},
                           {"started_utc", utc_now()},
                           {"ended_utc", ""},
                           {"host", host_name()},
                           {"pid", std::to_string(getpid())},
                           {"pid_space", pid_space()},
                           {"job", job_name()}};
  for (const auto& [name, value] : run.config) attributes["config/" + name] = value;
  for (const auto& [name, value] : run.environment) attributes["environment/" + name] = value;
  for (const auto& [name, value] : run.topology) attributes["topology/" + name] = value;
  for (const auto& [name, value] : run.model) attributes["model/" + name] = value;
  for (const auto& [name, description] : run.recorded) attributes["recorded/" + name + "/sentence"] = description;
  return attributes;
}

void require_shape(const EvaluationRow& row, const RunDescription& run) {
  const auto require_count = [](const std::string& name, std::size_t count, std::size_t expected) {
    REQUIRE(count == expected, "a result row has {} values of '{}' instead of {}", count, name, expected);
  };
  for (const Column& column : kColumns)
    std::visit(
        [&](auto field) { require_count(column.name, as_vector(row.*field).size(), column_width(column.width, run)); },
        column.field);
  require_count("recorded", row.recorded.size(), run.recorded.size());
  for (const auto& values : row.recorded) require_count("recorded", values.size(), column_width(Width::workers, run));
}

/// Appends and flushes. `name` is used in the error message.
template <class Values>
void append_to(const File& file, const Values& values, const std::string& name) {
  const bool is_written = file &&
                          std::fwrite(values.data(), sizeof values[0], values.size(), file.get()) == values.size() &&
                          std::fflush(file.get()) == 0;
  REQUIRE(is_written, "cannot write {}: {}", name, std::strerror(errno));
}

}  // namespace

ResultFile::ResultFile(const std::string& path, const RunDescription& description,
                       const std::vector<EvaluationRow>& rows)
    : paths_(path), run_(description), attributes_(initial_attributes(description)),
      header_(format_header(attributes_, run_)), rows_(rows) {
  require_startable(paths_);
  if (run_.trajectory) {
    const PartialFile scratch(paths_.folder);
    trajectory_.reset(std::fopen(scratch.path().c_str(), "w+"));
    REQUIRE(trajectory_, "cannot write {}: {}", scratch.path(), std::strerror(errno));
  }
  std::string text = header_;
  for (const EvaluationRow& row : rows) {
    require_shape(row, run_);
    text += format_row(header_, row);
  }
  const PartialFile partial(paths_.folder);  // the lock must never be visible without its owner
  text_.reset(std::fopen(partial.path().c_str(), "w"));
  append_to(text_, text, paths_.running);
  sync_to_disk(partial.path());

  const auto previous = rows.empty() ? std::nullopt : read_rows(paths_.running, attributes_.at("environment/build"));
  if (previous && previous->size() <= rows.size()) {
    // Atomic, so that a kill cannot hide these rows from the next run.
    std::filesystem::rename(partial.path(), paths_.running);
  } else {
    move_interrupted_aside(paths_);
    rename_without_overwriting(partial.path(), paths_.running);
  }
  heartbeat_ = start_heartbeat(paths_.running);
}

void ResultFile::require_lock() const {
  REQUIRE(text_, "{} is already finished", paths_.complete);
  struct stat opened{}, named{};
  REQUIRE(fstat(fileno(text_.get()), &opened) == 0 && stat(paths_.running.c_str(), &named) == 0 &&
              opened.st_ino == named.st_ino,
          "{} was deleted or replaced during the run", paths_.running);
}

void ResultFile::expire_lock() {
  heartbeat_ = {};
  struct stat file{};
  if (fstat(fileno(text_.get()), &file) != 0) return;
  file.st_mtim.tv_sec -= static_cast<time_t>(2 * kMaxClockSkewSeconds);
  const timespec times[] = {file.st_atim, file.st_mtim};
  futimens(fileno(text_.get()), times);  // if this fails, the lock expires later
}

void ResultFile::append(const EvaluationRow& row) {
  require_lock();
  require_shape(row, run_);
  append_to(text_, format_row(header_, row), paths_.running);
  rows_.push_back(row);
}

void ResultFile::append_trajectory(std::span<const double> vectors) {
  REQUIRE(trajectory_, "no trajectory was declared");
  REQUIRE(std::ssize(vectors) == run_.workers * run_.vector_length, "a trajectory row has {} values instead of {} x {}",
          vectors.size(), run_.workers, run_.vector_length);
  append_to(trajectory_, vectors, "the trajectory of " + paths_.complete);
}

const std::string& ResultFile::unfinished_hdf5() {
  if (hdf5_) return hdf5_->path();
  auto partial = std::make_unique<PartialFile>(paths_.folder);
  try {
    create_hdf5(partial->path());
  } catch (const Error& error) {
    fail("cannot write {}: {}", paths_.complete, error.what());
  }
  hdf5_ = std::move(partial);
  return hdf5_->path();
}

void ResultFile::finish(const std::string& verdict, const std::string& reason, const std::vector<EdgeRow>& edges,
                        const std::string& warning) {
  require_lock();
  attributes_["status"] = "complete";
  attributes_["verdict"] = verdict;
  attributes_["reason"] = reason;
  attributes_["ended_utc"] = utc_now();
  if (!warning.empty()) {
    std::string& warnings = attributes_["environment/warning"];
    warnings += warnings.empty() ? warning : "; " + warning;
  }

  const auto bytes = static_cast<std::size_t>(trajectory_ ? std::ftell(trajectory_.get()) : 0);
  void* const mapped = bytes > 0 ? mmap(nullptr, bytes, PROT_READ, MAP_PRIVATE, fileno(trajectory_.get()), 0) : nullptr;
  REQUIRE(mapped != MAP_FAILED, "cannot read the trajectory of {}: {}", paths_.complete, std::strerror(errno));
  const auto unmap = [bytes](double* start) { munmap(start, bytes); };
  const std::unique_ptr<double, decltype(unmap)> trajectory(static_cast<double*>(mapped), unmap);

  const std::string path = unfinished_hdf5();
  const std::unique_ptr<PartialFile> partial = std::move(hdf5_);  // removes the file if this fails
  try {
    write_hdf5(path, attributes_, run_, rows_, edges, {trajectory.get(), bytes / sizeof(double)});
  } catch (const Error& error) {
    fail("cannot write {}: {}", paths_.complete, error.what());
  }
  sync_to_disk(path);
  rename_without_overwriting(path, paths_.complete);
  sync_to_disk(paths_.folder.string());
  heartbeat_ = {};
  text_.reset();
  unlink(paths_.running.c_str());  // may fail: the complete file takes precedence
}

}  // namespace skewbench::train
