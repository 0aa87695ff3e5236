// Opcode patterns, which define the supported instructions.
//
// A pattern is an opcode and its modifiers, in the order in which PTX writes them, separated by spaces:
//   add              a required word
//   (s32|u32)        a required choice
//   [ftz|sat]        an optional choice
//   round:(rz|rm)    a named choice
// An instruction with any other modifier is unknown.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "tools/emulator/translator/module.h"

namespace skewbench::cuda_on_cpu::ptx {

class Pattern {
 public:
  struct Slot {
    std::string name;
    std::vector<std::string> alternatives;
    bool optional = false;
  };

  explicit Pattern(std::string_view text);

  const std::string& opcode() const { return slots_[0].alternatives[0]; }
  const std::vector<Slot>& slots() const { return slots_; }

  /// Returns the word matched by each slot ("" for an absent optional one), or an empty vector if `words` do not match.
  std::vector<std::string> match(const std::vector<std::string>& words) const;

 private:
  std::vector<Slot> slots_;
};

/// An instruction with its matched modifiers.
class Instruction {
 public:
  Instruction(const Statement& statement, const Pattern& pattern, std::vector<std::string> picks);

  const Statement& statement() const { return statement_; }
  const Operand& operand(size_t i) const { return statement_.operands[i]; }
  size_t operands() const { return statement_.operands.size(); }

  bool has(std::string_view word) const;                   ///< whether it has this modifier
  const std::string& choice(std::string_view slot) const;  ///< the word matched by the named slot, or ""
  Type type() const { return types_.back(); }              ///< the last type in the opcode
  Type type(size_t i) const { return types_[i]; }          ///< in the order of the opcode
  size_t types() const { return types_.size(); }

 private:
  const Statement& statement_;
  const Pattern& pattern_;
  std::vector<std::string> picks_;
  std::vector<Type> types_;
};

class Emitter;

/// The translation rule for one family of instructions.
struct Row {
  const char* pattern;
  /// The type of each operand. For an expression, the first is the destination.
  /// T is the instruction's type, U its unsigned form, W twice as wide, V the unsigned W, and A the first type.
  /// A type name is also allowed. "x" is an operand handled only by `emit`. A "?" suffix marks an optional operand.
  const char* operands;
  /// The C++ expression assigned to the destination. $1, $2 ... are the operands, {T} {U} {W} the C++ types,
  /// and {name} the word matched by that slot. If null, `emit` generates the statement.
  const char* expression;
  void (*emit)(Emitter& emitter, const Instruction& instruction);
};

/// Returns the rows of all instruction groups.
const std::vector<Row>& known_instructions();

}  // namespace skewbench::cuda_on_cpu::ptx
