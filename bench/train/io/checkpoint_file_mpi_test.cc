// Tests who moves the bytes of a checkpoint. MPI's profiling interface counts the calls, and makes MPI-IO fail.
// ranks: 8
// own program: it replaces functions of MPI
#include <gtest/gtest.h>

#include <map>

#include "bench/train/io/checkpoint.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/temporary_folder.h"
#include "kernels/testing/test_arrays.h"

namespace {

struct Counts {
  int64_t collectives = 0, received_bytes = 0, opened_files = 0, written_bytes = 0;
} counts;

enum class Fault { none, cannot_open, writes_half, loses_silently } fault = Fault::none;

void count_received(int64_t count, MPI_Datatype type) {
  int size = 0;
  PMPI_Type_size(type, &size);
  counts.received_bytes += count * size;
}

/// Counts what a root receives.
void count_collective(int64_t count, MPI_Datatype type) {
  ++counts.collectives;
  count_received(count, type);
}

int64_t size_of(MPI_Comm ranks) {
  int size = 0;
  PMPI_Comm_size(ranks, &size);
  return size;
}

}  // namespace

extern "C" {

int MPI_Recv(void* data, int count, MPI_Datatype type, int from, int tag, MPI_Comm ranks, MPI_Status* status) {
  count_received(count, type);
  return PMPI_Recv(data, count, type, from, tag, ranks, status);
}
int MPI_Bcast(void* data, int count, MPI_Datatype type, int root, MPI_Comm ranks) {
  count_collective(count, type);
  return PMPI_Bcast(data, count, type, root, ranks);
}
int MPI_Allreduce(const void* from, void* to, int count, MPI_Datatype type, MPI_Op operation, MPI_Comm ranks) {
  count_collective(count * size_of(ranks), type);
  return PMPI_Allreduce(from, to, count, type, operation, ranks);
}
int MPI_Allgather(const void* from, int sent, MPI_Datatype sent_type, void* to, int received, MPI_Datatype type,
                  MPI_Comm ranks) {
  count_collective(received * size_of(ranks), type);
  return PMPI_Allgather(from, sent, sent_type, to, received, type, ranks);
}
int MPI_Gather(const void* from, int sent, MPI_Datatype sent_type, void* to, int received, MPI_Datatype type, int root,
               MPI_Comm ranks) {
  count_collective(received * size_of(ranks), type);
  return PMPI_Gather(from, sent, sent_type, to, received, type, root, ranks);
}
int MPI_Gatherv(const void* from, int sent, MPI_Datatype sent_type, void* to, const int received[], const int offsets[],
                MPI_Datatype type, int root, MPI_Comm ranks) {
  const int64_t last = size_of(ranks) - 1;
  count_collective(offsets[last] + received[last], type);
  return PMPI_Gatherv(from, sent, sent_type, to, received, offsets, type, root, ranks);
}
int MPI_File_open(MPI_Comm ranks, const char* name, int mode, MPI_Info info, MPI_File* file) {
  ++counts.opened_files;
  return fault == Fault::cannot_open ? MPI_ERR_IO : PMPI_File_open(ranks, name, mode, info, file);
}
int MPI_File_write_at(MPI_File file, MPI_Offset offset, const void* data, int count, MPI_Datatype type,
                      MPI_Status* status) {
  if (fault == Fault::loses_silently) return PMPI_Status_set_elements(status, type, count);
  counts.written_bytes += count;
  return PMPI_File_write_at(file, offset, data, fault == Fault::writes_half ? count / 2 : count, type, status);
}

}  // extern "C"

namespace skewbench::train {
namespace {

namespace fs = std::filesystem;

constexpr int kWorkers = 11;
constexpr int64_t kLength = 300'000;  // doubles; two workers take more than one piece
constexpr int64_t kWorkerBytes = kLength * sizeof(double);

/// State of every kind, whose values tell the step, the owner and the place.
struct State {
  explicit State(const exchange::Communicator& communicator, int workers = kWorkers,
                 const std::vector<std::string>& names = {"vector"}, int64_t length = kLength)
      : placement(workers, communicator.size(), communicator.rank()), table(placement.first(), placement.last()) {
    for (const std::string& name : names) table.declare_worker(name, ScalarType::f64, length);
    table.declare_edges("edges", ScalarType::f64, 3, {{0, 1}, {0, 9}, {5, 0}, {10, 2}});
    table.declare_global("global", ScalarType::f64, 5);
    const auto write = [this](int worker) {
      REQUIRE(worker != unwritable, "worker {} cannot be serialised", worker);
      return growing[worker];
    };
    const auto read = [this](int worker, std::span<const int64_t> numbers) {
      REQUIRE(worker != unreadable, "worker {} cannot be restored", worker);
      growing[worker].assign(numbers.begin(), numbers.end());
    };
    table.declare_growing({"growing", write, read});
  }

