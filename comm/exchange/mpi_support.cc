#include "comm/exchange/mpi_support.h"

#if __has_include(<mpi-ext.h>)
#include <mpi-ext.h>  // Open MPI and its relatives
#endif

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <optional>
#include <sstream>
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

/// Runs `action`, and returns the message of its exception, if any.
std::optional<std::string> capture_error(const std::function<void()>& action) {
  try {
    action();
  } catch (const std::exception& error) {
    return error.what();
  }
  return std::nullopt;
}

/// Collective. Throws the error of `rank` on all ranks.
[[noreturn]] void broadcast_and_throw(int rank, const Communicator& communicator, std::string own_error) {
  broadcast(communicator, own_error, rank);
  throw Error(own_error);
}

/// Collective. Like agree(), and returns the text that `action` has returned on each rank.
std::vector<std::string> gather_texts(const Communicator& communicator, const std::function<std::string()>& action) {
  struct Head {
    int length;  // length of the whole text; negative after an error
    char text[508];
  };
  std::string text;
  const std::optional<std::string> error = capture_error([&] { text = action(); });
  Head own{error ? -1 : static_cast<int>(text.size()), {}};
  text.copy(own.text, sizeof own.text);
  std::vector<Head> heads(static_cast<std::size_t>(communicator.size()));
  MPI_CALL(MPI_Allgather(&own, sizeof own, MPI_BYTE, heads.data(), sizeof own, MPI_BYTE, communicator.handle()));
  int longest = 0;
  for (int rank = 0; rank < communicator.size(); ++rank) {
    if (heads[rank].length < 0) broadcast_and_throw(rank, communicator, error.value_or(""));
    longest = std::max(longest, heads[rank].length);
  }

  std::vector<std::string> texts;
  if (longest <= std::ssize(own.text)) {
    for (const Head& head : heads) texts.emplace_back(head.text, head.length);
    return texts;
  }
  text.resize(static_cast<std::size_t>(longest));
  std::string all(text.size() * heads.size(), '\0');
  MPI_CALL(MPI_Allgather(text.data(), longest, MPI_BYTE, all.data(), longest, MPI_BYTE, communicator.handle()));
  for (std::size_t rank = 0; rank < heads.size(); ++rank)
    texts.push_back(all.substr(rank * text.size(), heads[rank].length));
  return texts;
}

/// Over TCP, Open MPI uses a rendezvous handshake above 64 kB. That costs a round trip, and the reply queues behind
/// the receiver's own messages. Raises the eager limit to the chunk size, unless the user has set one of the limits.
void avoid_tcp_handshakes() {
  constexpr const char* kLimits[] = {"OMPI_MCA_btl_tcp_eager_limit", "OMPI_MCA_btl_tcp_rndv_eager_limit",
                                     "OMPI_MCA_btl_tcp_max_send_size"};
  constexpr int64_t kHeaderBytes = 1024;
  if (std::ranges::any_of(kLimits, [](const char* name) { return std::getenv(name) != nullptr; })) return;
  for (const char* name : kLimits) setenv(name, std::to_string(kDefaultChunkBytes + kHeaderBytes).c_str(), 0);
}

/// Returns the number of ranks if the launcher tells, before MPI_Init, that all are on this host. Otherwise 0.
int ranks_if_on_one_host() {
  const auto is_set = [](const char* name) { return std::getenv(name) != nullptr; };
  const auto number = [&](const char* name) { return is_set(name) ? std::atoi(std::getenv(name)) : 0; };
  if (const int local = number("OMPI_COMM_WORLD_LOCAL_SIZE"))
    return local == number("OMPI_COMM_WORLD_SIZE") ? local : 0;
  if (const int local = number("MPI_LOCALNRANKS")) return local == number("PMI_SIZE") ? local : 0;
  // Slurm comes later, because the ranks of mpirun inherit the values of its daemon.
  if (is_set("SLURM_STEP_ID") && !is_set("SLURM_HET_SIZE"))
    return number("SLURM_STEP_NUM_NODES") == 1 ? number("SLURM_STEP_NUM_TASKS") : 0;
  constexpr const char* kOtherLaunchers[] = {"PMI_RANK", "PMI_ID", "PMIX_RANK", "PALS_RANKID", "ALPS_APP_PE"};
  return std::ranges::any_of(kOtherLaunchers, is_set) || is_set("SLURM_STEP_ID") ? 0 : 1;
}

