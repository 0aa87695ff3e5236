// Cases for instructions.h: comparisons, selections, conversions, moves.
// clang-format off

// X(type, name, formula) for integers and floats. A NaN is neither less, equal nor greater.
#define ORDERS(X, T) \
  X(T, "eq", a == b) X(T, "ne", a != b) X(T, "lt", a < b) X(T, "le", a <= b) X(T, "gt", a > b) X(T, "ge", a >= b)
#define UNSIGNED_ORDERS(X, T) X(T, "lo", a < b) X(T, "ls", a <= b) X(T, "hi", a > b) X(T, "hs", a >= b)
#define NANS (std::isnan(f64{a}) || std::isnan(f64{b}))
#define LESS (f64{a} < f64{b})
#define MORE (f64{a} > f64{b})
#define REAL_ORDERS(X, T)                                                                          \
  X(T, "eq", !NANS && !LESS && !MORE) X(T, "ne", LESS || MORE) X(T, "lt", LESS)                    \
  X(T, "le", !NANS && !MORE) X(T, "gt", MORE) X(T, "ge", !NANS && !LESS)                           \
  X(T, "equ", NANS || (!LESS && !MORE)) X(T, "neu", NANS || LESS || MORE) X(T, "ltu", NANS || LESS) \
  X(T, "leu", NANS || !MORE) X(T, "gtu", NANS || MORE) X(T, "geu", NANS || !LESS)                  \
  X(T, "num", !NANS) X(T, "nan", NANS)

