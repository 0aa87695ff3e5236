#include "partitions/datasets/data_folder.h"

#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>

#include "base/error.h"

namespace skewbench::partitions {
namespace {

namespace fs = std::filesystem;

std::string letters_and_digits(const std::string& name) {
  std::string kept;
  for (const unsigned char c : name)
    if (std::isalnum(c)) kept += static_cast<char>(std::tolower(c));
  return kept;
}

/// Returns the sorted names, or none if the folder cannot be listed.
std::vector<std::string> visible_entries(const fs::path& folder) {
  std::vector<std::string> names;
  std::error_code ignored;
  for (const auto& entry : fs::directory_iterator(folder, ignored))
    if (const std::string name = entry.path().filename(); !name.starts_with('.')) names.push_back(name);
  std::ranges::sort(names);
  return names;
}

/// Appends `folder` and the subfolders that may contain the dataset.
void add_candidate_folders(const DatasetLayout& layout, const fs::path& folder, int depth,
                           std::vector<fs::path>& candidates) {
  candidates.push_back(folder);
  if (depth == 0) return;
  for (const std::string& entry : visible_entries(folder)) {
    const auto matches = [&](const std::string& name) { return letters_and_digits(name) == letters_and_digits(entry); };
    if (matches(layout.name) || matches("data") || matches("datasets") || std::ranges::any_of(layout.folders, matches))
      add_candidate_folders(layout, folder / entry, depth - 1, candidates);
  }
}

/// Describes a folder and its first entries for an error message. Names that resemble the dataset's come first.
std::string folder_with_entries(const fs::path& folder, const std::string& set) {
  constexpr std::size_t kShown = 8;
  std::error_code error;
  if (const fs::directory_iterator probe(folder, error); error)
    return fmt::format("{} ({})", folder.string(), error.message());
  std::vector<std::string> names = visible_entries(folder);
  std::stable_partition(names.begin(), names.end(), [&](const auto& name) {
    return letters_and_digits(name).starts_with(letters_and_digits(set));
  });
  if (names.size() > kShown) {
    names[kShown] = fmt::format("{} more", names.size() - kShown);
    names.resize(kShown + 1);
  }
  return fmt::format("{} ({}{})", folder.string(), names.empty() ? "empty" : "contains ", fmt::join(names, ", "));
}

}  // namespace

std::vector<fs::path> dataset_places() {
  std::vector<fs::path> places;
  std::error_code error;
  if (const fs::path program = fs::read_symlink("/proc/self/exe", error); !error)
    places.push_back(program.parent_path().parent_path() / "share/datasets");
  const char *const data_home = std::getenv("XDG_DATA_HOME"), *home = std::getenv("HOME");
  if (const passwd* const user = home ? nullptr : getpwuid(getuid())) home = user->pw_dir;
  if (data_home && data_home[0] == '/')
    places.push_back(fs::path(data_home) / "skewbench/datasets");
  else if (home)
    places.push_back(fs::path(home) / ".local/share/skewbench/datasets");
  places.insert(places.end(), {"/usr/local/share/datasets", "/usr/share/datasets"});
  return places;
}

std::string find_data_file(const fs::path& folder, const std::string& name) {
  std::error_code ignored;
  const std::string wanted = letters_and_digits(name);
  const auto matching = [&](const fs::path& parent) {
    std::vector<fs::path> paths = {parent / name, parent / (name + ".gz")};
    for (const std::string& entry : visible_entries(parent))
      if (letters_and_digits(entry) == wanted || letters_and_digits(entry) == wanted + "gz")
        paths.push_back(parent / entry);
    return paths;
  };
  for (const fs::path& path : matching(folder)) {
    if (fs::is_regular_file(path, ignored)) return path;
    for (const fs::path& inner : matching(path))
      if (fs::is_regular_file(inner, ignored)) return inner;
  }
  return folder / name;
}

fs::path find_dataset(const DatasetLayout& layout, const std::string& data) {
  std::vector<fs::path> candidates;
  for (const fs::path& place : data.empty() ? dataset_places() : std::vector<fs::path>{data})
    add_candidate_folders(layout, place, 3, candidates);
  std::vector<std::string> searched;
  for (const fs::path& folder : candidates) {
    std::error_code ignored;
    if (fs::is_regular_file(find_data_file(folder, layout.file), ignored)) return folder;
    searched.push_back(data.empty() && !fs::exists(folder, ignored) ? folder.string()
                                                                    : folder_with_entries(folder, layout.name));
  }
  fail("{} of {} is missing in {}: specify its folder with --data, or {}", layout.file, layout.name,
       fmt::join(searched, ", "), layout.advice);
}

}  // namespace skewbench::partitions