/// Shared memory suffices on one host, but each library would still listen on all interfaces. The user's choices stay.
void avoid_network_transports([[maybe_unused]] int ranks) {
  setenv("OMPI_MCA_btl", "^tcp,ofi,openib,uct", /*overwrite=*/0);  // probing the last three takes a second
  setenv("UCX_TLS", "^tcp", /*overwrite=*/0);
  setenv("NCCL_SOCKET_IFNAME", "lo", /*overwrite=*/0);  // NCCL cannot start without TCP
#if defined(MPICH) && !defined(I_MPI_VERSION)
  // MPICH needs a provider of libfabric, even if it sends nothing through it. With "shm", several ranks of 4.1 hang.
  if (ranks == 1) setenv("FI_PROVIDER", "^tcp,sockets,udp,net", /*overwrite=*/0);
  for (const char* name : {"FI_TCP_IFACE", "FI_SOCKETS_IFACE"}) setenv(name, "lo", /*overwrite=*/0);
#endif
}

/// Selects a GPU by the host-local rank that the launcher states, since MPI_Init may set up the GPU that is selected.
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

MpiSession::MpiSession(int* argc, char*** argv, double timeout, bool uses_gpu) : watchdog_(timeout) {
#if defined(OPEN_MPI) && OMPI_MAJOR_VERSION < 5
  // A process without a launcher would start a daemon, which listens on all interfaces.
  setenv("OMPI_MCA_ess_singleton_isolated", "1", /*overwrite=*/0);
#endif
  if (const int ranks = ranks_if_on_one_host()) avoid_network_transports(ranks);
  avoid_tcp_handshakes();
  // Nothing uses shared file pointers. Open MPI's default makes a semaphore for them, which a killed rank can leave
  // locked. Without any component, MPI_File_open fails.
  setenv("OMPI_MCA_sharedfp", "lockedfile", /*overwrite=*/0);
  if (uses_gpu) select_gpu_by_launcher();  // after setenv, which is unsafe once CUDA has started its threads
  int thread_level = MPI_THREAD_SINGLE;
  // There are other threads, but they never call MPI.
  MPI_CALL(MPI_Init_thread(argc, argv, MPI_THREAD_FUNNELED, &thread_level));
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
    std::signal(SIGTERM, SIG_IGN);  // or the watchdog would report each process that the launcher terminates
    MPI_Finalize();
    if (launched_as && std::atoi(launched_as) != 0) {
      sleep(2);  // Only the first process prints the error, and the launcher kills it when this one exits.
      throw Error("");
    }
    fail(
        "the launcher started {} processes ({}), but MPI sees one: it belongs to another MPI, not the one this program "
        "was built with; use that MPI's own mpirun",
        launched, name);
  }
  world_.reset(new Communicator(rank, size));
  const int ranks_here = world_->host().size();
  const char* const yield_when_idle = std::getenv("OMPI_MCA_mpi_yield_when_idle");
  const bool is_told_to_yield = yield_when_idle && std::atoi(yield_when_idle) == 1;
  if (ranks_here <= sysconf(_SC_NPROCESSORS_ONLN) && !is_told_to_yield) polls_before_yielding = 1 << 14;
  try {
    const bool wants_heartbeats = find_hosts_and_heartbeat_setting();
    if (!wants_heartbeats || size == 1) return;
  } catch (const Error& error) {
    // Print now: after MPI_Finalize another rank can exit, and the launcher then kills this one.
    if (rank == 0) fmt::print(stderr, "{}: {}\n", program_invocation_short_name, error.what());
    std::signal(SIGTERM, SIG_IGN);
    world_.reset();
    MPI_Finalize();
    throw Error("");
  }
  auto beacon = std::make_unique<ProgressBeacon>(ranks_here == size);
  beacon->peers.resize(static_cast<std::size_t>(size));
  constexpr int kBytes = sizeof(ProgressBeacon::Address);
  MPI_CALL(MPI_Allgather(&beacon->address(), kBytes, MPI_BYTE, beacon->peers.data(), kBytes, MPI_BYTE, MPI_COMM_WORLD));
  beacon->peers.erase(beacon->peers.begin() + rank);
  watchdog_.connect(std::move(beacon));
}

