#include "comm/topology/timetable.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <iterator>
#include <sstream>

#include "kernels/base/error.h"

namespace skewbench::topology {
namespace {

using Kind = Timetable::Kind;
using Event = Timetable::Event;

const std::vector<std::string> kEventNames = {"compute", "send",       "round", "mean",
                                              "gather",  "start_mean", "await", "mean_among"};

/// A line of a timetable's text.
struct Line {
  std::string text, word;
  std::vector<double> numbers;
};

Line read_line(std::istream& text) {
  Line line;
  REQUIRE(std::getline(text >> std::ws, line.text), "the timetable ends before its cycle");
  std::istringstream words(line.text);
  words >> line.word;
  line.numbers.assign(std::istream_iterator<double>(words), {});
  const bool has_negative = std::ranges::any_of(line.numbers, [](double number) { return number < 0; });
  REQUIRE(words.eof() && !has_negative, "the timetable's line '{}' needs numbers of at least 0", line.text);
  return line;
}

bool is_index(double number, double count) { return number < count && number == std::floor(number); }

bool is_valid(const Event& event, int workers) {
  const std::vector<double>& numbers = event.numbers;
  const auto are_workers = [&](std::size_t first, std::size_t stride) {
    for (std::size_t at = first; at < numbers.size(); at += stride)
      if (!is_index(numbers[at], workers)) return false;
    return true;
  };
  switch (event.kind) {
    case Kind::compute:
      return numbers.size() == 2 && is_index(numbers[0], workers);
    case Kind::send:
      return numbers.size() % 2 == 1 && is_index(numbers[0], workers) && are_workers(1, 2);
    case Kind::mean_among:
      return !numbers.empty() && are_workers(1, 1);
    case Kind::round:
    case Kind::await:
      return numbers.empty();
    default:
      return numbers.size() == 1;
  }
}

/// The clocks of all workers in one process. comm/exchange/virtual_clock.h does the same on any number of ranks.
class Clocks {
 public:
  Clocks(const Network& network, const Route& route, int workers)
      : network_(network), route_(route), workers_(workers), now_(workers), busy_until_(workers), incoming_(workers) {}

  double latest() const { return std::ranges::max(now_); }

  void follow(const Event& event) {
    const std::vector<double>& numbers = event.numbers;
    switch (event.kind) {
      case Kind::compute:
        return compute(static_cast<int>(numbers[0]), numbers[1]);
      case Kind::send:
        return send(numbers);
      case Kind::round:
        return end_round();
      case Kind::mean:
        return set_all(now_, end_of(Collective::mean, numbers[0]));
      case Kind::gather:
        return set_all(now_, end_of(Collective::gather, numbers[0]));
      case Kind::start_mean:
        return set_all(busy_until_, end_of(Collective::mean, numbers[0]));
      case Kind::await:
        return await();
      case Kind::mean_among:
        return mean_among(numbers[0], {numbers.begin() + 1, numbers.end()});
    }
  }

 private:
  static void set_all(std::vector<double>& times, double seconds) { std::ranges::fill(times, seconds); }

  void compute(int worker, double seconds) { now_[worker] += seconds * network_.slowdown(worker); }

  void send(const std::vector<double>& numbers) {
    const int from = static_cast<int>(numbers[0]);
    messages_.clear();
    for (std::size_t at = 1; at < numbers.size(); at += 2)
      messages_.push_back({static_cast<int>(numbers[at]), numbers[at + 1]});
    busy_until_[from] = send_round(network_, from, std::max(busy_until_[from], now_[from]), messages_, incoming_);
  }

  void end_round() {
    for (int i = 0; i < workers_; ++i) now_[i] = std::max(now_[i], incoming_[i].due(network_.downlink(i)));
    std::ranges::fill(incoming_, Incoming{});
  }

  void await() {
    for (int i = 0; i < workers_; ++i) now_[i] = std::max(now_[i], busy_until_[i]);
  }

  double end_of(Collective collective, double bytes) {
    const std::pair key{collective, bytes};
    if (!seconds_.contains(key)) seconds_[key] = time_collective(network_, workers_, collective, bytes, route_).seconds;
    return latest() + seconds_[key];
  }

