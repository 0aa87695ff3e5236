// Declarations common to the instruction tests and their kernels: register types,
// case lists and the kernels themselves.
//
// Each instruction that computes a value is listed with a reference formula.
// The lists are included twice: values.cu executes the instruction, and values_cuda_test.cc evaluates the formula.
//
//   CASE1(D, A, text, e)            text d, a;            e in terms of a
//   CASE2, CASE3, CASE4             the same with operands b, c, d
//   TEST1(A, text, e), TEST2        the destination is a predicate
//   PAIR_TEST2(A, text, e, f)       text p|q, a, b;       e is p, f is q
//   PAIR_TEST3(A, text, R, e, f)    text p|q, a, b, R;    R names the predicate r as an operand
//   TEST_PREDICATES(text, e)        text p, p, q;
//   CHOOSE(T, text, e)              text d, a, b, r;
//   RAW1(D, A, text, e) ... RAW3    verbatim text, with %0 for d and %1, %2, %3 for a, b, c
//
// Each thread gets different operands, covering all pairs of edge values.
#pragma once

#include <cuda_runtime_api.h>

#include <cstdint>
#include <cstring>
#include <type_traits>
#include <vector>

#include "kernels/device/cuda_check.h"

namespace skewbench::cuda_on_cpu {

// X(name in the lists, inline assembly constraint, C++ type of the register, kind of values)
// clang-format off
#define CASE_TYPES(X)                                                                            \
  X(b8, "h", uint16_t, bits16) X(u8, "h", uint16_t, bits16) X(s8, "h", uint16_t, bits16)         \
  X(u16, "h", uint16_t, bits16) X(s16, "h", int16_t, bits16) X(b16, "h", uint16_t, bits16)       \
  X(u32, "r", uint32_t, bits32) X(s32, "r", int32_t, bits32) X(b32, "r", uint32_t, bits32)       \
  X(u64, "l", uint64_t, bits64) X(s64, "l", int64_t, bits64) X(b64, "l", uint64_t, bits64)       \
  X(f32, "f", float, real32) X(f64, "d", double, real64)
// clang-format on

enum class Values { bits16, bits32, bits64, real32, real64, lane, count };
#define X(name, letter, type, values) [[maybe_unused]] constexpr Values k_##name = Values::values;
CASE_TYPES(X)
#undef X

constexpr int kCaseThreads = 1024;  ///< 32 edge values of the first operand, times 32 of the second
constexpr int kOperands = 4;
constexpr int kMemoryThreads = 8, kWarpThreads = 64, kControlThreads = 8;
constexpr int kSlotWords = 2;  ///< 64-bit words per memory slot
constexpr int kSlots = 4;      ///< per thread: load source, store target, values and one extra
constexpr int kAsyncForms = 8;

#if defined(__CUDACC__)
#define KERNEL __global__

namespace registers {  // their types by their names in the lists
#define X(name, letter, type, values) using name = type;
CASE_TYPES(X)
#undef X
}  // namespace registers

#define LETTER_b8 "h"
#define LETTER_u8 "h"
#define LETTER_s8 "h"
#define LETTER_u16 "h"
#define LETTER_s16 "h"
#define LETTER_b16 "h"
#define LETTER_u32 "r"
#define LETTER_s32 "r"
#define LETTER_b32 "r"
#define LETTER_u64 "l"
#define LETTER_s64 "l"
#define LETTER_b64 "l"
#define LETTER_f32 "f"
#define LETTER_f64 "d"

/// The outputs of a kernel: one word for each of its `threads` and each result, in the order of the lists.
template <int threads, class T>
__device__ void put(uint64_t* __restrict__& outputs, T value) {
  uint64_t bits = 0;
  memcpy(&bits, &value, sizeof value);
  outputs[threadIdx.x + blockIdx.x * blockDim.x] = bits;
  outputs += threads;
}
#else
#define KERNEL  // declares nvcc's host stub

/// Equivalent of kernel<<<blocks, threads, shared>>>(arguments ...) for the host compiler.
template <class... Parameters>
void launch(void (*kernel)(Parameters...), dim3 blocks, dim3 threads, size_t shared,
            std::type_identity_t<Parameters>... arguments) {
  void* addresses[] = {&arguments...};
  CUDA_CALL(cudaLaunchKernel(reinterpret_cast<const void*>(kernel), blocks, threads, addresses, shared, nullptr));
}

/// An array in device memory.
template <class T>
class Device {
 public:
  explicit Device(const std::vector<T>& values) : size_(values.size()) {
    CUDA_CALL(cudaMalloc(reinterpret_cast<void**>(&at_), size_ * sizeof(T)));
    CUDA_CALL(cudaMemcpy(at_, values.data(), size_ * sizeof(T), cudaMemcpyHostToDevice));
  }
  ~Device() { cudaFree(at_); }
  Device(const Device&) = delete;
  Device& operator=(const Device&) = delete;
  T* get() const { return at_; }
  std::vector<T> read() const {  // waits for the kernels
    std::vector<T> values(size_);
    CUDA_CALL(cudaMemcpy(values.data(), at_, size_ * sizeof(T), cudaMemcpyDeviceToHost));
    return values;
  }

