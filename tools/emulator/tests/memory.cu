// Executes the loads, stores and atomic operations of memory_cases.h.
// Each thread has its own 16-byte slot in every space, so cases do not interfere.
#include "tools/emulator/tests/instructions.h"

namespace skewbench::cuda_on_cpu {
namespace {

struct Slot {
  alignas(16) uint64_t words[kSlotWords];
};

/// Addresses of the thread's slots in each space. The load source comes first, followed by the store target.
struct Slots {
  Slot *global, *shared, *local;
};

__device__ uint64_t global_address(const void* p) { return __cvta_generic_to_global(p); }
__device__ uint32_t shared_address(const void* p) { return static_cast<uint32_t>(__cvta_generic_to_shared(p)); }
__device__ uint64_t local_address(const void* p) { return __cvta_generic_to_local(p); }

#define ADDRESS_GLOBAL "l"(global_address(slots.global))
#define ADDRESS_SHARED "r"(shared_address(slots.shared))
#define ADDRESS_LOCAL "l"(local_address(slots.local))
#define ADDRESS_GENERIC_GLOBAL "l"(slots.global)
#define ADDRESS_GENERIC_SHARED "l"(slots.shared)
#define ADDRESS_GENERIC_LOCAL "l"(slots.local)
#define CHANGED_GLOBAL "l"(global_address(slots.global + 1))
#define CHANGED_SHARED "r"(shared_address(slots.shared + 1))
#define CHANGED_LOCAL "l"(local_address(slots.local + 1))
#define CHANGED_GENERIC_GLOBAL "l"(slots.global + 1)
#define CHANGED_GENERIC_SHARED "l"(slots.shared + 1)
#define CHANGED_GENERIC_LOCAL "l"(slots.local + 1)
#define SLOT_GLOBAL (slots.global + 1)
#define SLOT_SHARED (slots.shared + 1)
#define SLOT_LOCAL (slots.local + 1)
#define SLOT_GENERIC_GLOBAL (slots.global + 1)
#define SLOT_GENERIC_SHARED (slots.shared + 1)
#define SLOT_GENERIC_LOCAL (slots.local + 1)

// Keeps the compiler from tracking the address or caching its contents in registers.
__device__ void touch(void* p) { asm volatile("" : : "l"(p) : "memory"); }

__device__ void fill(Slot* slot, const Slot& from) {
  for (int i = 0; i < kSlotWords; ++i) slot->words[i] = from.words[i];
  touch(slot);
}

__device__ void put_slot(uint64_t* __restrict__& outputs, Slot* slot) {
  touch(slot);
  put<kMemoryThreads>(outputs, slot->words[0]);
  put<kMemoryThreads>(outputs, slot->words[1]);
}

#define LOAD_1(D, address, text)                                               \
  {                                                                            \
    registers::D r0;                                                           \
    asm volatile(text " %0, [%1];" : "=" LETTER_##D(r0) : address : "memory"); \
    put<kMemoryThreads>(outputs, r0);                                          \
  }
#define LOAD_2(D, address, text)                                                                         \
  {                                                                                                      \
    registers::D r0, r1;                                                                                 \
    asm volatile(text " {%0, %1}, [%2];" : "=" LETTER_##D(r0), "=" LETTER_##D(r1) : address : "memory"); \
    put<kMemoryThreads>(outputs, r0);                                                                    \
    put<kMemoryThreads>(outputs, r1);                                                                    \
  }
#define LOAD_4(D, address, text)                                                                  \
  {                                                                                               \
    registers::D r0, r1, r2, r3;                                                                  \
    asm volatile(text " {%0, %1, %2, %3}, [%4];"                                                  \
                 : "=" LETTER_##D(r0), "=" LETTER_##D(r1), "=" LETTER_##D(r2), "=" LETTER_##D(r3) \
                 : address                                                                        \
                 : "memory");                                                                     \
    put<kMemoryThreads>(outputs, r0);                                                             \
    put<kMemoryThreads>(outputs, r1);                                                             \
    put<kMemoryThreads>(outputs, r2);                                                             \
    put<kMemoryThreads>(outputs, r3);                                                             \
  }
#define LOAD(S, D, n, text) LOAD_##n(D, ADDRESS_##S, text)

#define VALUE(D, i) LETTER_##D(registers::D(value_of<registers::D>(values, i)))
#define STORE_1(D, address, text) asm volatile(text " [%0], %1;" : : address, VALUE(D, 0) : "memory")
#define STORE_2(D, address, text) asm volatile(text " [%0], {%1, %2};" : : address, VALUE(D, 0), VALUE(D, 1) : "memory")
#define STORE_4(D, address, text)                                            \
  asm volatile(text " [%0], {%1, %2, %3, %4};"                               \
               :                                                             \
               : address, VALUE(D, 0), VALUE(D, 1), VALUE(D, 2), VALUE(D, 3) \
               : "memory")
#define STORE(S, D, n, text)         \
  {                                  \
    fill(SLOT_##S, blank);           \
    STORE_##n(D, CHANGED_##S, text); \
    put_slot(outputs, SLOT_##S);     \
  }

#define ATOM(S, T, text, e)                                                                             \
  {                                                                                                     \
    fill(SLOT_##S, image);                                                                              \
    registers::T before;                                                                                \
    asm volatile(text " %0, [%1], %2;" : "=" LETTER_##T(before) : CHANGED_##S, VALUE(T, 0) : "memory"); \
    put<kMemoryThreads>(outputs, before);                                                               \
    put_slot(outputs, SLOT_##S);                                                                        \
  }
#define RED(S, T, text, e)                                                   \
  {                                                                          \
    fill(SLOT_##S, image);                                                   \
    asm volatile(text " [%0], %1;" : : CHANGED_##S, VALUE(T, 0) : "memory"); \
    put_slot(outputs, SLOT_##S);                                             \
  }
#define CAS(S, T, text)                                                                              \
  {                                                                                                  \
    fill(SLOT_##S, image);                                                                           \
    registers::T before;                                                                             \
    const registers::T expected =                                                                    \
        threadIdx.x % 2 == 0 ? value_of<registers::T>(image, 0) : value_of<registers::T>(values, 0); \
    asm volatile(text " %0, [%1], %2, %3;"                                                           \
                 : "=" LETTER_##T(before)                                                            \
                 : CHANGED_##S, LETTER_##T(expected), VALUE(T, 1)                                    \
                 : "memory");                                                                        \
    put<kMemoryThreads>(outputs, before);                                                            \
    put_slot(outputs, SLOT_##S);                                                                     \
  }

/// Element i of a slot, seen as an array of T.
template <class T>
__device__ T value_of(const Slot& slot, int i) {
  T value;
  memcpy(&value, reinterpret_cast<const char*>(&slot) + i * sizeof(T), sizeof value);
  return value;
}

// inputs: kSlots slots per thread (see instructions.h).
__global__ void memory_cases(Slot* inputs, uint64_t* __restrict__ outputs) {
  __shared__ Slot shared_slots[kMemoryThreads][2];
  Slot local_slots[2], blank;
  Slot* const mine = inputs + kSlots * threadIdx.x;
  const Slot image = mine[0], values = mine[2];
  for (uint64_t& word : blank.words) word = 0xeeeeeeeeeeeeeeee;
  const Slots slots{mine, shared_slots[threadIdx.x], local_slots};
  fill(slots.shared, image);
  fill(slots.local, image);
#include "tools/emulator/tests/memory_cases.h"
}

}  // namespace

void run_memory_cases(uint64_t* inputs, uint64_t* outputs) {
  memory_cases<<<1, kMemoryThreads>>>(reinterpret_cast<Slot*>(inputs), outputs);
  CUDA_LAUNCHED(memory_cases);
}

}  // namespace skewbench::cuda_on_cpu
