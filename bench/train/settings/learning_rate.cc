#include "bench/train/settings/learning_rate.h"

#include <algorithm>
#include <cmath>
#include <numbers>
#include <sstream>
#include <utility>

#include "base/error.h"
#include "base/names.h"

namespace skewbench::train {
namespace {

double cosine_factor(double done, double length) {
  if (done <= 0) return 1;
  return done < length ? (1 + std::cos(std::numbers::pi * done / length)) / 2 : 0;
}

}  // namespace

Duration parse_duration(const std::string& text, const std::string& what) {
  constexpr std::string_view kUnit = "steps";
  if (!text.ends_with(kUnit)) return {parse_number(text, what), false};
  return {static_cast<double>(parse_integer(text.substr(0, text.size() - kUnit.size()), "the steps of " + what)), true};
}

LearningRate::LearningRate(double base, const std::string& schedule) : base_(base) {
  REQUIRE(base > 0, "--lr must be positive, not {}", base);
  if (schedule == "constant") return;
  REQUIRE(!schedule.empty() && schedule.back() != ',', "--lr-schedule '{}' has an empty part", schedule);
  std::istringstream parts(schedule);
  bool has_warmup = false;
  for (std::string part; std::getline(parts, part, ',');) {
    const auto [name, argument, has_argument] = split_argument(part);
    const auto [first, second, has_second] = split_argument(argument);
    if (has_argument && (name == "warmup" || (name == "ramp" && !has_second))) {
      REQUIRE(!std::exchange(has_warmup, true), "--lr-schedule '{}' warms up twice", schedule);
      is_ramp_ = name == "ramp";
      warmup_ = parse_duration(first, "the time in '" + part + "'");
      REQUIRE(warmup_.count >= 0, "'{}' in --lr-schedule has a negative length", part);
      if (has_second) warmup_start_ = std::min(base, parse_number(second, "the start of '" + part + "'"));
      REQUIRE(warmup_start_ >= 0, "'{}' in --lr-schedule starts at a negative learning rate", part);
    } else if (name == "inverse" && has_argument && !has_second) {
      REQUIRE(halving_.count == 0, "--lr-schedule '{}' has inverse twice", schedule);
      halving_ = parse_duration(first, "the time in '" + part + "'");
      REQUIRE(halving_.count > 0, "'{}' in --lr-schedule needs a positive number of epochs", part);
    } else if (name == "cosine") {
      REQUIRE(!has_argument, "'{}' in --lr-schedule: cosine takes no argument, since it ends with the run", part);
      REQUIRE(!std::exchange(has_cosine_, true), "--lr-schedule '{}' has cosine twice", schedule);
    } else if (name == "decay" && has_second) {
      decays_.push_back(
          {parse_duration(first, "the time in '" + part + "'"), parse_number(second, "the factor of '" + part + "'")});
      REQUIRE(decays_.back().from.count >= 0 && decays_.back().factor > 0,
              "'{}' in --lr-schedule needs an epoch of at least 0 and a positive factor", part);
    } else {
      fail(
          "--lr-schedule must be constant or a comma-separated list of warmup:EPOCHS[:START], ramp:EPOCHS, "
          "decay:EPOCH:FACTOR, inverse:EPOCHS and cosine, not '{}'",
          part);
    }
  }
}

double LearningRate::at(double epoch, int64_t step, double epochs_per_step, int64_t steps) const {
  if (!has_cosine_) return rate(epoch, step, epochs_per_step, 1);
  const double begin = warmup_.is_steps ? warmup_.count : warmup_.count / epochs_per_step;
  return rate(epoch, step, epochs_per_step,
              cosine_factor(static_cast<double>(step) - begin, static_cast<double>(steps) - begin));
}

double LearningRate::at(double epoch, int64_t step, const SampleCount& samples, int64_t steps) const {
  if (!samples.is_uneven()) return at(epoch, step, samples.epoch_after(1), steps);
  const double epochs_in_step = samples.epoch_after(step + 1) - samples.epoch_after(step);
  if (!has_cosine_) return rate(epoch, step, epochs_in_step, 1);
  const double begin =
      warmup_.is_steps ? samples.epoch_after(std::min(steps, static_cast<int64_t>(warmup_.count))) : warmup_.count;
  return rate(epoch, step, epochs_in_step, cosine_factor(epoch - begin, samples.epoch_after(steps) - begin));
}

double LearningRate::rate(double epoch, int64_t step, double epochs_in_step, double cosine) const {
  const auto now = [&](const Duration& unit) { return unit.is_steps ? static_cast<double>(step) : epoch; };
  double warmed = now(warmup_);
  if (is_ramp_) warmed += warmup_.is_steps ? 1 : epochs_in_step;
  double rate = warmed < warmup_.count ? warmup_start_ + (base_ - warmup_start_) * warmed / warmup_.count : base_;
  rate *= cosine;
  for (const Decay& decay : decays_)
    if (now(decay.from) >= decay.from.count) rate *= decay.factor;
  return halving_.count > 0 ? rate / (1 + now(halving_) / halving_.count) : rate;
}

}  // namespace skewbench::train