/// Collective. Fills in world().hosts(), and returns whether heartbeats are on. One rank can switch them off for all,
/// since launchers do not pass every variable to other hosts.
bool MpiSession::find_hosts_and_heartbeat_setting() {
  const int lowest = world_->lowest_rank_on_host();
  const PropertiesByRank all = gather_properties(*world_, [&] {
    const char* const given = std::getenv("SKEWBENCH_HEARTBEATS");
    const std::string value = given && *given ? given : "on";
    REQUIRE(value == "on" || value == "off", "SKEWBENCH_HEARTBEATS must be on or off, not {}", value);
    return Properties{{"heartbeats", value}, {"host", std::to_string(lowest)}};
  });
  for (const std::string& host : all.at("host")) world_->hosts_.push_back(std::stoi(host));
  return std::ranges::count(all.at("heartbeats"), "off") == 0;
}

MpiSession::~MpiSession() {
  std::fflush(stdout);  // after MPI_Finalize, the launcher may kill this rank
  world_.reset();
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
  if (handle_ != MPI_COMM_NULL && handle_ != MPI_COMM_WORLD) MPI_Comm_free(&handle_);
}

const Communicator& Communicator::host() const {
  if (!host_) host_ = std::make_unique<Communicator>(handle_, Ranks::local_host);
  return *host_;
}

/// Collective on host().
int Communicator::lowest_rank_on_host() const {
  const MPI_Comm on_host = host().handle();
  int lowest = rank_;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &lowest, 1, MPI_INT, MPI_MIN, on_host));
  return lowest;
}

int Communicator::new_tag() const {
  constexpr int kMaxTag = 32767;  // the smallest MPI_TAG_UB that the standard allows
  last_tag_ = last_tag_ % kMaxTag + 1;
  return last_tag_;
}

const std::vector<int>& Communicator::hosts() const {
  if (!hosts_.empty()) return hosts_;
  const int lowest = lowest_rank_on_host();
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
  constexpr int64_t kMaxBytes = 1 << 30;  // MPI counts in int
  int64_t size = std::ssize(text);
  MPI_CALL(MPI_Bcast(&size, 1, MPI_INT64_T, root, communicator.handle()));
  text.resize(static_cast<std::size_t>(size));
  for (int64_t at = 0; at < size; at += kMaxBytes)
    MPI_CALL(MPI_Bcast(text.data() + at, static_cast<int>(std::min(kMaxBytes, size - at)), MPI_BYTE, root,
                       communicator.handle()));
}

void agree(const Communicator& communicator, const std::function<void()>& action) {
  const std::optional<std::string> error = capture_error(action);
  int failed_rank = error ? communicator.rank() : communicator.size(), lowest = 0;
  MPI_CALL(MPI_Allreduce(&failed_rank, &lowest, 1, MPI_INT, MPI_MIN, communicator.handle()));
  if (lowest < communicator.size()) broadcast_and_throw(lowest, communicator, error.value_or(""));
}

PropertiesByRank gather_properties(const Communicator& communicator, const std::function<Properties()>& action) {
  const std::vector<std::string> texts = gather_texts(communicator, [&] {
    std::string text;
    for (const auto& [name, value] : action()) text += name + '\0' + value + '\0';
    return text;
  });
  PropertiesByRank all;
  for (std::size_t rank = 0; rank < texts.size(); ++rank) {
    std::istringstream fields(texts[rank]);
    for (std::string name; std::getline(fields, name, '\0');) {
      std::vector<std::string>& values = all[name];
      values.resize(texts.size());
      std::getline(fields, values[rank], '\0');
    }
  }
  return all;
}

void merge_ranks(const Communicator& communicator, const std::vector<std::span<std::byte>>& arrays) {
  std::vector<std::byte> all;
  for (const std::span<std::byte> array : arrays) all.insert(all.end(), array.begin(), array.end());
  MPI_CALL(
      MPI_Allreduce(MPI_IN_PLACE, all.data(), static_cast<int>(all.size()), MPI_BYTE, MPI_BOR, communicator.handle()));
  const std::byte* next = all.data();
  for (const std::span<std::byte> array : arrays) {
    std::copy_n(next, array.size(), array.begin());
    next += array.size();
  }
}

}  // namespace skewbench::exchange
