#include "bench/train/io/trace.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cmath>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <limits>

#include "base/partial_file.h"
#include "bench/harness/results.h"

namespace skewbench::train {
namespace {

using SpansOfRanks = std::vector<std::vector<exchange::PhaseSpan>>;

std::string trace_folder(const std::string& path) { return std::filesystem::absolute(path).parent_path().string(); }

/// Creates the folder, so that a run does not learn at its end that it cannot write.
void prepare_trace_path(const std::string& path) {
  const std::string folder = trace_folder(path);
  std::error_code error;
  std::filesystem::create_directories(folder, error);
  REQUIRE(!error, "--trace {}: its folder cannot be created: {}", path, error.message());
  REQUIRE(access(folder.c_str(), W_OK) == 0, "--trace {}: its folder cannot be written: {}", path,
          std::strerror(errno));
  REQUIRE(!std::filesystem::exists(std::filesystem::symlink_status(path, error)),
          "--trace {} exists; remove it or choose another name", path);
}

/// A complete event, in microseconds. Both ends are rounded to nanoseconds first, so that nested spans stay nested.
std::string trace_event(std::size_t rank, const exchange::PhaseSpan& span) {
  const double start = std::round(1e9 * span.start) / 1e3, end = std::round(1e9 * span.end) / 1e3;
  return fmt::format(R"({{"ph":"X","pid":1,"tid":{},"name":"{}","ts":{:.3f},"dur":{:.3f},"args":{{"step":{}}}}})",
                     rank + 1, exchange::phase_name(span.phase), start, end - start, span.step + 1);
}

/// The case is a process, and each rank is one of its threads.
/// Ids start at 1, because Perfetto reserves 0 for the idle task.
void write_trace_file(const std::string& path, const std::string& case_string, const SpansOfRanks& spans) {
  const PartialFile partial(trace_folder(path));
  std::ofstream file(partial.path());
  file << "{\"traceEvents\":[\n";
  file << fmt::format(R"({{"ph":"M","pid":1,"name":"process_name","args":{}}})",
                      harness::to_json({{"name", case_string}}));
  for (std::size_t rank = 0; rank < spans.size(); ++rank) {
    file << ",\n"
         << fmt::format(R"({{"ph":"M","pid":1,"tid":{},"name":"thread_name","args":{{"name":"rank {}"}}}})", rank + 1,
                        rank);
    for (const exchange::PhaseSpan& span : spans[rank]) file << ",\n" << trace_event(rank, span);
  }
  file << "\n]}\n";
  file.close();
  REQUIRE(file.good(), "--trace {} cannot be written: {}", path, std::strerror(errno));
  rename_without_overwriting(partial.path(), path);
}

}  // namespace

Trace::Trace(std::string path, const exchange::Communicator& communicator)
    : path_(std::move(path)), communicator_(communicator), timeline_(kMaxSpans / communicator.size()) {
  exchange::agree(communicator, [&] {
    if (communicator.rank() == 0) prepare_trace_path(path_);
  });
  MPI_CALL(MPI_Barrier(communicator.handle()));
  origin_ = exchange::timer_seconds();
}

/// Collective. Rank 0 gets every rank's spans, with times since the origin.
SpansOfRanks Trace::gather_spans() const {
  std::vector<exchange::PhaseSpan> own = timeline_.spans();
  for (exchange::PhaseSpan& span : own) {
    span.start -= origin_;
    span.end -= origin_;
  }
  constexpr int kSpanBytes = sizeof(exchange::PhaseSpan);
  const int own_count = static_cast<int>(own.size());
  std::vector<int> counts(static_cast<std::size_t>(communicator_.size()));
  MPI_CALL(MPI_Gather(&own_count, 1, MPI_INT, counts.data(), 1, MPI_INT, 0, communicator_.handle()));
  if (communicator_.rank() != 0) {
    MPI_CALL(MPI_Send(own.data(), own_count * kSpanBytes, MPI_BYTE, 0, 0, communicator_.handle()));
    return {};
  }
  SpansOfRanks all;
  all.push_back(std::move(own));
  for (int rank = 1; rank < communicator_.size(); ++rank) {
    const int count = counts[static_cast<std::size_t>(rank)];
    std::vector<exchange::PhaseSpan>& theirs = all.emplace_back(static_cast<std::size_t>(count));
    MPI_CALL(MPI_Recv(theirs.data(), count * kSpanBytes, MPI_BYTE, rank, 0, communicator_.handle(), MPI_STATUS_IGNORE));
  }
  return all;
}

/// Collective. Describes whether and where the timelines were truncated.
std::string Trace::coverage() const {
  constexpr int64_t kNever = std::numeric_limits<int64_t>::max();
  int64_t full_in_step = timeline_.has_dropped_spans() ? timeline_.spans().back().step + 1 : kNever;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &full_in_step, 1, MPI_INT64_T, MPI_MIN, communicator_.handle()));
  if (full_in_step == kNever) return "not cut off";
  return fmt::format("cut off in step {}, at {} spans a rank", full_in_step, kMaxSpans / communicator_.size());
}

void Trace::write(const std::string& case_string) const {
  const SpansOfRanks spans = gather_spans();
  const std::string covered = coverage();
  exchange::agree(communicator_, [&] {
    if (communicator_.rank() != 0) return;
    write_trace_file(path_, case_string, spans);
    fmt::print("trace: {} ({})\n", path_, covered);
  });
}

}  // namespace skewbench::train
