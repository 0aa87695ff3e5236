#include "comm/exchange/patience.h"

#include <errno.h>
#include <fmt/format.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <mutex>
#include <string_view>
#include <tuple>

#include "comm/exchange/progress_beacon.h"
#include "kernels/device/host_wait.h"

namespace skewbench::exchange {

namespace {

constexpr std::size_t kMostNamed = 8;  // edges in a report; the others are counted

std::mutex answer_mutex;
std::vector<Missing> last_answer;

sigset_t only(int number) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, number);
  return set;
}

/// Whether the process is told to end before so many seconds are over.
bool is_told_within(double seconds) {
  const sigset_t told = only(SIGTERM);
  const auto whole = static_cast<time_t>(seconds);
  const timespec wait{whole, static_cast<long>((seconds - static_cast<double>(whole)) * 1e9)};
  struct sigaction action{};
  return sigtimedwait(&told, nullptr, &wait) == SIGTERM && sigaction(SIGTERM, nullptr, &action) == 0 && action.sa_handler != SIG_IGN;
}

int64_t nanoseconds_on(clockid_t clock) {
  timespec time{};
  clock_gettime(clock, &time);
  return time.tv_sec * 1'000'000'000 + time.tv_nsec;
}

/// One part for each edge, whatever pieces its message travels in.
std::string describe(const std::vector<Missing>& missing) {
  std::map<std::tuple<bool, int, int>, int64_t> edges;
  for (const auto& [from, to, bytes, is_sent] : missing) edges[{is_sent, from, to}] += bytes;
  std::string text;
  std::size_t named = 0;
  for (const auto& [edge, bytes] : edges) {
    if (++named > kMostNamed) return text + fmt::format(" and {} more edges", edges.size() - kMostNamed);
    const auto [is_sent, from, to] = edge;
    text += fmt::format("{}worker {} waits for worker {}{} (edge {} -> {}, {} bytes missing)", named > 1 ? ", " : "", is_sent ? from : to,
                        is_sent ? to : from, is_sent ? " to take its message" : "", from, to, bytes);
  }
  return text;
}

}  // namespace

void Activity::answer(std::vector<Missing> missing) {
  const std::lock_guard lock(answer_mutex);
  last_answer = std::move(missing);
  is_asked = false;
}

/// The main thread as another one sees it.
struct Watch::Sight {
  uint64_t waits = 0, calls = 0;
  std::string_view call;
  std::vector<Missing> missing;

  bool is_waiting() const { return waits % 2 == 1; }
  bool is_in_call() const { return !is_waiting() && calls % 2 == 1 && !call.starts_with("MPI_Test"); }  // which waits for nothing
  int64_t bytes() const {
    int64_t sum = 0;
    for (const Missing& message : missing) sum += message.bytes;
    return sum;
  }
  /// Whether nothing has moved since `last`, as far as both know.
  bool is_stuck_since(const Sight& last) const {
    if (!is_waiting()) return is_in_call() && calls == last.calls;
    return waits == last.waits && (missing.empty() || last.missing.empty() || bytes() == last.bytes());
  }
};

/// Asks a wait what it lacks.
Watch::Sight Watch::look(bool asks_all, const Sight& last) const {
  Sight sight{activity.waits, activity.calls, activity.call.load(), {}};
  if (!sight.is_waiting() || !(asks_all || sight.waits == last.waits)) return sight;
  activity.is_asked = true;
  // A main thread that shares its core answers when its turn comes; a launcher kills one second after SIGTERM.
  for (int i = 0; i < 300 && activity.is_asked; ++i) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  if (activity.is_asked) return sight;
  const std::lock_guard lock(answer_mutex);
  sight.missing = last_answer;
  return sight;
}

void Watch::end(const Sight& sight, double seconds, int code) const {
  std::string text =
      fmt::format("{}: {}", program_invocation_short_name, rank < 0 ? "a rank that starts" : fmt::format("rank {}", rank.load()));
  if (activity.step >= 0) text += fmt::format(", step {}", activity.step.load());
  text += ": ";
  if (sight.is_waiting()) {
    text += sight.missing.empty() ? "waits for messages" : describe(sight.missing);
  } else if (sight.is_in_call()) {
    text += fmt::format("waits in {}", sight.call.substr(0, sight.call.find('(')));
  } else {
    text += "computes, waits for nobody";
  }
  if (seconds >= 1 || code == kTooLong) text += fmt::format(", for {:.3g} s", seconds);
  text += code == kTooLong ? ": its patience is over\n" : "\n";
  if (write(STDERR_FILENO, text.data(), text.size()) < 0) {
  }  // nobody is left to hear it
  std::this_thread::sleep_for(std::chrono::milliseconds(100));  // Open MPI's launcher drops what it has not read when the last rank ends
  _exit(code);
}

void Watch::watch(clockid_t main_thread_clock) const {
  // Time is counted in looks: a run that a scheduler stops for an hour has not waited for an hour.
  const double interval = patience_ > 0 ? std::min(1.0, patience_ / 4) : 1.0;
  Sight last;
  double seconds = 0, since_received = 0, since_sent = 0;
  while (true) {
    const int64_t processor_time = nanoseconds_on(main_thread_clock);
    const uint64_t device_waits = device::HostWait::count;
    const bool is_end = is_told_within(interval);
    if (is_over_) return;
    Sight sight = look(/*asks_all=*/is_end, last);  // else a wait that began since the last look is left alone
    if (!sight.is_stuck_since(last)) seconds = 0;
    else if (!is_end) seconds += interval;
    if (is_end) end(sight, seconds, 128 + SIGTERM);
    since_received = is_connected_ && beacon_->receive() ? 0 : since_received + interval;
    since_sent += interval;
    const bool is_stuck_on_device = device_waits % 2 == 1 && device_waits == device::HostWait::count;
    // A rank that is blocked outside MPI, on a dead file server for example, uses no processor time.
    const bool makes_progress = seconds == 0 && !is_stuck_on_device && nanoseconds_on(main_thread_clock) > processor_time;
    if (patience_ > 0 && is_connected_ && makes_progress && since_sent >= patience_ / 4) {
      beacon_->send();
      since_sent = 0;
    }
    if (patience_ > 0 && std::min(seconds, since_received) >= patience_) end(sight, seconds, kTooLong);
    last = std::move(sight);
  }
}

void block_signal(int number) {
  const sigset_t blocked = only(number);
  pthread_sigmask(SIG_BLOCK, &blocked, nullptr);
}

Watch::Watch(double patience) : patience_(patience) {
  block_signal(SIGTERM);
  clockid_t clock{};
  pthread_getcpuclockid(pthread_self(), &clock);
  thread_ = std::thread([this, clock] { watch(clock); });
}

void Watch::connect(std::unique_ptr<ProgressBeacon> beacon) {
  beacon_ = std::move(beacon);
  is_connected_ = true;
}

Watch::~Watch() {
  is_over_ = true;
  pthread_kill(thread_.native_handle(), SIGTERM);
  thread_.join();
  const sigset_t told = only(SIGTERM);
  pthread_sigmask(SIG_UNBLOCK, &told, nullptr);
}

}  // namespace skewbench::exchange
