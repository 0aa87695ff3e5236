// Measures the FMA peak in assembly, with the core's widest registers.
// Compiled loops could report half of it: GCC prefers narrower registers on Intel cores with AVX-512,
// and a build may target an older instruction set than oneDNN uses at run time.
#include "bench/throughput/clock.h"

#ifdef __aarch64__
#include <sys/auxv.h>
#endif

#include <algorithm>
#include <cstdint>

namespace skewbench::train {
namespace {

/// Each round does one FMA on each of `chains` registers. `chains` exceeds the FMA latency times the number of units.
struct Loop {
  int64_t lanes, chains;
  void (*run)(int64_t rounds);  ///< rounds >= 1
};

/// A fallback with separate multiply and add, for cores without FMA or without an assembly loop.
[[maybe_unused]] void run_plain(int64_t rounds) {
  typedef float Lanes __attribute__((vector_size(16)));
  Lanes sums[12];
  for (int i = 0; i < 12; ++i) sums[i] = Lanes{} + static_cast<float>(i);  // distinct, or the compiler merges them
  for (; rounds > 0; --rounds)
#pragma GCC unroll 12
    for (Lanes& sum : sums) sum = sum * 0.999f + 0.001f;
  asm volatile("" : : "m"(sums));  // keeps the sums alive
}

#if defined(__x86_64__)

constexpr float kOne = 1;

#define RUN_X86(width)                                                                                          \
  asm volatile("vzeroall\n vbroadcastss %1, %%" width                                                           \
               "mm12\n"                                                                                         \
               "1: .irp i, 0,1,2,3,4,5,6,7,8,9,10,11\n"                                                         \
               "vfmadd231ps %%" width "mm12, %%" width "mm12, %%" width                                         \
               "mm\\i\n .endr\n"                                                                                \
               "dec %0\n jnz 1b\n vzeroupper"                                                                   \
               : "+r"(rounds)                                                                                   \
               : "m"(kOne)                                                                                      \
               : "cc", "xmm0", "xmm1", "xmm2", "xmm3", "xmm4", "xmm5", "xmm6", "xmm7", "xmm8", "xmm9", "xmm10", \
                 "xmm11", "xmm12", "xmm13", "xmm14", "xmm15")

Loop widest_loop() {
  if (__builtin_cpu_supports("avx512f")) return {16, 12, [](int64_t rounds) { RUN_X86("z"); }};
  if (__builtin_cpu_supports("fma")) return {8, 12, [](int64_t rounds) { RUN_X86("y"); }};
  return {4, 12, run_plain};
}

#elif defined(__aarch64__)

#define SUMS "0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23"
#define RUN_ARM(one, zero, multiply_add)                                                                             \
  asm volatile(one "\n .irp i, " SUMS "\n" zero                                                                      \
                   "\n .endr\n"                                                                                      \
                   "1: .irp i, " SUMS "\n" multiply_add "\n .endr\n subs %0, %0, #1\n b.ne 1b"                       \
               : "+r"(rounds)                                                                                        \
               :                                                                                                     \
               : "cc", "p0", "v0", "v1", "v2", "v3", "v4", "v5", "v6", "v7", "v8", "v9", "v10", "v11", "v12", "v13", \
                 "v14", "v15", "v16", "v17", "v18", "v19", "v20", "v21", "v22", "v23", "v24")

Loop widest_loop() {
  if (!(getauxval(AT_HWCAP) & HWCAP_SVE))
    return {4, 24, [](int64_t rounds) {
              RUN_ARM("fmov v24.4s, #1.0", "movi v\\i\\().4s, #0", "fmla v\\i\\().4s, v24.4s, v24.4s");
            }};
  int64_t lanes;
  asm(".arch_extension sve\n cntw %0" : "=r"(lanes));
  return {lanes, 24, [](int64_t rounds) {
            RUN_ARM(".arch_extension sve\n ptrue p0.s\n fmov z24.s, #1.0", "mov z\\i\\().s, #0",
                    "fmla z\\i\\().s, p0/m, z24.s, z24.s");
          }};
}

#else
Loop widest_loop() { return {4, 12, run_plain}; }
#endif

}  // namespace

double fma_peak() {
  constexpr int64_t kRounds = 100'000;
  const Loop loop = widest_loop();
  const double flops = 2.0 * static_cast<double>(loop.lanes * loop.chains * kRounds), begin = now();
  double best = 0;
  while (now() < begin + 0.25) {
    const double start = now();
    loop.run(kRounds);
    best = std::max(best, flops / (now() - start));
  }
  return best;
}

}  // namespace skewbench::train
