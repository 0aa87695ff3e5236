#include "tools/emulator/machine/findings.h"

#include <cxxabi.h>
#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <mutex>
#include <utility>

#include "tools/emulator/machine/report.h"
#include "tools/emulator/machine/settings.h"
#include "tools/emulator/machine/thread.h"

namespace skewbench::cuda_on_cpu {
namespace {

struct Record {
  std::mutex mutex;
  std::vector<Finding> findings;
  cudaError_t sticky = cudaSuccess;
  bool is_printed = true;
};

Record& global_record() {
  static Record record;
  return record;
}

}  // namespace

void record(Finding finding) {
  Record& all = global_record();
  const std::lock_guard lock(all.mutex);
  if (all.is_printed) std::fputs(finding.text.c_str(), stderr);
  if (all.sticky == cudaSuccess) all.sticky = finding.error;
  all.findings.push_back(std::move(finding));
}

std::vector<Finding> take_findings() {
  Record& all = global_record();
  const std::lock_guard lock(all.mutex);
  all.sticky = cudaSuccess;
  return std::exchange(all.findings, {});
}

void print_findings(bool on) { global_record().is_printed = on; }
void set_checks(bool on) { settings().checks = on; }
void set_watchdog(double seconds) { settings().watchdog_s = seconds; }
bool set_order(const std::string& order) { return apply_setting(settings(), "SKEWBENCH_CUDA_ORDER", order).empty(); }

cudaError_t sticky_error() { return global_record().sticky; }
void clear_sticky_error() { global_record().sticky = cudaSuccess; }

std::string demangled(const char* name) {
  int status = 0;
  char* const text = abi::__cxa_demangle(name, nullptr, nullptr, &status);
  std::string result = text != nullptr ? text : name;
  std::free(text);
  return result;
}

std::string format_index(std::span<const uint32_t> index) {
  return fmt::format("({},{},{})", index[0], index[1], index[2]);
}

std::string thread_name(const Block& block, uint32_t thread) {
  return "thread " + format_index(block.threads[thread].tid);
}

std::string at(const SourceLine* location) {
  if (location == nullptr) return "an unknown location";
  return fmt::format("{}:{}: {}", location->file, location->line, location->instruction);
}

std::string report(const Launch& launch, std::span<const uint32_t> block, const MachineThread& thread,
                   const SourceLine* location, const std::string& what) {
  return fmt::format(
      "CUDA on the CPU: {}\n  kernel {} <<<{}, {}>>>\n  block {}, thread {} (warp {}, lane {})\n  at {}\n", what,
      demangled(launch.kernel->name), format_index(launch.grid), format_index(launch.block), format_index(block),
      format_index(thread.tid), thread.warp, thread.lane, at(location));
}

}  // namespace skewbench::cuda_on_cpu
