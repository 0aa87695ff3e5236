#include "comm/exchange/mpi_support.h"

#if __has_include(<mpi-ext.h>)
#include <mpi-ext.h>  // Open MPI and its relatives
#endif

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <string_view>
#include <thread>

#include "comm/exchange/progress_beacon.h"
#include "kernels/device/device.h"

// Open MPI 4's query only tells how the library was built (open-mpi/ompi#7963).
// This is its run-time switch, which conda-forge turns off.
// Reading it through MPI_T would load every component, including those that the site has excluded.
extern "C" [[gnu::weak]] bool opal_cuda_support;

namespace skewbench::exchange {
namespace {

/// Collective. One rank that is told so switches the heartbeats off for all,
/// since launchers do not pass every variable to other hosts.
bool wants_heartbeats(const Communicator& communicator) {
  const char* const given = std::getenv("SKEWBENCH_HEARTBEATS");
  const std::string_view value = given && *given ? given : "on";
  agree(communicator,
        [&] { REQUIRE(value == "on" || value == "off", "SKEWBENCH_HEARTBEATS must be on or off, not {}", value); });
  int is_on = value == "on";
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &is_on, 1, MPI_INT, MPI_MIN, communicator.handle()));
  return is_on != 0;
}

/// Over TCP, Open MPI asks the receiver before it sends more than 64 kB. That costs a round trip, and the answer queues
/// behind the receiver's own messages. This lets every piece leave at once, unless the user has set one of the limits.
void avoid_tcp_handshakes() {
  constexpr const char* kLimits[] = {"OMPI_MCA_btl_tcp_eager_limit", "OMPI_MCA_btl_tcp_rndv_eager_limit",
                                     "OMPI_MCA_btl_tcp_max_send_size"};
  constexpr int64_t kHeaderBytes = 1024;
  if (std::ranges::any_of(kLimits, [](const char* name) { return std::getenv(name) != nullptr; })) return;
  for (const char* name : kLimits) setenv(name, std::to_string(kUsualPieceBytes + kHeaderBytes).c_str(), 0);
}

/// Selects a GPU by the host-local rank that the launcher states, because asking MPI for it would be a collective.
/// Programs select their GPU again later. That covers other launchers, and reports errors on all ranks together.
void select_gpu_by_launcher() {
  // Slurm comes last, because the ranks of mpirun inherit the value of its daemon.
  for (const char* name : {"OMPI_COMM_WORLD_LOCAL_RANK", "MPI_LOCALRANKID", "MV2_COMM_WORLD_LOCAL_RANK",
                           "PALS_LOCAL_RANKID", "SLURM_LOCALID"}) {
    const char* const local_rank = std::getenv(name);
    if (!local_rank) continue;
    try {
      device::select(std::atoi(local_rank));
    } catch (const Error&) {
    }
    return;
  }
}

}  // namespace

void check_mpi(int code, const char* call, const char* file, int line) {
  if (code == MPI_SUCCESS) return;
  char text[MPI_MAX_ERROR_STRING] = "";
  int length = 0;
  MPI_Error_string(code, text, &length);
  fail("{} failed at {}:{}: {}", call, file, line, std::string(text, static_cast<std::size_t>(length)));
}

MpiSession::MpiSession(int* argc, char*** argv, double patience, bool uses_gpu) : watchdog_(patience) {
#if defined(OPEN_MPI) && OMPI_MAJOR_VERSION < 5
  // A process without a launcher would insist on ssh, and never use it.
  setenv("OMPI_MCA_plm_rsh_agent", "/bin/sh", /*overwrite=*/0);
#endif
  avoid_tcp_handshakes();
  // Nothing uses shared file pointers. Open MPI's default makes a semaphore for them, which a killed rank can leave
  // locked. Without any component, MPI_File_open fails.
  setenv("OMPI_MCA_sharedfp", "lockedfile", /*overwrite=*/0);
  int thread_level = MPI_THREAD_SINGLE;
  // There are other threads, but they never call MPI.
  MPI_CALL(MPI_Init_thread(argc, argv, MPI_THREAD_FUNNELED, &thread_level));
  if (uses_gpu) select_gpu_by_launcher();
  REQUIRE(thread_level >= MPI_THREAD_FUNNELED,
          "this MPI library was built without threads, but MPI_THREAD_FUNNELED is needed");
  MPI_CALL(MPI_Comm_set_errhandler(MPI_COMM_WORLD, MPI_ERRORS_RETURN));
  int rank = 0, size = 0;
  MPI_CALL(MPI_Comm_rank(MPI_COMM_WORLD, &rank));
  MPI_CALL(MPI_Comm_size(MPI_COMM_WORLD, &size));
  watchdog_.rank = rank;
  // Detect singletons: the launcher started several processes, but MPI sees one.
  // SLURM_NTASKS cannot be used, because it is also set for a single program in a job script.
  const bool is_srun_task = std::getenv("SLURM_STEP_NUM_TASKS") != nullptr;
  for (const char* name : {"OMPI_COMM_WORLD_SIZE", "PMI_SIZE", is_srun_task ? "SLURM_STEP_NUM_TASKS" : ""}) {
    const char* value = *name ? std::getenv(name) : nullptr;
    const int launched = value ? std::atoi(value) : size;
    if (size > 1 || launched <= 1) continue;
    const char* launched_as = std::getenv(*name == 'O'   ? "OMPI_COMM_WORLD_RANK"
                                          : *name == 'P' ? "PMI_RANK"
                                                         : "SLURM_PROCID");
    MPI_Finalize();
    if (launched_as && std::atoi(launched_as) != 0) throw Error("");  // only the first process prints the error
    fail(
        "the launcher started {} processes ({}), but MPI sees one: it belongs to another MPI, not the one this program "
        "was built with; use that MPI's own mpirun",
        launched, name);
  }
  const int ranks_here = Communicator(MPI_COMM_WORLD, Ranks::of_this_host).size();
  const char* const yield_when_idle = std::getenv("OMPI_MCA_mpi_yield_when_idle");
  const bool is_told_to_yield = yield_when_idle && std::atoi(yield_when_idle) == 1;
  if (ranks_here <= sysconf(_SC_NPROCESSORS_ONLN) && !is_told_to_yield) polls_before_yielding = 1 << 14;
  try {
    if (!wants_heartbeats(Communicator()) || size == 1) return;
  } catch (const Error&) {
    // The launcher sends SIGTERM when the first rank exits, and rank 0 has yet to print the error.
    std::signal(SIGTERM, SIG_IGN);
    MPI_Finalize();
    if (rank != 0) throw Error("");
    throw;
  }
  auto beacon = std::make_unique<ProgressBeacon>(ranks_here == size);
  beacon->peers.resize(static_cast<std::size_t>(size));
  constexpr int kBytes = sizeof(ProgressBeacon::Address);
  MPI_CALL(MPI_Allgather(&beacon->address(), kBytes, MPI_BYTE, beacon->peers.data(), kBytes, MPI_BYTE, MPI_COMM_WORLD));
  beacon->peers.erase(beacon->peers.begin() + rank);
  watchdog_.connect(std::move(beacon));
}

