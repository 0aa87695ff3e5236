// Fallback for device.h in programs that are linked without CUDA.
#include "base/error.h"
#include "kernels/device/capabilities.h"
#include "kernels/device/device.h"
#include "kernels/device/ipc.h"
#include "kernels/device/nvtx.h"

namespace skewbench::device {

std::string why_unusable() { return "this program was built without CUDA; use 'make build' with nvcc"; }

int shared_bytes_per_block() { return kAmpereSharedBytes; }
std::string why_no_tf32() { return ""; }

[[noreturn]] static void fail_without_cuda() { fail("{}", why_unusable()); }

void select(int) { fail_without_cuda(); }
Properties properties() { fail_without_cuda(); }
int count() { fail_without_cuda(); }
void* allocate(int64_t) { fail_without_cuda(); }
void release(void*) noexcept {}
int64_t releases() { fail_without_cuda(); }
int64_t free_bytes() { fail_without_cuda(); }
IpcAddress export_memory(const void*) { fail_without_cuda(); }
std::string uuid() { fail_without_cuda(); }
std::string pci_bus_id() { fail_without_cuda(); }
void* allocate_pinned(int64_t) { fail_without_cuda(); }
void release_pinned(void*) noexcept {}
void copy_to_device(void*, const void*, int64_t, Stream) { fail_without_cuda(); }
void copy_to_host(void*, const void*, int64_t, Stream) { fail_without_cuda(); }
void copy_on_device(void*, const void*, int64_t, Stream) { fail_without_cuda(); }
void fill_bytes(void*, int, int64_t, Stream) { fail_without_cuda(); }
void wait(Stream) { fail_without_cuda(); }
Graph::~Graph() = default;
void Graph::capture(Stream, const std::function<void()>&) { fail_without_cuda(); }
void Graph::launch(Stream) { fail_without_cuda(); }
OwnedStream::OwnedStream() { fail_without_cuda(); }
OwnedStream::~OwnedStream() = default;
Event::Event() { fail_without_cuda(); }
Event::~Event() = default;
void Event::record(Stream) { fail_without_cuda(); }
void Event::make_stream_wait(Stream) { fail_without_cuda(); }
void Event::wait() { fail_without_cuda(); }
bool Event::has_completed() { fail_without_cuda(); }
double Event::seconds_since(Event&) { fail_without_cuda(); }
void push_range(const char*) {}
void pop_range() {}

}  // namespace skewbench::device