 private:
  size_t size_;
  T* at_ = nullptr;
};

constexpr uint64_t kUntouched = 0x5a5a5a5a5a5a5a5a;
/// Calls `run` on a device array of the given size and returns its contents.
template <class Run>
std::vector<uint64_t> output_of(size_t words, Run run) {
  const Device<uint64_t> outputs(std::vector<uint64_t>(words, kUntouched));
  run(outputs.get());
  return outputs.read();
}
#endif

// --- values.cu. inputs: [Values][operand][thread], the operand's bits; outputs: [case][thread]
KERNEL void integer_cases(const uint64_t* inputs, uint64_t* outputs);
KERNEL void real_cases(const uint64_t* inputs, uint64_t* outputs);
KERNEL void compare_and_convert_cases(const uint64_t* inputs, uint64_t* outputs);

// --- memory.cu. inputs: the slots of each thread; outputs: [result][thread], in the order of memory_cases.h
void run_memory_cases(uint64_t* inputs, uint64_t* outputs);

// --- warp.cu. outputs: [result][thread]
KERNEL void barriers(uint32_t three, uint32_t count, uint64_t* outputs);
KERNEL void arrivals(uint64_t* outputs);
/// The predicate holds in threads `from` to `to`.
KERNEL void reductions(uint32_t from, uint32_t to, uint64_t* outputs);
KERNEL void shuffles(uint64_t* outputs);
KERNEL void votes(const int32_t* values, uint64_t* outputs);  ///< one value per thread
KERNEL void lanes(uint64_t* outputs);

// --- matrix.cu
/// d [16][8] = a [16][8] b [8][8] + c [16][8], all row-major
KERNEL void multiply_and_add(const uint32_t* a, const uint32_t* b, float* c, float* d);
/// Four [8][8] inputs; outputs [7 registers][lane].
KERNEL void load_matrices(const uint16_t* matrices, uint32_t* outputs);
/// Copies 16 bytes for each of 32 lanes to to[form][lane]. Forms 4 to 7 zero-fill after source_bytes.
KERNEL void copy_asynchronously(const char* from, uint32_t source_bytes, char* to);

// --- control.cu: branches, calls, parameters, variables, addresses
KERNEL void variables(int64_t which, uint64_t* out);
KERNEL void table_of_branches(const int32_t* inputs, uint64_t* outputs);
KERNEL void indexed_branches(const uint32_t* inputs, uint64_t* outputs);
KERNEL void calls(const int32_t* inputs, uint64_t* outputs);
void run_parameters(uint64_t* out);
void run_grid_constant(int64_t which, uint64_t* out);
KERNEL void recursion(const int32_t* inputs, uint64_t* out);
KERNEL void local_arrays(const int32_t* inputs, int32_t count, uint64_t* out);
KERNEL void exits(uint64_t* out);
KERNEL void positions(uint64_t* out);
KERNEL void addresses(int32_t* global, uint64_t* out);
KERNEL void fences(uint64_t* out);
KERNEL void asserts_three(int32_t value);
KERNEL void traps(uint32_t thread);

}  // namespace skewbench::cuda_on_cpu