MpiSession::~MpiSession() {
  int finalized = 0;
  MPI_Finalized(&finalized);
  const InMpi call("MPI_Finalize");  // a rank hangs here if its neighbours exited abnormally
  if (!finalized) MPI_Finalize();
}

void abort_all_ranks() {
  std::fflush(stderr);
  // MPICH's launcher drops the output that it has not read by the abort.
  std::this_thread::sleep_for(std::chrono::milliseconds(100));
  MPI_Abort(MPI_COMM_WORLD, 1);
  _exit(1);
}

bool mpi_reads_device_memory() {
#if defined(MPIX_CUDA_AWARE_SUPPORT) && OMPI_MAJOR_VERSION < 5
  return MPIX_Query_cuda_support() == 1 && &opal_cuda_support && opal_cuda_support;
#elif defined(MPIX_CUDA_AWARE_SUPPORT)
  return MPIX_Query_cuda_support() == 1;
#elif defined(MPIX_GPU_SUPPORT_CUDA)  // MPICH
  int supported = 0;
  MPI_CALL(MPIX_GPU_query_support(MPIX_GPU_SUPPORT_CUDA, &supported));
  return supported != 0;
#else
  return false;
#endif
}

Communicator::Communicator(MPI_Comm parent, Ranks ranks) {
  if (ranks == Ranks::all)
    MPI_CALL(MPI_Comm_dup(parent, &handle_));
  else
    MPI_CALL(MPI_Comm_split_type(parent, MPI_COMM_TYPE_SHARED, 0, MPI_INFO_NULL, &handle_));
  MPI_CALL(MPI_Comm_set_errhandler(handle_, MPI_ERRORS_RETURN));
  MPI_CALL(MPI_Comm_rank(handle_, &rank_));
  MPI_CALL(MPI_Comm_size(handle_, &size_));
}

Communicator::~Communicator() {
  if (handle_ != MPI_COMM_NULL) MPI_Comm_free(&handle_);
}

const std::vector<int>& Communicator::hosts() const {
  if (!hosts_.empty()) return hosts_;
  const Communicator host(handle_, Ranks::of_this_host);
  int lowest = rank_;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &lowest, 1, MPI_INT, MPI_MIN, host.handle()));
  hosts_.resize(static_cast<std::size_t>(size_));
  MPI_CALL(MPI_Allgather(&lowest, 1, MPI_INT, hosts_.data(), 1, MPI_INT, handle_));
  return hosts_;
}

bool is_same_on_all_ranks(const Communicator& communicator, uint64_t value) {
  uint64_t range[2] = {value, ~value};
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, range, 2, MPI_UINT64_T, MPI_MAX, communicator.handle()));
  return range[0] == ~range[1];
}

void broadcast(const Communicator& communicator, std::string& text, int root) {
  constexpr int64_t kMostBytes = 1 << 30;  // MPI counts in int
  int64_t size = std::ssize(text);
  MPI_CALL(MPI_Bcast(&size, 1, MPI_INT64_T, root, communicator.handle()));
  text.resize(static_cast<std::size_t>(size));
  for (int64_t at = 0; at < size; at += kMostBytes)
    MPI_CALL(MPI_Bcast(text.data() + at, static_cast<int>(std::min(kMostBytes, size - at)), MPI_BYTE, root,
                       communicator.handle()));
}

void agree(const Communicator& communicator, const std::function<void()>& action) {
  std::string sentence;
  bool threw = false;
  try {
    action();
  } catch (const std::exception& error) {
    threw = true;
    sentence = error.what();
  }
  int culprit = threw ? communicator.rank() : communicator.size(), lowest = 0;
  MPI_CALL(MPI_Allreduce(&culprit, &lowest, 1, MPI_INT, MPI_MIN, communicator.handle()));
  if (lowest == communicator.size()) return;
  broadcast(communicator, sentence, lowest);
  throw Error(sentence);
}

}  // namespace skewbench::exchange
