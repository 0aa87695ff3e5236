// Branches, calls, fences.
#include <fmt/format.h>

#include "tools/emulator/translator/rows.h"

namespace skewbench::cuda_on_cpu::ptx {
namespace {

void emit_bra(Emitter& emitter, const Instruction& instruction) {
  if (!instruction.operand(0).is(Operand::Kind::symbol)) emitter.fail("unknown form of branch");
  emitter.line(fmt::format("goto {};", identifier(instruction.operand(0).name)));
}

/// brx.idx index, table
void emit_brx(Emitter& emitter, const Instruction& instruction) {
  const std::string& table = instruction.operand(1).name;
  for (const Statement& statement : emitter.function().statements) {
    if (statement.kind != Statement::Kind::targets || statement.name != table) continue;
    std::string cases;
    for (size_t i = 0; i < statement.operands.size(); ++i)
      cases += fmt::format("case {}: goto {}; ", i, identifier(statement.operands[i].name));
    return emitter.line(fmt::format("switch ({}) {{ {}default: stop(thread, {}, \"branch index out of range\"); }}",
                                    emitter.value(0, Type::u32), cases, emitter.location()));
  }
  emitter.fail(fmt::format("unknown table '{}'", table));
}

void emit_return(Emitter& emitter, const Instruction& instruction) {
  if (instruction.statement().words[0] == "exit" && !emitter.function().entry)
    emitter.fail("unknown instruction 'exit' of a device function");
  emitter.line("return;");
}

void emit_trap(Emitter& emitter, const Instruction&) {
  emitter.line(fmt::format("stop(thread, {}, \"trap\");", emitter.location()));
}

/// call [(result)], function[, (arguments)]
void emit_call(Emitter& emitter, const Instruction& instruction) {
  std::string arguments = "thread";
  const std::string* name = nullptr;
  for (size_t i = 0; i < instruction.operands(); ++i) {
    const Operand& operand = instruction.operand(i);
    if (operand.is(Operand::Kind::symbol)) name = &operand.name;
    for (const Operand& argument : operand.parts) {
      if (!argument.is(Operand::Kind::symbol)) emitter.fail("unknown form of argument");
      arguments += ", " + identifier(argument.name);
    }
  }
  if (name == nullptr) emitter.fail("unknown form of call");
  const auto& functions = emitter.context().functions;
  if (const auto found = functions.find(*name); found != functions.end() && found->second->defined)
    return emitter.line(fmt::format("{}({});", function_name(*name), arguments));
  if (*name == "__assertfail")
    return emitter.line(fmt::format("device_assert_failed({}, {});", arguments, emitter.location()));
  emitter.fail(fmt::format("call to unknown function '{}'", *name));
}

/// The race detector needs fences to track ordering between blocks.
void emit_fence(Emitter& emitter, const Instruction& instruction) {
  if (!instruction.has("cta")) emitter.line("memory.fence();");
}

}  // namespace

std::vector<Row> control_rows() {
  return {
      {"bra [uni]", "x", nullptr, emit_bra},
      {"brx idx [uni]", "x x", nullptr, emit_brx},
      {"ret", "", nullptr, emit_return},
      {"exit", "", nullptr, emit_return},
      {"trap", "", nullptr, emit_trap},
      {"call [uni]", "x x? x?", nullptr, emit_call},
      {"membar (cta|gl|sys)", "", nullptr, emit_fence},
      {"fence [sc|acq_rel] (cta|gpu|sys)", "", nullptr, emit_fence},
  };
}

}  // namespace skewbench::cuda_on_cpu::ptx
