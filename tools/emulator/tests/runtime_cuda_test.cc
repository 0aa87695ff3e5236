// Tests the replacement runtime: deferred streams, protected device memory, limits, rejected calls and launch counts.
#include <cuda_runtime_api.h>
#include <gtest/gtest.h>

#include <cstring>
#include <functional>
#include <utility>
#include <vector>

#include "tools/emulator/machine/counts.h"
#include "tools/emulator/machine/findings.h"
#include "tools/emulator/machine/settings.h"
#include "tools/emulator/tests/bugs.h"

namespace skewbench::cuda_on_cpu::runtime_cuda_test {

/// Provides one int each of device and page-locked memory, and two non-blocking streams.
class Runtime : public ::testing::Test {
 protected:
  Runtime() {
    EXPECT_EQ(cudaMalloc(reinterpret_cast<void**>(&device_), 2 * sizeof(int)), cudaSuccess);
    EXPECT_EQ(cudaMallocHost(reinterpret_cast<void**>(&host_), sizeof(int)), cudaSuccess);
    for (cudaStream_t& stream : streams_)
      EXPECT_EQ(cudaStreamCreateWithFlags(&stream, cudaStreamNonBlocking), cudaSuccess);
    for (cudaEvent_t& event : events_) EXPECT_EQ(cudaEventCreate(&event), cudaSuccess);
    *host_ = -1;
  }
  ~Runtime() override {
    EXPECT_EQ(cudaFree(device_), cudaSuccess);
    EXPECT_EQ(cudaFreeHost(host_), cudaSuccess);
    for (cudaStream_t stream : streams_) EXPECT_EQ(cudaStreamDestroy(stream), cudaSuccess);
    for (cudaEvent_t event : events_) EXPECT_EQ(cudaEventDestroy(event), cudaSuccess);
    (void)cudaGetLastError();
  }

  cudaError_t set(unsigned char byte, cudaStream_t stream) {
    return cudaMemsetAsync(device_, byte, sizeof(int), stream);
  }
  cudaError_t fetch(cudaStream_t stream) {
    return cudaMemcpyAsync(host_, device_, sizeof(int), cudaMemcpyDeviceToHost, stream);
  }

