#include "bench/train/step/chance_level.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <map>

namespace skewbench::train {

std::vector<double> class_shares(std::span<const int32_t> labels) {
  std::map<int32_t, double> sizes;
  for (const int32_t label : labels) ++sizes[label];
  std::vector<double> frequencies;
  for (const auto& [label, size] : sizes) frequencies.push_back(size / static_cast<double>(labels.size()));
  return frequencies;
}

bool is_at_chance_level(double accuracy, std::span<const double> frequencies) {
  if (frequencies.empty() || frequencies.front() == 1) return false;
  for (const double frequency : frequencies) {
    // Allows for a few other predictions: 0.9 points with ten equal classes.
    const double margin = std::min(0.1 * frequency, 0.01 * (1 - frequency));
    if (std::fabs(accuracy - frequency) <= margin) return true;
  }
  return accuracy < std::ranges::min(frequencies);
}

std::string chance_level_warning(const std::vector<int>& at_chance, int64_t evaluated) {
  constexpr std::size_t kMaxNamed = 8;
  if (at_chance.empty()) return "";
  std::string who = "every evaluated worker";
  if (std::ssize(at_chance) < evaluated)
    who = fmt::format("{} of {} evaluated workers (number {}{})", at_chance.size(), evaluated,
                      fmt::join(std::span(at_chance).first(std::min(at_chance.size(), kMaxNamed)), ", "),
                      at_chance.size() > kMaxNamed ? ", ..." : "");
  return who + " ended at chance level: always predicting one class is about as accurate, or more";
}

}  // namespace skewbench::train
