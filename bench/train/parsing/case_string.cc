#include "bench/train/parsing/case_string.h"

#include <fmt/ranges.h>
#include <zlib.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <filesystem>
#include <set>

#include "base/error.h"
#include "bench/train/parsing/normal_form.h"

namespace skewbench::train {

namespace {

constexpr std::string_view kPrefix = "train:";

struct Segment {
  const char* option;
  const char* mark;  // prefix of the value
};
constexpr std::array<Segment, 8> kSegments = {{{"dataset", ""},
                                               {"model", ""},
                                               {"norm", ""},
                                               {"topology", ""},
                                               {"workers", "n"},
                                               {"skew", ""},
                                               {"algorithm", ""},
                                               {"seed", "seed"}}};

bool is_segment(const std::string& option) {
  return std::any_of(kSegments.begin(), kSegments.end(),
                     [&](const Segment& segment) { return option == segment.option; });
}

bool is_number_after(const std::string& text, const std::string& mark) {
  return text.size() > mark.size() && text.starts_with(mark) &&
         std::all_of(text.begin() + static_cast<std::ptrdiff_t>(mark.size()), text.end(),
                     [](unsigned char c) { return std::isdigit(c); });
}

/// Converts an option value for use in a file name: label:100 becomes label100.
std::string file_name_word(const std::string& value) {
  constexpr std::size_t kMaxWordLength = 24;
  std::string word;
  for (std::size_t i = 0; i < value.size() && word.size() < kMaxWordLength; ++i) {
    const auto at = [&](std::size_t k) { return static_cast<unsigned char>(value[k]); };
    if (std::isalnum(at(i)) || at(i) == '.')
      word += value[i];
    else if (i > 0 && !(std::isalpha(at(i - 1)) && std::isdigit(at(i + 1))))
      word += '_';
  }
  return word;
}

}  // namespace

void require_no_slash(const std::string& name, const std::string& value) {
  REQUIRE(!value.contains('/'), "--{} cannot be '{}': slashes separate the parts of a case; write a file as file:PATH",
          name, value);
}

std::string to_case_string(const Options& options) {
  for (const auto& [name, value] : options.all()) require_no_slash(name, value);
  std::vector<std::string> parts;
  for (const Segment& segment : kSegments) parts.push_back(segment.mark + options.text(segment.option));
  const Options defaults;
  for (const auto& [name, value] : options.all())  // a std::map: sorted by name
    if (!is_segment(name) && value != defaults.text(name)) parts.push_back(name + "=" + value);
  return fmt::format("{}{}", kPrefix, fmt::join(parts, "/"));
}

Options from_case_string(const std::string& text) {
  REQUIRE(text.starts_with(kPrefix), "a case starts with '{}'; '{}' does not", kPrefix, text);
  const std::vector<std::string> parts = split_at('/', text.substr(kPrefix.size()));
  REQUIRE(
      parts.size() >= kSegments.size() && is_number_after(parts[4], "n") && is_number_after(parts[7], "seed"),
      "a case has the form train:DATASET/MODEL/NORM/TOPOLOGY/nWORKERS/SKEW/ALGORITHM/seedSEED[/key=value...], not '{}'",
      text);
  Options options;
  for (std::size_t i = 0; i < kSegments.size(); ++i) {
    REQUIRE(!parts[i].empty(), "the {} of case '{}' is empty", kSegments[i].option, text);
    set_option(options, kSegments[i].option, parts[i].substr(std::string_view(kSegments[i].mark).size()));
  }
  std::set<std::string> given;
  for (std::size_t i = kSegments.size(); i < parts.size(); ++i) {
    const std::size_t equals = parts[i].find('=');
    const std::string name = parts[i].substr(0, equals);
    REQUIRE(equals != std::string::npos && !is_segment(name), "'{}' in case '{}' is not a valid key=value", parts[i],
            text);
    REQUIRE(name != "data", "a case cannot contain '{}': pass --data alongside --case", parts[i]);
    REQUIRE(given.insert(name).second, "case '{}' has {}= twice", text, name);
    set_option(options, name, parts[i].substr(equals + 1));
  }
  return options;
}

std::string result_path_in(const std::string& folder, const std::string& case_string, const std::string& variant) {
  const std::string run = variant.empty() ? case_string : case_string + " " + variant;
  const std::string id_suffix =
      fmt::format("-{:08x}", crc32_z(0, reinterpret_cast<const Bytef*>(run.data()), run.size()));

  std::set<std::string> existing;  // sorted, so that all ranks choose the same
  std::error_code ignored;         // a missing folder is reported when the result is created
  for (const auto& entry : std::filesystem::directory_iterator(folder, ignored)) {
    std::filesystem::path stem = entry.path().stem();
    if (stem.extension() == ".running" || entry.path().extension() == ".checkpoint") stem = stem.stem();
    const std::string name = stem.string();
    if (!name.starts_with('.') && name.ends_with(id_suffix)) existing.insert(name);
  }
  const Options options = from_case_string(case_string);
  const auto word = [&](const char* option) { return file_name_word(options.text(option)); };
  const std::string new_name = fmt::format("{}-{}-{}{}", word("topology"), word("algorithm"), word("skew"), id_suffix);
  return (std::filesystem::path(folder) / ((existing.empty() ? new_name : *existing.begin()) + ".h5")).string();
}

}  // namespace skewbench::train
