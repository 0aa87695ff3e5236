// Finds the files of public data sets under the names and in the folders that downloads and other libraries give them.
// Names are compared by their letters and digits in lower case, so FashionMNIST matches fashion-mnist.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

namespace skewbench::partitions {

/// The folders searched without --data, in order: ../share/datasets from the running program's real folder, the user's
/// ${XDG_DATA_HOME:-~/.local/share}/skewbench/datasets (filled by fetch.py), /usr/local/share/datasets and /usr/share/datasets.
std::vector<std::filesystem::path> dataset_places();

struct DatasetLayout {
  std::string name;                  ///< value of --dataset, and a folder that the search enters
  std::string file;                  ///< a file that marks the set's folder
  std::vector<std::string> folders;  ///< further folders that the search enters
  std::string advice;                ///< how to get the set
};

/// Returns the set's folder at or below `data`, or below dataset_places() if `data` is empty. The error names what is there instead.
std::filesystem::path find_dataset(const DatasetLayout& layout, const std::string& data);

/// Returns the file `name` of a folder, which may end in .gz or lie in a folder of its own name; folder / name if there is none.
std::string find_data_file(const std::filesystem::path& folder, const std::string& name);

}  // namespace skewbench::partitions
