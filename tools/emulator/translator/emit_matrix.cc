// Tensor cores and asynchronous copies.
#include <fmt/format.h>

#include "tools/emulator/translator/rows.h"

namespace skewbench::cuda_on_cpu::ptx {
namespace {

/// The elements of a vector operand, which must have `count` of them.
const std::vector<Operand>& fragment(Emitter& emitter, const Instruction& instruction, size_t operand, size_t count) {
  const Operand& vector = instruction.operand(operand);
  if (!vector.is(Operand::Kind::vector) || vector.parts.size() != count) emitter.fail("wrong vector length");
  return vector.parts;
}

std::string values(Emitter& emitter, const std::vector<Operand>& elements, Type type) {
  std::string list;
  for (const Operand& element : elements) list += (list.empty() ? "" : ", ") + emitter.value(element, type);
  return list;
}

/// mma d, a, b, c. On 32 lanes, a has 16 x 8 elements, b 8 x 8, and c and d 16 x 8.
void emit_mma(Emitter& emitter, const Instruction& instruction) {
  emitter.line(fmt::format("{{ const uint32_t a_[] = {{{}}}, b_[] = {{{}}};",
                           values(emitter, fragment(emitter, instruction, 1, 4), Type::u32),
                           values(emitter, fragment(emitter, instruction, 2, 2), Type::u32)));
  emitter.line(fmt::format("const float c_[] = {{{}}}; float d_[4];",
                           values(emitter, fragment(emitter, instruction, 3, 4), Type::f32)));
  emitter.line(fmt::format("mma(thread, a_, b_, c_, d_, {});", emitter.location()));
  const std::vector<Operand>& to = fragment(emitter, instruction, 0, 4);
  for (size_t i = 0; i < to.size(); ++i) emitter.assign(to[i], Type::f32, fmt::format("d_[{}]", i));
  emitter.line("}");
}

void emit_ldmatrix(Emitter& emitter, const Instruction& instruction) {
  const std::string& count = instruction.choice("count");
  const size_t matrices = count == "x4" ? 4 : count == "x2" ? 2 : 1;
  const std::vector<Operand>& to = fragment(emitter, instruction, 0, matrices);
  emitter.line(fmt::format("{{ uint32_t d_[{0}]; ldmatrix(thread, {0}, uint32_t({1}), d_, {2});", matrices,
                           emitter.address(1), emitter.location()));
  for (size_t i = 0; i < matrices; ++i) emitter.assign(to[i], Type::u32, fmt::format("d_[{}]", i));
  emitter.line("}");
}

/// cp.async [shared], [global], bytes[, source bytes]
void emit_async_copy(Emitter& emitter, const Instruction& instruction) {
  const Operand& bytes = instruction.operand(2);
  const bool sizes = bytes.is(Operand::Kind::integer) &&
                     (bytes.bits == 16 || (instruction.has("ca") && (bytes.bits == 4 || bytes.bits == 8)));
  if (!sizes) emitter.fail("unknown form of operands");
  emitter.line(fmt::format(
      "async_copy(thread, uint32_t({}), {}, {}, {}, {});", emitter.address(0), emitter.address(1), bytes.bits,
      instruction.operands() == 4 ? emitter.value(3, Type::u32) : std::to_string(bytes.bits), emitter.location()));
}

void emit_commit(Emitter& emitter, const Instruction&) { emitter.line("async_commit(thread);"); }

void emit_wait(Emitter& emitter, const Instruction& instruction) {
  const std::string code = instruction.has("wait_all")
                               ? "async_wait_all(thread);"
                               : fmt::format("async_wait_group(thread, {});", emitter.value(0, Type::u32));
  emitter.line(code);
}

}  // namespace

std::vector<Row> matrix_rows() {
  return {
      {"mma sync aligned m16n8k8 row col f32 tf32 tf32 f32", "x x x x", nullptr, emit_mma},
      {"ldmatrix sync aligned m8n8 count:(x1|x2|x4) shared b16", "x x", nullptr, emit_ldmatrix},
      {"cp async (ca|cg) shared global", "x x x x?", nullptr, emit_async_copy},
      {"cp async commit_group", "", nullptr, emit_commit},
      {"cp async wait_group", "x", nullptr, emit_wait},
      {"cp async wait_all", "", nullptr, emit_wait},
  };
}

}  // namespace skewbench::cuda_on_cpu::ptx
