#include "comm/exchange/watchdog.h"

#include <errno.h>
#include <fmt/format.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <signal.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string_view>
#include <tuple>
#include <utility>

#include "comm/exchange/progress_beacon.h"
#include "kernels/device/host_wait.h"

namespace skewbench::exchange {

namespace {

constexpr std::size_t kMaxListedEdges = 8;  // edges listed in a report; the rest are only counted
// Minimum traffic between two samples that counts as progress. It is below one full packet,
// and above the control traffic of a launcher or a failure detector.
constexpr int64_t kMinTcpBytes = 1000;
// The timeout after SIGTERM. Slurm and Kubernetes send SIGKILL after 30 s.
constexpr double kStoppingTimeoutSeconds = 15;

std::mutex answer_mutex;
std::vector<PendingMessage> last_answer;

sigset_t only(int number) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, number);
  return set;
}

sigset_t termination_signals() {
  sigset_t set = only(SIGTERM);
  sigaddset(&set, SIGINT);
  return set;
}

/// Waits up to `seconds` for SIGTERM or SIGINT. Returns its number, or 0. A program that ignores SIGTERM gets neither.
int wait_for_signal(double seconds) {
  const sigset_t signals = termination_signals();
  const auto whole = static_cast<time_t>(seconds);
  const timespec wait{whole, static_cast<long>((seconds - static_cast<double>(whole)) * 1e9)};
  const int number = sigtimedwait(&signals, nullptr, &wait);
  struct sigaction action{};
  sigaction(SIGTERM, nullptr, &action);
  return number > 0 && action.sa_handler != SIG_IGN ? number : 0;
}

bool is_saving() { return activity.saves % 2 == 1; }

int64_t nanoseconds_on(clockid_t clock) {
  timespec time{};
  clock_gettime(clock, &time);
  return time.tv_sec * 1'000'000'000 + time.tv_nsec;
}

/// The payload that this process's open TCP sockets have received, or sent and had acknowledged. Keep-alives and
/// retransmissions to a host that is gone add nothing. This shows progress within a message, which MPI does not.
int64_t delivered_tcp_bytes() {
  int64_t bytes = 0;
  std::error_code error;
  for (std::filesystem::directory_iterator file("/proc/self/fd", error), end; file != end; file.increment(error)) {
    tcp_info info{};
    socklen_t length = sizeof info;
    if (getsockopt(std::atoi(file->path().filename().c_str()), IPPROTO_TCP, TCP_INFO, &info, &length) == 0)
      bytes += static_cast<int64_t>(info.tcpi_bytes_received + info.tcpi_bytes_acked);
  }
  return bytes;
}

/// Formats one entry per edge, summing the chunks of its message.
std::string describe(const std::vector<PendingMessage>& missing) {
  struct Missing {
    int64_t bytes = 0;
    bool is_certain = false;
  };
  std::map<std::tuple<bool, int, int>, Missing> edges;
  for (const PendingMessage& message : missing) {
    Missing& on_edge = edges[{message.is_sent, message.from, message.to}];
    on_edge.bytes += message.bytes;
    on_edge.is_certain |= message.is_certain;
  }
  std::string text;
  std::size_t named = 0;
  for (const auto& [edge, on_edge] : edges) {
    if (++named > kMaxListedEdges) return text + fmt::format(" and {} more edges", edges.size() - kMaxListedEdges);
    const auto [is_sent, from, to] = edge;
    text += fmt::format("{}worker {} {} for worker {}{} (edge {} -> {}, {} bytes missing)", named > 1 ? ", " : "",
                        is_sent ? from : to, on_edge.is_certain ? "waits" : "may wait", is_sent ? to : from,
                        is_sent ? " to take its message" : "", from, to, on_edge.bytes);
  }
  return text;
}

std::mutex polls_mutex;
std::set<const ErrorPoll*> error_polls;

/// Unlike stdio, it takes no lock that the main thread may hold.
void write_to_stderr(const std::string& text) {
  if (write(STDERR_FILENO, text.data(), text.size()) < 0) {
  }  // nowhere to report a failure
}

[[noreturn]] void exit_after_output(int code) {
  // Open MPI's launcher drops unread output when the last rank exits.
  std::this_thread::sleep_for(std::chrono::milliseconds(100));
  _exit(code);
}

}  // namespace

ErrorPoll::ErrorPoll(std::function<std::string()> poll) : poll_(std::move(poll)) {
  const std::lock_guard lock(polls_mutex);
  error_polls.insert(this);
}

ErrorPoll::~ErrorPoll() {
  const std::lock_guard lock(polls_mutex);
  error_polls.erase(this);
}

