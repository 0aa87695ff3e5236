#include "bench/train/io/checkpoint.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <numeric>

#include "base/partial_file.h"
#include "bench/train/io/checkpoint_file.h"
#include "bench/train/io/result_formats.h"
#include "bench/train/io/result_lock.h"
#include "bench/train/io/user_sources.h"

namespace skewbench::train {
namespace {

namespace fs = std::filesystem;

constexpr char kPartial[] = ".checkpoint.partial";  // written only by the owner of the result's lock
constexpr char kFormat[] = "skewbench checkpoint 4\n";

/// The start of a summary, which is the same in every format.
struct Provenance {
  std::string format, case_string, program;
  std::string data;  // the hash, followed by the user's sources
};

/// Returns Identity::program without the options that follow a "+".
std::string build_of(const std::string& program) { return program.substr(0, program.find('+')); }

void transfer_provenance(CheckpointStream& stream, Provenance& provenance) {
  for (std::string* text : {&provenance.format, &provenance.case_string, &provenance.program, &provenance.data})
    stream.transfer(*text);
}

void transfer_row(CheckpointStream& stream, EvaluationRow& row) {
  for (const auto& column : result_formats::kColumns)
    std::visit([&](auto field) { stream.transfer(row.*field); }, column.field);
  stream.transfer(row.recorded);
}

void transfer_rows(CheckpointStream& stream, std::vector<EvaluationRow>& rows) {
  stream.transfer_size(rows);
  for (EvaluationRow& row : rows) transfer_row(stream, row);
}

void transfer_past(CheckpointStream& stream, RunHistory& past) {
  stream.transfer(past.history);
  transfer_row(stream, past.costs);
  transfer_rows(stream, past.rows);
}

/// Returns a stream that writes or reads `bytes`, which must outlive it.
CheckpointStream memory_stream(std::string& bytes, CheckpointStream::Direction direction) {
  return {direction, {0, std::ssize(bytes)}, [&bytes, direction](int64_t offset, std::span<std::byte> piece) {
            if (direction == CheckpointStream::Direction::read)
              std::memcpy(piece.data(), bytes.data() + offset, piece.size());
            else
              std::memcpy(bytes.data() + offset, piece.data(), piece.size());
          }};
}

/// Collective. Gives every rank the values of rank 0 that `content` transfers.
void broadcast_values(const CheckpointStream::Content& content, const exchange::Communicator& communicator) {
  std::string bytes;
  if (communicator.rank() == 0) {
    bytes.resize(static_cast<std::size_t>(CheckpointStream::measure(content)));
    CheckpointStream writer = memory_stream(bytes, CheckpointStream::Direction::write);
    content(writer);
  }
  exchange::broadcast(communicator, bytes, /*root=*/0);
  CheckpointStream reader = memory_stream(bytes, CheckpointStream::Direction::read);
  content(reader);
}

/// Replaces per-rank timers by their mean if the number of ranks has changed.
void resize_rank_timers(EvaluationRow& row, int ranks) {
  for (const auto& column : result_formats::kColumns) {
    if (column.width != result_formats::Width::ranks) continue;
    std::vector<double>& seconds = row.*std::get<std::vector<double> EvaluationRow::*>(column.field);
    if (std::ssize(seconds) == ranks) continue;
    const double mean = std::accumulate(seconds.begin(), seconds.end(), 0.0) /
                        static_cast<double>(std::max<std::size_t>(seconds.size(), 1));
    seconds.assign(static_cast<std::size_t>(ranks), mean);
  }
}

}  // namespace

std::vector<fs::directory_entry> checkpoint_files(const std::string& out) {
  const ResultPaths paths(out);
  std::vector<fs::directory_entry> files;
  for (const auto& entry : fs::directory_iterator(paths.folder)) {
    const std::string name = entry.path().filename();
    if (name.starts_with(paths.name + ".step-") || name == paths.name + kPartial) files.push_back(entry);
  }
  return files;
}

Checkpoints::Checkpoints(const std::string& out, Identity identity, const CheckpointRules& rules,
                         const exchange::Communicator& communicator)
    : out_(out), identity_(std::move(identity)), rules_(rules), communicator_(communicator) {}

std::vector<Checkpoints::Found> Checkpoints::find() const {
  std::vector<Found> found;
  const ResultPaths paths(out_);
  const std::string start = paths.name + ".step-", end = ".checkpoint";
  for (const auto& entry : fs::directory_iterator(paths.folder)) {
    const std::string name = entry.path().filename();
    if (!name.starts_with(start) || !name.ends_with(end)) continue;
    const std::string number = name.substr(start.size(), name.size() - start.size() - end.size());
    if (!number.empty() && number.size() < 19 &&
        std::ranges::all_of(number, [](char c) { return '0' <= c && c <= '9'; }))
      found.push_back({std::stoll(number), entry.path()});
  }
  std::ranges::sort(found, std::greater(), &Found::step);
  return found;
}

const std::string& Checkpoints::data_hash() {
  if (data_.empty()) data_ = identity_.data();
  return data_;
}

RunHistory Checkpoints::read(const StateTable& state) {
  std::vector<std::string> paths;
  exchange::agree(communicator_, [&] {
    if (communicator_.rank() != 0) return;
    for (const Found& found : find()) paths.push_back(found.path);
    if (!paths.empty()) data_hash();
    std::error_code ignored;  // what a killed attempt was writing may have filled the disk
    fs::remove(fs::path(out_).replace_extension(kPartial), ignored);
  });
  broadcast_values(
      [&](CheckpointStream& stream) {
        stream.transfer(paths);
        stream.transfer(data_);
      },
      communicator_);
  for (const std::string& path : paths)
    if (std::optional<RunHistory> past = read_unless_damaged(path, state)) return *std::move(past);
  if (paths.empty() || rules_.if_changed == IfChanged::restart) return {};
  // A fresh start would delete them, though the file system may only have failed for a moment.
  std::string reasons = fmt::format("{}", fmt::join(warnings_, "; "));
  exchange::broadcast(communicator_, reasons, /*root=*/0);
  fail("no checkpoint can be read: {}; try again, or pass --if-changed restart to start from scratch", reasons);
}

/// Collective. Returns whether rank 0 has found `damage`, and if so, adds a warning.
bool Checkpoints::is_damaged(const std::string& path, std::string damage) {
  exchange::broadcast(communicator_, damage, /*root=*/0);
  if (damage.empty()) return false;
  if (communicator_.rank() == 0) warnings_.push_back(fmt::format("{} is damaged ({}) and was skipped", path, damage));
  return true;
}

/// Collective. Returns what differs from a checkpoint's program and data, as in "the data have", or "".
std::string Checkpoints::what_changed(const std::string& program, const std::string& data_and_sources) const {
  const std::string data = data_and_sources.substr(0, data_and_sources.find(' '));
  const std::string sources = data_and_sources.substr(data.size());
  const std::string edited = first_changed_source(sources, identity_.sources(sources));
  if (build_of(program) != build_of(identity_.program))
    return data != data_ ? "the program and the data have" : "the program has";
  if (!edited.empty()) return edited + " has";
  if (data != data_) return "the data have";
  const bool was_checked_enough = program.starts_with(identity_.program);  // a full check includes a sampled one
  return was_checked_enough ? "" : "--replica-check has";
}

std::optional<RunHistory> Checkpoints::read_unless_damaged(const std::string& path, const StateTable& state) {
  std::string summary, damage;
  try {
    if (communicator_.rank() == 0) summary = read_checkpoint_summary(path);
  } catch (const Error& error) {
    damage = error.what();
  }
  if (is_damaged(path, damage)) return std::nullopt;
  exchange::broadcast(communicator_, summary, /*root=*/0);
  CheckpointStream stream = memory_stream(summary, CheckpointStream::Direction::read);

  Provenance provenance;
  transfer_provenance(stream, provenance);
  RunHistory past;
  if (provenance.format == kFormat) transfer_past(stream, past);
  const bool is_same_case = provenance.case_string == identity_.case_string;
  REQUIRE(is_same_case || (identity_.continues && identity_.continues(provenance.case_string, past.costs.step)),
          "{} belongs to case {}, not {}; resume it with --case and the first string, or move it away", path,
          provenance.case_string, identity_.case_string);
  const std::string changed = what_changed(provenance.program, provenance.data);
  REQUIRE(changed.empty() || rules_.if_changed != IfChanged::error,
          "{} changed since {} was written; pass --if-changed resume to use it anyway, or --if-changed restart to "
          "discard it",
          changed, path);
  if (!changed.empty() && rules_.if_changed == IfChanged::restart) return RunHistory();
  REQUIRE(provenance.format == kFormat,
          "{} has another format than this program writes; pass --if-changed restart to discard it", path);

  std::vector<WorkerRecord> records;
  stream.transfer(records);
  const RecordReader reader(path, std::move(records), state, communicator_);
  if (is_damaged(path, reader.damage())) return std::nullopt;
  transfer_global_state(stream, state);
  reader.load();

  if (!is_same_case) {
    std::erase_if(past.rows, [&](const EvaluationRow& row) { return row.step > past.costs.step; });
    past.history += ", then --epochs changed";
  }
  if (changed.empty())
    add_later_rows(past.rows);
  else
    past.history += fmt::format(", then {} changed", changed);
  resize_rank_timers(past.costs, communicator_.size());
  for (EvaluationRow& row : past.rows) resize_rank_timers(row, communicator_.size());
  return past;
}

/// Collective. Reuses the rows that this program wrote for this case after the checkpoint.
void Checkpoints::add_later_rows(std::vector<EvaluationRow>& rows) const {
  if (communicator_.rank() == 0) {
    const std::string running = ResultPaths(out_).running;
    std::ifstream file(running);
    const bool is_same_case =
        result_formats::read_header(file)["case"] == result_formats::escape_newlines(identity_.case_string);
    const auto later = result_formats::read_rows(running, build_of(identity_.program));
    if (is_same_case && later && later->size() > rows.size()) rows = *later;
  }
  broadcast_values([&](CheckpointStream& stream) { transfer_rows(stream, rows); }, communicator_);
}

std::string Checkpoints::write(const StateTable& state, RunHistory past) {
  const ResultPaths paths(out_);
  const bool is_root = communicator_.rank() == 0;
  const std::string partial = paths.folder / (paths.name + kPartial);
  const std::string sources = identity_.sources("");
  Provenance provenance{kFormat, identity_.case_string, identity_.program, is_root ? data_hash() + sources : ""};
  const auto summary = [&](CheckpointStream& stream, std::vector<WorkerRecord>& records) {
    transfer_provenance(stream, provenance);
    transfer_past(stream, past);
    stream.transfer(records);
    transfer_global_state(stream, state);
  };
  const WriteOutcome outcome = write_checkpoint_file(partial, state, summary, communicator_);
  ranks_through_rank_0_ = outcome.ranks_through_rank_0;
  std::string error = outcome.error;
  if (is_root && error.empty()) {
    try {
      fs::rename(partial, paths.folder / fmt::format("{}.step-{}.checkpoint", paths.name, past.costs.step));
      sync_to_disk(paths.folder.string());
      const std::vector<Found> found = find();
      for (std::size_t i = 2; i < found.size(); ++i) fs::remove(found[i].path);
    } catch (const std::exception& failure) {
      error = failure.what();
    }
  }
  std::error_code ignored;
  if (is_root) fs::remove(partial, ignored);
  exchange::broadcast(communicator_, error, /*root=*/0);
  if (!error.empty() && make_room_after(error)) return write(state, std::move(past));
  return error;
}

/// Collective. Returns whether `error` was a lack of space, and some has been freed.
bool Checkpoints::make_room_after(const std::string& error) {
  const bool is_full = error == std::strerror(ENOSPC) || error == std::strerror(EDQUOT);
  int has_room = communicator_.rank() == 0 && is_full && remove_older();
  MPI_CALL(MPI_Bcast(&has_room, 1, MPI_INT, 0, communicator_.handle()));
  return has_room != 0;
}

bool Checkpoints::remove_older() {
  if (!warnings_.empty()) return false;
  const std::vector<Found> found = find();
  std::error_code ignored;
  bool has_removed = false;
  for (std::size_t i = 1; i < found.size(); ++i) has_removed |= fs::remove(found[i].path, ignored);
  return has_removed;
}

void Checkpoints::remove_all() {
  std::error_code ignored;  // a leftover checkpoint is harmless once the result exists
  for (const Found& found : find()) fs::remove(found.path, ignored);
  const ResultPaths paths(out_);
  fs::remove(paths.folder / (paths.name + kPartial), ignored);
}

}  // namespace skewbench::train
