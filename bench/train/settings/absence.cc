#include "bench/train/settings/absence.h"

#include <algorithm>
#include <cmath>
#include <limits>

#include "base/error.h"
#include "base/names.h"
#include "base/random.h"
#include "base/table_file.h"

namespace skewbench::train {
namespace {

/// Returns a length of at least 1.
int64_t draw_geometric(Random& random, double mean) {
  if (mean == 1) return 1;
  return 1 + static_cast<int64_t>(std::log1p(-random.uniform()) / std::log1p(-1 / mean));
}

/// Accepts the 12.0 of pandas and the 1.2E+03 of spreadsheets, but not 1.000, which may be a thousand.
int64_t parse_whole_cell(const std::string& cell, std::string_view what) {
  const bool has_exponent = cell.find_first_of("eE") != cell.npos;
  const std::size_t point = cell.find('.');
  if (!has_exponent && (point == cell.npos || point + 4 == cell.size())) return parse_integer(cell, what);
  const double number = parse_number(cell, what);
  REQUIRE(number == std::floor(number) && std::fabs(number) <= 1e18, "{} must be an integer, not '{}'", what, cell);
  return static_cast<int64_t>(number);
}

}  // namespace

Absence::Absence(const std::string& text, int workers, uint64_t seed) : seed_(seed) {
  if (text == "none") return;
  intervals_.resize(static_cast<std::size_t>(workers));
  const NameWithArgument typed = split_argument(text), lengths = split_argument(typed.argument);
  if (typed.name == "file") {
    read_file(typed.argument);
    return;
  }
  REQUIRE(typed.name == "random" && lengths.has_argument, "--absence must be none, random:ON:OFF or FILE.csv, not '{}'",
          text);
  const double online = parse_number(lengths.name, "the mean steps online of --absence");
  const double offline = parse_number(lengths.argument, "the mean steps offline of --absence");
  REQUIRE(std::min(online, offline) >= 1 && std::max(online, offline) <= 1e9,
          "--absence {}: both means must be from 1 to 1e9 steps", text);
  means_ = {online, offline};
}

bool Absence::misses_any(int worker, int64_t begin, int64_t end) const {
  if (!any()) return false;
  const std::vector<Interval>& own = intervals_[static_cast<std::size_t>(worker)];
  while (means_ && (own.empty() || own.back().until <= begin)) draw_interval(worker);
  const auto next = std::ranges::upper_bound(own, begin, {}, &Interval::until);
  return next != own.end() && next->from < end;
}

void Absence::draw_interval(int worker) const {
  std::vector<Interval>& own = intervals_[static_cast<std::size_t>(worker)];
  Random random(seed_, static_cast<uint32_t>(worker), static_cast<uint32_t>(own.size()), Purpose::absence);
  int64_t from = draw_geometric(random, means_->online);
  if (!own.empty())
    from += own.back().until;
  else if (random.uniform() < means_->offline / (means_->online + means_->offline))
    from = 0;
  own.push_back({from, from + draw_geometric(random, means_->offline)});
}

void Absence::read_file(const std::string& path) {
  read_table(path, "the absence file", {{"worker"}, {"from"}, {"until"}}, [&](const Cells& cells) { add_row(cells); });
}

void Absence::add_row(const std::vector<std::string>& fields) {
  const int64_t worker = parse_whole_cell(fields[0], "the worker"),
                from = parse_whole_cell(fields[1], "the step `from`");
  const int64_t until =
      fields[2].empty() ? std::numeric_limits<int64_t>::max() : parse_whole_cell(fields[2], "the step `until`");
  REQUIRE(worker >= 0 && worker < std::ssize(intervals_), "the worker must be from 0 to {}, not {}",
          intervals_.size() - 1, worker);
  REQUIRE(from >= 0 && from < until, "the steps must satisfy 0 <= from < until, but `from` is {}{}", from,
          from < 0 ? "" : fmt::format(" and `until` is {}", until));
  std::vector<Interval>& own = intervals_[static_cast<std::size_t>(worker)];
  REQUIRE(!misses_any(static_cast<int>(worker), from, until), "it overlaps an earlier absence of worker {}", worker);
  own.insert(std::ranges::upper_bound(own, from, {}, &Interval::from), {from, until});
}

}  // namespace skewbench::train
