// The interface between translated PTX and the emulator: a CUDA thread and its operations.
//
// ptx_to_cpp turns each kernel into a function body(Thread&, parameters). Arithmetic becomes inline C++ (arithmetic.h).
// Memory accesses and synchronisation call the functions declared here, passing a `SourceLine` for reports.
#pragma once

#include <cstddef>
#include <cstdint>

namespace skewbench::cuda_on_cpu {

struct Block;  // state of a running block

/// Source location of an instruction. Each translated kernel has a static table of these.
struct SourceLine {
  const char* file;  ///< CUDA source from .loc, or else the PTX file
  uint32_t line;     ///< in `file`
  uint32_t ptx_line;
  const char* instruction;  ///< its PTX text
};

struct Thread {
  uint32_t tid[3], ntid[3], ctaid[3], nctaid[3];  ///< x y z
  uint32_t lane, warp;                            ///< linear thread index % 32 and / 32
  std::byte* shared;                              ///< host address of offset 0 of the block's shared window
  uint32_t shared_bytes;                          ///< static and dynamic
  Block* block;
};

// --- modes -------------------------------------------------------------------------------------------------------

/// Bits of `modes`, which enable checking and counting. Read at every access and set between launches.
enum Mode : uint32_t { kChecks = 1, kCounts = 2, kWarpCounts = 4 };
extern uint32_t modes;

/// Device addresses are inaccessible to the host. The data for `address` is stored at address + device_offset.
inline constexpr uint64_t kDeviceWindow = uint64_t{1} << 40;  ///< bytes of address space for device memory
extern uint64_t device_base;    ///< first device address; device memory is [device_base, device_base + kDeviceWindow)
extern uint64_t device_offset;  ///< host address = device address + device_offset

// --- memory ------------------------------------------------------------------------------------------------------

enum class Space : uint32_t { global, shared, local, generic };
/// Bit 0: reads. Bit 1: writes. Bit 2: atomic, so it does not race with other atomic accesses.
enum class Access : uint32_t { read = 1, write = 2, atomic_read = 5, atomic_write = 6, atomic = 7 };
inline bool reads(Access access) { return (static_cast<uint32_t>(access) & 1) != 0; }
inline bool writes(Access access) { return (static_cast<uint32_t>(access) & 2) != 0; }
inline bool is_atomic(Access access) { return (static_cast<uint32_t>(access) & 4) != 0; }

/// The slow path of an access, called only if `modes` is nonzero. Checks bounds, alignment, uninitialised shared memory
/// and races, and counts bytes. `stored` is the value written, if known. Does not return after a finding.
void inspect(Thread& thread, Space space, uint64_t address, uint32_t bytes, Access access, const SourceLine* location,
             const void* stored = nullptr);

/// Records a device or system fence for the race detector.
/// A later atomic operation releases earlier accesses to other blocks.
void fence(Thread& thread);

/// Returns the host pointer for `address` in `space`, without checks.
inline std::byte* locate(const Thread& thread, Space space, uint64_t address) {
  switch (space) {
    case Space::global:
      return reinterpret_cast<std::byte*>(address + device_offset);
    case Space::shared:
      return thread.shared + static_cast<uint32_t>(address);
    case Space::local:
      return reinterpret_cast<std::byte*>(address);  // local memory is on the fibre's stack
    case Space::generic:
      break;  // generic shared and local addresses are host addresses
  }
  return reinterpret_cast<std::byte*>(address - device_base < kDeviceWindow ? address + device_offset : address);
}

/// Operand of a v2 or v4 access: N elements, accessed together and aligned to their total size.
template <class T, int N>
struct Vector {
  T at[N];
};

/// Counts the instructions of a basic block. Called at the start of each one if modes & kCounts.
void count_instructions(Thread& thread, uint32_t instructions, uint32_t ptx_line);

/// Registers a .local array for bounds checks. cvta.local and cvta.to.local are the identity.
void declare_local(Thread& thread, const void* begin, uint32_t bytes);

// --- waiting for other threads -------------------------------------------------------------------------------------
// Each function returns once all members have arrived, and orders their earlier accesses before their later ones.

/// bar.sync / barrier.sync id, count; count 0: all threads of the block that have not returned.
void barrier(Thread& thread, uint32_t id, uint32_t count, const SourceLine* location);
void barrier_arrive(Thread& thread, uint32_t id, uint32_t count, const SourceLine* location);
enum class Reduction : uint32_t { and_, or_, popc };
uint32_t barrier_reduce(Thread& thread, uint32_t id, uint32_t count, Reduction kind, bool value,
                        const SourceLine* location);

/// bar.warp.sync
void warp_barrier(Thread& thread, uint32_t mask, const SourceLine* location);

enum class Shuffle : uint32_t { up, down, bfly, idx };
/// shfl.sync mode: value of the lane that `lane_operand` and `clamp` select (PTX ISA, shfl);
/// `in_range` is its predicate.
uint32_t shuffle(Thread& thread, Shuffle mode, uint32_t value, uint32_t lane_operand, uint32_t clamp, uint32_t mask,
                 bool& in_range, const SourceLine* location);

/// Bit l: lane l is a member and its predicate holds.
uint32_t ballot(Thread& thread, uint32_t mask, bool predicate, uint32_t& members, const SourceLine* location);

// --- tensor cores and asynchronous copies ----------------------------------------------------------------------------

/// mma.sync.aligned.m16n8k8.row.col.f32.tf32.tf32.f32. Fragments as in the PTX ISA: `a` has four registers, `b` two,
/// and c and d four. Products are exact, summed in double and rounded once. A GPU's order and rounding are unspecified.
void mma(Thread& thread, const uint32_t* a, const uint32_t* b, const float* c, float* d, const SourceLine* location);

/// ldmatrix.sync.aligned.m8n8.x{1,2,4}.shared.b16
void ldmatrix(Thread& thread, uint32_t matrices, uint32_t shared_address, uint32_t* destination,
              const SourceLine* location);

/// cp.async: copies 4, 8 or 16 `bytes` from global to shared memory, zero-filling after the first source_bytes.
/// Executes as late as possible, at the wait that completes its group.
void async_copy(Thread& thread, uint32_t shared_address, uint64_t global_address, uint32_t bytes, uint32_t source_bytes,
                const SourceLine* location);
void async_commit(Thread& thread);
void async_wait_group(Thread& thread, uint32_t pending);  ///< completes all but the last `pending` groups
void async_wait_all(Thread& thread);

/// Reports a finding for a trap, a failed assert or an out-of-range indirect branch.
[[noreturn]] void stop(Thread& thread, const SourceLine* location, const char* what);

/// __assertfail(message, file, line, function, character size): reports a finding with the assertion's text.
[[noreturn]] void device_assert_failed(Thread& thread, const std::byte* message, const std::byte* file,
                                       const std::byte* line, const std::byte* function, const std::byte* character,
                                       const SourceLine* location);

// --- registration ----------------------------------------------------------------------------------------------------

struct Parameter {
  uint32_t offset, bytes;  ///< in the parameter block
};

struct Kernel {
  const char* name;  ///< mangled, as nvcc's host code registers it
  void (*body)(Thread& thread, const std::byte* parameters);
  const Parameter* parameters;
  uint32_t parameter_count;
  uint32_t static_shared_bytes;  ///< dynamic shared memory follows, aligned to 16
  uint32_t max_threads;          ///< .maxntid; 0: none given
};

/// A static instance in a translated file registers the kernel with the runtime.
struct RegisteredKernel {
  explicit RegisteredKernel(const Kernel& kernel);
};

/// A .global or .const variable, such as a table that nvcc generates. Allocates its device memory
/// before main and fills it from `initial`, or with zeros if that is null. `address` receives the device address.
struct RegisteredVariable {
  RegisteredVariable(const char* name, uint64_t bytes, const void* initial, uint64_t* address);
};

}  // namespace skewbench::cuda_on_cpu
