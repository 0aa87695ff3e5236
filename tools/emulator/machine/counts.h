// Counts the instructions, requested bytes, sectors and bank conflicts of kernel launches, for benchmarks and tests.
#pragma once

#include <cstdint>

namespace skewbench::cuda_on_cpu {

/// The cost of accesses to one memory space. A request is one instruction executed by one warp.
struct Transactions {
  uint64_t requests = 0;
  uint64_t actual = 0;
  uint64_t ideal = 0;  ///< with perfect coalescing, or without bank conflicts

  void add(const Transactions& other) {
    requests += other.requests;
    actual += other.actual;
    ideal += other.ideal;
  }
  /// 1 is ideal, and also the result without requests.
  double ratio() const { return ideal == 0 ? 1 : static_cast<double>(actual) / static_cast<double>(ideal); }
};

/// Totals over all threads of a launch.
struct Counts {
  uint64_t instructions = 0;  ///< PTX
  /// Requested bytes, ignoring caches. An atomic operation counts as a read and a write.
  uint64_t global_bytes_read = 0, global_bytes_written = 0;
  /// Each byte of global memory counts once per launch.
  uint64_t distinct_bytes_read = 0, distinct_bytes_written = 0;
  /// The 32-byte sectors of global memory that requests touch. Ideally, a request's distinct bytes fill its sectors.
  Transactions sectors;
  /// Passes through the 32 banks of shared memory. Those beyond the ideal are bank conflicts.
  Transactions wavefronts;

  void add(const Counts& other) {
    instructions += other.instructions;
    global_bytes_read += other.global_bytes_read;
    global_bytes_written += other.global_bytes_written;
    distinct_bytes_read += other.distinct_bytes_read;
    distinct_bytes_written += other.distinct_bytes_written;
    sectors.add(other.sectors);
    wavefronts.add(other.wavefronts);
  }
};

/// Enables counting for subsequent launches, which slows them down.
inline bool counts_launches = false;

/// Together with counts_launches, also counts sectors and wavefronts, which slows launches down further.
inline bool counts_warps = false;

/// While set, kernels are not executed, so that the stream_operations of a large problem can be counted quickly.
inline bool skips_kernels = false;

/// Kernels, copies, fills and graph launches that the host has enqueued. Stays 0 in a program that is linked for a GPU.
inline uint64_t stream_operations = 0;

/// Describes a completed launch.
struct LaunchReport {
  const char* kernel;          ///< mangled
  uint32_t grid[3], block[3];  ///< x y z
  Counts counts;               ///< zeros unless counts_launches
};

/// If set, called by the launching thread after each launch that ends without a finding.
inline void (*on_launch)(const LaunchReport& report) = nullptr;

// --- internal
enum class Access : uint32_t;

/// Counts one access to global memory. Thread-safe as long as each OS thread uses its own `counts`.
void count_access(Counts& counts, uint32_t launch, uint64_t address, uint32_t bytes, Access access);

}  // namespace skewbench::cuda_on_cpu