  void mean_among(double bytes, const std::vector<int>& members) {
    if (!hubs_.contains(bytes)) {
      const Route through_hub{Route::Kind::hub, route_.hub};
      hubs_[bytes] = time_collective(network_, workers_, Collective::mean, bytes, through_hub).route.hub.value_or(0);
    }
    set_all(now_, latest() + hub_seconds(network_, hubs_[bytes], members, bytes));
  }

  const Network& network_;
  const Route route_;
  const int workers_;
  std::vector<double> now_, busy_until_;
  std::vector<Incoming> incoming_;
  std::vector<Outgoing> messages_;
  std::map<std::pair<Collective, double>, double> seconds_;  // by bytes
  std::map<double, int> hubs_;                               // by bytes
};

}  // namespace

Timetable::Timetable(std::istream& text) {
  Line line = read_line(text);
  REQUIRE(line.word == "timetable" && line.numbers.size() == 2 && line.numbers[0] >= 1 &&
              is_index(line.numbers[0], kMostWorkers + 1),
          "a timetable starts with 'timetable WORKERS BYTES', not with '{}'", line.text);
  workers_ = static_cast<int>(line.numbers[0]);
  model_bytes_ = line.numbers[1];
  for (line = read_line(text); line.word != "cycle"; line = read_line(text)) {
    if (line.text == "step") {
      kinds_.emplace_back();
      continue;
    }
    const auto name = std::ranges::find(kEventNames, line.word);
    const Event event{static_cast<Kind>(name - kEventNames.begin()), line.numbers};
    REQUIRE(name != kEventNames.end() && !kinds_.empty() && is_valid(event, workers_),
            "the line '{}' is no event in a step of {} workers", line.text, workers_);
    kinds_.back().push_back(event);
  }
  for (std::size_t kind = 0; kind < kinds_.size(); ++kind) numbers_.emplace(kinds_[kind], kind);
  for (const double kind : line.numbers) {
    REQUIRE(is_index(kind, static_cast<double>(kinds_.size())),
            "the cycle has a step of kind {}, but there are {} kinds", kind, kinds_.size());
    steps_.push_back(static_cast<std::size_t>(kind));
  }
  REQUIRE(!steps_.empty(), "the timetable's cycle has no step");
}

void Timetable::end_step() {
  const auto [known, is_first] = numbers_.try_emplace(present_step_, kinds_.size());
  if (is_first) kinds_.push_back(present_step_);
  steps_.push_back(known->second);
  present_step_.clear();
}

std::string Timetable::text() const {
  std::string text = fmt::format("timetable {} {}\n", workers_, model_bytes_);
  for (const Step& step : kinds_) {
    text += "step\n";
    for (const auto& [kind, numbers] : step) {
      text += kEventNames[static_cast<std::size_t>(kind)];
      for (const double number : numbers) text += fmt::format(" {}", number);
      text += '\n';
    }
  }
  auto end_of_cycle = steps_.begin() + (steps_.empty() ? 0 : 1);
  while (!std::equal(end_of_cycle, steps_.end(), steps_.begin())) ++end_of_cycle;
  return text + fmt::format("cycle {}\n", fmt::join(steps_.begin(), end_of_cycle, " "));
}

void Timetable::set_steps(int64_t steps) {
  const std::vector<std::size_t> cycle = steps_;
  steps_.resize(static_cast<std::size_t>(steps));
  for (std::size_t step = 0; step < steps_.size(); ++step) steps_[step] = cycle[step % cycle.size()];
}

std::vector<double> Timetable::replay(const Network& network, const Route& route,
                                      const std::vector<int64_t>& steps) const {
  Clocks clocks(network, route, workers_);
  std::vector<double> seconds;
  int64_t step = 0;
  for (const int64_t last : steps) {
    REQUIRE(last >= step, "the steps of a replay must ascend, but {} follows {}", last, step);
    for (; step < last; ++step)
      for (const Event& event : kinds_[steps_[static_cast<std::size_t>(step) % steps_.size()]]) clocks.follow(event);
    seconds.push_back(clocks.latest());
  }
  return seconds;
}

}  // namespace skewbench::topology
