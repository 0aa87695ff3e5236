// Emulates the NCCL calls of transport_nccl.cc over MPI, so that the NCCL transport can be tested without a GPU.
// Linked only into build/cuda_on_cpu, where each rank has its own emulated device.
//
// A group synchronises its stream, copies to the host and communicates. The copies back are only queued,
// so a stream that does not wait for them reads stale data. A communicator must contain either all MPI ranks or one.
//
// SKEWBENCH_NCCL_FAULT injects a list of faults: init_error or round_error on rank 1; init_hang, stream_hang or
// abort_hang on all ranks. With late_error, rank 1 has an asynchronous error once its stream hangs.
#include <cuda_runtime_api.h>
#include <mpi.h>
#include <nccl.h>
#include <unistd.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <utility>
#include <vector>

struct ncclComm {
  MPI_Comm mpi = MPI_COMM_NULL;
  int rank = 0, size = 1;
};

namespace {

enum class Kind { send, receive };

struct Operation {
  Kind kind;
  const void* from;  // device memory
  void* to;
  std::size_t bytes;
  int peer;
  ncclComm* comm;
  cudaStream_t stream;
};

int depth = 0;
std::vector<Operation> group;
std::atomic<bool> is_hanging = false;

bool has_fault(const char* name) {
  const char* const fault = std::getenv("SKEWBENCH_NCCL_FAULT");
  return fault && std::strstr(fault, name);
}

/// Keeps using some processor time, like a wait in CUDA.
void hang(void*) {
  is_hanging = true;
  while (true) usleep(1000);
}

/// Returns the result of an operation that has been queued on `stream`.
ncclResult_t finish_on(cudaStream_t stream) {
  if (!has_fault("stream_hang")) return ncclSuccess;
  return cudaLaunchHostFunc(stream, hang, nullptr) == cudaSuccess ? ncclSuccess : ncclUnhandledCudaError;
}

/// Runs all sends and receives of the group. Messages between two ranks match in call order.
ncclResult_t run_group() {
  const std::vector<Operation> operations = std::exchange(group, {});
  for (const Operation& operation : operations)
    if (cudaStreamSynchronize(operation.stream) != cudaSuccess) return ncclUnhandledCudaError;
  std::vector<std::vector<std::byte>> host(operations.size());
  std::vector<MPI_Request> requests(operations.size(), MPI_REQUEST_NULL);
  for (std::size_t i = 0; i < operations.size(); ++i) {
    const Operation& operation = operations[i];
    host[i].resize(operation.bytes);
    const int bytes = static_cast<int>(operation.bytes);
    if (operation.kind == Kind::receive) {
      if (MPI_Irecv(host[i].data(), bytes, MPI_BYTE, operation.peer, 0, operation.comm->mpi, &requests[i]) !=
          MPI_SUCCESS)
        return ncclRemoteError;
      continue;
    }
    if (cudaMemcpy(host[i].data(), operation.from, operation.bytes, cudaMemcpyDeviceToHost) != cudaSuccess)
      return ncclUnhandledCudaError;
    if (MPI_Isend(host[i].data(), bytes, MPI_BYTE, operation.peer, 0, operation.comm->mpi, &requests[i]) != MPI_SUCCESS)
      return ncclRemoteError;
  }
  std::vector<MPI_Status> statuses(requests.size());
  if (MPI_Waitall(static_cast<int>(requests.size()), requests.data(), statuses.data()) != MPI_SUCCESS)
    return ncclRemoteError;
  for (std::size_t i = 0; i < operations.size(); ++i) {
    if (operations[i].kind != Kind::receive) continue;
    int received = 0;
    MPI_Get_count(&statuses[i], MPI_BYTE, &received);
    if (static_cast<std::size_t>(received) != operations[i].bytes) return ncclInvalidUsage;  // length mismatch
    if (cudaMemcpyAsync(operations[i].to, host[i].data(), operations[i].bytes, cudaMemcpyHostToDevice,
                        operations[i].stream) != cudaSuccess)
      return ncclUnhandledCudaError;
  }
  return operations.empty() ? ncclSuccess : finish_on(operations.back().stream);
}

ncclResult_t add(ncclDataType_t type, const Operation& operation) {
  if (!operation.comm || type != ncclInt8 || operation.bytes > INT32_MAX) return ncclInvalidArgument;
  if (operation.peer < 0 || operation.peer >= operation.comm->size) return ncclInvalidArgument;
  group.push_back(operation);
  return depth > 0 ? ncclSuccess : run_group();
}

}  // namespace

