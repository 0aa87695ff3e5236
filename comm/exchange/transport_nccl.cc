// The transport nccl. A round is one group of sends and receives on a separate stream,
// so kernels can overlap with communication. Events order the two streams, and the host waits for neither.
#include "comm/exchange/transport.h"

#include <cuda_runtime_api.h>
#include <nccl.h>
#include <unistd.h>

#include <array>
#include <exception>

#include "comm/exchange/reordering.h"
#include "kernels/device/cuda_check.h"
#include "kernels/device/queue.h"

namespace skewbench::exchange {

namespace {

[[noreturn]] void nccl_failed(const char* call, ncclResult_t result, ncclComm_t comm, const char* file, int line) {
  const char* detail = ncclGetLastError(comm);
  const std::string& context = error_context();
  fail("{} failed: {}{}{} at {}:{}{}{}", call, ncclGetErrorString(result), detail && *detail ? ": " : "",
       detail ? detail : "", file, line, context.empty() ? "" : ", ", context);
}

/// Evaluates an NCCL call once and throws if it fails: NCCL_CALL(comm, ncclSend(...)).
#define NCCL_CALL(comm, ...)                                                                                      \
  do {                                                                                                            \
    const ncclResult_t nccl_call_result_ = (__VA_ARGS__);                                                         \
    if (nccl_call_result_ != ncclSuccess) nccl_failed(#__VA_ARGS__, nccl_call_result_, comm, __FILE__, __LINE__); \
  } while (0)

class NcclTransport : public Transport {
 public:
  NcclTransport(const Communicator& communicator, Memory memory)
      : Transport(communicator, memory), exceptions_(std::uncaught_exceptions()) {
    ncclUniqueId id{};
    agree(communicator, [&] {
      if (communicator.rank() == 0) NCCL_CALL(nullptr, ncclGetUniqueId(&id));
    });
    MPI_CALL(MPI_Bcast(&id, sizeof id, MPI_BYTE, 0, communicator.handle()));
    // This call blocks until all ranks join, so agree() cannot guard it. An error on one rank must abort the others.
    NCCL_CALL(nullptr, ncclCommInitRank(&comm_, communicator.size(), id, communicator.rank()));
  }
  // Abort during stack unwinding, because the other ranks may never respond.
  ~NcclTransport() override {
    if (comm_) (void)(std::uncaught_exceptions() == exceptions_ ? ncclCommDestroy(comm_) : ncclCommAbort(comm_));
  }

  std::string name() const override {
    int version = 0;
    NCCL_CALL(nullptr, ncclGetVersion(&version));
    return fmt::format("NCCL {}.{}.{}", version / 10000, version % 10000 / 100, version % 100);
  }

  void begin(const std::vector<Message>& sends, std::vector<Message>& receives) override {
    if (sends.empty() && receives.empty()) return;
    ready_.record(memory().queue().stream());
    ready_.make_stream_wait(stream_.get());
    ncclResult_t first = ncclSuccess;  // always end the group, then report the first error
    const auto keep = [&](ncclResult_t result) {
      if (first == ncclSuccess) first = result;
    };
    NCCL_CALL(comm_, ncclGroupStart());
    for (const Message& message : sends)
      keep(ncclSend(message.data, static_cast<std::size_t>(message.bytes), ncclInt8, message.rank, comm_,
                    stream_.get()));
    for (const Message& message : receives)
      keep(ncclRecv(message.data, static_cast<std::size_t>(message.bytes), ncclInt8, message.rank, comm_,
                    stream_.get()));
    keep(ncclGroupEnd());
    if (first != ncclSuccess) nccl_failed("a round of ncclSend and ncclRecv", first, comm_, __FILE__, __LINE__);
    done_.record(stream_.get());
    is_in_flight_ = true;
  }

  int64_t progress() override {
    if (!is_in_flight_) return kWhole;
    ncclResult_t state = ncclSuccess;
    NCCL_CALL(comm_, ncclCommGetAsyncError(comm_, &state));
    if (state != ncclSuccess) nccl_failed("a round of ncclSend and ncclRecv", state, comm_, __FILE__, __LINE__);
    is_in_flight_ = !done_.has_completed();
    return is_in_flight_ ? 0 : kWhole;
  }
  bool release() override { return progress() == kWhole; }
  std::vector<PendingMessage> missing() const override { return {}; }  // the device waits, not the host

  void sum_over_ranks(void* values, int64_t count, ScalarType type) override {
    const ncclDataType_t datatype = type == ScalarType::f32 ? ncclFloat32 : ncclFloat64;
    NCCL_CALL(comm_, ncclAllReduce(values, values, static_cast<std::size_t>(count), datatype, ncclSum, comm_,
                                   memory().queue().stream()));
  }

 private:
  // The queue waits for the messages, the host does not.
  void end_overlap() override {
    if (progress() != kWhole) done_.make_stream_wait(memory().queue().stream());
    is_in_flight_ = false;
  }

  ncclComm_t comm_ = nullptr;
  int exceptions_;  // uncaught exceptions at construction
  device::OwnedStream stream_;
  device::Event ready_, done_;
  bool is_in_flight_ = false;  // work queued now might not see the messages
};

/// Returns a name for the selected GPU that is unique across hosts.
std::string gpu_name() {
  int index = 0;
  cudaDeviceProp properties{};
  CUDA_CALL(cudaGetDevice(&index));
  CUDA_CALL(cudaGetDeviceProperties(&properties, index));
  std::array<char, 256> host{};
  gethostname(host.data(), host.size() - 1);
  std::string name = "GPU ";
  for (const char byte : properties.uuid.bytes) name += fmt::format("{:02x}", static_cast<unsigned char>(byte));
  return name + " of " + host.data();
}

}  // namespace

bool has_nccl() { return true; }

std::string why_no_nccl(const Communicator& communicator, Memory memory) {
  if (!memory.on_device()) return "NCCL needs vectors on a CUDA device";
  int version = 0;  // stays 0 with the placeholder of python/tools/bundle/pack.py
  (void)ncclGetVersion(&version);
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &version, 1, MPI_INT, MPI_MIN, communicator.handle()));
  if (version == 0) return "NCCL is not installed";
  const auto own_gpu = [] { return Properties{{"gpu", gpu_name()}}; };
  return shared_gpu_error(gather_in_world_order(communicator, own_gpu).at("gpu"));
}

std::unique_ptr<Transport> make_nccl_transport(const Communicator& communicator, Memory memory) {
  return std::make_unique<NcclTransport>(communicator, memory);
}

}  // namespace skewbench::exchange
