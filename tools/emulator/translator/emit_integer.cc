// Integers: arithmetic, logic, shifts, bit fields.
#include "tools/emulator/translator/rows.h"

namespace skewbench::cuda_on_cpu::ptx {

// Sums and products are computed in unsigned types, for which C++ defines wraparound.
std::vector<Row> integer_rows() {
  return {
      {"add (u16|u32|u64|s16|s32|s64)", "U U U", "$1 + $2", nullptr},
      {"sub (u16|u32|u64|s16|s32|s64)", "U U U", "$1 - $2", nullptr},
      {"add sat s32", "T T T", "clamped(int64_t($1) + $2)", nullptr},
      {"sub sat s32", "T T T", "clamped(int64_t($1) - $2)", nullptr},
      {"mul lo (u16|s16|u32|s32|u64|s64)", "U U U", "product($1, $2)", nullptr},
      {"mul hi (u16|s16|u32|s32|u64|s64)", "T T T", "product_high($1, $2)", nullptr},
      {"mul wide (u16|s16|u32|s32)", "V T T", "{W}($1) * {W}($2)", nullptr},
      {"mad lo (u16|s16|u32|s32|u64|s64)", "U U U U", "product($1, $2) + $3", nullptr},
      {"mad hi (u16|s16|u32|s32|u64|s64)", "U T T U", "{U}(product_high($1, $2)) + $3", nullptr},
      {"mad wide (u16|s16|u32|s32)", "V T T V", "wide_product($1, $2) + $3", nullptr},
      {"div (u16|u32|u64|s16|s32|s64)", "T T T", "quotient($1, $2)", nullptr},
      {"rem (u16|u32|u64|s16|s32|s64)", "T T T", "remainder($1, $2)", nullptr},
      {"abs (s16|s32|s64)", "U T", "distance($1, {T}(0))", nullptr},
      {"neg (s16|s32|s64)", "U U", "{U}(0) - $1", nullptr},
      {"min (u16|u32|u64|s16|s32|s64)", "T T T", "$1 < $2 ? $1 : $2", nullptr},
      {"max (u16|u32|u64|s16|s32|s64)", "T T T", "$1 > $2 ? $1 : $2", nullptr},

      // Extended precision. The carry flag is a local variable.
      {"add cc (u32|s32|u64|s64)", "U U U", "add_with_carry($1, $2, 0, carry)", nullptr},
      {"addc cc (u32|s32|u64|s64)", "U U U", "add_with_carry($1, $2, carry, carry)", nullptr},
      {"addc (u32|s32|u64|s64)", "U U U", "$1 + $2 + carry", nullptr},
      {"sub cc (u32|s32|u64|s64)", "U U U", "subtract_with_borrow($1, $2, 0, carry)", nullptr},
      {"subc cc (u32|s32|u64|s64)", "U U U", "subtract_with_borrow($1, $2, carry, carry)", nullptr},
      {"subc (u32|s32|u64|s64)", "U U U", "$1 - $2 - carry", nullptr},

      // Logic, shifts, bit fields.
      {"and (b16|b32|b64)", "T T T", "$1 & $2", nullptr},
      {"or (b16|b32|b64)", "T T T", "$1 | $2", nullptr},
      {"xor (b16|b32|b64)", "T T T", "$1 ^ $2", nullptr},
      {"not (b16|b32|b64)", "T T", "~$1", nullptr},
      {"and pred", "T T T", "$1 & $2", nullptr},
      {"or pred", "T T T", "$1 | $2", nullptr},
      {"xor pred", "T T T", "$1 ^ $2", nullptr},
      {"not pred", "T T", "!$1", nullptr},
      {"cnot (b16|b32|b64)", "T T", "$1 == 0 ? 1 : 0", nullptr},
      {"shl (b16|b32|b64)", "T T u32", "shifted_left($1, $2)", nullptr},
      {"shr (b16|b32|b64|u16|u32|u64|s16|s32|s64)", "T T u32", "shifted_right($1, $2)", nullptr},
      {"shf l mode:(wrap|clamp) b32", "u32 u32 u32 u32", "uint32_t(joined($2, $1) << shift_{mode}($3) >> 32)", nullptr},
      {"shf r mode:(wrap|clamp) b32", "u32 u32 u32 u32", "uint32_t(joined($2, $1) >> shift_{mode}($3))", nullptr},
      {"popc (b32|b64)", "u32 T", "uint32_t(__builtin_popcountll($1))", nullptr},
      {"clz (b32|b64)", "u32 T", "leading_zeros($1)", nullptr},
      {"bfind (u32|u64|s32|s64)", "u32 T", "highest_bit($1)", nullptr},
      {"bfind shiftamt (u32|u64|s32|s64)", "u32 T", "shift_to_highest_bit($1)", nullptr},
      {"brev (b32|b64)", "T T", "reversed($1)", nullptr},
      {"bfe (u32|u64|s32|s64)", "T T u32 u32", "extract_field($1, $2, $3)", nullptr},
      {"bfi (b32|b64)", "T T T u32 u32", "insert_field($1, $2, $3, $4)", nullptr},
      {"prmt b32", "u32 u32 u32 u32", "permute_bytes(joined($2, $1), $3)", nullptr},
      {"lop3 b32", "u32 u32 u32 u32 u32", "ternary_logic($1, $2, $3, $4)", nullptr},
  };
}

}  // namespace skewbench::cuda_on_cpu::ptx
