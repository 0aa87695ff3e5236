// The transport nccl. A round is one group of sends and receives on a separate stream,
// so kernels can overlap with communication. Events order the two streams, and the host waits for neither.
#include "comm/exchange/transport.h"

#include <cuda_runtime_api.h>
#include <nccl.h>

#include <cerrno>
#include <chrono>
#include <exception>
#include <future>
#include <optional>
#include <stdexcept>
#include <thread>
#include <utility>

#include "comm/exchange/reordering.h"
#include "kernels/device/ipc.h"
#include "kernels/device/queue.h"

namespace skewbench::exchange {

namespace {

/// Evaluates an NCCL call once, in a member of NcclTransport, and throws if it fails.
#define NCCL_CALL(call)          \
  do {                           \
    const InMpi in_call_(#call); \
    check((call), #call);        \
  } while (0)

/// While it exists, the watchdog knows that the device may be waiting for another rank.
struct PendingWork {
  PendingWork() { ++activity.pending_nccl; }
  ~PendingWork() { --activity.pending_nccl; }
  PendingWork(const PendingWork&) = delete;
  PendingWork& operator=(const PendingWork&) = delete;
};

/// ncclCommAbort stops NCCL's kernels, but may then wait until all other ranks have called it too.
/// So it gets a thread and a few seconds, after which the caller's error can still end the run.
void abort_without_hanging(ncclComm_t comm) {
  constexpr std::chrono::seconds kLimit(5);
  const InMpi call("ncclCommAbort");
  std::packaged_task<ncclResult_t()> abort([comm] { return ncclCommAbort(comm); });
  const std::future<ncclResult_t> result = abort.get_future();
  std::thread(std::move(abort)).detach();
  result.wait_for(kLimit);
}

class NcclTransport : public Transport {
 public:
  NcclTransport(const Communicator& communicator, Memory memory)
      : Transport(communicator, memory), exceptions_(std::uncaught_exceptions()) {
    NCCL_CALL(ncclGetVersion(&version_));
    ncclUniqueId id{};
    if (communicator.rank() == 0) NCCL_CALL(ncclGetUniqueId(&id));
    MPI_CALL(MPI_Bcast(&id, sizeof id, MPI_BYTE, 0, communicator.handle()));
    NCCL_CALL(ncclCommInitRank(&comm_, communicator.size(), id, communicator.rank()));
    poll_.emplace([this] { return asynchronous_error(); });
  }
  // Abort during stack unwinding, because the other ranks may never respond.
  ~NcclTransport() override {
    poll_.reset();
    if (!comm_) return;
    if (std::uncaught_exceptions() == exceptions_) {
      const InMpi call("ncclCommDestroy");
      (void)ncclCommDestroy(comm_);
    } else {
      abort_without_hanging(comm_);
    }
  }

  std::string name() const override {
    return fmt::format("NCCL {}.{}.{}", version_ / 10000, version_ % 10000 / 100, version_ % 100);
  }

  void begin(const std::vector<Message>& sends, std::vector<Message>& receives) override {
    if (sends.empty() && receives.empty()) return;
    ready_.record(memory().queue().stream());
    ready_.make_stream_wait(stream_.get());
    ncclResult_t first = ncclSuccess;  // always end the group, then report the first error
    const auto keep = [&](ncclResult_t result) {
      if (first == ncclSuccess) first = result;
    };
    NCCL_CALL(ncclGroupStart());
    const InMpi call("ncclGroupEnd");  // it blocks while it connects new peers
    for (const Message& message : sends)
      keep(ncclSend(message.data, static_cast<std::size_t>(message.bytes), ncclInt8, message.rank, comm_,
                    stream_.get()));
    for (const Message& message : receives)
      keep(ncclRecv(message.data, static_cast<std::size_t>(message.bytes), ncclInt8, message.rank, comm_,
                    stream_.get()));
    keep(ncclGroupEnd());
    check(first, "a round of ncclSend and ncclRecv");
    done_.record(stream_.get());
    in_flight_ = std::make_shared<PendingWork>();
  }

  int64_t progress() override {
    if (!in_flight_) return kWhole;
    ncclResult_t state = ncclSuccess;
    NCCL_CALL(ncclCommGetAsyncError(comm_, &state));
    check(state, "a round of ncclSend and ncclRecv");
    if (done_.has_completed()) in_flight_ = nullptr;
    return in_flight_ ? 0 : kWhole;
  }
  bool release() override { return progress() == kWhole; }
  std::vector<PendingMessage> missing() const override { return {}; }  // the device waits, not the host

  void sum_over_ranks(void* values, int64_t count, ScalarType type) override {
    const ncclDataType_t datatype = type == ScalarType::f32 ? ncclFloat32 : ncclFloat64;
    NCCL_CALL(ncclAllReduce(values, values, static_cast<std::size_t>(count), datatype, ncclSum, comm_,
                            memory().queue().stream()));
    keep_until_synchronised(std::make_shared<PendingWork>());
  }

 private:
  // The queue waits for the messages, the host does not.
  void end_overlap() override {
    if (progress() == kWhole) return;
    done_.make_stream_wait(memory().queue().stream());
    keep_until_synchronised(std::move(in_flight_));
  }

  /// Work on the queue is known to be complete only when the host has next waited for the queue.
  void keep_until_synchronised(std::shared_ptr<PendingWork> work) {
    memory().queue().defer_check(&activity.pending_nccl, [work] {});
  }

  /// NCCL may fail on this rank alone. So this throws no Error, which callers may take to be the same on all ranks.
  void check(ncclResult_t result, std::string_view call) {
    if (result == ncclSuccess) return;
    const std::string text = describe(result, call);
    if (!comm_) throw std::runtime_error(text);
    fmt::print(stderr, "{}: rank {}: {}\n", program_invocation_short_name, world_rank(), text);
    poll_.reset();
    // Otherwise, freeing device memory on the way to main() would wait for NCCL's kernels.
    abort_without_hanging(std::exchange(comm_, nullptr));
    in_flight_ = nullptr;
    throw std::runtime_error(fmt::format("NCCL was aborted after an error: {}", ncclGetErrorString(result)));
  }

  std::string describe(ncclResult_t result, std::string_view call) const {
    std::string text = fmt::format("{} failed: {}", call.substr(0, call.find('(')), ncclGetErrorString(result));
    if (const char* detail = ncclGetLastError(comm_); detail && *detail) text += fmt::format(": {}", detail);
    if (!error_context().empty()) text += ", " + error_context();
    return fmt::format("{} ({})", text, kNcclRemedies);
  }

  /// Runs on the watchdog's thread. Like PyTorch's, it takes no lock, since the main thread may be stuck inside NCCL.
  std::string asynchronous_error() {
    ncclResult_t state = ncclSuccess;
    if (ncclCommGetAsyncError(comm_, &state) != ncclSuccess || state == ncclSuccess) return "";
    return describe(state, "NCCL's work on the GPU");
  }

  ncclComm_t comm_ = nullptr;
  int version_ = 0;
  int exceptions_;  // uncaught exceptions at construction
  device::OwnedStream stream_;
  device::Event ready_, done_;
  std::shared_ptr<PendingWork> in_flight_;  // set while work queued now might not see the messages
  std::optional<ErrorPoll> poll_;           // only while comm_ is valid
};

}  // namespace

bool has_nccl() { return true; }

std::string why_no_nccl(const Communicator& communicator, Memory memory) {
  if (!memory.on_device()) return "NCCL needs vectors on a CUDA device";
  int version = 0;  // stays 0 with the placeholder of tools/bundle/pack.py
  (void)ncclGetVersion(&version);
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &version, 1, MPI_INT, MPI_MIN, communicator.handle()));
  if (version == 0) return "NCCL is not installed";
  const std::string shared = find_shared_gpu(communicator, device::pci_bus_id);
  if (shared.empty()) return "";
  return fmt::format("NCCL needs a whole GPU per rank, but {}; use transport staged", shared);
}

std::unique_ptr<Transport> make_nccl_transport(const Communicator& communicator, Memory memory) {
  return std::make_unique<NcclTransport>(communicator, memory);
}

}  // namespace skewbench::exchange
