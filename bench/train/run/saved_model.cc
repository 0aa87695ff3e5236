#include "bench/train/run/saved_model.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>

#include "base/hdf5_handles.h"
#include "bench/train/tasks/python_task.h"
#include "bench/train/tasks/pytorch_order.h"

namespace skewbench::train {
namespace {

constexpr const char* kSavedModels = "saved_model";
constexpr const char* kSavedAverage = "saved_model/average";

/// A tensor of a built-in task, with the name and shape that it would have in PyTorch.
struct SavedTensor {
  std::string name;
  std::vector<hsize_t> shape;
  int64_t offset, length;
  int64_t pixels = 1, channels = 1;  // the vector has blocks [pixels, channels] where the file has [channels, pixels]

  /// Returns the place in the flat vector of the file's element `index`.
  std::size_t flat_index(int64_t index) const {
    const int64_t within = index % (pixels * channels), block = index - within;
    return static_cast<std::size_t>(offset + block + within % pixels * channels + within / pixels);
  }
};

std::string pytorch_name(const std::string& name) {
  constexpr std::pair<std::string_view, const char*> kEndings[] = {
      {".scale", ".weight"}, {".shift", ".bias"}, {".running_variance", ".running_var"}};
  for (const auto& [ours, theirs] : kEndings)
    if (name.ends_with(ours)) return name.substr(0, name.size() - ours.size()) + theirs;
  return name;
}

std::vector<hsize_t> saved_shape(std::initializer_list<int64_t> sizes) { return {sizes.begin(), sizes.end()}; }

std::vector<SavedTensor> saved_tensors(const Settings& settings, const partitions::Dataset& dataset,
                                       const Layout& layout) {
  std::vector<SavedTensor> tensors;
  for (const Tensor& tensor : layout.tensors())
    tensors.push_back({pytorch_name(tensor.name), saved_shape({tensor.length}), tensor.offset, tensor.length});
  if (!settings.has_images) return tensors;

  const auto set_weights = [&](int index, int64_t channels, std::vector<hsize_t> shape) {
    SavedTensor& weights = tensors[static_cast<std::size_t>(index)];
    weights.shape = std::move(shape);
    if (settings.topology.name == kTreesInPytorchOrder) return;
    weights.channels = channels;
    weights.pixels = layout.tensor(index).columns / channels;
  };
  const Architecture architecture = case_architecture(settings, dataset);
  for (const LayerNode& node : architecture.nodes()) {
    const Shape& input = architecture.shape(node.input);
    if (const auto* conv = std::get_if<ConvLayer>(&node.kind))
      set_weights(conv->weight, input.c, saved_shape({conv->problem.k, input.c, conv->problem.r, conv->problem.s}));
    if (const auto* linear = std::get_if<LinearLayer>(&node.kind))
      set_weights(linear->weight, input.c, saved_shape({layout.tensor(linear->weight).rows, input.size()}));
  }
  return tensors;
}

template <class T>
hid_t saved_type() {
  return std::is_same_v<T, float> ? H5T_NATIVE_FLOAT : H5T_NATIVE_DOUBLE;
}

template <class T>
std::vector<T> vector_on_host(Context<T>& ctx, const T* vector) {
  std::vector<T> copy(static_cast<std::size_t>(ctx.layout().size()));
  ctx.memory().download(copy.data(), vector, std::ssize(copy) * int64_t{sizeof(T)});
  return copy;
}

/// Adds a group with a dataset for each tensor to an HDF5 file. Readers get the tensors in this order.
template <class T>
void write_saved_tensors(const std::string& path, const std::string& name, const std::vector<SavedTensor>& tensors,
                         const std::vector<T>& vector) {
  hdf5::Handle file = hdf5::open_output(path), group = hdf5::create_group(file, name);
  for (const SavedTensor& tensor : tensors) {
    std::vector<T> values;
    for (int64_t i = 0; i < tensor.length; ++i) values.push_back(vector[tensor.flat_index(i)]);
    hdf5::write_dataset(group, tensor.name, tensor.shape, saved_type<T>(), values.data());
  }
  hdf5::check(group.close(), "cannot write {}", name);
  hdf5::check(file.close(), "cannot write {}", name);
}

/// Collective. Copies a worker's model into `destination` on rank 0.
template <class T>
void copy_to_rank_0(Context<T>& ctx, const Vectors<T>& models, int worker, T* destination) {
  const exchange::Communicator& communicator = ctx.exchange().communicator();
  const int owner = ctx.exchange().placement().rank_of(worker), rank = communicator.rank();
  if (rank != owner && rank != 0) return;
  const int64_t size = ctx.layout().size();
  const MPI_Datatype type = std::is_same_v<T, float> ? MPI_FLOAT : MPI_DOUBLE;
  std::vector<T> model =
      rank == owner ? vector_on_host(ctx, models(worker)) : std::vector<T>(static_cast<std::size_t>(size));
  constexpr int64_t kPiece = 1 << 16;  // MPI counts with an int, which a whole model may exceed
  for (int64_t begin = 0; begin < size && owner != 0; begin += kPiece) {
    const auto count = static_cast<int>(std::min(kPiece, size - begin));
    if (rank == owner)
      MPI_CALL(MPI_Send(model.data() + begin, count, type, 0, 0, communicator.handle()));
    else
      MPI_CALL(MPI_Recv(model.data() + begin, count, type, owner, 0, communicator.handle(), MPI_STATUS_IGNORE));
  }
  if (rank == 0) ctx.memory().upload(destination, model.data(), size * int64_t{sizeof(T)});
}

/// Throws unless a file has a saved model of the case's architecture.
void require_saved_model(hid_t file, const Settings& settings) {
  const std::string& path = settings.initial_model;
  REQUIRE(H5Lexists(file, kSavedModels, H5P_DEFAULT) > 0,
          "--init: {} holds no model; a run stores one with --save-model average", path);
  const hdf5::Handle config =
      hdf5::take(H5Gopen2(file, "config", H5P_DEFAULT), H5Gclose, "--init: {} is not a result", path);
  for (const char* option : {"model", "norm", "pixels"}) {
    const std::string saved = hdf5::read_text(config, option).value_or("unknown");
    REQUIRE(saved == settings.options.text(option), "--init: {0} was trained with --{1} {2}, not {3}; pass --{1} {2}",
            path, option, saved, settings.options.text(option));
  }
}

}  // namespace

template <class T>
void save_models(const Settings& settings, const CaseData& data, Context<T>& ctx, Evaluator<T>& evaluator,
                 ResultFile* file) {
  const std::vector<SavedTensor> tensors =
      data.python ? std::vector<SavedTensor>() : saved_tensors(settings, data.dataset, ctx.layout());
  const auto save = [&](const std::string& group, const T* vector) {
    exchange::agree(ctx.exchange().communicator(), [&] {
      if (!file) return;
      if (!data.python)
        write_saved_tensors(file->unfinished_hdf5(), group, tensors, vector_on_host(ctx, vector));
      else if constexpr (std::is_same_v<T, float>)
        data.python->save_model(vector, file->unfinished_hdf5(), group);
    });
  };
  save(kSavedAverage, evaluator.average_model());
  exchange::agree(ctx.exchange().communicator(), [&] {
    if (file) write_seen_samples(file->unfinished_hdf5(), data.seen);
  });
  if (settings.save_model != "all") return;
  Buffer<T> destination(ctx.memory(), file ? ctx.layout().size() : 0);
  for (int worker = 0; worker < ctx.workers(); ++worker) {
    copy_to_rank_0(ctx, evaluator.models(), worker, destination.data());
    save(fmt::format("{}/worker{}", kSavedModels, worker), destination.data());
  }
}

template <class T>
std::vector<T> read_saved_model(const Settings& settings, const partitions::Dataset& dataset, const Layout& layout) {
  const std::string& path = settings.initial_model;
  const hdf5::Handle file = hdf5::open_input(path);
  require_saved_model(file, settings);
  std::vector<T> vector(static_cast<std::size_t>(layout.size()));
  for (const SavedTensor& tensor : saved_tensors(settings, dataset, layout)) {
    const std::string name = fmt::format("{}/{}", kSavedAverage, tensor.name);
    const hdf5::Handle set =
        hdf5::take(H5Dopen2(file, name.c_str(), H5P_DEFAULT), H5Dclose, "--init: {} lacks {}", path, tensor.name);
    const hdf5::Handle space(H5Dget_space(set), H5Sclose);
    std::vector<hsize_t> shape(H5S_MAX_RANK);
    shape.resize(static_cast<std::size_t>(std::max(0, H5Sget_simple_extent_dims(space, shape.data(), nullptr))));
    REQUIRE(shape == tensor.shape, "--init: {} has the shape {} in {}, but {} in this run", tensor.name,
            fmt::join(shape, "x"), path, fmt::join(tensor.shape, "x"));
    std::vector<T> values(static_cast<std::size_t>(tensor.length));
    hdf5::check(H5Dread(set, saved_type<T>(), H5S_ALL, H5S_ALL, H5P_DEFAULT, values.data()), "--init: {} is damaged",
                path);
    const auto bad = std::ranges::find_if(values, [](T value) { return !std::isfinite(value); });
    REQUIRE(bad == values.end(), "--init: {} of {} is not finite: element {} is {}", tensor.name, path,
            bad - values.begin(), *bad);
    for (int64_t i = 0; i < tensor.length; ++i) vector[tensor.flat_index(i)] = values[static_cast<std::size_t>(i)];
  }
  return vector;
}

template void save_models(const Settings&, const CaseData&, Context<float>&, Evaluator<float>&, ResultFile*);
template void save_models(const Settings&, const CaseData&, Context<double>&, Evaluator<double>&, ResultFile*);
template std::vector<float> read_saved_model(const Settings&, const partitions::Dataset&, const Layout&);
template std::vector<double> read_saved_model(const Settings&, const partitions::Dataset&, const Layout&);

}  // namespace skewbench::train
