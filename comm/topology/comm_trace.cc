#include "comm/topology/comm_trace.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <iterator>
#include <numeric>
#include <optional>
#include <sstream>
#include <utility>

#include "base/error.h"
#include "comm/topology/node_timing.h"

namespace skewbench::topology {
namespace {

using Kind = CommTrace::Kind;
using Event = CommTrace::Event;

const std::vector<std::string> kEventNames = {
    "compute",    "send",  "round",      "mean",         "gather",
    "start_mean", "await", "mean_among", "encoded_mean", "encoded_mean_among"};

/// A line of a trace's text.
struct Line {
  std::string text, word;
  std::vector<double> numbers;
  std::vector<std::size_t> bars;  // the indices of the numbers that follow a |
};

Line read_line(std::istream& text) {
  Line line;
  REQUIRE(std::getline(text >> std::ws, line.text), "the communication trace ends before its cycle");
  std::istringstream words(line.text);
  words >> line.word;
  while (true) {
    line.numbers.insert(line.numbers.end(), std::istream_iterator<double>(words), {});
    if (words.eof()) break;
    words.clear();
    if (line.word != "send" || words.peek() != '|') break;
    words.ignore();
    line.bars.push_back(line.numbers.size());
  }
  const bool has_negative = std::ranges::any_of(line.numbers, [](double number) { return number < 0; });
  REQUIRE(words.eof() && !has_negative, "the communication trace's line '{}' needs numbers of at least 0", line.text);
  return line;
}

bool is_index(double number, double count) { return number < count && number == std::floor(number); }

bool is_valid(Kind kind, const std::vector<double>& numbers, int workers) {
  const auto are_workers = [&](std::size_t first, std::size_t stride) {
    for (std::size_t at = first; at < numbers.size(); at += stride)
      if (!is_index(numbers[at], workers)) return false;
    return true;
  };
  switch (kind) {
    case Kind::compute:
      return numbers.size() == 2 && is_index(numbers[0], workers);
    case Kind::send:
      return numbers.size() % 2 == 1 && is_index(numbers[0], workers) && are_workers(1, 2);
    case Kind::mean_among:
      return !numbers.empty() && are_workers(1, 1);
    case Kind::encoded_mean_among:
      return numbers.size() >= 2 && are_workers(2, 1);
    case Kind::round:
    case Kind::await:
      return numbers.empty();
    default:
      return numbers.size() == 1;
  }
}

bool may_be_copy(const std::vector<Outgoing>& messages, std::size_t at) {
  return at > 0 && messages[at].to > messages[at - 1].to && messages[at].bytes == messages[at - 1].bytes;
}

/// Builds an event from its line, whose numbers must have passed is_valid().
Event parse_event(Kind kind, const Line& line) {
  const std::vector<double>& numbers = line.numbers;
  switch (kind) {
    case Kind::compute:
      return {.kind = kind, .worker = static_cast<int>(numbers[0]), .seconds = numbers[1]};
    case Kind::send: {
      Event event{.kind = kind, .worker = static_cast<int>(numbers[0])};
      for (std::size_t at = 1; at < numbers.size(); at += 2) {
        event.messages.push_back({static_cast<int>(numbers[at]), numbers[at + 1]});
        event.messages.back().is_copy =
            may_be_copy(event.messages, at / 2) && !std::ranges::binary_search(line.bars, at);
      }
      return event;
    }
    case Kind::mean_among:
      return {.kind = kind,
              .bytes = numbers[0],
              .reply_bytes = numbers[0],
              .members = {numbers.begin() + 1, numbers.end()}};
    case Kind::encoded_mean_among:
      return {.kind = kind,
              .bytes = numbers[0],
              .reply_bytes = numbers[1],
              .members = {numbers.begin() + 2, numbers.end()}};
    case Kind::round:
    case Kind::await:
      return {.kind = kind};
    default:
      return {.kind = kind, .bytes = numbers[0]};
  }
}

std::string format_event(const Event& event) {
  std::string text = kEventNames[static_cast<std::size_t>(event.kind)];
  switch (event.kind) {
    case Kind::compute:
      return text + fmt::format(" {} {}", event.worker, event.seconds);
    case Kind::send:
      text += fmt::format(" {}", event.worker);
      for (std::size_t at = 0; at < event.messages.size(); ++at) {
        const auto& [to, bytes, is_copy] = event.messages[at];
        text += fmt::format("{} {} {}", may_be_copy(event.messages, at) && !is_copy ? " |" : "", to, bytes);
      }
      return text;
    case Kind::round:
    case Kind::await:
      return text;
    default:
      text += fmt::format(" {}", event.bytes);
      if (event.kind == Kind::encoded_mean_among) text += fmt::format(" {}", event.reply_bytes);
      for (const int member : event.members) text += fmt::format(" {}", member);
      return text;
  }
}

/// Returns the length of the shortest start of a list that gives the list when it is repeated.
template <class Item>
std::ptrdiff_t shortest_cycle(const std::vector<Item>& items) {
  auto end = items.begin() + (items.empty() ? 0 : 1);
  while (!std::equal(end, items.end(), items.begin())) ++end;
  return end - items.begin();
}

/// The clocks of all workers in one process. comm/exchange/simulated_clock.h does the same on any number of ranks.
class Clocks {
 public:
  Clocks(RoutedNetwork& routed, const Placement& placement)
      : routed_(routed), network_(routed.network()), placement_(placement),
        workers_(static_cast<int>(placement.size())), now_(workers_), busy_until_(workers_), incoming_(workers_) {
    if (network_.has_nodes()) node_round_.emplace(network_);
  }

