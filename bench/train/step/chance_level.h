// Recognises a model that has collapsed without becoming NaN. Such a model predicts one class,
// so its accuracy is that class's frequency.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

namespace skewbench::train {

/// Returns the frequency of each label that occurs.
std::vector<double> class_shares(std::span<const int32_t> labels);

/// Returns whether an accuracy is about the frequency of one of the classes, or below all of them.
/// Merely being below the highest frequency is not enough, since a sound model with class weights can be.
/// False for NaN, and if there is only one class.
bool is_at_chance_level(double accuracy, std::span<const double> frequencies);

/// Returns the warning about the workers `at_chance`, out of `evaluated` workers. Empty if there are none.
std::string chance_level_warning(const std::vector<int>& at_chance, int64_t evaluated);

}  // namespace skewbench::train
