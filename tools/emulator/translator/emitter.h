// Generates the C++ for one PTX function, statement by statement.
// The emit functions in emit_*.cc call it with operands and types.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <unordered_map>
#include <vector>

#include "tools/emulator/translator/patterns.h"
#include "tools/emulator/translator/registers.h"

namespace skewbench::cuda_on_cpu::ptx {

/// State common to a kernel and its copies of the device functions that it calls.
struct KernelContext {
  const Module& module;
  const Function& kernel;
  std::map<std::string, uint32_t> shared_offsets;  ///< .shared variables, including dynamic ones
  uint32_t static_shared_bytes = 0;
  std::unordered_map<std::string, const Variable*> globals;  ///< .global and .const
  std::unordered_map<std::string, const Function*> functions;

  std::vector<Statement> locations;  ///< the statements that become the kernel's table of SourceLine
};

class Emitter {
 public:
  Emitter(KernelContext& context, const Function& function);

  /// Returns the whole function as C++.
  std::string emit();

  // --- for emit functions -----------------------------------------------------------------------------------------
  /// Returns operand `i` of the current instruction as a C++ expression of `type`.
  std::string value(size_t i, Type type);
  std::string value(const Operand& operand, Type type);
  /// Returns C++ that converts `expression` to `type` and assigns it to `operand` (a register or _).
  std::string assignment(const Operand& operand, Type type, const std::string& expression);
  void assign(const Operand& operand, Type type, const std::string& expression);
  /// Address operand `i` as a uint64_t, offset included.
  std::string address(size_t i);
  /// Host pointer of an address operand in a function's or kernel's parameters.
  std::string parameter_pointer(const Operand& operand);
  /// Returns an expression that points to the SourceLine of the current instruction.
  std::string location();
  void line(const std::string& code);

  /// Whether a compare-and-swap of this function has the same address operand.
  bool is_cas_address(const Operand& address) const;

  const Function& function() const { return function_; }
  const KernelContext& context() const { return context_; }
  const Statement& current() const { return *statement_; }
  [[noreturn]] void fail(const std::string& what) const;  ///< "FILE:LINE: what in KERNEL: text"

 private:
  void emit_signature();
  void emit_variables();
  void emit_parameters();
  void emit_registers();
  void emit_statement(size_t index);
  void emit_instruction(const Instruction& instruction, const Row& row);
  void emit_expression(const Instruction& instruction, const Row& row);
  void count_block(size_t index);
  std::string constant(uint64_t bits, Type type, Type wanted);
  std::string special(const std::string& name, Type type);
  std::string symbol_address(const Operand& operand);

  KernelContext& context_;
  const Function& function_;
  const RegisterTypes registers_;
  std::vector<const Operand*> cas_addresses_;  // address operands of compare-and-swap
  std::string code_;
  const Statement* statement_ = nullptr;
  int location_ = -1;
};

/// Converts a PTX name to a C++ identifier.
std::string identifier(const std::string& name);
/// C++ literal of the integer type `type` with these bits.
std::string integer_literal(uint64_t bits, Type type);
/// Returns the offset of parameter `name` in a kernel's parameter block.
uint64_t parameter_offset(const Function& kernel, const std::string& name);
/// Returns the C++ name of a device function.
std::string function_name(const std::string& name);
/// Returns a device function's C++ signature, without a trailing ';' or '{'.
std::string function_signature(const Function& function);

}  // namespace skewbench::cuda_on_cpu::ptx