  double latest() const { return std::ranges::max(now_); }
  bool has_unreceived_messages() const {
    return !waiting_.empty() ||
           std::ranges::any_of(incoming_, [](const Incoming& incoming) { return incoming.bytes > 0; });
  }

  /// Returns when each worker can compute and when it can send, in seconds after latest().
  /// Without unreceived messages, these decide how long all further events take.
  std::vector<double> offsets() const {
    const double origin = latest();
    std::vector<double> offsets;
    offsets.reserve(2 * now_.size());
    for (int i = 0; i < workers_; ++i) {
      offsets.push_back(now_[i] - origin);
      offsets.push_back(std::max(now_[i], busy_until_[i]) - origin);
    }
    return offsets;
  }

  void apply(const Event& event) {
    switch (event.kind) {
      case Kind::compute:
        return compute(placed(event.worker), event.seconds);
      case Kind::send:
        return send(placed(event.worker), event.messages);
      case Kind::round:
        return end_round();
      case Kind::mean:
        return set_all(now_, collective_end(Collective::mean, event.bytes));
      case Kind::gather:
        return set_all(now_, collective_end(Collective::gather, event.bytes));
      case Kind::start_mean:
        return set_all(busy_until_, collective_end(Collective::mean, event.bytes));
      case Kind::await:
        return await();
      case Kind::encoded_mean:
        return set_all(now_, collective_end(Collective::encoded_mean, event.bytes));
      case Kind::mean_among:
      case Kind::encoded_mean_among:
        return mean_among(event.bytes, event.reply_bytes, event.members);
    }
  }

 private:
  struct Send {
    int from;
    double start;
    std::vector<Outgoing> messages;
  };

  static void set_all(std::vector<double>& times, double seconds) { std::ranges::fill(times, seconds); }

  int placed(int worker) const { return placement_[worker]; }

  void compute(int worker, double seconds) { now_[worker] += seconds * network_.slowdown(worker); }

  void send(int from, const std::vector<Outgoing>& messages) {
    messages_.clear();
    for (const Outgoing& message : messages) messages_.push_back({placed(message.to), message.bytes, message.is_copy});
    const double start = std::max(busy_until_[from], now_[from]);
    if (node_round_)
      waiting_.push_back({from, start, messages_});
    else
      busy_until_[from] = send_round(network_, from, start, messages_, incoming_);
  }

  void send_on_nodes(NodeRound& round) {
    round.clear();
    for (const Send& each : waiting_) round.count(each.from, each.messages);
    for (const auto& [from, start, messages] : waiting_)
      busy_until_[from] = round.delivery(from, messages).send(start, incoming_);
    waiting_.clear();
  }

  void end_round() {
    if (node_round_) send_on_nodes(*node_round_);
    for (int i = 0; i < workers_; ++i) now_[i] = std::max(now_[i], incoming_[i].due(network_.downlink(i)));
    std::ranges::fill(incoming_, Incoming{});
  }

