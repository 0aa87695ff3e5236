// Checks the results of every load, store and atomic operation in memory_cases.h.
#include <cuda_runtime_api.h>
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "tools/emulator/tests/instructions.h"
#include "tools/emulator/tests/reference.h"

namespace skewbench::cuda_on_cpu::memory_cuda_test {

using namespace reference;

/// A thread's slots, byte by byte.
struct Memory {
  const unsigned char* image;
  const unsigned char* values;
  bool is_even;  ///< compare-and-swap succeeds in even threads
};

using Results = std::vector<Bits>;

struct Case {
  const char* text;
  const char* type;
  Results (*results)(const Memory& memory);  ///< in the kernel's output order
};

/// Returns element i of a slot as a register value. Bytes use 16-bit registers.
template <class T>
T element(const unsigned char* slot, int i) {
  T value;
  std::memcpy(&value, slot + i * (sizeof(T) == 1 ? 2 : sizeof(T)), sizeof value);
  return value;
}

template <class T, int n>
Results loaded(const Memory& memory) {
  Results results;
  for (int i = 0; i < n; ++i) {
    T value;
    std::memcpy(&value, memory.image + i * sizeof(T), sizeof value);
    results.push_back(to_bits(value));
  }
  return results;
}

/// The two words of a slot after `bytes` at its start were overwritten.
Results slot_with(const void* from, size_t bytes, const unsigned char* before) {
  unsigned char slot[16];
  std::memcpy(slot, before, sizeof slot);
  std::memcpy(slot, from, bytes);
  Results words(2);
  std::memcpy(words.data(), slot, sizeof slot);
  return words;
}

template <class T, int n>
Results stored(const Memory& memory) {
  const std::vector<unsigned char> blank(16, 0xee);
  T elements[n];
  for (int i = 0; i < n; ++i) elements[i] = element<T>(memory.values, i);
  return slot_with(elements, sizeof elements, blank.data());
}

template <class T>
Results updated(const Memory& memory, T (*update)(T v, T b), bool returns_before) {
  const T before = element<T>(memory.image, 0), after = update(before, element<T>(memory.values, 0));
  Results results = slot_with(&after, sizeof after, memory.image);
  if (returns_before) results.insert(results.begin(), to_bits(before));
  return results;
}

template <class T>
Results swapped(const Memory& memory) {
  const T before = element<T>(memory.image, 0), expected = memory.is_even ? before : element<T>(memory.values, 0);
  const T after = before == expected ? element<T>(memory.values, 1) : before;
  Results results = slot_with(&after, sizeof after, memory.image);
  results.insert(results.begin(), to_bits(before));
  return results;
}

#define LOAD(S, D, n, text) {text, #D, loaded<D, n>},
#define STORE(S, D, n, text) {text, #D, stored<D, n>},
#define ATOM(S, T, text, e)                                                                        \
  {text, #T, [](const Memory& memory) {                                                            \
     return updated<T>(memory, []([[maybe_unused]] T v, T b) { return static_cast<T>(e); }, true); \
   }},
#define RED(S, T, text, e) \
  {text, #T,               \
   [](const Memory& memory) { return updated<T>(memory, [](T v, T b) { return static_cast<T>(e); }, false); }},
#define CAS(S, T, text) {text, #T, swapped<T>},

constexpr Case kCases[] = {
#include "tools/emulator/tests/memory_cases.h"
};

/// Returns mostly distinct bytes of both signs. In some threads the first word is small, to exercise inc and dec.
std::vector<Bits> slots() {
  std::vector<Bits> words;
  for (int thread = 0; thread < kMemoryThreads; ++thread)
    for (int slot = 0; slot < kSlots; ++slot) {
      unsigned char bytes[16];
      for (int i = 0; i < 16; ++i) bytes[i] = static_cast<unsigned char>(17 * i + 83 * thread + 150 * slot + 61);
      if (thread % 4 == 1) std::memset(bytes, 0, 4);
      if (thread % 4 == 2) std::memset(bytes, slot == 2 ? 3 : 2, 8);
      if (thread % 4 == 3) std::memset(bytes, 0x3c, 8);
      Bits pair[2];
      std::memcpy(pair, bytes, sizeof pair);
      words.insert(words.end(), pair, pair + 2);
    }
  return words;
}

Memory memory_of(const std::vector<Bits>& inputs, int thread) {
  const auto* const bytes = reinterpret_cast<const unsigned char*>(inputs.data() + thread * kSlots * kSlotWords);
  return {bytes, bytes + 2 * kSlotWords * sizeof(Bits), thread % 2 == 0};
}

TEST(MemoryCases, LoadsStoresAndAtomics) {
  const std::vector<Bits> inputs = slots();
  size_t results = 0;
  for (const Case& one : kCases) results += one.results(memory_of(inputs, 0)).size();
  const Device<Bits> on_device(inputs);
  const std::vector<Bits> outputs =
      output_of(results * kMemoryThreads, [&](Bits* to) { run_memory_cases(on_device.get(), to); });
  size_t at = 0;
  for (const Case& one : kCases) {
    size_t length = 0;
    for (int thread = 0; thread < kMemoryThreads; ++thread) {
      const Results wanted = one.results(memory_of(inputs, thread));
      length = wanted.size();
      for (size_t i = 0; i < length; ++i) {
        const Bits got = outputs[(at + i) * kMemoryThreads + static_cast<size_t>(thread)];
        EXPECT_EQ(got, wanted[i]) << fmt::format("{} ({}), thread {}, result {}: {:#x}, not {:#x}", one.text, one.type,
                                                 thread, i, got, wanted[i]);
      }
    }
    at += length;
  }
}

}  // namespace skewbench::cuda_on_cpu::memory_cuda_test