  void set(int step) {
    for_each_value(step, [](double& value, double wanted) { value = wanted; });
    growing = growing_at(step);
  }
  void expect(int step) {
    int64_t wrong = 0;
    for_each_value(step, [&](double& value, double wanted) { wrong += value != wanted; });
    EXPECT_EQ(wrong, 0);
    EXPECT_EQ(growing, growing_at(step));
  }

  template <class Action>
  void for_each_value(int step, Action action) {
    for (const StateTable::Array& array : table.arrays()) {
      for (std::size_t i = 0; i < array.owners.size(); ++i) {
        const auto [from, to] = array.owners[i];
        auto* const values = static_cast<double*>(array.memory[i].data());
        for (int k = 0; k < array.length; ++k) action(values[k], 1e6 * k + 1e4 * step + 100 * from + to);
      }
    }
  }
  std::map<int, std::vector<int64_t>> growing_at(int step) const {
    std::map<int, std::vector<int64_t>> numbers;
    for (int worker = table.first(); worker < table.last(); ++worker)
      numbers[worker].assign(static_cast<std::size_t>(worker * step), worker + step);
    return numbers;
  }

  exchange::Placement placement;
  StateTable table;
  std::map<int, std::vector<int64_t>> growing;
  int unwritable = -1, unreadable = -1;  // workers
};

/// Returns how many bytes this process has read from files.
int64_t bytes_read() {
  std::string name;
  int64_t bytes = 0;
  std::ifstream("/proc/self/io") >> name >> bytes;
  return bytes;
}

class CheckpointFileTest : public testing::Test {
 protected:
  void SetUp() override {
    std::string root = own_.path();
    MPI_CALL(MPI_Bcast(root.data(), static_cast<int>(root.size()), MPI_CHAR, 0, world_.handle()));
    shared_ = fs::path(root) / "nfs:a name" / std::string(250, 'x');  // MPI libraries dislike colons and long paths
    folder_ = shared_;
    if (world_.rank() == 0) fs::create_directories(shared_);
    wait();
  }
  void TearDown() override {
    fs::current_path(started_in_);
    wait();
  }
  /// Makes one path name the shared folder on some ranks, and a folder of their own on the others.
  void use_same_path(bool is_apart) {
    fs::current_path(is_apart ? fs::path(own_.path()) : shared_);
    folder_ = ".";
  }
  void wait() { MPI_CALL(MPI_Barrier(world_.handle())); }

  Checkpoints checkpoints(const exchange::Communicator& communicator) const {
    return {folder_ / "run.h5", {"a case", "a program", [] { return std::string("data"); }}, {}, communicator};
  }
  /// Returns the calls of this rank.
  Counts write(State& state, int step, const exchange::Communicator& communicator) {
    RunHistory past;
    past.costs.step = step;
    state.set(step);
    counts = {};
    EXPECT_EQ(checkpoints(communicator).write(state.table, past), "");
    return counts;
  }
  Counts expect_read(State& state, int step, const exchange::Communicator& communicator) {
    state.set(0);
    counts = {};
    EXPECT_EQ(checkpoints(communicator).read(state.table).costs.step, step);
    state.expect(step);
    return counts;
  }
  std::string file(int step) const { return shared_ / fmt::format("run.step-{}.checkpoint", step); }

