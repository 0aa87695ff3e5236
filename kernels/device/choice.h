// Selection of an operation's version, and helpers that explain why a version rejects a problem.
#pragma once

#include <initializer_list>
#include <map>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "base/error.h"
#include "kernels/device/versions.h"

namespace skewbench::device {

/// Returns the first non-empty reason. Each argument is a string, or a callable that is evaluated only if all earlier
/// ones are empty.
template <class... Reasons>
std::string first_error(const Reasons&... reasons) {
  std::string reason;
  const auto evaluate = [&](const auto& candidate) {
    if constexpr (std::is_invocable_v<decltype(candidate)>)
      reason = candidate();
    else
      reason = candidate;
    return !reason.empty();
  };
  (void)(evaluate(reasons) || ...);
  return reason;
}

/// Returns the message of the Error that `check` throws, or "".
template <class Check>
std::string error_message_of(Check check) {
  try {
    check();
  } catch (const Error& error) {
    return error.what();
  }
  return "";
}

/// Checks alignment for 16-byte accesses. Null counts as aligned.
inline std::string why_not_aligned(std::initializer_list<const void*> arrays) {
  for (const void* array : arrays)
    if (!is_aligned(array))
      return fmt::format("the address {} is not a multiple of 16, which 16-byte accesses need", array);
  return "";
}

struct Named {
  const char* name;
  const void* pointer;
};
/// Checks that required arrays are non-null and 4-byte aligned.
inline std::string why_not_floats(std::initializer_list<Named> arrays) {
  for (const auto& [name, pointer] : arrays)
    if (!pointer || !is_aligned(pointer, 4)) return fmt::format("{} is {}, not a valid float pointer", name, pointer);
  return "";
}

/// Finds a version by name. If there is none, throws an Error that lists the known versions.
template <class Arguments>
const Version<Arguments>& find_version(const Versions<Arguments>& versions, std::string_view variant_name) {
  for (const auto& version : versions)
    if (version.name == variant_name) return version;
  std::string known;
  for (const auto& version : versions)
    known += fmt::format("{}v{} {}", known.empty() ? "" : ", ", version.number, version.name);
  fail("{} has no version '{}'. Known: {}", versions.name(), variant_name, known);
}

/// Returns the default: the first preferred version that supports the problem.
/// If none does, returns the last, which will reject it.
template <class Arguments>
const Version<Arguments>& preferred_version(const Versions<Arguments>& versions, const Arguments& arguments) {
  const Version<Arguments>* last = nullptr;
  for (const char* variant_name : versions.preferred().names) {
    if (!variant_name) break;
    last = &find_version(versions, variant_name);
    if (last->why_not(arguments).empty()) break;
  }
  return *last;
}

/// Thrown when a version does not support a problem.
class UnsupportedProblem : public Error {
 public:
  using Error::Error;
};

/// Throws, naming the version, if why_not() gives a reason.
/// Call it first, because workspace_bytes() is defined only for supported problems.
template <class Arguments>
void require_supported(const Version<Arguments>& version, const char* operation, const Arguments& arguments) {
  const std::string reason = version.why_not(arguments);
  if (!reason.empty())
    throw UnsupportedProblem(fmt::format("{} v{} {}: {}", operation, version.number, version.name, reason));
}

/// Checks that the version supports the problem, then launches it.
template <class Arguments>
void launch(const Version<Arguments>& version, const char* operation, const Arguments& arguments, void* workspace,
            Stream stream) {
  require_supported(version, operation, arguments);
  version.launch(arguments, workspace, stream);
}

struct OperationSummary {
  std::vector<std::string> names;  ///< the names of its CUDA versions, in order
  bool has_vendor = false;
};

/// The operations that `--list` prints and `--kernels` accepts, by name.
inline std::map<std::string, OperationSummary>& operations() {
  static std::map<std::string, OperationSummary> registered;
  return registered;
}

/// A static object that adds tables to operations().
struct Registered {
  template <class... Arguments>
  explicit Registered(const Versions<Arguments>&... tables) {
    const auto add = [](const auto& table) {
      OperationSummary& summary = operations()[table.name()];
      summary.has_vendor = table.vendor() != nullptr;
      for (const auto& version : table) summary.names.push_back(version.name);
    };
    (add(tables), ...);
  }
};

}  // namespace skewbench::device
