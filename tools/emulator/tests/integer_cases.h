// Cases for instructions.h: integer arithmetic, logic, shifts, bit fields.
// clang-format off

#define SIX(X) X(u16, u32) X(s16, s32) X(u32, u64) X(s32, s64) X(u64, u128) X(s64, s128)

// T is the type under test. W is wide enough for all its sums and products.
#define ARITHMETIC(T, W)                                                                              \
  CASE2(T, T, T, "add." #T, W(a) + W(b))                                                              \
  CASE2(T, T, T, "sub." #T, W(a) - W(b))                                                              \
  CASE2(T, T, T, "mul.lo." #T, u128(a) * u128(b))                                                     \
  CASE2(T, T, T, "mul.hi." #T, (W(a) * W(b)) >> (8 * sizeof(T)))                                      \
  CASE3(T, T, T, T, "mad.lo." #T, u128(a) * u128(b) + u128(c))                                        \
  CASE3(T, T, T, T, "mad.hi." #T, u128((W(a) * W(b)) >> (8 * sizeof(T))) + u128(c))                   \
  CASE2(T, T, T, "div." #T, b == 0 ? W(-1) : W(a) / W(b))                                             \
  CASE2(T, T, T, "rem." #T, b == 0 ? W(a) : W(a) % W(b))                                              \
  CASE2(T, T, T, "min." #T, std::min(a, b))                                                           \
  CASE2(T, T, T, "max." #T, std::max(a, b))
SIX(ARITHMETIC)

CASE2(s32, s32, s32, "add.sat.s32", std::clamp(s64(a) + b, s64{INT32_MIN}, s64{INT32_MAX}))
CASE2(s32, s32, s32, "sub.sat.s32", std::clamp(s64(a) - b, s64{INT32_MIN}, s64{INT32_MAX}))
CASE1(s16, s16, "abs.s16", a < 0 ? -s32(a) : a)
CASE1(s32, s32, "abs.s32", a < 0 ? -s64(a) : a)
CASE1(s64, s64, "abs.s64", a < 0 ? -s128(a) : a)
CASE1(s16, s16, "neg.s16", -s32(a))
CASE1(s32, s32, "neg.s32", -s64(a))
CASE1(s64, s64, "neg.s64", -s128(a))

CASE2(u32, u16, u16, "mul.wide.u16", u64(a) * b)
CASE2(s32, s16, s16, "mul.wide.s16", s64(a) * b)
CASE2(u64, u32, u32, "mul.wide.u32", u128(a) * b)
CASE2(s64, s32, s32, "mul.wide.s32", s128(a) * b)
CASE3(u32, u16, u16, u32, "mad.wide.u16", u64(a) * b + c)
CASE3(s32, s16, s16, s32, "mad.wide.s16", s64(a) * b + c)
CASE3(u64, u32, u32, u64, "mad.wide.u32", u128(a) * b + c)
CASE3(s64, s32, s32, s64, "mad.wide.s32", s128(a) * b + c)

// Extended precision: three-word chains such as {a, b, c} + {b, c, a}, whose highest word is the result.
// The T and S variants differ only in the instruction's type.
#define CHAINS(T, W)                                                                                                   \
  RAW3(T, T, T, T,                                                                                                     \
       "{ .reg ." #T " x, y; add.cc." #T " x, %3, %1; addc.cc." #T " y, %2, %3; addc." #T " %0, %1, %2; }",            \
       W(a) + b + ((W(b) + c + ((W(c) + a) >> (8 * sizeof(T)))) >> (8 * sizeof(T))))                                   \
  RAW3(T, T, T, T, "{ .reg ." #T " x, y; add.cc." #T " x, %3, %1; addc.cc." #T " %0, %2, %3; }",                       \
       W(b) + c + ((W(c) + a) >> (8 * sizeof(T))))                                                                     \
  RAW3(T, T, T, T,                                                                                                     \
       "{ .reg ." #T " x, y; sub.cc." #T " x, %3, %1; subc.cc." #T " y, %2, %3; subc." #T " %0, %1, %2; }",            \
       W(a) - b - (W(b) < W(c) + (c < a)))                                                                             \
  RAW3(T, T, T, T, "{ .reg ." #T " x, y; sub.cc." #T " x, %3, %1; subc.cc." #T " %0, %2, %3; }", W(b) - c - (c < a))
CHAINS(u32, u64)
CHAINS(u64, u128)

// Signed words carry like unsigned ones.
#define SIGNED_CHAINS(S, U, W)                                                                                        \
  RAW3(S, S, S, S,                                                                                                    \
       "{ .reg ." #S " x, y; add.cc." #S " x, %3, %1; addc.cc." #S " y, %2, %3; addc." #S " %0, %1, %2; }",           \
       W(U(a)) + U(b) + ((W(U(b)) + U(c) + ((W(U(c)) + U(a)) >> (8 * sizeof(U)))) >> (8 * sizeof(U))))                \
  RAW3(S, S, S, S,                                                                                                    \
       "{ .reg ." #S " x, y; sub.cc." #S " x, %3, %1; subc.cc." #S " y, %2, %3; subc." #S " %0, %1, %2; }",           \
       W(U(a)) - U(b) - (W(U(b)) < W(U(c)) + (U(c) < U(a))))
SIGNED_CHAINS(s32, u32, u64)
SIGNED_CHAINS(s64, u64, u128)

// --- bits

#define LOGIC(T)                                          \
  CASE2(T, T, T, "and." #T, a & b)                        \
  CASE2(T, T, T, "or." #T, a | b)                         \
  CASE2(T, T, T, "xor." #T, a ^ b)                        \
  CASE1(T, T, "not." #T, ~a)                              \
  CASE1(T, T, "cnot." #T, a == 0)                         \
  CASE2(T, T, u32, "shl." #T, b < 8 * sizeof(a) ? u64(a) << b : 0) \
  CASE2(T, T, u32, "shr." #T, b < 8 * sizeof(a) ? a >> b : 0)
LOGIC(b16) LOGIC(b32) LOGIC(b64)

#define RIGHT(U, S)                                                    \
  CASE2(U, U, u32, "shr." #U, b < 8 * sizeof(a) ? a >> b : 0)          \
  CASE2(S, S, u32, "shr." #S, a >> std::min<u32>(b, 8 * sizeof(a) - 1))
RIGHT(u16, s16) RIGHT(u32, s32) RIGHT(u64, s64)

TEST_PREDICATES("and.pred", p && q)
TEST_PREDICATES("or.pred", p || q)
TEST_PREDICATES("xor.pred", p != q)
RAW2(u32, u32, u32, "{ .reg .pred p, q; setp.lt.u32 p, %1, %2; not.pred q, p; selp.b32 %0, 1, 0, q; }", !(a < b))

CASE3(b32, b32, b32, u32, "shf.l.wrap.b32", ((u64(b) << 32 | a) << (c % 32)) >> 32)
CASE3(b32, b32, b32, u32, "shf.l.clamp.b32", ((u64(b) << 32 | a) << std::min(c, 32u)) >> 32)
CASE3(b32, b32, b32, u32, "shf.r.wrap.b32", (u64(b) << 32 | a) >> (c % 32))
CASE3(b32, b32, b32, u32, "shf.r.clamp.b32", (u64(b) << 32 | a) >> std::min(c, 32u))

CASE1(u32, b32, "popc.b32", reference::bits_in(a, 0, 32))
CASE1(u32, b64, "popc.b64", reference::bits_in(a, 0, 64))
CASE1(u32, b32, "clz.b32", 31 - reference::last_bit(a))
CASE1(u32, b64, "clz.b64", 63 - reference::last_bit(a))
CASE1(u32, u32, "bfind.u32", reference::last_bit(a))
CASE1(u32, u64, "bfind.u64", reference::last_bit(a))
CASE1(u32, s32, "bfind.s32", reference::last_bit(a < 0 ? u32(-1 - a) : u32(a)))
CASE1(u32, s64, "bfind.s64", reference::last_bit(a < 0 ? u64(-1 - a) : u64(a)))
CASE1(u32, u32, "bfind.shiftamt.u32", a == 0 ? -1 : 31 - reference::last_bit(a))
CASE1(u32, u64, "bfind.shiftamt.u64", a == 0 ? -1 : 63 - reference::last_bit(a))
CASE1(u32, s32, "bfind.shiftamt.s32", a == 0 || a == -1 ? -1 : 31 - reference::last_bit(a < 0 ? u32(-1 - a) : u32(a)))
CASE1(u32, s64, "bfind.shiftamt.s64", a == 0 || a == -1 ? -1 : 63 - reference::last_bit(a < 0 ? u64(-1 - a) : u64(a)))
CASE1(b32, b32, "brev.b32", reference::reversed(a, 32))
CASE1(b64, b64, "brev.b64", reference::reversed(a, 64))

CASE3(u32, u32, u32, u32, "bfe.u32", reference::field<u32>(a, b, c))
CASE3(s32, s32, u32, u32, "bfe.s32", reference::field<s32>(a, b, c))
CASE3(u64, u64, u32, u32, "bfe.u64", reference::field<u64>(a, b, c))
CASE3(s64, s64, u32, u32, "bfe.s64", reference::field<s64>(a, b, c))
CASE4(b32, b32, b32, u32, u32, "bfi.b32", reference::inserted<u32>(a, b, c, d))
CASE4(b64, b64, b64, u32, u32, "bfi.b64", reference::inserted<u64>(a, b, c, d))
CASE3(b32, b32, b32, u32, "prmt.b32", reference::permuted(a, b, c))

#define LOGIC_OF_THREE(table) \
  RAW3(b32, b32, b32, b32, "lop3.b32 %0, %1, %2, %3, " #table ";", reference::looked_up(a, b, c, table))
LOGIC_OF_THREE(0x00) LOGIC_OF_THREE(0xff) LOGIC_OF_THREE(0x80) LOGIC_OF_THREE(0x01) LOGIC_OF_THREE(0x96)
LOGIC_OF_THREE(0xe8)
LOGIC_OF_THREE(0xca) LOGIC_OF_THREE(0x1b) LOGIC_OF_THREE(0x2d)
