// Loads user images from an HDF5 file (see load_image_file() in loaders.h). Other content of the file is ignored.
// Contiguous, uncompressed images are memory-mapped.
#include <algorithm>
#include <functional>
#include <numeric>

#include "base/error.h"
#include "base/hdf5_handles.h"
#include "partitions/datasets/loaders.h"
#include "partitions/datasets/value_name.h"

namespace skewbench::partitions {
namespace {

using hdf5::Handle;
using Dims = std::vector<hsize_t>;

constexpr int64_t kMaxFileClasses = 65536;  // limits the size of the class histogram

struct Array {
  std::string name;  // for messages: "train/images of birds.h5"
  Handle set, type;
  Dims dims;
};

int64_t product(const Dims& dims) {
  return static_cast<int64_t>(std::accumulate(dims.begin(), dims.end(), hsize_t{1}, std::multiplies<>()));
}

bool is_virtual(const Array& array) {
  const Handle properties = hdf5::take(H5Dget_create_plist(array.set), H5Pclose, "{} cannot be read", array.name);
  return H5Pget_layout(properties) == H5D_VIRTUAL;
}

/// Checks that every element is stored. A damaged file may have wrong extents, and an interrupted writer leaves holes.
bool is_stored(const Array& array) {
  const Handle properties = hdf5::take(H5Dget_create_plist(array.set), H5Pclose, "{} cannot be read", array.name);
  if (H5Pget_layout(properties) != H5D_CHUNKED)
    return H5Dget_storage_size(array.set) / H5Tget_size(array.type) == static_cast<hsize_t>(product(array.dims));
  Dims chunk(array.dims.size());
  hdf5::check(H5Pget_chunk(properties, static_cast<int>(chunk.size()), chunk.data()), "{} cannot be read", array.name);
  hsize_t expected = 1, stored = 0;
  for (std::size_t i = 0; i < chunk.size(); ++i) expected *= (array.dims[i] + chunk[i] - 1) / chunk[i];
  const Handle space = hdf5::take(H5Dget_space(array.set), H5Sclose, "{} cannot be read", array.name);
  hdf5::check(H5Dget_num_chunks(array.set, space, &stored), "{} cannot be read", array.name);
  return stored == expected;
}

/// Opens an integer dataset. `axes` names its dimensions.
Array open_array(hid_t file, const std::string& path, const std::string& name, const std::vector<std::string>& axes) {
  REQUIRE(H5Lexists(file, name.substr(0, name.find('/')).c_str(), H5P_DEFAULT) > 0 &&
              H5Lexists(file, name.c_str(), H5P_DEFAULT) > 0,
          "{} has no dataset {}", path, name);
  Array array{fmt::format("{} of {}", name, path), {}, {}, {}};
  array.set = hdf5::take(H5Dopen2(file, name.c_str(), H5P_DEFAULT), H5Dclose, "{} cannot be opened", array.name);
  array.type = hdf5::take(H5Dget_type(array.set), H5Tclose, "{} cannot be read", array.name);
  const Handle space = hdf5::take(H5Dget_space(array.set), H5Sclose, "{} cannot be read", array.name);
  const int rank = H5Sget_simple_extent_ndims(space);
  REQUIRE(rank == std::ssize(axes), "{} has {} dimensions, expected {}: {}", array.name, rank, axes.size(),
          fmt::join(axes, ", "));
  REQUIRE(H5Tget_class(array.type) == H5T_INTEGER,
          "{} must have an integer type: write pixels as uint8 from 0 to 255, and labels as int32", array.name);
  array.dims.resize(axes.size());
  hdf5::check(H5Sget_simple_extent_dims(space, array.dims.data(), nullptr), "{} cannot be read", array.name);
  for (std::size_t i = 0; i < axes.size(); ++i) REQUIRE(array.dims[i] > 0, "{} holds no {}", array.name, axes[i]);
  REQUIRE(!is_virtual(array),
          "{} is a virtual dataset, whose missing sources HDF5 would read as a fill value: copy its values into an "
          "ordinary dataset, as with new['{}'] = old['{}'][:] in h5py",
          array.name, name, name);
  REQUIRE(is_stored(array), "{} was not written completely", array.name);
  return array;
}

void read(const Array& array, hid_t type, void* out) {
  const Handle properties = hdf5::take(H5Dget_create_plist(array.set), H5Pclose, "{} cannot be read", array.name);
  if (H5Dread(array.set, type, H5S_ALL, H5S_ALL, H5P_DEFAULT, out) >= 0) return;
  const std::string reason = hdf5::error_text();
  REQUIRE(H5Pall_filters_avail(properties) > 0,
          "{} uses a compression that this HDF5 lacks: write it uncompressed or with gzip", array.name);
  fail("{} cannot be read: {}", array.name, reason);
}

std::vector<int64_t> read_integers(const Array& array) {
  std::vector<int64_t> values(array.dims[0]);
  read(array, H5T_NATIVE_INT64, values.data());
  return values;
}

Split load_split(hid_t file, const std::string& path, const std::string& part, std::vector<int64_t>& shape) {
  const Array images = open_array(file, path, part + "/images", {"samples", "height", "width", "channels"});
  REQUIRE(H5Tget_size(images.type) == 1 && H5Tget_sign(images.type) == H5T_SGN_NONE,
          "{} must be of type uint8: scale the pixels to 0 to 255 and write images.astype('uint8')", images.name);
  shape.assign(images.dims.begin() + 1, images.dims.end());
  REQUIRE(shape[0] > 4 || shape[1] <= 4 || shape[2] <= 4,
          "{} has the shape [{}], which looks like channels first: write images.transpose(0, 2, 3, 1) for [samples, "
          "height, width, channels], or swap height and width if there really are {} channels",
          images.name, fmt::join(images.dims, ", "), shape[2]);
  const Array labels = open_array(file, path, part + "/labels", {"samples"});
  REQUIRE(labels.dims[0] == images.dims[0], "{} has {} labels for {} images", labels.name, labels.dims[0],
          images.dims[0]);

  Split split;
  split.count = static_cast<int64_t>(images.dims[0]);
  const haddr_t offset = H5Dget_offset(images.set);  // undefined for chunked or external storage
  if (offset != HADDR_UNDEF) {
    split.file = std::make_shared<MappedSamples>(hdf5::file_name(images.set), images.name, static_cast<int64_t>(offset),
                                                 split.count, product(images.dims) / split.count);
  } else {
    split.samples.resize(static_cast<std::size_t>(product(images.dims)));
    read(images, H5T_NATIVE_UINT8, split.samples.data());
  }
  const std::vector<int64_t> values = read_integers(labels);
  const auto bad = std::ranges::find_if(values, [](int64_t label) { return label < 0 || label >= kMaxFileClasses; });
  REQUIRE(bad == values.end(), "{} holds label {} at item {}, expected 0 to {}", labels.name, *bad,
          bad - values.begin(), kMaxFileClasses - 1);
  split.labels.assign(values.begin(), values.end());
  return split;
}

}  // namespace

Dataset load_image_file(const std::string& path) {
  const Handle file = hdf5::open_input(path);
  REQUIRE(H5Lexists(file, "source_keys", H5P_DEFAULT) <= 0 || hdf5::read_text(file, kContentDigits),
          "{} is incomplete: run the same 'skewbench data prepare' again to finish it", path);
  Dataset dataset;
  dataset.source = path;
  std::vector<int64_t> train, test;
  dataset.train = load_split(file, path, "train", train);
  dataset.test = load_split(file, path, "test", test);
  REQUIRE(test[0] <= train[0] && test[1] <= train[1] && test[2] == train[2],
          "test/images of {} has shape {}, but train/images has {}: test images need the same channels and must not be "
          "larger",
          path, fmt::join(test, "x"), fmt::join(train, "x"));
  dataset.shape.dims = test;
  if (train != test) dataset.larger = train;
  for (const auto& [name, split] : {std::pair{"train/groups", &dataset.train}, {"test/groups", &dataset.test}}) {
    if (H5Lexists(file, name, H5P_DEFAULT) <= 0) continue;
    const Array groups = open_array(file, path, name, {"samples"});
    REQUIRE(static_cast<int64_t>(groups.dims[0]) == split->count, "{} has {} entries for {} images", groups.name,
            groups.dims[0], split->count);
    split->groups = read_integers(groups);
  }
  dataset.classes = 1 + std::max(std::ranges::max(dataset.train.labels), std::ranges::max(dataset.test.labels));
  return dataset;
}

}  // namespace skewbench::partitions