std::string ErrorPoll::first_error() {
  const std::lock_guard lock(polls_mutex);
  for (const ErrorPoll* each : error_polls)
    if (std::string error = each->poll_(); !error.empty()) return error;
  return "";
}

void Activity::answer(std::vector<PendingMessage> missing) {
  const std::lock_guard lock(answer_mutex);
  last_answer = std::move(missing);
  report_requested = false;
}

/// The state of the main thread, as sampled by the watchdog.
struct Watchdog::Snapshot {
  uint64_t waits = 0, calls = 0, device_waits = 0;
  std::string_view call;
  bool has_pending_nccl = false;
  std::vector<PendingMessage> missing{};
  std::optional<int64_t> tcp_bytes{};  ///< only sampled in a long wait or call

  bool is_waiting() const { return waits % 2 == 1; }
  /// MPI_Test does not count, because it never blocks.
  bool is_in_call() const { return !is_waiting() && calls % 2 == 1 && !call.starts_with("MPI_Test"); }
  bool involves_nccl() const { return has_pending_nccl || (is_in_call() && call.starts_with("nccl")); }
  int64_t bytes() const {
    int64_t sum = 0;
    for (const PendingMessage& message : missing) sum += message.bytes;
    return sum;
  }
  /// Whether there has been no observable progress since `last`.
  bool is_stuck_since(const Snapshot& last) const {
    if (tcp_bytes && last.tcp_bytes && *tcp_bytes - *last.tcp_bytes >= kMinTcpBytes) return false;
    if (is_in_call()) return calls == last.calls;
    if (!is_waiting())
      return has_pending_nccl && waits == last.waits && calls == last.calls && device_waits == last.device_waits;
    return waits == last.waits && (missing.empty() || last.missing.empty() || bytes() == last.bytes());
  }
};

/// Samples the main thread. If it is waiting, requests its list of pending messages.
Watchdog::Snapshot Watchdog::sample(bool always_query, const Snapshot& last) const {
  Snapshot snapshot{activity.waits, activity.calls, device::HostWait::count, activity.call.load(),
                    activity.pending_nccl > 0};
  if (snapshot.is_stuck_since(last)) snapshot.tcp_bytes = delivered_tcp_bytes();
  if (!snapshot.is_waiting() || !(always_query || snapshot.waits == last.waits)) return snapshot;
  activity.report_requested = true;
  // A main thread that shares its core may reply late, but launchers kill one second after SIGTERM.
  for (int i = 0; i < 300 && activity.report_requested; ++i) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  if (activity.report_requested) return snapshot;
  const std::lock_guard lock(answer_mutex);
  snapshot.missing = last_answer;
  return snapshot;
}

std::string Watchdog::prefix() const {
  std::string text = fmt::format("{}: {}", program_invocation_short_name,
                                 rank < 0 ? "a rank during start-up" : fmt::format("rank {}", rank.load()));
  if (activity.step >= 0) text += fmt::format(", step {}", activity.step.load());
  return text + ": ";
}

/// The main thread cannot be told, and must not continue with messages that never arrived.
void Watchdog::end_on_polled_error() const {
  const std::string error = ErrorPoll::first_error();
  if (error.empty()) return;
  write_to_stderr(prefix() + error + "\n");
  if (is_connected_) beacon_->send_failure(rank);
  exit_after_output(1);
}

void Watchdog::report(const Snapshot& snapshot, double seconds, bool is_timeout) const {
  std::string text = prefix();
  if (snapshot.is_waiting()) {
    text += snapshot.missing.empty() ? "waits for messages" : describe(snapshot.missing);
  } else if (snapshot.is_in_call()) {
    text += fmt::format("waits in {}", snapshot.call.substr(0, snapshot.call.find('(')));
  } else if (snapshot.has_pending_nccl && seconds > 0) {
    text += "waits for NCCL on the GPU";
  } else if (is_saving()) {
    text += "waits for a checkpoint or result to be written";
  } else {
    text += "is computing, not waiting";
  }
  if (snapshot.involves_nccl() && seconds > 0) text += fmt::format(" ({})", kNcclRemedies);
  if (seconds >= 1 || is_timeout) text += fmt::format(", for {:.3g} s", seconds);
  text += is_timeout ? ": timed out\n" : "\n";
  write_to_stderr(text);
}

void Watchdog::end(const Snapshot& snapshot, double seconds, int code) const {
  report(snapshot, seconds, code == kTimeoutExitCode);
  exit_after_output(code);
}

