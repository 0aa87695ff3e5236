#include "bench/kernels/pytorch.h"

#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>

#include "bench/train/tasks/python_process.h"
#include "kernels/device/arena.h"

namespace skewbench::bench_kernels::pytorch {
namespace {

std::unique_ptr<train::PythonProcess> process;

/// Returns the reply.
std::string ask(const std::string& request) {
  std::istringstream words = process->call(request, /*answer=*/nullptr);
  std::string reply;
  std::getline(words >> std::ws, reply);
  return reply;
}

/// Returns each array's offset in the shared memory, and then the size of all.
std::vector<int64_t> offsets_of(const Benchmark& bench) {
  std::vector<int64_t> offsets = {0};
  for (const Array& array : bench.arrays) offsets.push_back(offsets.back() + array.bytes);
  return offsets;
}

class ProcessTimer : public Timer {
 public:
  ProcessTimer(const Benchmark& bench, const Variant& variant, bool is_cold)
      : Timer(bench, variant, is_cold), bench_(bench), offsets_(offsets_of(bench)),
        shared_(offsets_.back() + kArrayAlignment), first_(static_cast<std::byte*>(shared_.allocate(offsets_.back()))) {
    std::string request =
        fmt::format("load /proc/{}/fd/{} {} {}", getpid(), shared_.file(), copies_, variant.pytorch_call);
    for (std::size_t i = 0; i < bench.arrays.size(); ++i) {
      const Array& array = bench.arrays[i];
      if (array.bytes == 0) continue;
      std::ranges::copy(array.before, first_ + offsets_[i]);
      const auto extents = array.image_extents.empty() ? std::vector{array.bytes / 4} : array.image_extents;
      request += fmt::format(" {}:{}:{}:{}", array.name, array.is_written ? "out" : "in", offsets_[i] / 4,
                             fmt::join(extents, ","));
    }
    why_not_timed_ = ask(request);
  }

  std::string check() override {
    std::fill_n(first_, offsets_.back(), std::byte{0xFF});  // NaN; Python returns its inputs too
    ask("check");
    return compare_arrays(bench_, variant_, [&](int array, int64_t bytes) {
      const std::byte* const begin = first_ + offsets_[static_cast<std::size_t>(array)];
      return std::vector(begin, begin + bytes);
    });
  }

 private:
  double time(int calls) override {
    if (!why_not_timed_.empty()) throw Unavailable(why_not_timed_);
    return std::stod(ask(fmt::format("time {}", calls)));
  }

  const Benchmark& bench_;
  std::vector<int64_t> offsets_;
  skewbench::Arena shared_;
  std::byte* first_;
  std::string why_not_timed_;
};

}  // namespace

void add(Benchmark& bench, int variants, const std::string& parameters) {
  for (const int kind : {kHostNhwc, kHostNchw, kDeviceNhwc, kDeviceNchw}) {
    if ((variants & kind) == 0) continue;
    const bool on_device = kind >= kDeviceNhwc, is_nchw = kind == kHostNchw || kind == kDeviceNchw;
    const std::string layout = is_nchw ? "contiguous_format" : "channels_last";
    bench.add_baseline({on_device, "pytorch", is_nchw ? "nchw" : "", layout}).pytorch_call =
        fmt::format("{} {} {} {}", on_device ? "cuda" : "cpu", layout, bench.operation, parameters);
  }
}

Status start(const std::string& folder) {
  try {
    process = std::make_unique<train::PythonProcess>("the baselines", std::vector<std::string>(), /*threads=*/1,
                                                     std::vector{folder + "/bench/pytorch_kernels.py"});
    return {ask("start"), ""};
  } catch (const Error& error) {
    process.reset();
    const std::string text = error.what();
    return {"", text.substr(text.rfind(train::kEndOfTraceback) + 1)};
  }
}

std::unique_ptr<Timer> make_timer(const Benchmark& bench, const Variant& variant, bool is_cold) {
  if (variant.on_device && device::properties().is_on_cpu) throw Unavailable("PyTorch cannot use the emulator");
  if (!process) throw Unavailable("no PyTorch; run `make python` or set SKEWBENCH_PYTHON");
  if (const std::string reason = variant.on_device ? ask("why_no_gpu") : ""; !reason.empty()) throw Unavailable(reason);
  return std::make_unique<ProcessTimer>(bench, variant, is_cold);
}

}  // namespace skewbench::bench_kernels::pytorch
