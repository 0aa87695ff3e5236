// Compares every value-computing instruction with its formula (instructions.h) on all combinations of edge values.
// Also checks that the tests execute every supported instruction.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "tools/emulator/tests/instructions.h"
#include "tools/emulator/tests/reference.h"
#include "tools/emulator/translator/patterns.h"
#include "tools/emulator/translator/translate.h"

// Formulas for flushed operands reuse the names of the operands.
#pragma GCC diagnostic ignored "-Wshadow"

namespace skewbench::cuda_on_cpu::values_cuda_test {

using namespace reference;

struct Case {
  const char* text;
  const char* result;  ///< name of its type
  Bits (*formula)(const Bits* operands);
  Values operands[kOperands] = {Values::count, Values::count, Values::count, Values::count};  ///< count means unused
};

#define A_(A) [[maybe_unused]] const A a = from_bits<A>(in[0]);
#define B_(B) [[maybe_unused]] const B b = from_bits<B>(in[1]);
#define C_(C) [[maybe_unused]] const C c = from_bits<C>(in[2]);
#define P_ const bool p = from_bits<s32>(in[0]) >= 0;
#define Q_ const bool q = from_bits<s32>(in[1]) >= 0;
#define R_ [[maybe_unused]] const bool r = (in[2] & 1) != 0;
#define ENTRY(D, text, expression, locals, ...) \
  {text, #D, [](const Bits* in) -> Bits { locals return to_bits(static_cast<D>(expression)); }, {__VA_ARGS__}},
#define NONE Values::count

#define CASE1(D, A, text, e) ENTRY(D, text, e, A_(A), k_##A, NONE, NONE, NONE)
#define CASE2(D, A, B, text, e) ENTRY(D, text, e, A_(A) B_(B), k_##A, k_##B, NONE, NONE)
#define CASE3(D, A, B, C, text, e) ENTRY(D, text, e, A_(A) B_(B) C_(C), k_##A, k_##B, k_##C, NONE)
#define CASE4(D, A, B, C, E, text, e) \
  ENTRY(D, text, e, A_(A) B_(B) C_(C) const E d = from_bits<E>(in[3]);, k_##A, k_##B, k_##C, k_##E)
#define RAW1 CASE1
#define RAW2 CASE2
#define RAW3 CASE3
#define TEST1(A, text, e) ENTRY(u32, text, (e) ? 1 : 0, A_(A), k_##A, NONE, NONE, NONE)
#define TEST2(A, text, e) ENTRY(u32, text, (e) ? 1 : 0, A_(A) B_(A), k_##A, k_##A, NONE, NONE)
#define PAIR_TEST2(A, text, e, f) \
  ENTRY(u32, text " p|q", ((e) ? 1 : 0) + ((f) ? 2 : 0), A_(A) B_(A), k_##A, k_##A, NONE, NONE)
#define PAIR_TEST3(A, text, R, e, f) \
  ENTRY(u32, text " p|q " R, ((e) ? 1 : 0) + ((f) ? 2 : 0), A_(A) B_(A) R_, k_##A, k_##A, Values::lane, NONE)
#define TEST_PREDICATES(text, e) ENTRY(u32, text, (e) ? 1 : 0, P_ Q_, Values::bits32, Values::bits32, NONE, NONE)
#define CHOOSE(T, text, e) ENTRY(T, text, e, A_(T) B_(T) R_, k_##T, k_##T, Values::lane, NONE)

constexpr Case kIntegerCases[] = {
#include "tools/emulator/tests/integer_cases.h"
};
constexpr Case kRealCases[] = {
#include "tools/emulator/tests/real_cases.h"
};
constexpr Case kCompareAndConvertCases[] = {
#include "tools/emulator/tests/compare_and_convert_cases.h"
};

// --- operands --------------------------------------------------------------------------------------------------------

constexpr size_t kEdges = 32;

std::vector<Bits> bits_of_all(const std::vector<f32>& values) {
  std::vector<Bits> list;
  for (const f32 value : values) list.push_back(to_bits(value));
  return list;
}

std::vector<Bits> bits_of_all(const std::vector<f64>& values) {
  std::vector<Bits> list;
  for (const f64 value : values) list.push_back(to_bits(value));
  return list;
}

std::vector<Bits> edges(Values values) {
  constexpr f32 inf = INFINITY;
  switch (values) {
    case Values::bits16:
      return {0,      1,      2,      3,      5,      7,      8,      15,     16,     17,    31,
              32,     100,    127,    128,    129,    200,    255,    256,    257,    1000,  0x7ffe,
              0x7fff, 0x8000, 0x8001, 0xaaaa, 0xff7f, 0xff80, 0xff00, 0xfff0, 0xfffe, 0xffff};
    case Values::bits32:
      return {0,          1,          2,          3,          8,          16,         31,         32,
              33,         63,         64,         127,        128,        255,        256,        0x0210,
              0x7fff,     0x8000,     0xffff,     0x10000,    0x00ffffff, 0x01800001, 0x3210cdef, 0x55555555,
              0x7ffffffe, 0x7fffffff, 0x80000000, 0x80000001, 0xdeadbeef, 0xffffff80, 0xfffffffe, 0xffffffff};
    case Values::bits64:
      return {0,
              1,
              2,
              3,
              7,
              64,
              255,
              1000,
              0x7fffffff,
              0x80000000,
              0xffffffff,
              0x100000000,
              0x100000001,
              0x123456789abcdef0,
              0x001fffffffffffff,
              0x0020000000000001,
              0x0040000000000001,
              0x00400000ffffffff,
              0x7fffff4000000000,
              0x7fffffbfffffffff,
              0x7ffffffffffffffe,
              0x7fffffffffffffff,
              0x8000000000000000,
              0x8000000000000001,
              0xaaaaaaaaaaaaaaaa,
              0xdeadbeefcafebabe,
              0xffffffff00000000,
              0xffffffff7fffffff,
              0xffffffff80000000,
              0xffffffffffffff80,
              0xfffffffffffffffe,
              0xffffffffffffffff};
    case Values::real32:
      return bits_of_all(std::vector<f32>{0.0f,
                                          -0.0f,
                                          1,
                                          -1,
                                          0.5f,
                                          -0.5f,
                                          1.5f,
                                          2.5f,
                                          -2.5f,
                                          1 + 0x1p-23f,
                                          1 + 0x1p-11f,
                                          0x1.ffep0f,
                                          0x1.005p0f,
                                          0.1f,
                                          -3.14159274f,
                                          0x1p-126f,
                                          0x1.fffffcp-127f,
                                          0x1p-149f,
                                          -0x1p-149f,
                                          1e-20f,
                                          -6.1e-5f,
                                          255.5f,
                                          -128.5f,
                                          65504,
                                          65520,
                                          2147483648.0f,
                                          -4294967296.0f,
                                          9.3e18f,
                                          1e20f,
                                          std::numeric_limits<f32>::max(),
                                          inf,
                                          std::numeric_limits<f32>::quiet_NaN()});
    case Values::real64:
      return bits_of_all(std::vector<f64>{0.0,
                                          -0.0,
                                          1,
                                          -1,
                                          0.5,
                                          -0.5,
                                          1.5,
                                          2.5,
                                          -2.5,
                                          1 + 0x1p-52,
                                          1 + 0x1p-24,
                                          1 + 0x1.8p-23,
                                          0.1,
                                          -3.141592653589793,
                                          0x1p-1022,
                                          0x1p-1074,
                                          -0x1p-1074,
                                          0x1p-150,
                                          0x1.8p-149,
                                          -1e-42,
                                          65519.9,
                                          255.5,
                                          -32768.5,
                                          2147483647.5,
                                          -2147483648.5,
                                          4294967295.5,
                                          9223372036854775808.0,
                                          1e19,
                                          3.4028235677973366e38,
                                          1e300,
                                          -static_cast<f64>(inf),
                                          std::numeric_limits<f64>::quiet_NaN()});
    case Values::lane: {
      std::vector<Bits> list;
      for (Bits i = 0; i < 32; ++i) list.push_back(i);
      return list;
    }
    case Values::count:
      break;
  }
  return {};
}

/// The first two operands cover all pairs of edge values. The others get a mixture.
std::vector<Bits> operands() {
  std::vector<Bits> all;
  for (int values = 0; values < static_cast<int>(Values::count); ++values) {
    const std::vector<Bits> edge = edges(static_cast<Values>(values));
    EXPECT_EQ(edge.size(), kEdges);
    for (int operand = 0; operand < kOperands; ++operand)
      for (size_t thread = 0; thread < kCaseThreads; ++thread) {
        const size_t a = thread % kEdges, b = thread / kEdges, index[] = {a, b, a * 5 + b * 11 + 3, a * 7 + b * 3 + 1};
        all.push_back(edge[index[operand] % kEdges]);
      }
  }
  return all;
}

// --- comparison ------------------------------------------------------------------------------------------------------

/// NaN payloads are ignored because PTX leaves them unspecified.
bool agree(const std::string& type, Bits a, Bits b) {
  if (a == b) return true;
  if (type == "f32") return std::isnan(from_bits<float>(a)) && std::isnan(from_bits<float>(b));
  return type == "f64" && std::isnan(from_bits<double>(a)) && std::isnan(from_bits<double>(b));
}

void check(void (*kernel)(const uint64_t*, uint64_t*), std::span<const Case> cases) {
  const std::vector<Bits> inputs = operands();
  const Device<Bits> on_device(inputs);
  const std::vector<Bits> outputs = output_of(
      cases.size() * kCaseThreads, [&](Bits* to) { launch(kernel, kCaseThreads / 128, 128, 0, on_device.get(), to); });
  for (size_t i = 0; i < cases.size(); ++i) {
    const Case& one = cases[i];
    size_t wrong = 0;
    std::string first;
    for (size_t thread = 0; thread < kCaseThreads; ++thread) {
      Bits in[kOperands] = {};
      for (size_t k = 0; k < kOperands && one.operands[k] != Values::count; ++k)
        in[k] = inputs[(static_cast<size_t>(one.operands[k]) * kOperands + k) * kCaseThreads + thread];
      const Bits got = outputs[i * kCaseThreads + thread], wanted = one.formula(in);
      if (agree(one.result, got, wanted)) continue;
      if (wrong++ == 0)
        first =
            fmt::format("of {:#x}, {:#x}, {:#x}, {:#x} is {:#x}, not {:#x}", in[0], in[1], in[2], in[3], got, wanted);
    }
    EXPECT_EQ(wrong, 0u) << one.text << " (" << one.result << ") " << first;
  }
}

TEST(Values, Integer) { check(integer_cases, kIntegerCases); }
TEST(Values, Real) { check(real_cases, kRealCases); }
TEST(Values, CompareAndConvert) { check(compare_and_convert_cases, kCompareAndConvertCases); }

}  // namespace skewbench::cuda_on_cpu::values_cuda_test

// Coverage: every instruction in the test kernels' PTX is matched against the translator's table.
// A row, type, modifier or omitted modifier that never occurs is untested.
namespace skewbench::cuda_on_cpu::ptx::values_cuda_test {

/// The words seen for each row and slot. "" is an omitted optional slot.
using Seen = std::map<const Row*, std::vector<std::set<std::string>>>;

/// <build>/cuda/tools/emulator/tests, derived from this program's path <build>/cuda_on_cpu/tests/<name>
std::filesystem::path ptx_folder() {
  const std::filesystem::path program = std::filesystem::read_symlink("/proc/self/exe");
  return program.parent_path() / "../../cuda/tools/emulator/tests";
}

/// The rows' patterns, in the order of the rows.
const std::vector<Pattern>& patterns() {
  static const std::vector<Pattern> all = [] {
    std::vector<Pattern> list;
    for (const Row& row : known_instructions()) list.emplace_back(row.pattern);
    return list;
  }();
  return all;
}

void note(const Statement& statement, Seen& seen) {
  for (size_t row = 0; row < patterns().size(); ++row) {
    if (patterns()[row].opcode() != statement.words[0]) continue;
    const std::vector<std::string> picks = patterns()[row].match(statement.words);
    if (picks.empty()) continue;
    auto& slots = seen[&known_instructions()[row]];
    slots.resize(picks.size());
    for (size_t i = 0; i < picks.size(); ++i) slots[i].insert(picks[i]);
  }
}

/// Scans the kernels whose results are checked instruction by instruction.
Seen seen_in_test_kernels() {
  Seen seen;
  std::set<std::string> names;  // most instructions occur often
  for (const std::string name : {"values", "memory", "matrix", "warp", "control"})
    for (const Function& function : parse(read_file(ptx_folder() / name / (name + ".ptx")), name).functions)
      for (const Statement& statement : function.statements)
        if (statement.kind == Statement::Kind::instruction && names.insert(statement.name).second)
          note(statement, seen);
  return seen;
}

TEST(Values, EverySupportedInstructionIsExecuted) {
  const Seen seen = seen_in_test_kernels();
  for (const Row& row : known_instructions()) {
    const auto found = seen.find(&row);
    EXPECT_NE(found, seen.end()) << "never executed: " << row.pattern;
    if (found == seen.end()) continue;
    const Pattern pattern(row.pattern);
    for (size_t i = 0; i < pattern.slots().size(); ++i) {
      const Pattern::Slot& slot = pattern.slots()[i];
      for (const std::string& word : slot.alternatives)
        EXPECT_TRUE(found->second[i].contains(word)) << "never executed: " << word << " of " << row.pattern;
      if (slot.optional) {
        EXPECT_TRUE(found->second[i].contains(""))
            << "never executed without " << slot.alternatives[0] << ": " << row.pattern;
      }
    }
  }
}

}  // namespace skewbench::cuda_on_cpu::ptx::values_cuda_test
