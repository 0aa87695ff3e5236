#include "bench/train/tasks/python_process.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <filesystem>

#include "base/error.h"

namespace skewbench::train {
namespace {

constexpr int kPythonSocket = 3;  // the descriptor in Python
constexpr int kPollMilliseconds = 4, kExitMilliseconds = 10'000;

std::string find_interpreter() {
  if (const char* chosen = std::getenv("SKEWBENCH_PYTHON"); chosen && *chosen) return chosen;
  const std::filesystem::path beside = std::filesystem::read_symlink("/proc/self/exe").replace_filename("python");
  REQUIRE(std::filesystem::exists(beside), "Python files need {}: run 'make python', or set SKEWBENCH_PYTHON",
          beside.string());
  return beside;
}

/// Returns this rank's environment without the launcher's variables, from which libraries would conclude
/// that Python is a rank too.
std::vector<std::string> python_environment(int threads) {
  std::vector<std::string> variables;
  std::vector<std::string> dropped = {"OMPI_",         "OPAL_",          "ORTE_",        "PRTE_", "PMI_",
                                      "PMIX_",         "HYDRA_",         "MV2_",         "PALS_", "MPI_LOCAL",
                                      "SLURM_PROCID=", "SLURM_LOCALID=", "SLURM_NTASKS="};
  for (const char* name : {"OMP_NUM_THREADS=", "MKL_NUM_THREADS=", "OPENBLAS_NUM_THREADS="})
    variables.push_back(dropped.emplace_back(name) + std::to_string(threads));
  // A vocabulary made from a set has the same order on every rank.
  variables.push_back(dropped.emplace_back("PYTHONHASHSEED=") + "0");
  for (char** at = environ; *at; ++at)
    if (std::ranges::none_of(dropped,
                             [at](const std::string& start) { return std::string_view(*at).starts_with(start); }))
      variables.emplace_back(*at);
  return variables;
}

std::vector<char*> null_terminated(std::vector<std::string>& texts) {
  std::vector<char*> pointers;
  for (std::string& text : texts) pointers.push_back(text.data());
  pointers.push_back(nullptr);
  return pointers;
}

/// Returns the child's id, or minus the error number. fork() is unsafe with some interconnects,
/// and posix_spawn() cannot tie the child's life to ours.
[[gnu::noinline]] int spawn_child(char* const* command, char* const* environment, int socket,
                                  const std::vector<int>& open_files) {
  volatile int error = 0;
  const int child = vfork();
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    std::signal(SIGUSR1, SIG_IGN);  // launchers signal whole process groups, but only the rank handles these two
    std::signal(SIGINT, SIG_IGN);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    dup2(socket, kPythonSocket);
    fcntl(kPythonSocket, F_SETFD, 0);
    for (const int file : open_files)
      if (file > kPythonSocket) close(file);
    execvpe(command[0], command, environment);
    error = errno;
    _exit(127);
  }
  if (child < 0) return -errno;
  if (error != 0) waitpid(child, nullptr, 0);
  return error != 0 ? -error : child;
}

}  // namespace

std::string address_for_python(const Arena& arena, const void* data) {
  return fmt::format("host:/proc/{}/fd/{}:{}", getpid(), arena.file(), arena.offset_of(data));
}

PythonProcess::PythonProcess(std::string name, const std::vector<std::string>& arguments, int threads,
                             const std::vector<std::string>& program)
    : name_(std::move(name)) {
  std::vector<std::string> command = {find_interpreter()}, environment = python_environment(threads);
  command.insert(command.end(), program.begin(), program.end());
  command.insert(command.end(), arguments.begin(), arguments.end());
  std::vector<int> open_files;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd"))
    open_files.push_back(std::stoi(entry.path().filename()));
  int ends[2];
  REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0, "cannot create a socket to Python: {}",
          std::strerror(errno));
  socket_ = ends[0];
  process_ = spawn_child(null_terminated(command).data(), null_terminated(environment).data(), ends[1], open_files);
  close(ends[1]);
  if (process_ > 0) return;
  close(socket_);
  fail("cannot start the Python interpreter {}: {}", command[0], std::strerror(-process_));
}

PythonProcess::~PythonProcess() {
  shutdown(socket_, SHUT_WR);
  wait_for_exit();
  close(socket_);
}

std::istringstream PythonProcess::call(const std::string& request, const Answer& answer,
                                       const std::function<void()>& on_poll) {
  send(request);
  while (true) {
    std::istringstream words(receive(on_poll));
    std::string kind;
    words >> kind;
    if (kind == "done") return words;
    if (kind == "error") throw Error(words.str().substr(kind.size() + 1));
    send(answer(kind, words));
  }
}

void PythonProcess::send(const std::string& line) {
  const std::string text = line + "\n";
  for (std::size_t at = 0; at < text.size();) {
    const ssize_t sent = ::send(socket_, text.data() + at, text.size() - at, MSG_NOSIGNAL);
    if (sent >= 0)
      at += static_cast<std::size_t>(sent);
    else if (errno != EINTR)
      return;  // receive() reports why
  }
}

// Waking up takes a little processor time, which also tells the watchdog that this rank is at work.
std::string PythonProcess::receive(const std::function<void()>& on_poll) {
  std::string message;
  while (!message.ends_with('\0')) {
    if (pollfd readable{socket_, POLLIN, 0}; poll(&readable, 1, kPollMilliseconds) <= 0) {
      on_poll();
      if (!has_exited()) continue;  // Python's own children may keep the socket open
    }
    char piece[1 << 14];
    const ssize_t count = recv(socket_, piece, sizeof piece, MSG_DONTWAIT);
    if (count <= 0) fail_after_exit(message);
    message.append(piece, static_cast<std::size_t>(count));
  }
  message.pop_back();
  return message;
}

bool PythonProcess::has_exited() {
  if (int status = 0; !status_ && waitpid(process_, &status, WNOHANG) != 0) status_ = status;
  return status_.has_value();
}

void PythonProcess::wait_for_exit() {
  for (int waited = 0; !has_exited(); waited += kPollMilliseconds) {
    if (waited >= kExitMilliseconds) kill(process_, SIGKILL);
    poll(nullptr, 0, kPollMilliseconds);
  }
}

/// `traceback` is the traceback that Python's fault handler has written to the socket, if any.
void PythonProcess::fail_after_exit(const std::string& traceback) {
  wait_for_exit();
  const int number = WIFSIGNALED(*status_) ? WTERMSIG(*status_) : 0;
  // If the whole job is being terminated, the watchdog ends this rank with the proper code.
  if (number == SIGTERM) sleep(2);
  fail("{}{}the Python process of {} {}{}", traceback, kEndOfTraceback, name_,
       number ? fmt::format("was ended by signal {} ({})", number, strsignal(number))
              : fmt::format("exited with code {}", WEXITSTATUS(*status_)),
       number == SIGKILL ? ", perhaps for lack of memory" : "");
}

}  // namespace skewbench::train
