// Translates operands (registers, constants, special registers, addresses) and assignments to C++.
#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cmath>

#include "tools/emulator/translator/emitter.h"

namespace skewbench::cuda_on_cpu::ptx {
namespace {

std::string float_literal(uint64_t bits, Type type) {
  const double value =
      type == Type::f32 ? double{std::bit_cast<float>(static_cast<uint32_t>(bits))} : std::bit_cast<double>(bits);
  const char* const suffix = type == Type::f32 ? "f" : "";
  if (std::isfinite(value)) return fmt::format("{:a}{}", value, suffix);
  return type == Type::f32 ? fmt::format("bits<float>({:#x}u)", bits)
                           : fmt::format("bits<double>(uint64_t{{{:#x}}})", bits);
}

}  // namespace

std::string integer_literal(uint64_t bits, Type type) {
  switch (type) {
    case Type::pred:
      return bits != 0 ? "true" : "false";
    case Type::s32: {
      const auto value = static_cast<int32_t>(bits);
      return value == INT32_MIN ? "(-2147483647 - 1)" : fmt::format("{}", value);
    }
    case Type::u32:
    case Type::b32:
      return fmt::format("{}u", static_cast<uint32_t>(bits));
    case Type::s64: {
      const auto value = static_cast<int64_t>(bits);
      return value == INT64_MIN ? "INT64_MIN" : fmt::format("int64_t{{{}}}", value);
    }
    case Type::u64:
    case Type::b64:
      return fmt::format("uint64_t{{{}u}}", bits);
    default:
      return fmt::format("{}({})", cpp_type(type),
                         is_signed(type) ? static_cast<int64_t>(bits)
                                         : static_cast<int64_t>(bits & ((uint64_t{1} << bit_width(type)) - 1)));
  }
}

std::string Emitter::value(size_t i, Type type) { return value(statement_->operands[i], type); }

std::string Emitter::value(const Operand& operand, Type type) {
  switch (operand.kind) {
    case Operand::Kind::register_: {
      const Type storage = registers_.type(operand.index);
      const std::string& name = registers_.name(operand.index);
      if ((storage == Type::pred) != (type == Type::pred)) fail("mismatch of predicate and number");
      if (storage == Type::pred) return operand.negated ? "!" + name : name;
      if (std::string_view(cpp_type(storage)) == cpp_type(type)) return name;
      if (is_float(storage) || is_float(type)) {
        if (bit_width(storage) != bit_width(type)) fail(fmt::format("operand '{}' has the wrong width", operand.name));
        return fmt::format("bits<{}>({})", cpp_type(type), name);
      }
      if (bit_width(storage) < bit_width(type)) fail(fmt::format("operand '{}' narrower than its type", operand.name));
      return fmt::format("{}({})", cpp_type(type), name);
    }
    case Operand::Kind::integer:
      return constant(operand.bits, Type::none, type);
    case Operand::Kind::real32:
      return constant(operand.bits, Type::f32, type);
    case Operand::Kind::real64:
      return constant(operand.bits, Type::f64, type);
    case Operand::Kind::special:
      return special(operand.name, type);
    case Operand::Kind::symbol:
      return fmt::format("{}({})", cpp_type(type), symbol_address(operand));
    default:
      fail("unknown form of operand");
  }
}

std::string Emitter::constant(uint64_t bits, Type type, Type wanted) {
  if (type != Type::none && bit_width(type) != bit_width(wanted)) fail("constant has the wrong width");
  return is_float(wanted) ? float_literal(bits, wanted) : integer_literal(bits, wanted);
}

std::string Emitter::special(const std::string& name, Type type) {
  static const std::map<std::string, std::string> known = [] {
    std::map<std::string, std::string> result{{"%laneid", "thread.lane"}};
    for (int d = 0; d < 3; ++d)
      for (const char* const array : {"tid", "ntid", "ctaid", "nctaid"})
        result[fmt::format("%{}.{}", array, "xyz"[d])] = fmt::format("thread.{}[{}]", array, d);
    return result;
  }();
  const auto found = known.find(name);
  if (found == known.end()) fail(fmt::format("unknown special register '{}'", name));
  return fmt::format("{}({})", cpp_type(type), found->second);
}

std::string Emitter::symbol_address(const Operand& operand) {
  const std::string& name = operand.name;
  std::string base;
  const auto is_named = [&](const Variable& variable) { return variable.name == name; };
  if (const auto shared = context_.shared_offsets.find(name); shared != context_.shared_offsets.end())
    base = fmt::format("uint64_t{{{}}}", shared->second);
  else if (context_.globals.contains(name))
    base = "address_of_" + identifier(name);
  else if (const auto& p = function_.parameters; function_.entry && std::any_of(p.begin(), p.end(), is_named))
    base = fmt::format("address_of(parameters + {})", parameter_offset(function_, name));
  else if (std::any_of(p.begin(), p.end(), is_named) ||
           std::any_of(function_.results.begin(), function_.results.end(), is_named) ||
           std::any_of(function_.variables.begin(), function_.variables.end(), is_named))
    base = fmt::format("address_of({})", identifier(name));
  else
    fail(fmt::format("unknown name '{}'", name));
  return operand.offset == 0 ? base : fmt::format("({} + {})", base, operand.offset);
}

std::string Emitter::address(size_t i) {
  const Operand& operand = statement_->operands[i];
  if (!operand.is(Operand::Kind::address)) fail("operand is not an address");
  const Operand& base = operand.parts[0];
  const bool narrow = base.is(Operand::Kind::register_) && bit_width(registers_.type(base.index)) == 32;
  const std::string start = narrow ? fmt::format("uint64_t({})", value(base, Type::u32)) : value(base, Type::u64);
  if (operand.offset == 0) return start;
  return fmt::format("{} + {}", start, operand.offset);
}

std::string Emitter::parameter_pointer(const Operand& operand) {
  if (!operand.is(Operand::Kind::address)) fail("operand is not an address");
  const Operand& base = operand.parts[0];
  if (base.is(Operand::Kind::register_))
    return fmt::format("pointer_to({} + {})", value(base, Type::u64), operand.offset);
  if (!base.is(Operand::Kind::symbol)) fail("unknown form of parameter");
  const auto& p = function_.parameters;
  const bool is_kernel_parameter =
      function_.entry && std::any_of(p.begin(), p.end(), [&](const Variable& v) { return v.name == base.name; });
  return is_kernel_parameter ? fmt::format("parameters + {}", parameter_offset(function_, base.name) + operand.offset)
                             : fmt::format("{} + {}", identifier(base.name), operand.offset);
}

std::string Emitter::assignment(const Operand& operand, Type type, const std::string& expression) {
  if (operand.is(Operand::Kind::sink)) return fmt::format("(void)({});", expression);
  if (!operand.is(Operand::Kind::register_)) fail("destination is not a register");
  const Type storage = registers_.type(operand.index);
  const std::string& name = registers_.name(operand.index);
  if ((storage == Type::pred) != (type == Type::pred)) fail("mismatch of predicate and number");
  if (is_float(storage) != is_float(type) || bit_width(storage) < bit_width(type)) {
    if (bit_width(storage) != bit_width(type)) fail(fmt::format("destination '{}' has the wrong width", operand.name));
    return fmt::format("{} = bits<{}>({}({}));", name, cpp_type(storage), cpp_type(type), expression);
  }
  if (bit_width(storage) == bit_width(type)) return fmt::format("{} = {};", name, expression);
  return fmt::format("{} = {}({});", name, cpp_type(type), expression);  // extended according to its signedness
}

void Emitter::assign(const Operand& operand, Type type, const std::string& expression) {
  line(assignment(operand, type, expression));
}

}  // namespace skewbench::cuda_on_cpu::ptx