/// Reports at once, because a launcher that has lost a rank sends SIGKILL a second later.
void Watchdog::handle_signal(int number, const Snapshot& snapshot, double seconds) const {
  if (is_connected_ && beacon_->has_failure()) _exit(1);  // the cause has been printed
  if (!activity.can_checkpoint) end(snapshot, seconds, 128 + number);
  signal(SIGPIPE, SIG_IGN);  // Ctrl-C also ends a `tee` that reads the log
  if (activity.stop_requested.exchange(true)) return;
  report(snapshot, seconds, /*is_timeout=*/false);
  if (is_connected_) beacon_->send_stopping();
}

void Watchdog::watch(clockid_t main_thread_clock) const {
  // Time is counted in polls, so that time spent suspended by a scheduler does not count.
  const double interval = timeout_ > 0 ? std::min(1.0, timeout_ / 4) : 1.0;
  Snapshot last;
  double seconds = 0, since_received = 0, since_sent = 0, since_progress = 0, since_signal = 0;
  bool was_stalled = false;
  while (true) {
    const int64_t processor_time = nanoseconds_on(main_thread_clock);
    const uint64_t device_waits = device::HostWait::count;
    const int signal_number = wait_for_signal(interval);
    if (is_over_) return;
    Snapshot snapshot = sample(/*always_query=*/signal_number != 0, last);  // new waits are queried only on a signal
    if (!snapshot.is_stuck_since(last))
      seconds = 0;
    else if (signal_number == 0)
      seconds += interval;
    if (seconds > 0) end_on_polled_error();
    since_received = is_connected_ && beacon_->receive() ? 0 : since_received + interval;
    if (signal_number != 0) handle_signal(signal_number, snapshot, seconds);
    since_sent += interval;
    const bool is_stuck_on_device = device_waits % 2 == 1 && device_waits == device::HostWait::count;
    // A rank that is blocked outside MPI, on a dead file server for example, uses no processor time.
    const bool makes_progress =
        seconds == 0 && !is_stuck_on_device && nanoseconds_on(main_thread_clock) > processor_time;
    const bool is_stopping = activity.stop_requested || (is_connected_ && beacon_->is_peer_stopping());
    const bool is_heartbeat_due =
        (timeout_ > 0 && since_sent >= timeout_ / 4) || (is_stopping && since_sent >= kStoppingTimeoutSeconds / 4);
    if (is_connected_ && makes_progress && is_heartbeat_due) {
      beacon_->send();
      since_sent = 0;
    }
    if (timeout_ > 0 && std::min(seconds, since_received) >= timeout_) end(snapshot, seconds, kTimeoutExitCode);
    if (activity.stop_requested) {
      since_signal += interval;
      since_progress = makes_progress || since_received == 0 ? 0 : since_progress + interval;
      const bool is_overdue = since_signal >= std::max(timeout_, kTimeout);  // as in an infinite loop
      const bool is_stalled = since_progress >= kStoppingTimeoutSeconds;
      // A slow file system may yet finish the save. Report it early all the same, since SIGKILL may come first.
      const bool may_finish = is_saving() && (timeout_ == 0 || since_progress < timeout_);
      if (is_overdue || (is_stalled && !may_finish))
        end(snapshot, seconds > 0 ? seconds : since_signal, kTimeoutExitCode);
      if (is_stalled && !was_stalled) report(snapshot, since_progress, /*is_timeout=*/false);
      was_stalled = is_stalled;
    }
    last = std::move(snapshot);
  }
}

void block_signal(int number) {
  const sigset_t blocked = only(number);
  pthread_sigmask(SIG_BLOCK, &blocked, nullptr);
}

Watchdog::Watchdog(double timeout) : timeout_(timeout) {
  block_signal(SIGTERM);
  block_signal(SIGINT);
  clockid_t clock{};
  pthread_getcpuclockid(pthread_self(), &clock);
  thread_ = std::thread([this, clock] { watch(clock); });
}

void Watchdog::connect(std::unique_ptr<ProgressBeacon> beacon) {
  beacon_ = std::move(beacon);
  is_connected_ = true;
}

void Watchdog::await_turn_to_fail() const {
  if (!is_connected_) return;
  beacon_->receive();
  if (!beacon_->has_failure()) {
    beacon_->send_failure(rank);
    std::this_thread::sleep_for(std::chrono::milliseconds(200));  // announcements may cross
    beacon_->receive();
  }
  if (beacon_->lowest_failed() != rank) std::this_thread::sleep_for(std::chrono::seconds(30));
}

Watchdog::~Watchdog() {
  is_over_ = true;
  pthread_kill(thread_.native_handle(), SIGTERM);
  thread_.join();
  const sigset_t signals = termination_signals();
  pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
}

}  // namespace skewbench::exchange