  void await() {
    for (int i = 0; i < workers_; ++i) now_[i] = std::max(now_[i], busy_until_[i]);
  }

  double collective_end(Collective collective, double bytes) {
    return latest() + routed_.collective_seconds(collective, bytes);
  }

  void mean_among(double up, double down, const std::vector<int>& workers) {
    std::vector<int> members;
    for (const int worker : workers) members.push_back(placed(worker));
    set_all(now_, latest() + routed_.partial_mean_seconds(members, up, down));
  }

  RoutedNetwork& routed_;
  const Network& network_;
  const Placement placement_;
  const int workers_;
  std::vector<double> now_, busy_until_;
  std::vector<Incoming> incoming_;
  std::vector<Outgoing> messages_;
  std::optional<NodeRound> node_round_;
  std::vector<Send> waiting_;  // on nodes: until all bytes of the round are known
};

/// Detects that the clocks' offsets repeat, by comparing them with a snapshot that is renewed whenever the number of
/// steps has doubled (Brent, BIT 20, 1980).
class PeriodFinder {
 public:
  /// Call it after each cycle of the trace. Returns the period in steps, or 0 if none is known yet.
  int64_t observe(const Clocks& clocks, int64_t step) {
    if (clocks.has_unreceived_messages()) return 0;
    const double rounding = 1e-13 * clocks.latest();
    const auto is_close = [&](double a, double b) { return std::fabs(a - b) <= rounding; };
    const std::vector<double> offsets = clocks.offsets();
    if (std::ranges::equal(offsets, snapshot_, is_close)) return step - snapshot_step_;
    if (step >= 2 * snapshot_step_) {
      snapshot_ = offsets;
      snapshot_step_ = step;
    }
    return 0;
  }

