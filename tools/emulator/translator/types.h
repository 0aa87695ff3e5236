// PTX types and their C++ representations in translated code.
#pragma once

#include <string>
#include <string_view>

namespace skewbench::cuda_on_cpu::ptx {

enum class Type {
  none,
  pred,
  b8,
  b16,
  b32,
  b64,
  u8,
  u16,
  u32,
  u64,
  s8,
  s16,
  s32,
  s64,
  tf32,  // held as bits
  f32,
  f64,
};

/// Returns Type::none if `name` is not a type.
Type type_named(std::string_view name);
const char* type_name(Type type);

unsigned bit_width(Type type);  ///< 1 for pred
inline unsigned byte_width(Type type) { return (bit_width(type) + 7) / 8; }
bool is_signed(Type type);      ///< s8 ... s64
bool is_integer(Type type);     ///< b, u or s
bool is_float(Type type);       ///< f32 or f64, the native C++ types
Type unsigned_type(Type type);  ///< u of the same width
Type widened_type(Type type);   ///< s16 to s32 ...

/// bool, float, double or an integer of stdint.h.
const char* cpp_type(Type type);

}  // namespace skewbench::cuda_on_cpu::ptx
