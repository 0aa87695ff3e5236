#include "tools/emulator/translator/translate.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "tools/emulator/translator/emitter.h"

namespace skewbench::cuda_on_cpu::ptx {
namespace {

std::string quoted(const std::string& text) {
  std::string result = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') result += '\\';
    result += c;
  }
  return result + '"';
}

// --- variables -------------------------------------------------------------------------------------------------------

/// Returns the initial values as bytes in host order, which matches PTX. Addresses are left zero.
std::string initial_bytes(const Variable& variable) {
  std::string list;
  for (const Initialiser& value : variable.initial)
    for (unsigned i = 0; i < byte_width(variable.type); ++i) list += fmt::format("{},", value.bits >> (8 * i) & 0xff);
  return list;
}

/// The runtime allocates a .global or .const variable and sets its address before main.
std::string emit_variable(const Variable& variable) {
  const std::string name = identifier(variable.name);
  std::string code = fmt::format("uint64_t address_of_{};\n", name);
  std::string initial = "nullptr";
  if (!variable.initial.empty()) {
    code += fmt::format("alignas(8) unsigned char initial_{}[{}] = {{{}}};\n", name, variable.bytes(),
                        initial_bytes(variable));
    initial = "initial_" + name;
  }
  for (size_t i = 0; i < variable.initial.size(); ++i)
    if (const Initialiser& value = variable.initial[i]; !value.symbol.empty())
      code += fmt::format(
          "const bool points_{}_{} = (write_parameter<uint64_t>(initial_{} + {}, address_of_{} + {}), true);\n", name,
          i, name, i * byte_width(variable.type), identifier(value.symbol), value.offset);
  return code + fmt::format("const RegisteredVariable variable_{}({}, {}, {}, &address_of_{});\n\n", name,
                            quoted(variable.name), variable.bytes(), initial, name);
}

// An initialiser may take the address of a variable only if that variable was registered earlier in the file.
void check_initial(const Module& module, const Variable& variable, const std::set<std::string>& known) {
  for (const Initialiser& value : variable.initial) {
    if (value.symbol.empty()) continue;
    if (!known.contains(value.symbol) || byte_width(variable.type) != 8)
      throw Error(fmt::format("{}:{}: unknown form of initial value '{}' of {}", module.path, variable.origin.ptx_line,
                              value.symbol, variable.name));
  }
}

// --- kernels ---------------------------------------------------------------------------------------------------------

/// Collects the device functions that `function` calls, transitively.
void collect_calls(const KernelContext& context, const Function& function, std::vector<const Function*>& into) {
  for (const Statement& statement : function.statements) {
    if (statement.kind != Statement::Kind::instruction || statement.words[0] != "call") continue;
    for (const Operand& operand : statement.operands) {
      const auto found = context.functions.find(operand.name);
      if (!operand.is(Operand::Kind::symbol) || found == context.functions.end() || !found->second->defined) continue;
      if (std::ranges::contains(into, found->second)) continue;
      into.push_back(found->second);
      collect_calls(context, *found->second, into);
    }
  }
}

void collect_names(const Operand& operand, std::set<std::string>& into) {
  if (operand.is(Operand::Kind::symbol)) into.insert(operand.name);
  for (const Operand& part : operand.parts) collect_names(part, into);
}

uint32_t aligned(uint32_t offset, uint32_t align) { return (offset + align - 1) / align * align; }

/// Lays out only the shared variables that this kernel and its functions use.
void lay_out_shared(KernelContext& context, const std::vector<const Function*>& functions) {
  std::set<std::string> named;
  std::vector<const Variable*> variables;
  for (const Function* function : functions) {
    for (const Statement& statement : function->statements)
      for (const Operand& operand : statement.operands) collect_names(operand, named);
    for (const Variable& variable : function->variables) {
      if (variable.space == Variable::Space::shared) {
        variables.push_back(&variable);
        named.insert(variable.name);
      }
    }
  }
  for (const Variable& variable : context.module.variables)
    if (variable.space == Variable::Space::shared && named.contains(variable.name)) variables.push_back(&variable);
  uint32_t end = 0;
  for (const Variable* variable : variables) {
    if (variable->external) continue;
    context.shared_offsets[variable->name] = aligned(end, variable->align);
    end = aligned(end, variable->align) + static_cast<uint32_t>(variable->bytes());
  }
  context.static_shared_bytes = end;
  for (const Variable* variable : variables)
    if (variable->external) context.shared_offsets[variable->name] = aligned(end, 16);
}

/// Returns the source file and line. For code in a CUDA header, returns the call site.
std::pair<std::string, uint32_t> find_source_line(const Module& module, const Origin& origin) {
  const auto name = [&](uint32_t file) {
    const auto found = module.files.find(file);
    return found == module.files.end() ? std::string() : found->second;
  };
  const std::string own = name(origin.file), caller = name(origin.caller_file);
  if (!caller.empty() && own.contains("/include/")) return {caller, origin.caller_line};
  return own.empty() ? std::pair(module.path, origin.ptx_line) : std::pair(own, origin.line);
}

std::string emit_locations(const KernelContext& context) {
  std::string code = fmt::format("constexpr SourceLine locations[{}] = {{\n", context.locations.size() + 1);
  for (const Statement& statement : context.locations) {
    const auto [file, line] = find_source_line(context.module, statement.origin);
    code +=
        fmt::format("  {{{}, {}, {}, {}}},\n", quoted(file), line, statement.origin.ptx_line, quoted(statement.text));
  }
  return code + "};\n";
}

std::string emit_registration(const KernelContext& context) {
  std::string code = fmt::format("constexpr Parameter parameter_list[{}] = {{", context.kernel.parameters.size() + 1);
  for (const Variable& parameter : context.kernel.parameters)
    code += fmt::format("{{{}, {}}}, ", parameter_offset(context.kernel, parameter.name), parameter.bytes());
  return code + fmt::format("}};\nconst RegisteredKernel registered({{{}, body, parameter_list, {}, {}, {}}});\n",
                            quoted(context.kernel.name), context.kernel.parameters.size(), context.static_shared_bytes,
                            context.kernel.max_threads);
}

std::string emit_kernel(const Module& module, const Function& kernel, size_t number) {
  KernelContext context{
      .module = module, .kernel = kernel, .shared_offsets = {}, .globals = {}, .functions = {}, .locations = {}};
  for (const Variable& variable : module.variables)
    if (variable.space != Variable::Space::shared) context.globals[variable.name] = &variable;
  for (const Function& function : module.functions)
    if (!function.entry) {
      const Function*& known = context.functions[function.name];
      if (known == nullptr || function.defined) known = &function;
    }
  std::vector<const Function*> functions{&kernel};
  collect_calls(context, kernel, functions);
  lay_out_shared(context, functions);
  std::string declarations, bodies;
  for (auto function = functions.rbegin(); function != functions.rend(); ++function) {
    if (!(*function)->entry) declarations += function_signature(**function) + ";\n";
    bodies += fmt::format("\n{}", Emitter(context, **function).emit());
  }
  return fmt::format("// {}\nnamespace kernel_{} {{\n{}{}{}{}}}  // namespace kernel_{}\n\n", kernel.name, number,
                     emit_locations(context), declarations, bodies, emit_registration(context), number);
}

}  // namespace

std::string translate(const Module& module) {
  std::string code = fmt::format(
      "// Translated from {}.\n#include \"tools/emulator/machine/instructions.h\"\n\nusing namespace "
      "skewbench::cuda_on_cpu;\n\nnamespace {{\n\n",
      module.path.substr(module.path.rfind('/') + 1));
  std::set<std::string> known;
  for (const Variable& variable : module.variables) {
    if (variable.space == Variable::Space::shared) continue;
    check_initial(module, variable, known);
    known.insert(variable.name);
    code += emit_variable(variable);
  }
  size_t number = 0;
  for (const Function& function : module.functions)
    if (function.entry && function.defined) code += emit_kernel(module, function, number++);
  return code + "}  // namespace\n";
}

}  // namespace skewbench::cuda_on_cpu::ptx
