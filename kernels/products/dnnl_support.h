// oneDNN support for host kernels: engine, per-thread stream, scratch memory, planning,
// execution and error translation. All differences between the oneDNN 2 and 3 APIs are handled here.
//
// Only *_host.cc files include this, so that operation headers do not need oneDNN.
#pragma once

#include "base/error.h"

#include <dnnl.hpp>

#include <string>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace skewbench::dnnl_support {

/// Runs `call` and turns a dnnl::error into Error("oneDNN: <what> failed: <message> (status n)").
template <class Call>
decltype(auto) checked(const char* what, Call&& call) {
  try {
    return std::forward<Call>(call)();
  } catch (const dnnl::error& error) {
    fail("oneDNN: {} failed: {} (status {})", what, error.message, static_cast<int>(error.status));
  }
}

/// The CPU engine, shared so that any thread may execute a primitive, and the calling thread's in-order stream.
/// The first call on a thread limits OpenMP to one thread, so later primitives choose single-threaded blocking.
const dnnl::engine& engine();
dnnl::stream& stream();

/// oneDNN 3 plans a primitive from engine, arguments and attributes.
/// oneDNN 2 takes the arguments in an operation descriptor.
inline constexpr bool kVersion3 = DNNL_VERSION_MAJOR >= 3;

/// Attributes of a primitive that a Plan executes, optionally followed by y = max(0, y).
dnnl::primitive_attr attributes(bool then_relu = false);

/// Marks an argument of describe() that oneDNN 2 does not take, such as a destination descriptor equal to the source's.
template <class Argument>
auto since_3([[maybe_unused]] const Argument& argument) {
  if constexpr (kVersion3)
    return std::tuple(argument);
  else
    return std::tuple<>();
}

/// Creates a primitive descriptor. `arguments` are those between engine and attributes in the oneDNN 3 constructor.
template <class Primitive, class... Arguments>
auto describe(const dnnl::primitive_attr& attributes, const Arguments&... arguments) {
  using Description = typename Primitive::primitive_desc;
  const auto listed = []<class Argument>(const Argument& argument) {
    if constexpr (requires { std::tuple_size<Argument>::value; })
      return argument;
    else
      return std::tuple<const Argument&>(argument);
  };
  const auto make = [&](const auto&... taken) {
    if constexpr (kVersion3)
      return Description(engine(), taken..., attributes);
    else if constexpr (std::is_same_v<Primitive, dnnl::sum>)
      return Description(taken..., engine(), attributes);
    else
      return Description(typename Primitive::desc(taken...), attributes, engine());
  };
  return std::apply(make, std::tuple_cat(listed(arguments)...));
}

/// Like describe(), for a backward primitive. `forward` is the descriptor of the matching forward primitive.
template <class Primitive, class Forward, class... Arguments>
auto describe_gradient(const dnnl::primitive_attr& attributes, const Forward& forward, const Arguments&... arguments) {
  using Description = typename Primitive::primitive_desc;
  if constexpr (kVersion3)
    return Description(engine(), arguments..., forward, attributes);
  else
    return Description(typename Primitive::desc(arguments...), attributes, engine(), forward);
}

/// A primitive with its memory objects, created once and executed with different addresses.
/// A slot is an index returned by bind().
class Plan {
 public:
  Plan() = default;
  /// `scratchpad` comes from a primitive descriptor created with attributes().
  Plan(dnnl::primitive primitive, const dnnl::memory::desc& scratchpad);

  int bind(int dnnl_argument, const dnnl::memory::desc& desc);  ///< returns the slot
  void set(int slot, const void* address);                      ///< casts away const for oneDNN; inputs are not written
  void execute(const char* what);                               ///< synchronous; throws Error
  std::string kernel_name() const;                              ///< oneDNN's, such as "jit:avx2"

 private:
  dnnl::primitive primitive_;
  std::size_t scratchpad_bytes_ = 0;
  std::vector<dnnl::memory> memories_;      // memories_[0] is the scratchpad if there is one
  std::vector<dnnl_exec_arg_t> arguments_;  // one per memory, same order
  int first_ = 0;                           // slot 0's position
};

/// Scratch memory of the calling thread, at least `bytes` long, aligned to a cache line; its content does not survive
/// the next call. Shared by all plans, since a thread executes one at a time.
void* scratch(std::size_t bytes);

}  // namespace skewbench::dnnl_support