  int* device_ = nullptr;
  int* host_ = nullptr;
  cudaStream_t streams_[2] = {};
  cudaEvent_t events_[2] = {};
};

TEST_F(Runtime, WorkIsDeferredUntilSynchronisation) {
  EXPECT_EQ(set(1, streams_[0]), cudaSuccess);
  EXPECT_EQ(fetch(streams_[0]), cudaSuccess);
  EXPECT_EQ(*host_, -1);
  EXPECT_EQ(cudaStreamSynchronize(streams_[1]), cudaSuccess);
  EXPECT_EQ(*host_, -1);
  EXPECT_EQ(cudaStreamSynchronize(streams_[0]), cudaSuccess);
  EXPECT_EQ(*host_, 0x01010101);
}

TEST_F(Runtime, AnotherStreamSeesOldDataWithoutAnEvent) {
  EXPECT_EQ(set(2, nullptr), cudaSuccess);
  EXPECT_EQ(cudaDeviceSynchronize(), cudaSuccess);
  EXPECT_EQ(set(1, streams_[0]), cudaSuccess);
  EXPECT_EQ(fetch(streams_[1]), cudaSuccess);
  EXPECT_EQ(cudaStreamSynchronize(streams_[1]), cudaSuccess);
  EXPECT_EQ(*host_, 0x02020202);
}

TEST_F(Runtime, AnEventOrdersStreams) {
  EXPECT_EQ(set(1, streams_[0]), cudaSuccess);
  EXPECT_EQ(cudaEventRecord(events_[0], streams_[0]), cudaSuccess);
  EXPECT_EQ(cudaStreamWaitEvent(streams_[1], events_[0], 0), cudaSuccess);
  EXPECT_EQ(fetch(streams_[1]), cudaSuccess);
  EXPECT_EQ(cudaStreamSynchronize(streams_[1]), cudaSuccess);
  EXPECT_EQ(*host_, 0x01010101);
}

TEST_F(Runtime, TheDefaultStreamOrdersOrdinaryStreamsOnly) {
  cudaStream_t ordinary = nullptr;
  EXPECT_EQ(cudaStreamCreateWithFlags(&ordinary, cudaStreamDefault), cudaSuccess);
  EXPECT_EQ(set(3, ordinary), cudaSuccess);
  EXPECT_EQ(fetch(nullptr), cudaSuccess);
  EXPECT_EQ(cudaStreamSynchronize(nullptr), cudaSuccess);
  EXPECT_EQ(*host_, 0x03030303);
  EXPECT_EQ(set(4, streams_[0]), cudaSuccess);
  EXPECT_EQ(fetch(nullptr), cudaSuccess);
  EXPECT_EQ(cudaStreamSynchronize(nullptr), cudaSuccess);
  EXPECT_EQ(*host_, 0x03030303);
  EXPECT_EQ(set(5, nullptr), cudaSuccess);
  EXPECT_EQ(fetch(ordinary), cudaSuccess);
  EXPECT_EQ(cudaStreamSynchronize(ordinary), cudaSuccess);
  EXPECT_EQ(*host_, 0x05050505);
  EXPECT_EQ(cudaStreamDestroy(ordinary), cudaSuccess);
}

TEST_F(Runtime, PollingTerminates) {
  EXPECT_EQ(set(1, streams_[0]), cudaSuccess);
  EXPECT_EQ(cudaEventRecord(events_[0], streams_[0]), cudaSuccess);
  EXPECT_EQ(cudaEventQuery(events_[0]), cudaErrorNotReady);
  int times = 0;
  while (cudaEventQuery(events_[0]) == cudaErrorNotReady && times < 10) ++times;
  EXPECT_EQ(cudaEventQuery(events_[0]), cudaSuccess);
  EXPECT_EQ(cudaStreamQuery(streams_[0]), cudaSuccess);
}

TEST_F(Runtime, TimeBetweenEvents) {
  float milliseconds = -1;
  EXPECT_EQ(cudaEventElapsedTime(&milliseconds, events_[0], events_[1]), cudaErrorInvalidResourceHandle);
  EXPECT_EQ(cudaEventRecord(events_[0], nullptr), cudaSuccess);
  EXPECT_EQ(cudaEventRecord(events_[1], nullptr), cudaSuccess);
  EXPECT_EQ(cudaEventElapsedTime(&milliseconds, events_[0], events_[1]), cudaErrorNotReady);
  EXPECT_EQ(cudaEventSynchronize(events_[1]), cudaSuccess);
  EXPECT_EQ(cudaEventElapsedTime(&milliseconds, events_[0], events_[1]), cudaSuccess);
  EXPECT_GE(milliseconds, 0);
}

// Pageable memory is read at the time of the call. Page-locked memory is read when the copy executes.
TEST_F(Runtime, PageableMemoryIsReadAtOnce) {
  int pageable = 7;
  EXPECT_EQ(cudaMemcpyAsync(device_, &pageable, sizeof(int), cudaMemcpyHostToDevice, streams_[0]), cudaSuccess);
  EXPECT_EQ(cudaMemcpyAsync(device_ + 1, host_, sizeof(int), cudaMemcpyHostToDevice, streams_[0]), cudaSuccess);
  pageable = 8;
  *host_ = 8;
  EXPECT_EQ(cudaStreamSynchronize(streams_[0]), cudaSuccess);
  int back[2] = {};
  EXPECT_EQ(cudaMemcpy(back, device_, sizeof back, cudaMemcpyDeviceToHost), cudaSuccess);
  EXPECT_EQ(back[0], 7);
  EXPECT_EQ(back[1], 8);
}

TEST_F(Runtime, OutOfBoundsCopiesAreRejected) {
  std::vector<int> many(4);
  EXPECT_EQ(cudaMemcpy(device_, many.data(), 16, cudaMemcpyHostToDevice), cudaErrorInvalidValue);
  EXPECT_EQ(cudaMemcpy(many.data(), device_ + 1, 8, cudaMemcpyDeviceToHost), cudaErrorInvalidValue);
  EXPECT_EQ(cudaMemsetAsync(device_, 0, 9, nullptr), cudaErrorInvalidValue);
  EXPECT_EQ(cudaMemcpy(many.data(), device_, 8, cudaMemcpyHostToDevice), cudaErrorInvalidValue);
  EXPECT_EQ(cudaGetLastError(), cudaErrorInvalidValue);
  EXPECT_EQ(cudaGetLastError(), cudaSuccess);
}

TEST_F(Runtime, MemoryStartsAsNaNAndIsLimited) {
  int content = 0;
  EXPECT_EQ(cudaMemcpy(&content, device_ + 1, sizeof(int), cudaMemcpyDeviceToHost), cudaSuccess);
  EXPECT_EQ(content, -1);
  std::size_t before = 0, after = 0, total = 0;
  EXPECT_EQ(cudaMemGetInfo(&before, &total), cudaSuccess);
  void* more = nullptr;
  EXPECT_EQ(cudaMalloc(&more, total), cudaErrorMemoryAllocation);
  EXPECT_EQ(more, nullptr);
  EXPECT_EQ(cudaMemGetInfo(&after, &total), cudaSuccess);
  EXPECT_EQ(before, after);
  EXPECT_EQ(cudaFree(device_ + 1), cudaErrorInvalidValue);
}

TEST_F(Runtime, TheHostCannotTouchDeviceMemory) {
  ::testing::FLAGS_gtest_death_test_style = "threadsafe";
  EXPECT_DEATH(
      { *static_cast<volatile int*>(device_) = 1; },
      "host code touches device memory at 0x.*, 0 bytes into an allocation of 8 bytes");
}

TEST_F(Runtime, KernelErrorsAreSticky) {
  print_findings(false);
  const BugData data{reinterpret_cast<float*>(device_)};
  start_partial_warp(data, 40);  // writes far past the allocation
  EXPECT_EQ(cudaGetLastError(), cudaSuccess);
  EXPECT_EQ(cudaDeviceSynchronize(), cudaErrorIllegalAddress);
  EXPECT_EQ(cudaGetLastError(), cudaErrorIllegalAddress);
  EXPECT_EQ(cudaDeviceSynchronize(), cudaErrorIllegalAddress);
  void* more = nullptr;
  EXPECT_EQ(cudaMalloc(&more, 4), cudaErrorIllegalAddress);
  EXPECT_EQ(take_findings().size(), 1u);
  EXPECT_EQ(cudaDeviceSynchronize(), cudaSuccess);
  print_findings(true);
}

TEST_F(Runtime, SharedMemoryBeyond48KiBNeedsOptIn) {
  void* floats = nullptr;
  ASSERT_EQ(cudaMalloc(&floats, 32 * sizeof(float)), cudaSuccess);
  const BugData data{static_cast<float*>(floats)};
  EXPECT_EQ(start_with_shared(data, 48 << 10, false), cudaSuccess);
  EXPECT_EQ(start_with_shared(data, (48 << 10) + 4, false), cudaErrorInvalidValue);
  EXPECT_EQ(start_with_shared(data, 100 << 10, true), cudaSuccess);
  EXPECT_EQ(start_with_shared(data, (100 << 10) + 4, false), cudaErrorInvalidValue);
  EXPECT_EQ(start_with_shared(data, 1 << 20, true), cudaErrorInvalidValue);
  EXPECT_EQ(cudaGetLastError(), cudaErrorInvalidValue);
  const int usual = std::exchange(settings().capability, 7050);
  EXPECT_EQ(start_with_shared(data, 64 << 10, true), cudaSuccess);
  EXPECT_EQ(start_with_shared(data, (64 << 10) + 4, true), cudaErrorInvalidValue);
  settings().capability = usual;
  (void)cudaGetLastError();
  EXPECT_EQ(cudaFree(floats), cudaSuccess);
}

TEST_F(Runtime, EagerStreamsExecuteImmediately) {
  settings().eager_streams = true;
  EXPECT_EQ(set(3, streams_[0]), cudaSuccess);
  EXPECT_EQ(fetch(streams_[1]), cudaSuccess);
  EXPECT_EQ(*host_, 0x03030303);
  settings().eager_streams = false;
}

TEST_F(Runtime, HasOneDevice) {
  EXPECT_EQ(cudaSetDevice(1), cudaErrorInvalidDevice);
  cudaDeviceProp properties{};
  EXPECT_EQ(cudaGetDeviceProperties(&properties, 0), cudaSuccess);
  EXPECT_NE(std::strstr(properties.name, "on the CPU"), nullptr);
}

TEST(RuntimeSettings, NoDeviceAndOldDriver) {
  int devices = -1;
  settings().devices = 0;
  EXPECT_EQ(cudaGetDeviceCount(&devices), cudaErrorNoDevice);
  EXPECT_EQ(devices, 0);
  settings().devices = 1;
  settings().driver = 11000;
  EXPECT_EQ(cudaGetDeviceCount(&devices), cudaErrorInsufficientDriver);
  settings().driver = 0;
  EXPECT_EQ(cudaGetDeviceCount(&devices), cudaSuccess);
  EXPECT_EQ(devices, 1);
  (void)cudaGetLastError();
}

TEST(RuntimeSettings, InvalidValuesAreRejected) {
  Settings s;
  EXPECT_EQ(apply_setting(s, "SKEWBENCH_CUDA_ORDER", "random:7"), "");
  EXPECT_EQ(s.seed, 7u);
  EXPECT_EQ(apply_setting(s, "SKEWBENCH_CUDA_ORDER", "backwards"),
            "SKEWBENCH_CUDA_ORDER=backwards: expected forward, reversed or random:SEED");
  EXPECT_EQ(apply_setting(s, "SKEWBENCH_CUDA_ORDER", "random:"),
            "SKEWBENCH_CUDA_ORDER=random:: expected forward, reversed or random:SEED");
  EXPECT_NE(apply_setting(s, "SKEWBENCH_CUDA_THREADS", "0"), "");
  EXPECT_NE(apply_setting(s, "SKEWBENCH_CUDA_CHECKS", "yes"), "");
  EXPECT_NE(apply_setting(s, "SKEWBENCH_CUDA_DRIVER", "12"), "");
  EXPECT_EQ(apply_setting(s, "SKEWBENCH_CUDA_DRIVER", "11.8"), "");
  EXPECT_EQ(s.driver, 11080);
}

// 40 threads that write four floats each, and read none.
TEST(Counts, BytesOfAKernel) {
  static std::vector<LaunchReport> reports;
  on_launch = [](const LaunchReport& report) { reports.push_back(report); };
  BugData data{};
  ASSERT_EQ(cudaMalloc(reinterpret_cast<void**>(&data.floats), BugData::kFloats * sizeof(float)), cudaSuccess);
  for (const bool has_checks : {true, false}) {
    set_checks(has_checks);
    for (const bool is_counted : {true, false}) {
      counts_launches = is_counted;
      start_partial_warp(data, 40);
      EXPECT_EQ(cudaDeviceSynchronize(), cudaSuccess);
    }
  }
  set_checks(true);
  on_launch = nullptr;
  ASSERT_EQ(reports.size(), 4u);
  for (std::size_t i = 0; i < reports.size(); ++i) {
    const uint64_t times = i % 2 == 0 ? 1 : 0;
    const Counts& counts = reports[i].counts;
    EXPECT_NE(std::strstr(reports[i].kernel, "partial_warp"), nullptr);
    EXPECT_EQ(counts.global_bytes_written, times * 40 * 4 * 4);
    EXPECT_EQ(counts.distinct_bytes_written, times * 40 * 4 * 4);
    EXPECT_EQ(counts.global_bytes_read + counts.distinct_bytes_read, 0u);
    EXPECT_GE(counts.instructions, times * 40 * 8);  // four stores and the four values at least
  }
  EXPECT_EQ(cudaFree(data.floats), cudaSuccess);
}

// Stream 0 writes 1, stream 1 then writes 2, and stream 0 reads the result.
TEST_F(Runtime, EitherMissingWaitBetweenStreamsShows) {
  const Order order = std::exchange(settings().order, Order::reversed);
  for (const int omitted : {-1, 0, 1}) {
    for (const int k : {0, 1}) {
      EXPECT_EQ(set(k == 0 ? 1 : 2, streams_[k]), cudaSuccess);
      EXPECT_EQ(cudaEventRecord(events_[k], streams_[k]), cudaSuccess);
      if (k == omitted) continue;
      EXPECT_EQ(cudaStreamWaitEvent(streams_[1 - k], events_[k], 0), cudaSuccess);
    }
    EXPECT_EQ(fetch(streams_[0]), cudaSuccess);
    EXPECT_EQ(cudaStreamSynchronize(streams_[0]), cudaSuccess);
    EXPECT_EQ(*host_, omitted < 0 ? 0x02020202 : 0x01010101) << "without wait " << omitted;
    EXPECT_EQ(cudaDeviceSynchronize(), cudaSuccess);
  }
  settings().order = order;
}

TEST_F(Runtime, AGraphRunsOnlyWhenLaunchedAndAnUpdateAffectsOnlyLaterLaunches) {
  const cudaStream_t stream = streams_[0];
  const auto capture = [&](std::initializer_list<unsigned char> bytes) {
    cudaGraph_t graph = nullptr;
    EXPECT_EQ(cudaStreamBeginCapture(stream, cudaStreamCaptureModeGlobal), cudaSuccess);
    for (const unsigned char byte : bytes) EXPECT_EQ(set(byte, stream), cudaSuccess);
    EXPECT_EQ(fetch(stream), cudaSuccess);
    EXPECT_EQ(cudaStreamEndCapture(stream, &graph), cudaSuccess);
    return graph;
  };
  const auto result = [&] { return cudaDeviceSynchronize() == cudaSuccess ? *host_ : 0; };
  const uint64_t before = stream_operations;
  const cudaGraph_t graphs[] = {capture({1}), capture({2}), capture({3, 4})};
  cudaGraphExec_t executable = nullptr;
  cudaGraphExecUpdateResultInfo info;
  ASSERT_EQ(cudaGraphInstantiate(&executable, graphs[0], 0), cudaSuccess);
  EXPECT_EQ(result(), -1);
  EXPECT_EQ(cudaGraphLaunch(executable, stream), cudaSuccess);
  EXPECT_EQ(cudaGraphExecUpdate(executable, graphs[1], &info), cudaSuccess);
  EXPECT_EQ(cudaGraphExecUpdate(executable, graphs[2], &info), cudaErrorGraphExecUpdateFailure);
  EXPECT_EQ(result(), 0x01010101);
  EXPECT_EQ(cudaGraphLaunch(executable, stream), cudaSuccess);
  EXPECT_EQ(cudaGraphExecDestroy(executable), cudaSuccess);
  for (const cudaGraph_t graph : graphs) EXPECT_EQ(cudaGraphDestroy(graph), cudaSuccess);
  EXPECT_EQ(result(), 0x02020202);
  EXPECT_EQ(stream_operations - before, 2u);
}

TEST_F(Runtime, AProhibitedCallInvalidatesTheCapture) {
  cudaStream_t stream = nullptr;
  ASSERT_EQ(cudaStreamCreateWithFlags(&stream, cudaStreamDefault), cudaSuccess);
  ASSERT_EQ(cudaEventRecord(events_[0], streams_[0]), cudaSuccess);
  void* memory = nullptr;
  constexpr cudaError_t kUnsupported = cudaErrorStreamCaptureUnsupported;
  const std::pair<cudaError_t, std::function<cudaError_t()>> calls[] = {
      {kUnsupported, [&] { return cudaMalloc(&memory, 4); }},
      {kUnsupported, [&] { return cudaMallocHost(&memory, 4); }},
      {kUnsupported, [&] { return cudaFree(device_); }},
      {kUnsupported, [&] { return cudaFreeHost(host_); }},
      {kUnsupported, [&] { return cudaStreamSynchronize(stream); }},
      {kUnsupported, [&] { return cudaStreamQuery(stream); }},
      {kUnsupported, [&] { return cudaDeviceSynchronize(); }},
      {kUnsupported, [&] { return cudaEventSynchronize(events_[0]); }},
      {kUnsupported, [&] { return cudaEventQuery(events_[0]); }},
      {kUnsupported, [&] { return cudaMemcpyAsync(&memory, device_, 4, cudaMemcpyDeviceToHost, stream); }},
      {cudaErrorStreamCaptureIsolation, [&] { return cudaStreamWaitEvent(stream, events_[0], 0); }},
      {cudaErrorStreamCaptureImplicit, [&] { return set(1, nullptr); }}};
  for (const auto& call : calls) {
    SCOPED_TRACE(&call - calls);
    cudaGraph_t graph = nullptr;
    ASSERT_EQ(cudaStreamBeginCapture(stream, cudaStreamCaptureModeThreadLocal), cudaSuccess);
    EXPECT_EQ(call.second(), call.first);
    EXPECT_EQ(set(1, stream), cudaErrorStreamCaptureInvalidated);
    EXPECT_EQ(cudaStreamEndCapture(stream, &graph), cudaErrorStreamCaptureInvalidated);
    EXPECT_EQ(set(1, stream), cudaSuccess);
  }
  EXPECT_EQ(cudaStreamBeginCapture(nullptr, cudaStreamCaptureModeGlobal), kUnsupported);
  EXPECT_EQ(cudaStreamDestroy(stream), cudaSuccess);
}

}  // namespace skewbench::cuda_on_cpu::runtime_cuda_test
