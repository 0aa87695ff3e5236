// Tests of device memory (asynchronous copies complete in order), of the queue's choice of kernel versions,
// and of routines.
#include "kernels/device/memory.h"

#include <numeric>

#include "kernels/device/ipc.h"
#include "kernels/device/routines.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::memory_cuda_test {

std::vector<int32_t> sequence(int first, int64_t count) {
  std::vector<int32_t> values(static_cast<std::size_t>(count));
  std::iota(values.begin(), values.end(), first);
  return values;
}

std::vector<int32_t> download(const Buffer<int32_t>& buffer, Memory memory) {
  std::vector<int32_t> values(static_cast<std::size_t>(buffer.size()));
  memory.download(values.data(), buffer.data(), 4 * buffer.size());
  return values;
}

TEST(MemoryCuda, ABufferStartsAsZerosAndGrows) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  Buffer<int32_t> buffer(memory, 100);
  EXPECT_EQ(download(buffer, memory), std::vector<int32_t>(100, 0));
  const auto values = sequence(5, 100);
  memory.upload(buffer.data(), values.data(), 400);
  EXPECT_EQ(download(buffer, memory), values);
  EXPECT_EQ(buffer.at_least(50), buffer.data());
  EXPECT_EQ(buffer.size(), 100) << "large enough already";
  buffer.at_least(200);
  EXPECT_EQ(download(buffer, memory), std::vector<int32_t>(200, 0));
}

TEST(MemoryCuda, UploadedMemoryMayBeChangedAtOnce) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  std::vector<Buffer<int32_t>> buffers;
  std::vector<int32_t> values;
  for (int i = 0; i < 30; ++i) {  // more uploads than staging buffers, each longer than the last
    buffers.emplace_back(memory, 10 + i);
    values = sequence(i, 10 + i);
    memory.upload(buffers.back().data(), values.data(), 4 * (10 + i));
    std::fill(values.begin(), values.end(), -1);
  }
  for (int i = 0; i < 30; ++i) EXPECT_EQ(download(buffers[static_cast<std::size_t>(i)], memory), sequence(i, 10 + i));
}

TEST(MemoryCuda, CopiesAndZerosAreInOrder) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  Buffer<int32_t> a(memory, 20), b(memory, 20);
  const auto values = sequence(1, 20);
  memory.upload(a.data(), values.data(), 80);
  memory.copy(b.data(), a.data(), 80);
  memory.zero(a.data() + 10, 40);
  memory.copy(b.data() + 15, a.data() + 12, 8);
  auto want = values;
  want[15] = 0;
  want[16] = 0;
  EXPECT_EQ(download(b, memory), want);
}

TEST(MemoryCuda, AnExportNamesTheAllocationAndKeepsIt) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  Buffer<int32_t> a(memory, 20), b(memory, 20);
  const int32_t* const inside = a.data() + 19;
  EXPECT_EQ(device::export_memory(inside).offset, 76);
  EXPECT_EQ(device::export_memory(inside).handle, device::export_memory(a.data()).handle);
  EXPECT_NE(device::export_memory(inside).handle, device::export_memory(b.data()).handle);
  EXPECT_THROW(device::export_memory(inside + 1), Error);
  a = Buffer<int32_t>();
  int32_t value = 1;
  memory.download(&value, inside, sizeof value);
  EXPECT_EQ(value, 0);
}

// Two versions that write their own number. The second rejects odd values, for which its workspace would
// be impossibly large.
struct Number {
  int32_t value;
  int32_t* out;
};
template <int number>
void write(const Number& a, void*, device::Stream stream) {
  device::fill_bytes(a.out, number, 4, stream);
}
std::string any(const Number&) { return ""; }
std::string even(const Number& a) { return a.value % 2 == 0 ? "" : "an odd number"; }
int64_t memory_of_even(const Number& a) { return a.value % 2 == 0 ? 0 : int64_t{1} << 60; }

const device::Version<Number> kVersions[] = {{1, "any", any, device::no_workspace, write<1>},
                                             {2, "even", even, memory_of_even, write<2>}};
const device::Version<Number> kVendor = {0, "vendor", any, device::no_workspace, write<3>};
const device::Version<Number> kEvenVendor = {0, "vendor", even, device::no_workspace, write<3>};

device::Versions<Number> numbers(const char* name = "number", const device::Version<Number>* vendor = nullptr) {
  return {name, kVersions, {{"even", "any"}}, vendor};
}

int written(device::Choice choice, int value, const device::Versions<Number>& versions = numbers()) {
  device::Queue queue(std::move(choice));
  Buffer<int32_t> out{Memory(queue), 1};
  queue.launch(versions, {value, out.data()});
  return download(out, Memory(queue))[0] & 0xFF;
}

