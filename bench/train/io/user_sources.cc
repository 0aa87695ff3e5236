#include "bench/train/io/user_sources.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <iterator>
#include <map>
#include <set>
#include <sstream>

#include "base/error.h"
#include "bench/train/tasks/python_process.h"

namespace skewbench::train {
namespace {

/// Each has the form CHECKSUM:ROLE:NAME:PATH.
std::set<std::string> source_words(const std::string& text) {
  std::istringstream words(text);
  return {std::istream_iterator<std::string>(words), {}};
}

}  // namespace

std::string gather_user_sources(const exchange::Communicator& communicator,
                                const std::vector<PythonProcess*>& processes, const std::string& earlier) {
  if (std::ranges::count(processes, nullptr) == std::ssize(processes)) return "";
  const exchange::PropertiesByRank gathered = exchange::gather_properties(communicator, [&] {
    std::string mine;
    for (PythonProcess* process : processes) {
      std::string words;
      if (process) std::getline(process->call("sources" + earlier, /*answer=*/nullptr), words);
      mine += " " + words;
    }
    return exchange::Properties{{"sources", mine}};
  });
  const std::string all = fmt::format("{}", fmt::join(gathered.at("sources"), " "));
  std::string text;
  for (const std::string& word : source_words(all)) text += " " + word;
  return text;
}

void require_same_sources(const std::string& sources) {
  std::map<std::string, std::string> checksums;  // by role and name
  for (const std::string& word : source_words(sources)) {
    const std::size_t first = word.find(':'), last = word.rfind(':');
    const std::string checksum = word.substr(0, first), key = word.substr(first, last - first);
    const std::string path = word.substr(last + 1);
    if (!path.starts_with('/')) continue;  // the task, which LoadedCase compares
    const std::string& expected = checksums.emplace(key, checksum).first->second;
    REQUIRE(checksum == expected, "the ranks have imported different versions of {}; copy one to all hosts", path);
  }
}

std::string first_changed_source(const std::string& earlier, const std::string& present) {
  for (const std::string& word : source_words(earlier)) {
    const std::size_t path = word.rfind(':') + 1;
    if (present.find(fmt::format(" {}", word.substr(0, path))) == present.npos) return word.substr(path);
  }
  return "";
}

}  // namespace skewbench::train
