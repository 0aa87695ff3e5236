// Checked MPI calls. Communicators use MPI_ERRORS_RETURN, so that MPI_CALL can turn errors into exceptions.
#pragma once

#include <mpi.h>

#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/error.h"
#include "comm/exchange/watchdog.h"

namespace skewbench::exchange {

/// Throws Error with call, file, line and MPI's own text unless `code` is MPI_SUCCESS.
void check_mpi(int code, const char* call, const char* file, int line);

/// Marks the main thread as inside an MPI or NCCL call, so that the watchdog can name it in a hang report.
struct InMpi {
  explicit InMpi(const char* call) : inside(activity.calls) { activity.call.store(call, std::memory_order_relaxed); }
  const ScopeCounter inside;
};

#define MPI_CALL(call)                                                   \
  do {                                                                   \
    const ::skewbench::exchange::InMpi in_mpi_(#call);                   \
    ::skewbench::exchange::check_mpi((call), #call, __FILE__, __LINE__); \
  } while (0)

/// Long messages travel in chunks of this size (transport.h).
inline constexpr int64_t kDefaultChunkBytes = 1 << 20;

class Communicator;

/// Owns MPI_Init, MPI_Finalize and this rank's watchdog. `timeout` is in seconds.
/// Throws if the launcher belongs to another MPI library, which would silently start N independent one-rank runs.
/// The exception has no message if the error is printed elsewhere.
class MpiSession {
 public:
  /// With `uses_gpu`, it selects this rank's GPU before MPI_Init, if the launcher states the local rank.
  MpiSession(int* argc, char*** argv, double timeout = kTimeout, bool uses_gpu = false);
  ~MpiSession();
  MpiSession(const MpiSession&) = delete;
  MpiSession& operator=(const MpiSession&) = delete;

  const Watchdog& watchdog() const { return watchdog_; }
  /// All ranks. Unlike a duplicate, it needs no further collective, not even for host() and hosts().
  const Communicator& world() const { return *world_; }

 private:
  bool find_hosts_and_heartbeat_setting();

  Watchdog watchdog_;
  std::unique_ptr<Communicator> world_;
};

/// Ends the run with exit code 1, after this rank has printed its error. The other ranks may be waiting for this one.
[[noreturn]] void abort_all_ranks();

/// Whether MPI has CUDA support, and that support is enabled. Call after MPI_Init.
bool mpi_reads_device_memory();

enum class Ranks { all, local_host };

/// Owns a duplicate of a communicator, or of its part on this host, with MPI_ERRORS_RETURN.
class Communicator {
 public:
  explicit Communicator(MPI_Comm parent = MPI_COMM_WORLD, Ranks ranks = Ranks::all);
  ~Communicator();
  Communicator(const Communicator&) = delete;
  Communicator& operator=(const Communicator&) = delete;

  MPI_Comm handle() const { return handle_; }
  int rank() const { return rank_; }
  int size() const { return size_; }
  /// Returns the ranks on this host. The first call is collective.
  const Communicator& host() const;
  /// Returns for each rank the lowest rank on its host. The first call is collective.
  const std::vector<int>& hosts() const;
  /// Returns a tag for point-to-point messages that differs from 0 and from the last 32,766 results.
  /// It does not communicate, so all ranks must call it in the same order.
  int new_tag() const;

 private:
  friend MpiSession;
  Communicator(int rank, int size) : handle_(MPI_COMM_WORLD), rank_(rank), size_(size) {}
  int lowest_rank_on_host() const;

  MPI_Comm handle_ = MPI_COMM_NULL;
  int rank_ = 0, size_ = 1;
  mutable std::unique_ptr<Communicator> host_;
  mutable std::vector<int> hosts_;
  mutable int last_tag_ = 0;
};

/// Collective. Returns the same answer on every rank.
bool is_same_on_all_ranks(const Communicator& communicator, uint64_t value);

/// Collective. Gives all ranks the text of `root`, of any length.
void broadcast(const Communicator& communicator, std::string& text, int root);

/// Collective. Runs `action` on every rank. If it throws on any, all throw the Error of the lowest such rank.
/// Use it during set-up, where a local error such as an unreadable file must stop all ranks without a hang.
/// `action` must not communicate unless it throws on all ranks or on none.
void agree(const Communicator& communicator, const std::function<void()>& action);

/// Named values of one rank. Neither names nor values may contain a null character.
using Properties = std::map<std::string, std::string>;
/// [name][rank]; "" for a rank without that property.
using PropertiesByRank = std::map<std::string, std::vector<std::string>>;

/// Collective. Like agree(), and returns what `action` has returned on each rank.
/// It takes one collective, or two if a rank has more than about 500 bytes.
PropertiesByRank gather_properties(const Communicator& communicator, const std::function<Properties()>& action);

/// The bytes of an array, for merge_ranks().
template <class Value>
std::span<std::byte> writable_bytes(std::vector<Value>& values) {
  static_assert(std::is_trivially_copyable_v<Value>);
  return std::as_writable_bytes(std::span(values));
}

/// Collective. Gives all ranks each other's entries of several arrays, bit for bit, in one all-reduce.
/// An array must have the same length on all ranks, and each entry must be non-zero on at most one.
void merge_ranks(const Communicator& communicator, const std::vector<std::span<std::byte>>& arrays);

}  // namespace skewbench::exchange