TEST(QueueCuda, ChoosesTheVersion) {
  NEEDS_DEVICE();
  EXPECT_EQ(written({}, 4), 2) << "the first preferred version";
  EXPECT_EQ(written({}, 5), 1) << "the first version that supports it";
  EXPECT_EQ(written({}, 4, {"number", kVersions, {{"any"}}}), 1) << "other versions in the table are ignored";
  EXPECT_EQ(written({.names = {{"number", "any"}}}, 4), 1);
  EXPECT_EQ(written({.names = {{"other", "any"}}}, 4), 2);
  EXPECT_EQ(written({.vendor = true}, 4), 2) << "there is no vendor version";
  EXPECT_EQ(written({.vendor = true}, 4, numbers("number", &kVendor)), 3);
  EXPECT_EQ(written({.vendor = true}, 5, numbers("number", &kEvenVendor)), 1)
      << "falls back if the vendor version rejects it";
  EXPECT_EQ(written({.vendor = true, .names = {{"number", "even"}}}, 4, numbers("number", &kVendor)), 2);
}

TEST(QueueCuda, RecordsFallbacksToHandWrittenVersions) {
  NEEDS_DEVICE();
  device::Queue queue({.vendor = true, .names = {}});
  Buffer<int32_t> out{Memory(queue), 1};
  for (const auto& versions : {numbers("taken", &kVendor), numbers("refused", &kEvenVendor), numbers("own")})
    queue.launch(versions, {5, out.data()});
  EXPECT_EQ(queue.fallbacks(), (std::map<std::string, std::string>{{"refused", "an odd number"}}));
}

TEST(QueueCuda, AVersionThatWasNamedDoesNotFallBack) {
  NEEDS_DEVICE();
  EXPECT_EQ(refusal([] { written({.names = {{"number", "even"}}}, 5); }), "number v2 even: an odd number");
  EXPECT_THROW(written({.names = {{"number", "even"}}}, 5), device::UnsupportedProblem);
  EXPECT_EQ(refusal([] { written({.names = {{"number", "odd"}}}, 5); }),
            "number has no version 'odd'. Known: v1 any, v2 even");
}

TEST(RoutinesCuda, ChooseOncePerSizeAndAlignment) {
  NEEDS_DEVICE();
  device::Queue queue;
  device::Routines routines;
  Buffer<int32_t> out{Memory(queue), 5};
  for (const int value : {4, 5, 4, 5})
    for (const std::size_t at : {0u, 1u, 4u}) {
      routines.run(queue, {{value}, {out.data() + at}}, [&] { queue.launch(numbers(), {value, out.data() + at}); });
      EXPECT_EQ(download(out, Memory(queue))[at] & 0xFF, value == 4 ? 2 : 1);
    }
  EXPECT_EQ(queue.counts().choices, 4);
}

TEST(RoutinesCuda, RunWithoutAGraphBeyondTheLimit) {
  NEEDS_DEVICE();
  device::Queue queue;
  device::Routines routines;
  constexpr int64_t kGraphs = device::Routines::kMaxGraphs;
  Buffer<int32_t> out{Memory(queue), kGraphs + 20};
  for (int32_t* at = out.data(); at < out.data() + out.size(); ++at)
    routines.replay(queue, {{}, {at}}, [&] { queue.launch(numbers(), {4, at}); });
  EXPECT_EQ(download(out, Memory(queue)), std::vector<int32_t>(kGraphs + 20, 0x02020202));
  EXPECT_EQ(queue.counts().captures, kGraphs);
}

TEST(RoutinesCuda, RecoverFromAFailedCaptureAndARejectedUpdate) {
  NEEDS_DEVICE();
  device::Queue queue;
  device::Routines routines;
  Buffer<int32_t> out{Memory(queue), 4};
  const auto fill = [&](int count) {
    routines.replay(queue, {{}, {}, {count}}, [&] {
      for (int i = 0; i < count; ++i) device::fill_bytes(out.data() + i, count, 1, queue.stream());
      if (count == 4) Memory(queue).upload(out.data(), &count, 4);
    });
  };
  fill(1);
  fill(2);
  EXPECT_THROW(fill(4), Error);
  fill(3);
  EXPECT_EQ(download(out, Memory(queue)), (std::vector<int32_t>{3, 3, 3, 0}));
}

TEST(MemoryCuda, OutOfMemoryReportsTheSizes) {
  NEEDS_DEVICE();
  device::Queue queue;
  const std::string description = refusal([&] { Buffer<double>(Memory(queue), int64_t{1} << 44); });
  EXPECT_NE(description.find("not enough device memory: 140737488355328 bytes requested"), std::string::npos)
      << description;
}

}  // namespace skewbench::memory_cuda_test
