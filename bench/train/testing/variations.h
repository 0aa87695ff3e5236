// Derives an algorithm's test cases from its registration. Included by tests only.
#pragma once

#include <sstream>
#include <string>
#include <type_traits>
#include <vector>

#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

/// Lists the algorithms that run on quadratics. Those that send samples have their own tests.
inline std::vector<std::string> algorithm_names() {
  std::vector<std::string> names;
  for (const AlgorithmEntry& entry : algorithm_table())
    if (!entry.sends_samples) names.push_back(entry.name);
  return names;
}

/// Returns the algorithm with its defaults, or with other values if its models would not move in three steps.
inline std::string for_three_steps(const std::string& name) {
  return name == "fedbuff" ? "fedbuff:every=2,buffer=2" : name;
}

/// Lists an algorithm or codec with its defaults, with every other keyword, and with a second value of each number.
/// Counts are made small, so that periodic events occur in a short test.
/// A count that is off by default is tested separately.
template <class Entry>
std::vector<std::string> variations(const Entry& entry) {
  const auto small = [&](const Parameter& count) -> std::string {
    // Each fragment needs more steps than the delay.
    if (entry.name == "streaming_diloco" && count.name == "every") return "8";
    if (entry.name == "powersgd") return "1";  // a higher rank compresses nothing of a small logistic model
    return count.range == "32 .." ? "32" : count.default_value == "2" ? "3" : "2";
  };
  std::vector<std::string> all = {for_three_steps(entry.name)};
  std::string counts;
  for (const Parameter& parameter : entry.parameters)
    if (parameter.range.ends_with("..") && parse_integer(parameter.default_value, parameter.name) > 2)
      counts += "," + parameter.name + "=" + small(parameter);
  const auto add = [&](const Parameter& parameter, const std::string& value, const std::string& others = "") {
    if (value != parameter.default_value) all.push_back(entry.name + ":" + parameter.name + "=" + value + others);
  };
  for (const Parameter& parameter : entry.parameters) {
    const bool divides_workers = std::is_same_v<Entry, AlgorithmEntry> && parameter.name == "group";
    if (divides_workers) continue;  // the tests have prime numbers of workers, and test groups separately
    const std::vector<std::string> words = choices_of(parameter);
    for (const std::string& word : words) add(parameter, word, counts);
    if (!words.empty()) continue;
    if (!parameter.range.ends_with(".."))
      add(parameter, parameter.default_value == "0.5" ? "0.25" : "0.5", counts);
    else if (all.front() == entry.name)
      add(parameter, small(parameter));
    else if (counts.find(parameter.name) == counts.npos)
      add(parameter, small(parameter), counts);
  }
  return all;
}

/// Returns whether the registration rejects any of `options`, which are non-default values such
/// as "/lr=0.002/optimizer=adam".
inline bool rejects(const std::string& algorithm, const std::string& options) {
  std::stringstream parts(options);
  for (std::string part; std::getline(parts, part, '/');) {
    const std::size_t equals = part.find('=');
    if (!reason_to_reject(find_algorithm(algorithm), part.substr(0, equals), part.substr(equals + 1)).empty())
      return true;
  }
  return false;
}

/// A test case: one variation of an algorithm, or the algorithm with one supported codec.
struct Tried {
  std::string algorithm, options;
};
inline std::vector<Tried> cases_to_try(const AlgorithmEntry& entry, bool with_every_parameter_of_codecs = false) {
  std::vector<Tried> all;
  for (const std::string& algorithm : variations(entry)) all.push_back({algorithm, ""});
  const bool has_rounds = find_algorithm(entry.name).parameters.has("fraction");
  if (has_rounds && entry.codecs != Codecs::none) all.push_back({entry.name + ":every=2,fraction=0.5", "/codec=int8"});
  for (const codec::Description& codec : codec::list_codecs())
    for (const std::string& text : with_every_parameter_of_codecs ? variations(codec) : std::vector{codec.name}) {
      if (!supports_codec(entry, codec::Choice(text)) || text == "none") continue;
      if (entry.codecs == Codecs::differences && text.find("feedback=on") != std::string::npos) continue;
      all.push_back(
          {has_rounds ? entry.name + ":every=2" : entry.name,
           (check_codec_support(entry, codec::Choice(text)).empty() ? "/codec=" : "/as-published=true/codec=") + text});
    }
  return all;
}

}  // namespace skewbench::train
