// `skewbench data split`: partitions a training set, shows each worker's classes and optionally saves the partition.
//
//   skewbench data split --skew dirichlet:0.1 --workers 16 --out split.h5 --figure split.svg
#include <CLI/CLI.hpp>
#include <fmt/ranges.h>
#include <hdf5.h>

#include <cstdio>
#include <filesystem>

#include "base/error.h"
#include "base/partial_file.h"
#include "base/program_help.h"
#include "partitions/datasets/data_warnings.h"
#include "partitions/datasets/dataset.h"
#include "partitions/datasets/dataset_name.h"
#include "partitions/datasets/value_name.h"
#include "partitions/feature_skew.h"
#include "partitions/histogram_view.h"
#include "partitions/partition.h"
#include "partitions/partition_file.h"

namespace {

using namespace skewbench;
using namespace skewbench::partitions;

struct Options {
  std::string dataset = "fashion_mnist", data, skew = "iid", shard_order, class_split = "exact", out, figure;
  int workers = 16;
  bool has_default_workers = true;
  uint64_t seed = 1;
  int64_t holdout = 0;
  bool list = false, counts = false, labels = false;
};

void describe(CLI::App& app, Options& options) {
  app.option_defaults()->ignore_case();
  app.add_option("--dataset", options.dataset, "Dataset to partition (see --list)")->capture_default_str();
  app.add_option("--data", options.data, "Folder of the dataset and of file: arguments");
  app.add_option("--skew", options.skew, "Partitioner (see --list)")->capture_default_str();
  app.add_option("--shard-order", options.shard_order, "sequential | random, with the default of `train`");
  app.add_option("--class-split", options.class_split, "exact | fitted, as in `train`")->capture_default_str();
  app.add_option("--workers", options.workers, "Number of workers")->capture_default_str();
  app.add_option("--seed", options.seed, "Seed for the partition and for synthetic data")
      ->capture_default_str()
      ->check([](const std::string& text) {  // CLI11 would parse -1 as 2^64 - 1
        return text.starts_with('-') ? fmt::format("{} is negative", text) : std::string();
      });
  app.add_option("--out", options.out, "Partition file to write (HDF5); must not exist");
  app.add_option("--figure", options.figure, "Class histogram to write (SVG); must not exist");
  app.add_option("--holdout", options.holdout, "Samples held out first, as in `train`")->excludes("--out");
  app.add_flag("--counts", options.counts, "Print only the class counts, a line per worker");
  app.add_flag("--labels", options.labels, "Print only the dataset's name and labels")->excludes("--out", "--figure");
  app.add_flag("--list", options.list, "List the datasets and partitioners, then exit");
}

void print_list() {
  for (const Named& entry : list_datasets())
    fmt::print("{}", two_columns("dataset  " + entry.name, entry.description, 32));
  for (const Named& entry : list_partitioners())
    fmt::print("{}", two_columns("skew     " + entry.name, entry.description, 32));
}

void print_counts(const Histogram& histogram) {
  for (const auto& counts : histogram) fmt::print("{}\n", fmt::join(counts, " "));
}

/// Returns the number of workers. A partition file or label-mod can override the default.
int workers_for(const Options& options, const std::string& skew, const Dataset& dataset) {
  if (!options.has_default_workers) return options.workers;
  if (skew.starts_with("file:"))
    return static_cast<int>(read_partition_file(split_argument(skew).argument).partition.size());
  return skew == "label-mod" ? std::min(options.workers, dataset.classes) : options.workers;
}

/// Writes both files or none, so that the same command can be repeated after a failure.
void write_outputs(const Options& options, const PartitionFile& file, const std::string& title) {
  if (!options.out.empty()) write_partition_file(options.out, file);
  if (options.figure.empty()) return;
  try {
    REQUIRE(write_new_file(options.figure, histogram_svg(file.histogram, title)),
            "{} already exists and will not be overwritten", options.figure);
  } catch (const std::exception&) {
    if (!options.out.empty()) std::filesystem::remove(options.out);
    throw;
  }
}

void run(const Options& options) {
  if (options.list) return print_list();
  for (const std::string& path : {options.out, options.figure}) {  // fail before doing any work
    REQUIRE(path.empty() || !std::filesystem::exists(path), "{} already exists and will not be overwritten", path);
  }
  const auto [full_name, located] =
      name_dataset(canonicalize(as_listed(options.dataset, list_datasets())), options.data);
  const std::string data_name = without_dataset_checksum(full_name);  // a partition also fits a corrected copy
  const auto [skew_name, skew] =
      name_by_content(canonicalize(as_listed(options.skew, list_partitioners())), options.data);
  REQUIRE(options.out.empty() || !FeatureSkew(skew, 1, options.seed).any(),
          "skew '{}' changes images, which a partition file cannot store: pass it to 'skewbench train'", skew_name);
  REQUIRE(options.holdout >= 0, "--holdout must be at least 0, not {}", options.holdout);
  Dataset dataset = load_dataset(located, options.data, options.seed);
  if (options.labels) return fmt::print("{}\n{}\n", data_name, fmt::join(dataset.train.labels, " "));
  for (const std::string& warning : data_warnings(dataset))
    fmt::print(options.counts ? stderr : stdout, "WARNING: {}\n", warning);
  if (options.holdout > 0) hold_out(dataset, options.holdout, options.seed);
  const int workers = workers_for(options, skew, dataset);
  PartitionFile file{data_name, skew_name, options.seed, {}, {}};
  file.partition = make_partition(skew, dataset.train.labels, dataset.classes, workers, options.seed, data_name,
                                  &dataset, in_lower_case(options.class_split));
  if (const std::string warning = coverage_warning(file.partition, dataset.train.count); !warning.empty())
    fmt::print(options.counts ? stderr : stdout, "WARNING: {}\n", warning);
  std::string order = in_lower_case(options.shard_order);
  if (order.empty()) order = sorts_workers_by_label(skew) ? "random" : "sequential";
  file.partition = assign_shards(std::move(file.partition), shard_order(order, workers, options.seed));
  file.histogram = class_histogram(file.partition, dataset.train.labels, dataset.classes);
  std::string title = fmt::format("{}, {} over {} workers, seed {}", full_name, skew_name, workers, options.seed);
  if (order == "random") title += ", random shard order";
  if (options.counts)
    print_counts(file.histogram);
  else
    fmt::print("{}\n{}", title, histogram_text(file.histogram));
  write_outputs(options, file, title);
}

}  // namespace

int main(int argc, char** argv) {
  H5dont_atexit();  // HDF5's exit handler crashes on a file that a full disk kept open
  CLI::App app("Splits a training set over workers and shows the classes of each.");
  skewbench::set_help_and_version(app);
  Options options;
  describe(app, options);
  try {
    app.parse(argc, argv);
    options.has_default_workers = app.count("--workers") == 0;
    run(options);
  } catch (const CLI::Success& request) {  // --help, --version
    return app.exit(request);
  } catch (const std::exception& error) {  // includes command-line errors and std::bad_alloc
    fmt::print(stderr, "partition: {}\n", error.what());
    return 1;
  }
  return 0;
}
