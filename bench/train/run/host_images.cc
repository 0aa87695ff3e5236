#include "bench/train/run/host_images.h"

#include <fmt/format.h>

#include <filesystem>

#include "bench/train/tasks/make_task.h"
#include "partitions/datasets/data_folder.h"

namespace skewbench::train {
namespace {

/// Returns a hash of the settings that determine which files a rank would read.
uint64_t search_path_hash(const Settings& settings) {
  std::error_code ignored;
  std::string search = fmt::format("{}\n{}\n{}", settings.located.at("dataset"), settings.data,
                                   std::filesystem::current_path(ignored).string());
  for (const std::filesystem::path& place : partitions::dataset_places()) search += "\n" + place.string();
  return std::hash<std::string>()(search);
}

}  // namespace

std::optional<partitions::Dataset> load_shared_images(const Settings& settings, const exchange::Communicator& host) {
  if (host.size() == 1 || !exchange::is_same_on_all_ranks(host, search_path_hash(settings))) return {};
  const bool is_first = host.rank() == 0;
  std::optional<partitions::Dataset> images;
  exchange::agree(host, [&] {
    if (is_first) images = load_images(settings);
  });

  std::string description;
  try {
    if (images) description = partitions::share_dataset(*images);
  } catch (const Error&) {
    images.reset();
  }
  exchange::broadcast(host, description, /*root=*/0);
  try {
    if (!is_first && !description.empty()) images = partitions::open_shared_dataset(description);
  } catch (const Error&) {
    images.reset();
  }
  MPI_CALL(MPI_Barrier(host.handle()));  // only now may the first rank drop its samples
  return images;
}

}  // namespace skewbench::train
