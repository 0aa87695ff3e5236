// Which version of an operation is launched, and how versions say what they do not take.
#pragma once

#include <initializer_list>
#include <map>
#include <string>
#include <type_traits>
#include <vector>

#include "kernels/base/error.h"
#include "kernels/device/versions.h"

namespace skewbench::device {

/// The first objection of several: strings, or calls that give one and are made only if the others before had nothing to say.
template <class... Objections>
std::string first_of(const Objections&... objections) {
  std::string reason;
  const auto ask = [&](const auto& objection) {
    if constexpr (std::is_invocable_v<decltype(objection)>) reason = objection();
    else reason = objection;
    return !reason.empty();
  };
  (void)(ask(objections) || ...);
  return reason;
}

/// The sentence of the Error that `check` throws, if it does.
template <class Check>
std::string objection_of(Check check) {
  try {
    check();
  } catch (const Error& error) {
    return error.what();
  }
  return "";
}

/// Of versions with 16-byte accesses. Null is aligned.
inline std::string why_not_aligned(std::initializer_list<const void*> arrays) {
  for (const void* array : arrays)
    if (!is_aligned(array)) return fmt::format("the address {} is not a multiple of 16, which 16-byte accesses need", array);
  return "";
}

struct Named {
  const char* name;
  const void* pointer;
};
/// Of arrays that must be there, at multiples of 4.
inline std::string why_not_floats(std::initializer_list<Named> arrays) {
  for (const auto& [name, pointer] : arrays)
    if (!pointer || !is_aligned(pointer, 4)) return fmt::format("{} is {}, no address of floats", name, pointer);
  return "";
}

/// The version with this idea; throws "conv2d_forward has no 'dircet'; it has v1 direct, v2 ..." otherwise.
template <class Arguments>
const Version<Arguments>& find_version(const Versions<Arguments>& versions, const std::string& idea) {
  std::string known;
  for (const auto& version : versions) {
    if (version.idea == idea) return version;
    known += fmt::format("{}v{} {}", known.empty() ? "" : ", ", version.number, version.idea);
  }
  fail("{} has no '{}'; it has {}", versions.name(), idea, known);
}

/// What is launched unless somebody chooses: the first preferred version that takes the problem, or the last one, which then says why not.
template <class Arguments>
const Version<Arguments>& preferred_version(const Versions<Arguments>& versions, const Arguments& arguments) {
  const Version<Arguments>* last = nullptr;
  for (const char* idea : versions.preferred().ideas) {
    if (!idea) break;
    last = &find_version(versions, idea);
    if (last->why_not(arguments).empty()) break;
  }
  return *last;
}

/// A version does not take such a problem.
class NotTaken : public Error {
 public:
  using Error::Error;
};

/// What why_not() says becomes NotTaken, which names the version. To be asked before anything else: how much scratch memory a
/// version needs follows from a problem that it takes.
template <class Arguments>
void require_taken(const Version<Arguments>& version, const char* operation, const Arguments& arguments) {
  const std::string reason = version.why_not(arguments);
  if (!reason.empty()) throw NotTaken(fmt::format("{} v{} {}: {}", operation, version.number, version.idea, reason));
}

/// Launches what require_taken() lets pass.
template <class Arguments>
void launch(const Version<Arguments>& version, const char* operation, const Arguments& arguments, void* workspace, Stream stream) {
  require_taken(version, operation, arguments);
  version.launch(arguments, workspace, stream);
}

struct OperationSummary {
  std::vector<std::string> ideas;  ///< the names of its CUDA versions, in order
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
      for (const auto& version : table) summary.ideas.push_back(version.idea);
    };
    (add(tables), ...);
  }
};

}  // namespace skewbench::device
