#include "tools/emulator/runtime/fault_handler.h"

#include <fmt/format.h>
#include <signal.h>

#include <cstdio>
#include <memory>
#include <mutex>

#include "tools/emulator/machine/block.h"
#include "tools/emulator/machine/watchdog.h"
#include "tools/emulator/runtime/device_memory.h"

namespace skewbench::cuda_on_cpu {
namespace {

struct sigaction previous_action;

std::string describe_fault(const Block& block, uint64_t address) {
  if (block.current->fibre->has_guard_at(reinterpret_cast<const void*>(address)))
    return "stack overflow: local memory and calls are limited to 512 KiB";
  if (address - (device_base + device_offset) < kDeviceWindow)
    return fmt::format("an access to global memory at 0x{:x}, {}", address - device_offset,
                       describe_address(address - device_offset));
  if (address - reinterpret_cast<uint64_t>(block.shared) < kSharedWindow)
    return fmt::format("an access to shared memory at offset {}", address - reinterpret_cast<uint64_t>(block.shared));
  return fmt::format("an access to 0x{:x}", address);
}

// Leaves the handler by a context switch. This is safe because translated code holds no lock and does not allocate.
void on_fault(int signal, siginfo_t* info, void*) {
  const auto address = reinterpret_cast<uint64_t>(info->si_addr);
  Block* const block = running_block();
  if (block != nullptr && block->is_in_fibre)
    block->fail_launch(*block->current, cudaErrorIllegalAddress, nullptr, describe_fault(*block, address));
  if (is_device_address(address))
    std::fprintf(stderr,
                 "CUDA on the CPU: host code touches device memory at 0x%llx, %s; only kernels and cudaMemcpy may\n",
                 static_cast<unsigned long long>(address), describe_address(address).c_str());
  sigaction(signal, &previous_action, nullptr);  // the instruction faults again and reaches the previous handler
}

void on_timeout(int, siginfo_t*, void*) {
  Block* const block = running_block();
  if (block != nullptr && block->is_in_fibre && block->timed_out) block->stop_on_timeout(*block->current, nullptr);
}

void handle(int signal, void (*handler)(int, siginfo_t*, void*), struct sigaction* before) {
  struct sigaction action{};
  action.sa_sigaction = handler;
  action.sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER;  // not deferred: the handler may never return
  sigemptyset(&action.sa_mask);
  sigaction(signal, &action, before);
}

}  // namespace

void install_fault_handler() {
  static std::once_flag once;
  std::call_once(once, [] {
    handle(SIGSEGV, on_fault, &previous_action);
    handle(timeout_signal(), on_timeout, nullptr);
  });
}

void prepare_thread_for_faults() {
  constexpr std::size_t kBytes = 64 << 10;
  static thread_local std::unique_ptr<std::byte[]> memory;
  if (memory != nullptr) return;
  memory = std::make_unique<std::byte[]>(kBytes);
  stack_t stack{};
  stack.ss_sp = memory.get();
  stack.ss_size = kBytes;
  sigaltstack(&stack, nullptr);
}

}  // namespace skewbench::cuda_on_cpu
