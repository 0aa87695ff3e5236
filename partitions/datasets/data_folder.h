// Finds the files of public datasets, accepting the file and folder names that downloads and other libraries use.
// Names are compared by their letters and digits in lower case, so FashionMNIST matches fashion-mnist.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

namespace skewbench::partitions {

/// The folders searched without --data, in order: ../share/datasets from the running program's real folder,
/// the user's ${XDG_DATA_HOME:-~/.local/share}/skewbench/datasets (`skewbench data fetch`),
/// /usr/local/share/datasets and /usr/share/datasets.
std::vector<std::filesystem::path> dataset_places();

struct DatasetLayout {
  std::string name;                  ///< value of --dataset; also a subfolder to search
  std::string file;                  ///< a file that identifies the dataset's folder
  std::vector<std::string> folders;  ///< other subfolders to search
  std::string advice;                ///< how to get the dataset
};

/// Returns the dataset's folder at or below `data`, or below dataset_places() if `data` is empty.
/// The error lists what was found.
std::filesystem::path find_dataset(const DatasetLayout& layout, const std::string& data);

/// Finds the file `name`, which may end in .gz or be in a subfolder of the same name. Falls back to folder / name.
std::string find_data_file(const std::filesystem::path& folder, const std::string& name);

}  // namespace skewbench::partitions
