#include "tools/emulator/translator/emitter.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <sstream>

#include "tools/emulator/translator/rows.h"
#include "tools/emulator/translator/translate.h"

namespace skewbench::cuda_on_cpu::ptx {

const std::vector<Row>& known_instructions() {
  static const std::vector<Row> all = [] {
    std::vector<Row> rows;
    for (const auto group :
         {integer_rows, real_rows, compare_rows, convert_rows, memory_rows, control_rows, warp_rows, matrix_rows}) {
      const std::vector<Row> more = group();
      rows.insert(rows.end(), more.begin(), more.end());
    }
    return rows;
  }();
  return all;
}
namespace {

struct ParsedRow {
  const Row* row;
  Pattern pattern;
};

/// Rows by opcode.
const std::unordered_multimap<std::string, ParsedRow>& patterns() {
  static const auto all = [] {
    std::unordered_multimap<std::string, ParsedRow> result;
    for (const Row& row : known_instructions()) {
      Pattern pattern(row.pattern);
      const std::string opcode = pattern.opcode();
      result.emplace(opcode, ParsedRow{&row, std::move(pattern)});
    }
    return result;
  }();
  return all;
}

std::vector<std::string> split(const std::string& text) {
  std::istringstream stream(text);
  std::vector<std::string> words;
  for (std::string word; stream >> word;) words.push_back(word);
  return words;
}

void replace_all(std::string& text, const std::string& what, const std::string& by) {
  for (size_t at = text.find(what); at != std::string::npos; at = text.find(what, at + by.size()))
    text.replace(at, what.size(), by);
}

/// Resolves a word of Row::operands to a type for this instruction.
Type operand_type(const std::string& word, const Instruction& instruction) {
  if (word == "T") return instruction.type();
  if (word == "A") return instruction.type(0);
  if (word == "U") return unsigned_type(instruction.type());
  if (word == "W") return widened_type(instruction.type());
  if (word == "V") return unsigned_type(widened_type(instruction.type()));
  return type_named(word);
}

bool operand_count_fits(const Row& row, size_t count) {
  const auto words = split(row.operands);
  const auto required =
      std::count_if(words.begin(), words.end(), [](const std::string& word) { return !word.ends_with('?'); });
  return count >= static_cast<size_t>(required) && count <= words.size();
}

}  // namespace

std::string identifier(const std::string& name) {
  std::string result;
  for (const char c : name) result += std::isalnum(static_cast<unsigned char>(c)) ? c : '_';
  return result;
}

uint64_t parameter_offset(const Function& kernel, const std::string& name) {
  uint64_t offset = 0;
  for (const Variable& parameter : kernel.parameters) {
    offset = (offset + parameter.align - 1) / parameter.align * parameter.align;
    if (parameter.name == name) break;
    offset += parameter.bytes();
  }
  return offset;
}

std::string function_name(const std::string& name) { return "function_" + identifier(name); }

std::string function_signature(const Function& function) {
  std::string signature = fmt::format("void {}(Thread& thread", function_name(function.name));
  for (const Variable& result : function.results) signature += fmt::format(", std::byte* {}", identifier(result.name));
  for (const Variable& parameter : function.parameters)
    signature += fmt::format(", std::byte* {}", identifier(parameter.name));
  return signature + ")";
}

Emitter::Emitter(KernelContext& context, const Function& function)
    : context_(context), function_(function), registers_(function) {
  for (const Statement& statement : function.statements)
    if (statement.name.starts_with("atom.") && std::ranges::contains(statement.words, "cas") &&
        statement.operands.size() > 1 && statement.operands[1].is(Operand::Kind::address))
      cas_addresses_.push_back(&statement.operands[1]);
}

bool Emitter::is_cas_address(const Operand& address) const {
  return std::any_of(cas_addresses_.begin(), cas_addresses_.end(), [&](const Operand* cas_address) {
    const Operand &a = cas_address->parts[0], &b = address.parts[0];
    return cas_address->offset == address.offset && a.kind == b.kind && a.index == b.index && a.bits == b.bits &&
           a.name == b.name;
  });
}

void Emitter::fail(const std::string& what) const {
  throw Error(fmt::format("{}:{}: {} in {}: {}", context_.module.path,
                          statement_ ? statement_->origin.ptx_line : function_.origin.ptx_line, what, function_.name,
                          statement_ ? statement_->text : ""));
}

std::string Emitter::emit() {
  emit_signature();
  emit_variables();
  emit_parameters();
  emit_registers();
  count_block(0);
  for (size_t i = 0; i < function_.statements.size(); ++i) emit_statement(i);
  return code_ + "}\n";
}

void Emitter::emit_signature() {
  code_ += function_.entry ? "void body(Thread& thread, const std::byte* parameters) {\n"
                           : function_signature(function_) + " {\n";
  line("const Memory memory(thread);");
}

void Emitter::emit_variables() {
  for (const Variable& variable : function_.variables) {
    using enum Variable::Space;
    if (variable.space == shared) continue;  // laid out by the kernel
    line(fmt::format("alignas({}) std::byte {}[{}];", std::max(variable.align, 8u), identifier(variable.name),
                     std::max<uint64_t>(variable.bytes(), 1)));
    if (variable.space == local)
      line(fmt::format("declare_local(thread, {}, {});", identifier(variable.name), variable.bytes()));
  }
}

/// Generic accesses can reach a kernel's parameters only if their address is taken.
void Emitter::emit_parameters() {
  const bool addressed =
      std::any_of(function_.statements.begin(), function_.statements.end(),
                  [](const Statement& statement) { return statement.name.starts_with("cvta.param"); });
  if (!function_.entry || !addressed) return;
  const Variable& last = function_.parameters.back();
  line(fmt::format("declare_local(thread, parameters, {});", parameter_offset(function_, last.name) + last.bytes()));
}

// PTX leaves registers undefined. They are zeroed here to make runs repeatable.
void Emitter::emit_registers() {
  std::map<std::string, std::string> lists;
  for (uint32_t i = 0; i < function_.registers.size(); ++i) {
    if (!registers_.used(i)) continue;
    std::string& list = lists[cpp_type(registers_.type(i))];
    list += fmt::format("{}{} = 0", list.empty() ? "" : ", ", registers_.name(i));
  }
  for (const auto& [type, list] : lists) line(fmt::format("{} {};", type, list));
  line("uint32_t carry = 0;");
}

/// Counts the instructions from statement `index` to the end of its basic block, if a block begins there.
void Emitter::count_block(size_t index) {
  unsigned count = 0, ptx_line = 0;
  for (size_t i = index; i < function_.statements.size(); ++i) {
    const Statement& statement = function_.statements[i];
    if (statement.kind == Statement::Kind::label) break;
    if (statement.kind != Statement::Kind::instruction) continue;
    if (count++ == 0) ptx_line = statement.origin.ptx_line;
    if (statement.words[0] == "bra" || statement.words[0] == "brx" || statement.words[0] == "ret" ||
        statement.words[0] == "exit")
      break;
  }
  if (count > 0) line(fmt::format("memory.count({}, {});", count, ptx_line));
}

void Emitter::emit_statement(size_t index) {
  const Statement& statement = function_.statements[index];
  if (statement.kind == Statement::Kind::targets) return;
  if (statement.kind == Statement::Kind::label) {
    code_ += identifier(statement.name) + ":;\n";
    return count_block(index + 1);
  }
  statement_ = &statement;
  location_ = -1;
  const auto [begin, end] = patterns().equal_range(statement.words[0]);
  for (auto known = begin; known != end; ++known) {
    std::vector<std::string> picks = known->second.pattern.match(statement.words);
    const Row& row = *known->second.row;
    if (picks.empty() || !operand_count_fits(row, statement.operands.size())) continue;
    emit_instruction(Instruction(statement, known->second.pattern, std::move(picks)), row);
    const std::string& opcode = statement.words[0];
    if (opcode == "bra" || opcode == "brx" || opcode == "ret" || opcode == "exit") count_block(index + 1);
    return;
  }
  fail(fmt::format("unknown instruction '{}'", statement.name));
}

void Emitter::emit_instruction(const Instruction& instruction, const Row& row) {
  const Statement& statement = instruction.statement();
  if (statement.guard >= 0)
    line(fmt::format("if ({}{}) {{", statement.guard_negated ? "!" : "",
                     registers_.name(static_cast<uint32_t>(statement.guard))));
  if (row.expression != nullptr)
    emit_expression(instruction, row);
  else
    row.emit(*this, instruction);
  if (statement.guard >= 0) line("}");
}

// All f32 instructions handle these alike: .ftz flushes subnormal operands and results to signed zero,
// and .sat clamps the result to [0, 1].
void Emitter::emit_expression(const Instruction& instruction, const Row& row) {
  const auto words = split(row.operands);
  const bool flushes = instruction.has("ftz");
  std::string expression = row.expression;
  for (size_t i = instruction.operands(); i-- > 1;) {
    const Type type = operand_type(words[i], instruction);
    std::string operand = value(i, type);
    if (flushes && type == Type::f32) operand = fmt::format("flushed({})", operand);
    replace_all(expression, fmt::format("${}", i), operand);
  }
  const Type own = instruction.type();
  replace_all(expression, "{T}", cpp_type(own));
  replace_all(expression, "{A}", cpp_type(instruction.type(0)));
  if (bit_width(own) > 1) replace_all(expression, "{U}", cpp_type(unsigned_type(own)));
  if (bit_width(own) > 1 && bit_width(own) < 64) replace_all(expression, "{W}", cpp_type(widened_type(own)));
  for (const auto& name : {"round", "op", "mode"})
    replace_all(expression, fmt::format("{{{}}}", name), instruction.choice(name));
  const Type result = operand_type(words[0], instruction);
  if (flushes && result == Type::f32) expression = fmt::format("flushed({})", expression);
  if (instruction.has("sat") && result == Type::f32) expression = fmt::format("saturated({})", expression);
  assign(instruction.operand(0), result, expression);
}

std::string Emitter::location() {
  if (location_ < 0) {
    location_ = static_cast<int>(context_.locations.size());
    context_.locations.push_back(*statement_);
  }
  return fmt::format("locations + {}", location_);
}

void Emitter::line(const std::string& code) { code_ += fmt::format("  {}\n", code); }

}  // namespace skewbench::cuda_on_cpu::ptx
