#include "kernels/device/device.h"

#include <algorithm>
#include <atomic>
#include <bit>
#include <cstring>
#include <map>
#include <memory>
#include <mutex>
#include <optional>

#include "base/error.h"
#include "kernels/device/capabilities.h"
#include "kernels/device/counters.h"
#include "kernels/device/cuda_check.h"
#include "kernels/device/host_wait.h"
#include "kernels/device/ipc.h"

namespace skewbench::device {
namespace {

/// The live allocations by address. CUDA IPC exports only whole ones.
struct Allocations {
  struct Entry {
    int64_t bytes;
    std::optional<cudaIpcMemHandle_t> exported;
  };
  std::mutex mutex;
  std::map<const void*, Entry, std::greater<>> entries;
  std::atomic<int64_t> releases = 0;
};

Allocations& allocations() {
  static auto* const all = new Allocations;  // never destroyed, because static objects release memory too
  return *all;
}

struct StreamCounters {
  std::mutex mutex;
  std::map<Stream, Array<unsigned>> by_stream;

  void add(Stream stream) {
    Array<unsigned> zeros(kCounters);
    fill_bytes(zeros.data(), 0, zeros.bytes(), stream);
    by_stream[stream] = std::move(zeros);
  }
};

StreamCounters& stream_counters() {
  static auto* const all = new StreamCounters;  // never destroyed, like the allocations
  return *all;
}

/// Returns an attribute of the selected device, or `fallback` if there is none.
int attribute_or(cudaDeviceAttr attribute, int fallback) {
  int index = 0, value = 0;
  if (cudaGetDevice(&index) == cudaSuccess && cudaDeviceGetAttribute(&value, attribute, index) == cudaSuccess)
    return value;
  (void)cudaGetLastError();
  return fallback;
}

cudaDeviceProp cuda_properties() {
  int index = 0;
  cudaDeviceProp prop{};
  CUDA_CALL(cudaGetDevice(&index));
  CUDA_CALL(cudaGetDeviceProperties(&prop, index));
  return prop;
}

/// Returns 75 for compute capability 7.5.
int architecture() {
  return 10 * attribute_or(cudaDevAttrComputeCapabilityMajor, 8) + attribute_or(cudaDevAttrComputeCapabilityMinor, 0);
}

}  // namespace

void cuda_failed(const char* call, cudaError_t error, const char* file, int line) {
  (void)cudaGetLastError();  // clear a non-sticky error so that the next check does not see it
  if (error == cudaErrorNoKernelImageForDevice || error == cudaErrorUnsupportedPtxVersion)
    fail("the kernels were not compiled for this GPU; run 'make build CUDA_ARCH={}'", architecture());
  const std::string& context = error_context();
  fail("{} failed: {} ({}) at {}:{}{}{}", call, cudaGetErrorString(error), cudaGetErrorName(error), file, line,
       context.empty() ? "" : ", ", context);
}

std::string why_unusable() {
  int devices = 0;
  const cudaError_t error = cudaGetDeviceCount(&devices);
  (void)cudaGetLastError();
  if (error == cudaErrorInsufficientDriver) {
    int driver = 0, runtime = 0;
    (void)cudaDriverGetVersion(&driver);
    (void)cudaRuntimeGetVersion(&runtime);
    const auto version = [](int number) { return fmt::format("{}.{}", number / 1000, number % 1000 / 10); };
    if (driver == 0) return "there is no CUDA device: no NVIDIA driver is installed";
    return fmt::format("the NVIDIA driver supports CUDA {}, older than the toolkit's CUDA {}", version(driver),
                       version(runtime));
  }
  if (error == cudaErrorNoDevice || (error == cudaSuccess && devices == 0)) return "there is no CUDA device";
  if (error != cudaSuccess)
    return fmt::format("CUDA failed to initialise: {} ({})", cudaGetErrorString(error), cudaGetErrorName(error));
  for (int i = 0; i < devices; ++i) {
    int major = 0, minor = 0;
    CUDA_CALL(cudaDeviceGetAttribute(&major, cudaDevAttrComputeCapabilityMajor, i));
    CUDA_CALL(cudaDeviceGetAttribute(&minor, cudaDevAttrComputeCapabilityMinor, i));
    if (major < 7)
      return fmt::format(
          "CUDA device {} has compute capability {}.{}, but the kernels need 7.0 (V100); hide it with "
          "CUDA_VISIBLE_DEVICES",
          i, major, minor);
    if (CUDART_VERSION >= 13000 && major == 7 && minor < 5)
      return fmt::format(
          "CUDA device {} has compute capability {}.{}, but the kernels need 7.5 with CUDA {}; build with CUDA 12", i,
          major, minor, CUDART_VERSION / 1000);
  }
  return "";
}

int shared_bytes_per_block() {
  return std::min(kAmpereSharedBytes, attribute_or(cudaDevAttrMaxSharedMemoryPerBlockOptin, kAmpereSharedBytes));
}

std::string why_no_tf32() {
  const int found = architecture();
  if (found >= 80) return "";
  return fmt::format("tf32 needs compute capability 8.0 (Ampere), but the GPU has {}.{}", found / 10, found % 10);
}

int count() {
  int devices = 0;
  CUDA_CALL(cudaGetDeviceCount(&devices));
  return devices;
}

void select(int index) {
  const std::string reason = why_unusable();
  REQUIRE(reason.empty(), "{}", reason);
  CUDA_CALL(cudaSetDevice(index % count()));
}

std::string uuid() {
  const cudaDeviceProp prop = cuda_properties();
  std::string text;
  for (const char byte : prop.uuid.bytes) text += fmt::format("{:02x}", static_cast<unsigned char>(byte));
  return text;
}

std::string pci_bus_id() {
  const cudaDeviceProp prop = cuda_properties();
  return fmt::format("{:04x}:{:02x}:{:02x}", prop.pciDomainID, prop.pciBusID, prop.pciDeviceID);
}

Properties properties() {
  const cudaDeviceProp prop = cuda_properties();
  return {prop.name,
          prop.major,
          prop.minor,
          prop.multiProcessorCount,
          static_cast<int64_t>(prop.totalGlobalMem),
          prop.l2CacheSize,
          std::strstr(prop.name, "on the CPU") != nullptr};
}

void* allocate(int64_t bytes) {
  REQUIRE(bytes >= 0, "{} bytes of device memory cannot be allocated", bytes);
  if (bytes == 0) return nullptr;
  void* pointer = nullptr;
  const cudaError_t error = cudaMalloc(&pointer, static_cast<std::size_t>(bytes));
  if (error == cudaErrorMemoryAllocation) {
    (void)cudaGetLastError();
    fail("not enough device memory: {} bytes requested, {} of {} are free{}{}", bytes, free_bytes(),
         properties().memory_bytes, error_context().empty() ? "" : ", ", error_context());
  }
  if (error != cudaSuccess) cuda_failed("cudaMalloc", error, __FILE__, __LINE__);
  const std::lock_guard lock(allocations().mutex);
  allocations().entries[pointer] = {bytes, std::nullopt};
  return pointer;
}

void release(void* pointer) noexcept {
  std::unique_lock lock(allocations().mutex);
  const auto entry = allocations().entries.extract(pointer);
  lock.unlock();
  if (entry) ++allocations().releases;
  if (!entry || !entry.mapped().exported) (void)cudaFree(pointer);
}

int64_t releases() { return allocations().releases; }

int64_t free_bytes() {
  std::size_t unused = 0, total = 0;
  CUDA_CALL(cudaMemGetInfo(&unused, &total));
  return static_cast<int64_t>(unused);
}

IpcAddress export_memory(const void* pointer) {
  const std::lock_guard lock(allocations().mutex);
  const auto at = allocations().entries.lower_bound(pointer);
  const int64_t offset =
      at == allocations().entries.end() ? -1 : static_cast<const char*>(pointer) - static_cast<const char*>(at->first);
  REQUIRE(offset >= 0 && offset < at->second.bytes, "address {} is not in device memory", pointer);
  if (cudaIpcMemHandle_t handle; !at->second.exported) {
    CUDA_CALL(cudaIpcGetMemHandle(&handle, const_cast<void*>(at->first)));
    at->second.exported = handle;
  }
  return {std::bit_cast<decltype(IpcAddress::handle)>(*at->second.exported), offset};
}

void* allocate_pinned(int64_t bytes) {
  REQUIRE(bytes >= 0, "{} bytes of page-locked memory cannot be allocated", bytes);
  if (bytes == 0) return nullptr;
  void* pointer = nullptr;
  CUDA_CALL(cudaMallocHost(&pointer, static_cast<std::size_t>(bytes)));
  return pointer;
}

void release_pinned(void* pointer) noexcept { (void)cudaFreeHost(pointer); }

// Empty copies are skipped, so their pointers may be invalid.
void copy_to_device(void* device, const void* host, int64_t bytes, Stream stream) {
  if (bytes > 0)
    CUDA_CALL(cudaMemcpyAsync(device, host, static_cast<std::size_t>(bytes), cudaMemcpyHostToDevice, stream));
}
void copy_to_host(void* host, const void* device, int64_t bytes, Stream stream) {
  const HostWait waiting;
  if (bytes > 0)
    CUDA_CALL(cudaMemcpyAsync(host, device, static_cast<std::size_t>(bytes), cudaMemcpyDeviceToHost, stream));
}
void copy_on_device(void* to, const void* from, int64_t bytes, Stream stream) {
  if (bytes > 0)
    CUDA_CALL(cudaMemcpyAsync(to, from, static_cast<std::size_t>(bytes), cudaMemcpyDeviceToDevice, stream));
}
void fill_bytes(void* device, int value, int64_t bytes, Stream stream) {
  if (bytes > 0) CUDA_CALL(cudaMemsetAsync(device, value, static_cast<std::size_t>(bytes), stream));
}
void wait(Stream stream) {
  const HostWait waiting;
  CUDA_CALL(cudaStreamSynchronize(stream));
}

OwnedStream::OwnedStream() {
  CUDA_CALL(cudaStreamCreateWithFlags(&stream_, cudaStreamNonBlocking));
  const std::lock_guard lock(stream_counters().mutex);
  stream_counters().add(stream_);
}
OwnedStream::~OwnedStream() {
  const std::lock_guard lock(stream_counters().mutex);
  stream_counters().by_stream.erase(stream_);
  (void)cudaStreamDestroy(stream_);
}

unsigned* counters(Stream stream) {
  StreamCounters& all = stream_counters();
  const std::lock_guard lock(all.mutex);
  if (!stream && !all.by_stream.contains(stream)) all.add(stream);
  const auto found = all.by_stream.find(stream);
  REQUIRE(found != all.by_stream.end(), "stream {} is neither an OwnedStream nor the default stream",
          static_cast<void*>(stream));
  return found->second.data();
}

Event::Event() { CUDA_CALL(cudaEventCreate(&event_)); }
Event::~Event() { (void)cudaEventDestroy(event_); }
void Event::record(Stream stream) { CUDA_CALL(cudaEventRecord(event_, stream)); }
void Event::make_stream_wait(Stream stream) { CUDA_CALL(cudaStreamWaitEvent(stream, event_, 0)); }
void Event::wait() {
  const HostWait waiting;
  CUDA_CALL(cudaEventSynchronize(event_));
}
bool Event::has_completed() {
  const cudaError_t state = cudaEventQuery(event_);
  if (state == cudaErrorNotReady)
    (void)cudaGetLastError();  // the check of the next launch must not see it
  else if (state != cudaSuccess)
    cuda_failed("cudaEventQuery", state, __FILE__, __LINE__);
  return state == cudaSuccess;
}
double Event::seconds_since(Event& start) {
  float milliseconds = 0;
  CUDA_CALL(cudaEventElapsedTime(&milliseconds, start.event_, event_));
  return milliseconds * 1e-3;
}

Graph::~Graph() {
  if (executable_) (void)cudaGraphExecDestroy(executable_);  // launches in flight still complete
}

void Graph::capture(Stream stream, const std::function<void()>& work) {
  // Threads of NCCL and MPI may call CUDA meanwhile.
  CUDA_CALL(cudaStreamBeginCapture(stream, cudaStreamCaptureModeThreadLocal));
  cudaGraph_t graph = nullptr;
  try {
    work();
  } catch (...) {
    if (cudaStreamEndCapture(stream, &graph) == cudaSuccess) (void)cudaGraphDestroy(graph);
    (void)cudaGetLastError();
    throw;
  }
  CUDA_CALL(cudaStreamEndCapture(stream, &graph));
  const std::unique_ptr<CUgraph_st, cudaError_t (*)(cudaGraph_t)> owner(graph, cudaGraphDestroy);
  if (executable_) {  // an update avoids a second instantiation, but CUDA may reject it
    cudaGraphExecUpdateResultInfo info{};
    if (cudaGraphExecUpdate(executable_, graph, &info) == cudaSuccess) return;
    (void)cudaGetLastError();
    CUDA_CALL(cudaGraphExecDestroy(std::exchange(executable_, nullptr)));
  }
  CUDA_CALL(cudaGraphInstantiate(&executable_, graph, 0));
}

void Graph::launch(Stream stream) { CUDA_CALL(cudaGraphLaunch(executable_, stream)); }

}  // namespace skewbench::device
