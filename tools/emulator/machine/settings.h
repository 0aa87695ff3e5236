// Settings read from environment variables, which ../README.md lists.
#pragma once

#include <cstdint>
#include <string>

namespace skewbench::cuda_on_cpu {

enum class Order { forward, reversed, random };

struct Settings {
  Order order = Order::forward;               ///< SKEWBENCH_CUDA_ORDER: scheduling order of threads and blocks
  uint64_t seed = 0;                          ///< for the random order
  int threads = 1;                            ///< SKEWBENCH_CUDA_THREADS: OS threads that share the blocks of a grid
  bool checks = true;                         ///< SKEWBENCH_CUDA_CHECKS
  uint64_t memory_bytes = uint64_t{8} << 30;  ///< SKEWBENCH_CUDA_MEMORY
  bool eager_streams = false;                 ///< SKEWBENCH_CUDA_STREAMS=eager
  int devices = 1;                            ///< SKEWBENCH_CUDA_DEVICES: 0 or 1
  /// SKEWBENCH_CUDA_SHARED_DEVICE: all processes see one device, otherwise each has its own.
  bool shared_device = false;
  bool mig = false;        ///< SKEWBENCH_CUDA_MIG: the devices of all processes have one PCI bus ID
  int capability = 8000;   ///< SKEWBENCH_CUDA_CAPABILITY as 1000 major + 10 minor
  int driver = 0;          ///< SKEWBENCH_CUDA_DRIVER as 1000 major + 10 minor; 0: same as the runtime
  double watchdog_s = 60;  ///< SKEWBENCH_CUDA_WATCHDOG: CPU time limit per block
};

/// Reads the environment on the first call. Prints a message and exits if a value is invalid.
Settings& settings();

/// Applies one setting, for tests. Returns an error message, or an empty string on success.
std::string apply_setting(Settings& settings, const std::string& variable, const std::string& value);

}  // namespace skewbench::cuda_on_cpu
