// Exits with a clear error if the CPU lacks instructions that the program was compiled for. Every program links this
// file. The check runs before static initialisation, since any later code could die of an unexplained SIGILL.
//
// The file is compiled with the usual flags to get their feature macros, but its functions target baseline x86-64.
// It calls only C library functions, because the linker may take an inline C++ function from a file that
// uses newer instructions.
#ifdef __x86_64__

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#ifndef BUILT_FOR
#define BUILT_FOR "native"
#endif

#define STRINGIFY(macro) #macro
#define CHECK_FEATURE(feature, macro)                                 \
  if (STRINGIFY(macro)[0] == '1' && !__builtin_cpu_supports(feature)) \
  strcat(strcat(missing, *missing ? ", " : ""), feature)

namespace {

/// Only one process per host prints the error.
__attribute__((target("arch=x86-64"))) bool is_first_local_rank() {
  const char* const names[] = {"OMPI_COMM_WORLD_LOCAL_RANK", "MPI_LOCALRANKID", "SLURM_LOCALID"};
  for (const char* name : names)
    if (const char* rank = getenv(name)) return atoi(rank) == 0;
  return true;
}

__attribute__((target("arch=x86-64"), constructor(101))) void check_processor_features() {
  char missing[400] = "", host[256] = "this host";
  __builtin_cpu_init();
  CHECK_FEATURE("ssse3", __SSSE3__);
  CHECK_FEATURE("sse4.1", __SSE4_1__);
  CHECK_FEATURE("sse4.2", __SSE4_2__);
  CHECK_FEATURE("popcnt", __POPCNT__);
  CHECK_FEATURE("avx", __AVX__);
  CHECK_FEATURE("avx2", __AVX2__);
  CHECK_FEATURE("fma", __FMA__);
  CHECK_FEATURE("bmi", __BMI__);
  CHECK_FEATURE("bmi2", __BMI2__);
  CHECK_FEATURE("fma4", __FMA4__);
  CHECK_FEATURE("xop", __XOP__);
  CHECK_FEATURE("avx512f", __AVX512F__);
  CHECK_FEATURE("avx512cd", __AVX512CD__);
  CHECK_FEATURE("avx512bw", __AVX512BW__);
  CHECK_FEATURE("avx512dq", __AVX512DQ__);
  CHECK_FEATURE("avx512vl", __AVX512VL__);
  CHECK_FEATURE("avx512ifma", __AVX512IFMA__);
  CHECK_FEATURE("avx512vbmi", __AVX512VBMI__);
  CHECK_FEATURE("avx512vbmi2", __AVX512VBMI2__);
  CHECK_FEATURE("avx512vnni", __AVX512VNNI__);
  CHECK_FEATURE("avx512bitalg", __AVX512BITALG__);
  CHECK_FEATURE("avx512vpopcntdq", __AVX512VPOPCNTDQ__);
  CHECK_FEATURE("gfni", __GFNI__);
  if (!*missing) return;
  const char* const supported_march =
      __builtin_cpu_supports("avx2") && __builtin_cpu_supports("fma") ? "x86-64-v3" : "x86-64";
  gethostname(host, sizeof host - 1);
  if (is_first_local_rank())
    fprintf(stderr,
            "%s: it was built with MARCH=" BUILT_FOR
            " and uses %s, which the processor of %s lacks: build with MARCH=%s\n",
            program_invocation_short_name, missing, host, supported_march);
  // MPICH's launcher stops the other ranks after a signal, but leaves them waiting after a plain exit.
  if (getenv("MPI_LOCALRANKID")) {
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);  // its ranks inherit a blocked SIGTERM
    raise(SIGTERM);
  }
  _exit(1);
}

}  // namespace

#endif