  const exchange::Communicator& world_ = *exchange::test_communicator();
  const TemporaryFolder own_;
  const fs::path started_in_ = fs::current_path();
  fs::path shared_, folder_;
};

TEST_F(CheckpointFileTest, EachRankMovesItsOwnWorkersAndThreeRanksResume) {
  State state(world_);
  const Counts writing = write(state, 1, world_);
  EXPECT_LT(writing.received_bytes, 1'000'000);
  EXPECT_EQ(writing.written_bytes / kWorkerBytes, state.table.last() - state.table.first());
  EXPECT_EQ(std::distance(fs::directory_iterator(shared_), {}), 1);

  MPI_Comm part = MPI_COMM_NULL;
  MPI_CALL(MPI_Comm_split(world_.handle(), world_.rank() / 3, 0, &part));
  const exchange::Communicator few(part);  // 3, 3 and 2 ranks
  MPI_CALL(MPI_Comm_free(&part));
  State resumed(few);
  const int64_t before = bytes_read();
  EXPECT_LT(expect_read(resumed, 1, few).received_bytes, 1'000'000);
  EXPECT_LE((bytes_read() - before) / kWorkerBytes, 2 * (resumed.table.last() - resumed.table.first()));
}

TEST_F(CheckpointFileTest, TheCollectivesGrowWithNeitherWorkersNorArrays) {
  State small(world_, kWorkers, {"a"}, 10), large(world_, 200, {"a", "b", "c", "d"}, 10);
  const int64_t writing = write(small, 1, world_).collectives;
  const int64_t reading = expect_read(small, 1, world_).collectives;
  EXPECT_LE(writing, 6);
  EXPECT_EQ(write(large, 2, world_).collectives, writing);
  EXPECT_EQ(expect_read(large, 2, world_).collectives, reading);
}

TEST_F(CheckpointFileTest, EveryWayOfWritingGivesTheSameFile) {
  constexpr int64_t kShort = 1000;
  std::string wanted;
  if (world_.rank() == 0) {
    const exchange::Communicator alone(MPI_COMM_SELF);
    State state(alone, kWorkers, {"vector"}, kShort);
    EXPECT_EQ(write(state, 1, alone).opened_files, 0) << "a single rank needs no MPI-IO";
    wanted = file_bytes(file(1));
  }
  State state(world_, kWorkers, {"vector"}, kShort);
  for (const Fault tried : {Fault::none, Fault::cannot_open, Fault::writes_half, Fault::loses_silently}) {
    if (world_.rank() % 3 == 0) fault = tried;
    EXPECT_EQ(write(state, 1, world_).written_bytes > 0, fault == Fault::none || fault == Fault::writes_half);
    fault = Fault::none;
    EXPECT_TRUE(world_.rank() != 0 || file_bytes(file(1)) == wanted) << "fault " << static_cast<int>(tried);
  }
}

TEST_F(CheckpointFileTest, RanksWithAFolderOfTheirOwnGoThroughRank0AndLeaveItsFilesAlone) {
  State state(world_);
  write(state, 1, world_);
  const bool is_apart = world_.rank() % 2 == 1;
  use_same_path(is_apart);
  if (is_apart) {
    own_.write("run.checkpoint.partial", "left by another run");
    fs::copy_file(file(1), own_.path("run.step-2.checkpoint"));
  }
  EXPECT_EQ(write(state, 2, world_).opened_files, is_apart ? 0 : 1);
  EXPECT_TRUE(!is_apart || file_bytes(own_.path("run.checkpoint.partial")) == "left by another run");
  EXPECT_EQ(expect_read(state, 2, world_).received_bytes > kWorkerBytes, is_apart);
  folder_ = shared_;
  expect_read(state, 2, world_);
}

TEST_F(CheckpointFileTest, AnErrorOfOneRankReachesAll) {
  use_same_path(/*is_apart=*/world_.rank() != 0);
  State state(world_, 4 * 8);  // each rank has pieces left to receive after its first worker
  write(state, 1, world_);
  state.unwritable = 4;
  state.unreadable = 8;
  EXPECT_EQ(refusal([&] { write(state, 2, world_); }), "worker 4 cannot be serialised");
  EXPECT_EQ(refusal([&] { expect_read(state, 1, world_); }), "worker 8 cannot be restored");
  State other(world_, 4 * 8, {"other"});
  EXPECT_EQ(refusal([&] { expect_read(other, 1, world_); }),
            "cannot resume: the checkpoint has 'vector of 1 x 2400000 bytes' where this program expects "
            "'other of 1 x 2400000 bytes'");
}

TEST_F(CheckpointFileTest, ADamagedWorkerLeavesAllStateAsItWas) {
  State state(world_);
  write(state, 1, world_);
  if (world_.rank() == 0)
    std::fstream(file(1), std::ios::in | std::ios::out).seekp(kWorkers * kWorkerBytes - 1000) << "damage";
  EXPECT_NE(refusal([&] { expect_read(state, 1, world_); }).find("the checksum of worker 10"), std::string::npos);
  state.expect(0);
}

TEST_F(CheckpointFileTest, AnEarlierFormatIsRejectedAndNotTakenForDamage) {
  if (world_.rank() == 0) {
    std::ofstream earlier(file(1));
    for (const std::string_view text : {"skewbench checkpoint 2\n", "a case", "a program", "data"}) {
      const int64_t length = std::ssize(text);
      earlier.write(reinterpret_cast<const char*>(&length), sizeof length) << text;
    }
  }
  State state(world_);
  EXPECT_NE(refusal([&] { expect_read(state, 1, world_); }).find("has another format"), std::string::npos);
}

}  // namespace
}  // namespace skewbench::train
