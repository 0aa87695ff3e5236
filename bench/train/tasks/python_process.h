// The Python process beside a rank, and the socket to it. bench/python/protocol.md lists the messages.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace skewbench::train {

/// In the text of an Error, this separates a Python traceback from the sentence that follows it.
inline constexpr char kEndOfTraceback = '\f';

class PythonProcess {
 public:
  /// Starts `python -m skewbench.serve ARGUMENTS` with $SKEWBENCH_PYTHON, or else with the `python` beside this program. Errors call it
  /// by `name`. The process is killed when the calling thread ends. Throws if the interpreter cannot be executed.
  PythonProcess(std::string name, const std::vector<std::string>& arguments, int threads);
  /// Gives Python a few seconds for its exit handlers, then kills it.
  ~PythonProcess();
  PythonProcess(const PythonProcess&) = delete;
  PythonProcess& operator=(const PythonProcess&) = delete;

  void send(const std::string& line);

  /// Sleeps until the next message arrives, and calls `meanwhile` every few milliseconds. Throws if the process has ended.
  std::string receive(const std::function<void()>& meanwhile);

 private:
  bool has_ended();
  void await_end();
  [[noreturn]] void fail_after_end(const std::string& last_words);

  std::string name_;
  int socket_ = -1, process_ = -1;
  std::optional<int> status_;  // from waitpid()
};

}  // namespace skewbench::train
