// The Python process of a rank, and the socket to it. python/skewbench/pytorch/README.md lists the messages.
#pragma once

#include <functional>
#include <optional>
#include <sstream>
#include <string>
#include <vector>

#include "kernels/device/arena.h"

namespace skewbench::train {

/// In the text of an Error, this separates a Python traceback from the error message that follows it.
inline constexpr char kEndOfTraceback = '\f';

/// Returns the word by which Python maps memory of an arena.
std::string address_for_python(const Arena& arena, const void* data);

class PythonProcess {
 public:
  /// Starts `python PROGRAM ARGUMENTS` with $SKEWBENCH_PYTHON, or else with the `python`
  /// beside this program. Errors call it by `name`. The process is killed when the calling thread ends.
  /// Throws if the interpreter cannot be executed.
  PythonProcess(std::string name, const std::vector<std::string>& arguments, int threads,
                const std::vector<std::string>& program = {"-m", "skewbench.pytorch.serve"});
  /// Gives Python a few seconds for its exit handlers, then kills it.
  ~PythonProcess();
  PythonProcess(const PythonProcess&) = delete;
  PythonProcess& operator=(const PythonProcess&) = delete;

  /// Answers a question that Python asks while it works on a request.
  using Answer = std::function<std::string(const std::string& question, std::istream& words)>;

  /// Sends a request and returns the words of its reply. Until then it sleeps,
  /// and calls `on_poll` every few milliseconds. Throws with the user's traceback if Python fails or ends.
  std::istringstream call(
      const std::string& request, const Answer& answer, const std::function<void()>& on_poll = [] {});

  std::string python_version, pytorch_version;  ///< from the first reply

 private:
  void send(const std::string& line);
  std::string receive(const std::function<void()>& on_poll);
  bool has_exited();
  void wait_for_exit();
  [[noreturn]] void fail_after_exit(const std::string& traceback);

  std::string name_;
  int socket_ = -1, process_ = -1;
  std::optional<int> status_;  // from waitpid()
};

}  // namespace skewbench::train