extern "C" {

ncclResult_t ncclGetVersion(int* version) {
  *version = NCCL_VERSION_CODE;
  return ncclSuccess;
}

ncclResult_t ncclGetUniqueId(ncclUniqueId* id) {
  std::memset(id, 0, sizeof *id);
  return ncclSuccess;
}

ncclResult_t ncclCommInitRank(ncclComm_t* comm, int ranks, ncclUniqueId, int rank) {
  if (has_fault("init_error") && rank == 1) return ncclUnhandledCudaError;
  if (has_fault("init_hang")) hang(nullptr);
  int world = 0;
  MPI_Comm_size(MPI_COMM_WORLD, &world);
  if (ranks != 1 && ranks != world) return ncclInvalidArgument;
  auto* made = new ncclComm{MPI_COMM_NULL, rank, ranks};
  if (MPI_Comm_split(ranks == 1 ? MPI_COMM_SELF : MPI_COMM_WORLD, /*color=*/0, rank, &made->mpi) != MPI_SUCCESS)
    return ncclRemoteError;
  MPI_Comm_set_errhandler(made->mpi, MPI_ERRORS_RETURN);
  *comm = made;
  return ncclSuccess;
}

ncclResult_t ncclCommDestroy(ncclComm_t comm) {
  MPI_Comm_free(&comm->mpi);
  delete comm;
  return ncclSuccess;
}

ncclResult_t ncclCommAbort(ncclComm_t comm) {  // MPI_Comm_free would wait for the others
  if (has_fault("abort_hang")) hang(nullptr);
  delete comm;
  return ncclSuccess;
}

const char* ncclGetErrorString(ncclResult_t result) {
  switch (result) {
    case ncclSuccess:
      return "no error";
    case ncclUnhandledCudaError:
      return "unhandled cuda error";
    case ncclInvalidArgument:
      return "invalid argument";
    case ncclInvalidUsage:
      return "invalid usage";
    case ncclRemoteError:
      return "remote process exited or there was a network error";
    default:
      return "error";
  }
}

const char* ncclGetLastError(ncclComm_t) { return ""; }

ncclResult_t ncclCommGetAsyncError(ncclComm_t comm, ncclResult_t* error) {
  const bool has_error = has_fault("round_error") || (has_fault("late_error") && is_hanging);
  *error = has_error && comm->rank == 1 ? ncclRemoteError : ncclSuccess;
  return ncclSuccess;
}

ncclResult_t ncclGroupStart() {
  ++depth;
  return ncclSuccess;
}

ncclResult_t ncclGroupEnd() {
  if (depth == 0) return ncclInvalidUsage;
  return --depth > 0 ? ncclSuccess : run_group();
}

ncclResult_t ncclSend(const void* buffer, std::size_t count, ncclDataType_t type, int peer, ncclComm_t comm,
                      cudaStream_t stream) {
  return add(type, {Kind::send, buffer, nullptr, count, peer, comm, stream});
}

ncclResult_t ncclRecv(void* buffer, std::size_t count, ncclDataType_t type, int peer, ncclComm_t comm,
                      cudaStream_t stream) {
  return add(type, {Kind::receive, nullptr, buffer, count, peer, comm, stream});
}

ncclResult_t ncclAllReduce(const void* from, void* to, std::size_t count, ncclDataType_t type, ncclRedOp_t operation,
                           ncclComm_t comm, cudaStream_t stream) {
  const bool is_float = type == ncclFloat32;
  if (!comm || depth > 0 || operation != ncclSum || count > INT32_MAX || (!is_float && type != ncclFloat64))
    return ncclInvalidArgument;
  std::vector<std::byte> host(count * (is_float ? sizeof(float) : sizeof(double)));
  if (cudaStreamSynchronize(stream) != cudaSuccess) return ncclUnhandledCudaError;
  if (cudaMemcpy(host.data(), from, host.size(), cudaMemcpyDeviceToHost) != cudaSuccess) return ncclUnhandledCudaError;
  const MPI_Datatype datatype = is_float ? MPI_FLOAT : MPI_DOUBLE;
  if (MPI_Allreduce(MPI_IN_PLACE, host.data(), static_cast<int>(count), datatype, MPI_SUM, comm->mpi) != MPI_SUCCESS)
    return ncclRemoteError;
  if (cudaMemcpyAsync(to, host.data(), host.size(), cudaMemcpyHostToDevice, stream) != cudaSuccess)
    return ncclUnhandledCudaError;
  return finish_on(stream);
}

}  // extern "C"