 private:
  std::vector<double> snapshot_;
  int64_t snapshot_step_ = 0;
};

/// Returns the time after `step`, from the times after steps 0, 1, ..., whose last `period` steps repeat for ever.
double extrapolate(const std::vector<double>& seconds, int64_t period, int64_t step) {
  const int64_t last = std::ssize(seconds) - 1;
  if (step <= last) return seconds[step];
  const int64_t first = last - period;
  const int64_t periods = (step - first) / period;
  return seconds[step - periods * period] + static_cast<double>(periods) * (seconds[last] - seconds[first]);
}

}  // namespace

double RoutedNetwork::collective_seconds(Collective collective, double bytes) {
  const std::pair key{collective, bytes};
  if (!seconds_.contains(key)) seconds_[key] = time_collective(network_, workers_, collective, bytes, route_).seconds;
  return seconds_[key];
}

double RoutedNetwork::partial_mean_seconds(const std::vector<int>& members, double up, double down) {
  if (!hubs_.contains(down)) {
    const Route through_hub{Route::Kind::hub, route_.hub};
    hubs_[down] = time_collective(network_, workers_, Collective::mean, down, through_hub).route.hub.value_or(0);
  }
  return hub_seconds(network_, hubs_[down], members, up, down);
}

Placement identity_placement(int workers) {
  Placement placement(workers);
  std::iota(placement.begin(), placement.end(), 0);
  return placement;
}

CommTrace::CommTrace(std::istream& text) {
  Line line = read_line(text);
  REQUIRE(line.word == "timetable" && line.numbers.size() == 2 && line.numbers[0] >= 1 &&
              is_index(line.numbers[0], kMaxWorkers + 1),
          "a communication trace starts with 'timetable WORKERS BYTES', not with '{}'", line.text);
  workers_ = static_cast<int>(line.numbers[0]);
  model_bytes_ = line.numbers[1];
  for (line = read_line(text); line.word != "cycle"; line = read_line(text)) {
    if (line.text == "step") {
      kinds_.emplace_back();
      continue;
    }
    const auto name = std::ranges::find(kEventNames, line.word);
    const auto kind = static_cast<Kind>(name - kEventNames.begin());
    REQUIRE(name != kEventNames.end() && !kinds_.empty() && is_valid(kind, line.numbers, workers_),
            "the line '{}' is not a valid event in a step of {} workers", line.text, workers_);
    kinds_.back().push_back(parse_event(kind, line));
  }
  for (std::size_t kind = 0; kind < kinds_.size(); ++kind) kind_indices_.emplace(kinds_[kind], kind);
  for (const double kind : line.numbers) {
    REQUIRE(is_index(kind, static_cast<double>(kinds_.size())),
            "the cycle has a step of kind {}, but there are {} kinds", kind, kinds_.size());
    steps_.push_back(static_cast<std::size_t>(kind));
  }
  REQUIRE(!steps_.empty(), "the communication trace's cycle has no step");
}

void CommTrace::end_step() {
  const auto [known, is_first] = kind_indices_.try_emplace(current_step_, kinds_.size());
  if (is_first) kinds_.push_back(current_step_);
  steps_.push_back(known->second);
  current_step_.clear();
}

std::string CommTrace::text() const {
  std::string text = fmt::format("timetable {} {}\n", workers_, model_bytes_);
  for (const Step& step : kinds_) {
    text += "step\n";
    for (const Event& event : step) text += format_event(event) + '\n';
  }
  return text + fmt::format("cycle {}\n", fmt::join(steps_.begin(), steps_.begin() + shortest_cycle(steps_), " "));
}

void CommTrace::set_steps(int64_t steps) {
  const std::vector<std::size_t> cycle = steps_;
  steps_.resize(static_cast<std::size_t>(steps));
  for (std::size_t step = 0; step < steps_.size(); ++step) steps_[step] = cycle[step % cycle.size()];
}

Network CommTrace::place_on(const Network& network) const {
  if (!network.has_nodes()) return network;
  using Round = std::vector<std::vector<Edge>>;  // lane k has the edges of each worker's k-th vector
  std::vector<Round> rounds;
  Round current;
  for (const std::size_t kind : steps_)
    for (const Event& event : kinds_[kind]) {
      const bool is_mean = event.kind != Kind::compute && event.kind != Kind::send && event.kind != Kind::round &&
                           event.kind != Kind::gather;
      if (is_mean) return network;
      if (event.kind == Kind::round) rounds.push_back(std::exchange(current, {}));
      std::size_t lanes = 0;
      for (const Outgoing& message : event.messages) {
        if (!message.is_copy) current.resize(std::max(current.size(), ++lanes));
        current[lanes - 1].push_back({event.worker, message.to});
      }
    }
  if (rounds.empty()) return network;
  rounds.resize(shortest_cycle(rounds));
  Topology topology;
  topology.workers = workers_;
  topology.period = static_cast<int>(rounds.size());
  for (const Round& round : rounds) topology.lanes = std::max(topology.lanes, static_cast<int>(round.size()));
  for (Round& round : rounds) {
    round.resize(topology.lanes);
    for (std::vector<Edge>& edges : round) topology.graphs.emplace_back(workers_, std::move(edges));
  }
  return network.placed_for(topology, Copies::per_host);
}

std::vector<double> CommTrace::replay(const Network& network, const Route& route,
                                      const std::vector<int64_t>& steps) const {
  RoutedNetwork routed(network, route, workers_);
  Clocks clocks(routed, identity_placement(workers_));
  std::vector<double> seconds;
  int64_t step = 0;
  for (const int64_t last : steps) {
    REQUIRE(last >= step, "the steps of a replay must ascend, but {} follows {}", last, step);
    for (; step < last; ++step)
      for (const Event& event : step_at(step)) clocks.apply(event);
    seconds.push_back(clocks.latest());
  }
  return seconds;
}

std::vector<double> CommTrace::fast_replay(RoutedNetwork& network, const Placement& placement,
                                           const std::vector<int64_t>& steps) const {
  REQUIRE(std::ranges::is_permutation(placement, identity_placement(workers_)),
          "a placement must name each of the {} workers once, not '{}'", workers_, fmt::join(placement, " "));
  Clocks clocks(network, placement);
  PeriodFinder finder;
  std::vector<double> simulated = {0};  // seconds, by step
  std::vector<double> seconds;
  int64_t step = 0, period = 0;
  for (const int64_t last : steps) {
    REQUIRE(last >= 0, "the steps of a replay must be at least 0, not {}", last);
    while (step < last && period == 0) {
      for (const Event& event : step_at(step)) clocks.apply(event);
      simulated.push_back(clocks.latest());
      ++step;
      if (step % std::ssize(steps_) == 0) period = finder.observe(clocks, step);
    }
    seconds.push_back(extrapolate(simulated, period, last));
  }
  return seconds;
}

}  // namespace skewbench::topology
