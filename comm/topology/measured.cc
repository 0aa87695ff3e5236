#include "comm/topology/measured.h"

#include "kernels/base/hdf5_handles.h"
#include "kernels/base/names.h"

namespace skewbench::topology {

namespace {

using hdf5::Handle;

class File {
 public:
  explicit File(const std::string& path) : path_(path), file_(hdf5::open_input(path)) {}

  double fact(const char* name) const {
    const std::string text = hdf5::read_text(file_, name).value_or("");
    REQUIRE(!text.empty(), "{} has no {}: it is no result of comm_bench on several ranks", path_, name);
    return parse_number(text, fmt::format("{} of {}", name, path_));
  }

  std::vector<double> numbers(const char* name) const { return column<double>(name, H5T_NATIVE_DOUBLE); }

  std::vector<std::string> texts(const char* name) const {
    const Handle type = hdf5::text_type();
    std::vector<std::string> texts;
    for (char* const text : column<char*>(name, type)) {
      texts.emplace_back(text == nullptr ? "" : text);
      H5free_memory(text);
    }
    return texts;
  }

 private:
  template <class T>
  std::vector<T> column(const char* name, hid_t type) const {
    const Handle set(H5Dopen2(file_, fmt::format("rows/{}", name).c_str(), H5P_DEFAULT), H5Dclose);
    REQUIRE(set.is_open(), "{} is no result of comm_bench: its rows have no {}", path_, name);
    const Handle space = hdf5::take(H5Dget_space(set), H5Sclose, "column {} of {} cannot be read", name, path_);
    std::vector<T> values(static_cast<std::size_t>(H5Sget_simple_extent_npoints(space)));
    hdf5::check(H5Dread(set, type, H5S_ALL, H5S_ALL, H5P_DEFAULT, values.data()), "column {} of {} cannot be read", name, path_);
    return values;
  }

  std::string path_;
  Handle file_;
};

}  // namespace

Measured read_measured(const std::string& path) {
  const File file(path);
  Measured found{{file.fact("latency_s"), file.fact("bandwidth_limit")}, {}};
  const auto verdict = file.texts("verdict"), name = file.texts("case"), memory = file.texts("memory"), topology = file.texts("topology"),
             operation = file.texts("operation"), way = file.texts("way");
  const auto workers = file.numbers("workers"), ranks = file.numbers("ranks"), bytes = file.numbers("bytes"),
             seconds = file.numbers("t_p50_s"), oversubscribed = file.numbers("oversubscribed");
  for (std::size_t k = 0; k < verdict.size(); ++k)
    if (verdict[k] == "PASSED" && memory.at(k) == "host")
      found.rows.push_back({name.at(k), topology.at(k), operation.at(k), way.at(k), static_cast<int>(workers.at(k)),
                            static_cast<int>(ranks.at(k)), bytes.at(k), seconds.at(k), oversubscribed.at(k) > 0});
  return found;
}

}  // namespace skewbench::topology
