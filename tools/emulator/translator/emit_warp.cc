// Barriers and warp collectives.
#include <fmt/format.h>

#include "tools/emulator/translator/rows.h"

namespace skewbench::cuda_on_cpu::ptx {
namespace {

/// Returns a barrier's id and thread count. A count of 0 means the whole block.
std::string barrier_operands(Emitter& emitter, size_t first, size_t end) {
  return fmt::format("thread, {}, {}", emitter.value(first, Type::u32),
                     end > first + 1 ? emitter.value(first + 1, Type::u32) : "0");
}

void emit_barrier(Emitter& emitter, const Instruction& instruction) {
  emitter.line(
      fmt::format("barrier({}, {});", barrier_operands(emitter, 0, instruction.operands()), emitter.location()));
}

void emit_barrier_arrive(Emitter& emitter, const Instruction&) {
  emitter.line(fmt::format("barrier_arrive({}, {});", barrier_operands(emitter, 0, 2), emitter.location()));
}

void emit_barrier_reduce(Emitter& emitter, const Instruction& instruction) {
  const std::string& op = instruction.choice("op");
  const size_t predicate = instruction.operands() - 1;
  emitter.assign(instruction.operand(0), op == "popc" ? Type::u32 : Type::pred,
                 fmt::format("barrier_reduce({}, Reduction::{}, {}, {}){}", barrier_operands(emitter, 1, predicate),
                             op == "popc" ? op : op + "_", emitter.value(predicate, Type::pred), emitter.location(),
                             op == "popc" ? "" : " != 0"));
}

void emit_warp_barrier(Emitter& emitter, const Instruction&) {
  emitter.line(fmt::format("warp_barrier(thread, {}, {});", emitter.value(0, Type::u32), emitter.location()));
}

/// shfl.sync.mode d[|p], a, lane, clamp, mask
void emit_shuffle(Emitter& emitter, const Instruction& instruction) {
  const Operand& to = instruction.operand(0);
  emitter.line(
      fmt::format("{{ bool in_range_; const uint32_t v_ = shuffle(thread, Shuffle::{}, {}, {}, {}, {}, in_range_, {});",
                  instruction.choice("mode"), emitter.value(1, Type::u32), emitter.value(2, Type::u32),
                  emitter.value(3, Type::u32), emitter.value(4, Type::u32), emitter.location()));
  const bool pair = to.is(Operand::Kind::pair);
  emitter.assign(pair ? to.parts[0] : to, Type::u32, "v_");
  if (pair) emitter.assign(to.parts[1], Type::pred, "in_range_");
  emitter.line("}");
}

void emit_vote(Emitter& emitter, const Instruction& instruction) {
  const std::string& mode = instruction.choice("mode");
  emitter.line(fmt::format("{{ uint32_t members_; const uint32_t holds_ = ballot(thread, {}, {}, members_, {});",
                           emitter.value(2, Type::u32), emitter.value(1, Type::pred), emitter.location()));
  if (mode == "ballot")
    emitter.assign(instruction.operand(0), Type::u32, "holds_");
  else
    emitter.assign(instruction.operand(0), Type::pred,
                   mode == "any"   ? "holds_ != 0"
                   : mode == "all" ? "holds_ == members_"
                                   : "holds_ == 0 || holds_ == members_");
  emitter.line("}");
}

}  // namespace

std::vector<Row> warp_rows() {
  return {
      {"bar [cta] sync", "x x?", nullptr, emit_barrier},
      {"barrier [cta] sync [aligned]", "x x?", nullptr, emit_barrier},
      {"bar [cta] arrive", "x x", nullptr, emit_barrier_arrive},
      {"barrier [cta] arrive [aligned]", "x x", nullptr, emit_barrier_arrive},
      {"bar [cta] red op:(and|or) pred", "x x x x?", nullptr, emit_barrier_reduce},
      {"barrier [cta] red op:(and|or) [aligned] pred", "x x x x?", nullptr, emit_barrier_reduce},
      {"bar [cta] red op:(popc) u32", "x x x x?", nullptr, emit_barrier_reduce},
      {"barrier [cta] red op:(popc) [aligned] u32", "x x x x?", nullptr, emit_barrier_reduce},
      {"bar warp sync", "x", nullptr, emit_warp_barrier},
      {"shfl sync mode:(up|down|bfly|idx) b32", "x x x x x", nullptr, emit_shuffle},
      {"vote sync mode:(any|all|uni) pred", "x x x", nullptr, emit_vote},
      {"vote sync mode:(ballot) b32", "x x x", nullptr, emit_vote},
  };
}

}  // namespace skewbench::cuda_on_cpu::ptx