// setp with one or two destinations, alone or combined with a third predicate
#define SETP(T, op, e)                                          \
  TEST2(T, "setp." op "." #T, e)                                \
  PAIR_TEST2(T, "setp." op "." #T, (e), !(e))                   \
  PAIR_TEST3(T, "setp." op ".and." #T, "r", (e) && r, !(e) && r) \
  PAIR_TEST3(T, "setp." op ".or." #T, "r", (e) || r, !(e) || r)  \
  PAIR_TEST3(T, "setp." op ".xor." #T, "!r", (e) != !r, !(e) != !r)
#define SET(T, op, e)                                           \
  CASE2(u32, T, T, "set." op ".u32." #T, (e) ? ~u32{0} : 0)     \
  CASE2(s32, T, T, "set." op ".s32." #T, (e) ? -1 : 0)
#define SET_REAL(T, op, e) CASE2(f32, T, T, "set." op ".f32." #T, (e) ? 1.0f : 0.0f)

ORDERS(SETP, s16) ORDERS(SETP, s32) ORDERS(SETP, s64) ORDERS(SETP, u16) ORDERS(SETP, u32) ORDERS(SETP, u64)
UNSIGNED_ORDERS(SETP, u16) UNSIGNED_ORDERS(SETP, u32) UNSIGNED_ORDERS(SETP, u64)
SETP(b16, "eq", a == b) SETP(b16, "ne", a != b) SETP(b32, "eq", a == b) SETP(b32, "ne", a != b) SETP(b64, "eq", a == b)
SETP(b64, "ne", a != b)
REAL_ORDERS(SETP, f32) REAL_ORDERS(SETP, f64)
ORDERS(SET, s16) ORDERS(SET, s32) ORDERS(SET, s64) ORDERS(SET, u16) ORDERS(SET, u32) ORDERS(SET, u64)
SET(b16, "eq", a == b) SET(b32, "ne", a != b) SET(b64, "eq", a == b) SET_REAL(b32, "eq", a == b)
ORDERS(SET_REAL, s32)
REAL_ORDERS(SET, f32) REAL_ORDERS(SET_REAL, f32) REAL_ORDERS(SET, f64) SET_REAL(f64, "lt", a < b)

#define SET_FTZ(T, op, e)                    \
  CASE2(u32, T, T, "set." op ".ftz.u32." #T, \
        ([](f32 a, f32 b) { return e; }(reference::flushed(a), reference::flushed(b))) ? ~u32{0} : 0)
#define WITH_FLUSHED(T, op, e) TEST2(T, "setp." op ".ftz." #T, ([](f32 a, f32 b) { return e; }(reference::flushed(a), \
    reference::flushed(b))))
REAL_ORDERS(WITH_FLUSHED, f32) REAL_ORDERS(SET_FTZ, f32)

#define CHOICES(T)                                                         \
  CHOOSE(T, "selp." #T, r ? a : b)                                         \
  CASE3(T, T, T, s32, "slct." #T ".s32", c >= 0 ? a : b)                   \
  CASE3(T, T, T, f32, "slct." #T ".f32", c >= 0 ? a : b)                   \
  CASE3(T, T, T, f32, "slct.ftz." #T ".f32", reference::flushed(c) >= 0 ? a : b)
CHOICES(b16) CHOICES(b32) CHOICES(b64) CHOICES(u16) CHOICES(u32) CHOICES(u64) CHOICES(s16) CHOICES(s32) CHOICES(s64)
CHOICES(f32)
CHOICES(f64)

// --- conversions

#define EIGHT(X, S) X(u8, S) X(u16, S) X(u32, S) X(u64, S) X(s8, S) X(s16, S) X(s32, S) X(s64, S)
#define FROM_EIGHT(X, D) X(D, u8) X(D, u16) X(D, u32) X(D, u64) X(D, s8) X(D, s16) X(D, s32) X(D, s64)

// Integers. PTX allows converting a type to itself.
#define INTEGERS(D, S) CASE1(D, S, "cvt." #D "." #S, reference::low_bits<D>(a))
EIGHT(INTEGERS, u8) EIGHT(INTEGERS, u16) EIGHT(INTEGERS, u32) EIGHT(INTEGERS, u64)
EIGHT(INTEGERS, s8) EIGHT(INTEGERS, s16) EIGHT(INTEGERS, s32) EIGHT(INTEGERS, s64)
#define CLAMPED(D, S) CASE1(D, S, "cvt.sat." #D "." #S, reference::clamped_to<D>(a))
#define FROM_SIGNED(D) CLAMPED(D, s8) CLAMPED(D, s16) CLAMPED(D, s32) CLAMPED(D, s64)
FROM_SIGNED(u8) FROM_SIGNED(u16) FROM_SIGNED(u32) FROM_SIGNED(u64)
CLAMPED(u8, u16) CLAMPED(u8, u32) CLAMPED(u8, u64) CLAMPED(u16, u32) CLAMPED(u16, u64) CLAMPED(u32, u64)
CLAMPED(s8, u8) CLAMPED(s8, u16) CLAMPED(s8, u32) CLAMPED(s8, u64) CLAMPED(s16, u16) CLAMPED(s16, u32) CLAMPED(s16, u64)
CLAMPED(s32, u32) CLAMPED(s32, u64) CLAMPED(s64, u64)
CLAMPED(s8, s16) CLAMPED(s8, s32) CLAMPED(s8, s64) CLAMPED(s16, s32) CLAMPED(s16, s64) CLAMPED(s32, s64)

// To integers. I is the <cmath> rounding function.
#define ROUNDINGS(X, D, S) \
  X(D, S, "rni", std::nearbyint) X(D, S, "rzi", std::trunc) X(D, S, "rmi", std::floor) X(D, S, "rpi", std::ceil)
#define TO_INTEGER(D, S, text, I)                                                                \
  CASE1(D, S, "cvt." text "." #D "." #S, reference::integer_of<D>(I(f64{a}), #S))    \
  CASE1(D, S, "cvt." text ".sat." #D "." #S, reference::integer_of<D>(I(f64{a}), #S))
#define TO_INTEGER_F32(D, S) ROUNDINGS(TO_INTEGER, D, f32)
#define TO_INTEGER_F64(D, S) ROUNDINGS(TO_INTEGER, D, f64)
EIGHT(TO_INTEGER_F32, ) EIGHT(TO_INTEGER_F64, )
#define FLUSHED(D, S, text, I) \
  CASE1(D, S, "cvt." text ".ftz." #D "." #S, reference::integer_of<D>(I(reference::flushed(a)), #S))
ROUNDINGS(FLUSHED, s32, f32) ROUNDINGS(FLUSHED, u64, f32)
#define INTEGRAL(T, S, text, I) CASE1(T, T, "cvt." text "." #T "." #T, I(a))
ROUNDINGS(INTEGRAL, f32, ) ROUNDINGS(INTEGRAL, f64, )
#define INTEGRAL_FLUSHED(T, S, text, I)                                             \
  CASE1(f32, f32, "cvt." text ".ftz.f32.f32", I(reference::flushed(a)))             \
  CASE1(f32, f32, "cvt." text ".sat.f32.f32", reference::saturated(I(a)))
ROUNDINGS(INTEGRAL_FLUSHED, , )

// From integers
#define MODES(X, D, S) \
  X(D, S, "rn", FE_TONEAREST) X(D, S, "rz", FE_TOWARDZERO) X(D, S, "rm", FE_DOWNWARD) X(D, S, "rp", FE_UPWARD)
#define FROM_INTEGER(D, S, text, M)                                                                               \
  CASE1(f32, S, "cvt." text ".f32." #S,                                                                           \
        reference::rounded(M, [&] { return static_cast<f32>(reference::at_run_time(a)); }))                       \
  CASE1(f32, S, "cvt." text ".sat.f32." #S,                                                                       \
        reference::saturated(reference::rounded(M, [&] { return static_cast<f32>(reference::at_run_time(a)); })))
#define FROM_ALL_MODES(D, S) MODES(FROM_INTEGER, D, S)
FROM_EIGHT(FROM_ALL_MODES, )
#define TO_DOUBLE(D, S) CASE1(f64, S, "cvt.rn.f64." #S, static_cast<f64>(a))
FROM_EIGHT(TO_DOUBLE, )

// Between floats
CASE1(f32, f32, "cvt.f32.f32", a)
CASE1(f32, f32, "cvt.ftz.f32.f32", reference::flushed(a))
CASE1(f32, f32, "cvt.sat.f32.f32", reference::saturated(a))
CASE1(f32, f32, "cvt.ftz.sat.f32.f32", reference::saturated(reference::flushed(a)))
CASE1(f64, f32, "cvt.f64.f32", a)
CASE1(f64, f32, "cvt.ftz.f64.f32", reference::flushed(a))
#define NARROW(D, S, text, M)                                                                                     \
  CASE1(f32, f64, "cvt." text ".f32.f64",                                                                         \
        reference::rounded(M, [&] { return static_cast<f32>(reference::at_run_time(a)); }))                       \
  CASE1(f32, f64, "cvt." text ".ftz.f32.f64",                                                                     \
        reference::flushed(reference::rounded(M, [&] { return static_cast<f32>(reference::at_run_time(a)); })))   \
  CASE1(f32, f64, "cvt." text ".sat.f32.f64",                                                                     \
        reference::saturated(reference::rounded(M, [&] { return static_cast<f32>(reference::at_run_time(a)); })))
MODES(NARROW, , )

// Moves
#define MOVED(T) CASE1(T, T, "mov." #T, a)
MOVED(b16) MOVED(b32) MOVED(b64) MOVED(u16) MOVED(u32) MOVED(u64) MOVED(s16) MOVED(s32) MOVED(s64) MOVED(f32) MOVED(f64)
RAW2(u32, u32, u32, "{ .reg .pred p, q; setp.lt.u32 p, %1, %2; mov.pred q, p; selp.u32 %0, 1, 0, q; }", a < b)
RAW2(b32, u16, u16, "mov.b32 %0, {%1, %2};", u32{b} << 16 | a)
RAW2(b64, u32, u32, "mov.b64 %0, {%1, %2};", u64{b} << 32 | a)
RAW2(b64, f32, f32, "mov.b64 %0, {%1, %2};", u64{reference::pattern(b)} << 32 | reference::pattern(a))
RAW2(b64, u16, u16, "mov.b64 %0, {%1, %2, %2, %1};", u64{a} << 48 | u64{b} << 32 | u64{b} << 16 | a)
RAW1(u16, b32, "{ .reg .b16 low; mov.b32 {low, %0}, %1; }", a >> 16)
RAW1(u16, b32, "{ .reg .b16 high; mov.b32 {%0, high}, %1; }", a)
RAW1(u32, b64, "{ .reg .b32 low; mov.b64 {low, %0}, %1; }", a >> 32)
RAW1(f32, b64, "{ .reg .b32 high; mov.b64 {%0, high}, %1; }", reference::real_of(u32(a)))
RAW1(u16, b64, "{ .reg .b16 p, q, r; mov.b64 {p, q, %0, r}, %1; }", a >> 32)
