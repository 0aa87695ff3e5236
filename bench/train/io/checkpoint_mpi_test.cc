// Tests that every algorithm resumes bit for bit, and that unusable checkpoints are reported.
// ranks: 1 2 3
#include "bench/train/io/checkpoint.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "base/compare.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/testing/short_run.h"
#include "bench/train/testing/variations.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::checkpoint_mpi_test {

namespace fs = std::filesystem;

constexpr int kWorkers = 7;  // divides unevenly among 2 or 3 ranks
const Checkpoints::Identity kIdentity{"a case", "a program", [] { return std::string("some-data"); }};

RunHistory past_at(int64_t step) {
  RunHistory past;
  past.costs.step = step;
  return past;
}

/// Provides a folder shared by all ranks. Rank 0 creates and removes it.
class CheckpointTest : public testing::Test {
 protected:
  void SetUp() override {
    int64_t number = getpid();
    MPI_CALL(MPI_Bcast(&number, 1, MPI_INT64_T, 0, world_.handle()));
    folder_ = fs::temp_directory_path() / fmt::format("skewbench_checkpoint_{}", number);
    if (world_.rank() == 0) fs::create_directory(folder_);
    wait();
  }
  void TearDown() override {
    wait();
    if (world_.rank() == 0) fs::remove_all(folder_);
  }
  void wait() { MPI_CALL(MPI_Barrier(world_.handle())); }
  std::string file(int64_t step) const { return folder_ / fmt::format("run.step-{}.checkpoint", step); }
  Checkpoints checkpoints(const exchange::Communicator& communicator, const Checkpoints::Identity& identity = kIdentity,
                          IfChanged if_changed = IfChanged::error) const {
    return {folder_ / "run.h5", identity, {0, if_changed}, communicator};
  }

  const exchange::Communicator &world_ = *exchange::test_communicator(), alone_{MPI_COMM_SELF};
  fs::path folder_;
};

/// Runs five steps on `from`, restores its checkpoint on `to`, and compares the two after four more steps.
TEST_F(CheckpointTest, EveryAlgorithmResumesBitForBitOnAnotherNumberOfRanks) {
  for (const AlgorithmEntry& entry : algorithm_table()) {
    std::vector<Tried> cases = cases_to_try(entry);
    cases.push_back({for_three_steps(entry.name), entry.is_asynchronous ? "/network=edge" : "/stream=uniform:8:40"});
    cases.push_back({for_three_steps(entry.name), "/network=gpu_nodes"});
    if (entry.tolerates_absence) cases.push_back({variations(entry).back(), "/epochs=9steps/absence=random:4:2"});
    if (find_algorithm(entry.name).parameters.has("group"))
      for (const char* options : {"", "/codec=int4"}) cases.push_back({entry.name + ":group=2", options});
    for (const auto& [algorithm, options] : cases) {
      const int64_t workers = kWorkers * group_size_of(find_algorithm(algorithm).parameters);
      const Settings settings = check_options(from_case_string(fmt::format(
          "train:synthetic:6x6x1,3,84,40/logistic/none/{}/n{}/label:60/{}/seed2/batch=3/lr-schedule=warmup:1{}{}",
          entry.default_topology, workers, algorithm, options,
          entry.tolerates_message_loss && !options.starts_with("/codec") ? "/drop=0.2" : "")));
      SCOPED_TRACE(settings.case_string);
      const CaseData data = load_case(settings);
      for (const auto& [from, to] : {std::pair(&world_, &alone_), std::pair(&alone_, &world_)}) {
        Trainer<float> first(settings, data.dataset, data.partition, *from),
            second(settings, data.dataset, data.partition, *to);
        for (int step = 0; step < 5; ++step) first.step(step / 4.0);
        if (from == &world_ || world_.rank() == 0) {
          EXPECT_EQ(checkpoints(*from).write(first.context().state(), past_at(5)), "");
        }
        wait();
        EXPECT_EQ(checkpoints(*to).read(second.context().state()).costs.step, 5);
        for (int step = 5; step < 9; ++step) {
          first.step(step / 4.0);
          second.step(step / 4.0);
        }

        auto &one = first.context(), &other = second.context();
        EXPECT_EQ(take_losses(one), take_losses(other));
        one.complete_models();
        other.complete_models();
        const auto size = static_cast<std::size_t>(one.layout().size());
        for (int i = std::max(one.first(), other.first()); i < std::min(one.last(), other.last()); ++i) {
          const Comparison same =
              compare_bits(std::span<const float>(other.x(i), size), std::span<const float>(one.x(i), size));
          EXPECT_TRUE(same.ok) << "worker " << i << ": " << same.summary;
          EXPECT_EQ(other.meter().ledger.sent_by(i).payload, one.meter().ledger.sent_by(i).payload);
          EXPECT_EQ(other.meter().clock.now(i), one.meter().clock.now(i));
        }
      }
    }
  }
}

TEST_F(CheckpointTest, HoldsNoRedundantVectors) {
  const std::pair<const char*, int> cases[] = {
      {"complete/n16/iid/all_reduce_sgd", 2},          // one model and its momentum
      {"binary_tree/n16/iid/relaysgd", 16 + 16 + 30},  // models, momenta, and a message per directed edge
      {"double_binary_trees/n16/iid/relaysgd", 16 + 16 + 30}};
  for (const auto& [scheme, vectors] : cases) {
    const Settings settings =
        parse_case(fmt::format("train:synthetic:32x32x1,10,64,10/logistic/none/{}/seed1/batch=2", scheme));
    const CaseData data = load_case(settings);
    Trainer<float> trainer(settings, data.dataset, data.partition, world_);
    const auto vector_bytes = static_cast<std::size_t>(trainer.context().layout().size()) * sizeof(float);
    for (const int step : {1, 2}) {
      trainer.step(0);
      EXPECT_EQ(checkpoints(world_).write(trainer.context().state(), past_at(step)), "");
      EXPECT_EQ(fs::file_size(file(step)) / vector_bytes, vectors) << scheme;
    }
  }
}

/// A small state whose values encode the step and the worker.
struct SmallState {
  explicit SmallState(const exchange::Communicator& communicator)
      : placement(kWorkers, communicator.size(), communicator.rank()), state(placement.first(), placement.last()) {
    array = state.declare_worker("numbers", ScalarType::f64, 1000);
  }
  void set(double step) {
    for (int i = state.first(); i < state.last(); ++i)
      std::ranges::fill(state.worker<double>(array, i), 100 * step + i);
  }
  void expect(double step) {
    for (int i = state.first(); i < state.last(); ++i)
      for (const double value : state.worker<double>(array, i)) ASSERT_EQ(value, 100 * step + i);
  }
  exchange::Placement placement;
  StateTable state;
  int array;
};

TEST_F(CheckpointTest, WarnsAboutDamageAndFallsBackToThePreviousCheckpoint) {
  SmallState state(world_);
  Checkpoints writer = checkpoints(world_);
  const auto write = [&](int64_t step) {
    state.set(static_cast<double>(step));
    EXPECT_EQ(writer.write(state.state, past_at(step)), "");
  };
  const auto expect_read = [&](int64_t step, std::size_t warnings) {
    wait();
    state.set(-1);
    Checkpoints reader = checkpoints(world_);
    EXPECT_EQ(reader.read(state.state).costs.step, step);
    state.expect(step == 0 ? -1.0 : static_cast<double>(step));
    EXPECT_EQ(reader.warnings().size(), world_.rank() == 0 ? warnings : 0);
    for (const std::string& warning : reader.warnings())
      EXPECT_NE(warning.find("is damaged"), std::string::npos) << warning;
  };
  expect_read(0, 0);
  for (const int64_t step : {8, 9, 10}) write(step);
  EXPECT_FALSE(fs::exists(file(8))) << "two are kept";
  expect_read(10, 0);
  const auto size = static_cast<int64_t>(fs::file_size(file(10)));
  for (const int64_t place : {int64_t{3}, size / 2, size - 1}) {
    if (world_.rank() == 0) {
      std::fstream bytes(file(10), std::ios::in | std::ios::out | std::ios::binary);
      bytes.seekg(place);
      const int byte = bytes.get();
      bytes.seekp(place);
      bytes.put(static_cast<char>(byte ^ 4));
    }
    expect_read(9, 1);
    write(10);
  }
  for (const int64_t left : {size - 1, size / 2, int64_t{0}}) {
    if (world_.rank() == 0) fs::resize_file(file(10), static_cast<std::uintmax_t>(left));
    expect_read(9, 1);
  }
  if (world_.rank() == 0) fs::resize_file(file(9), 10);
  wait();
  const std::string message = refusal([&] { checkpoints(world_).read(state.state); });
  EXPECT_NE(message.find("no checkpoint can be read: " + file(10)), std::string::npos) << message;
  EXPECT_EQ(checkpoints(world_, kIdentity, IfChanged::restart).read(state.state).costs.step, 0);
}

TEST_F(CheckpointTest, ACheckpointWithoutAccessPreventsAFreshStart) {
  SmallState state(world_);
  if (world_.rank() == 0) fs::create_symlink(folder_ / "not_mounted", file(3));  // permissions would not stop root
  const std::string message = refusal([&] { checkpoints(world_).read(state.state); });
  EXPECT_NE(message.find("no checkpoint can be read: " + file(3)), std::string::npos) << message;
}

TEST_F(CheckpointTest, RejectsAnotherCaseAndByDefaultAChangedProgramOrData) {
  SmallState state(world_);
  state.set(3);
  EXPECT_EQ(checkpoints(world_).write(state.state, past_at(3)), "");
  const auto why = [&](Checkpoints::Identity identity, IfChanged if_changed = IfChanged::error) {
    return refusal([&] { checkpoints(world_, identity, if_changed).read(state.state); });
  };
  const Checkpoints::Identity other_data{kIdentity.case_string, kIdentity.program,
                                         [] { return std::string("other-data"); }};
  const Checkpoints::Identity other_program{kIdentity.case_string, "another", kIdentity.data},
      other_case{"b", kIdentity.program, kIdentity.data};
  EXPECT_NE(why(other_case).find("belongs to case a case, not b; resume it"), std::string::npos) << why(other_case);
  EXPECT_NE(why(other_case, IfChanged::resume), "") << "no option accepts another case's state";
  EXPECT_NE(why(other_data).find("the data have changed since"), std::string::npos) << why(other_data);
  EXPECT_NE(why(other_program).find("the program has changed since"), std::string::npos) << why(other_program);
  state.set(-1);
  const RunHistory past = checkpoints(world_, other_data, IfChanged::resume).read(state.state);
  EXPECT_EQ(past.costs.step, 3);
  EXPECT_NE(past.history.find("the data have changed"), std::string::npos) << past.history;
  state.expect(3);
  EXPECT_EQ(checkpoints(world_, other_program, IfChanged::restart).read(state.state).costs.step, 0);
}

TEST_F(CheckpointTest, AFullDiskKeepsEarlierCheckpoints) {
  SmallState state(world_);
  state.set(1);
  Checkpoints writer = checkpoints(world_);
  EXPECT_EQ(writer.write(state.state, past_at(1)), "");
  rlimit before{};
  getrlimit(RLIMIT_FSIZE, &before);
  const auto handler = signal(SIGXFSZ, SIG_IGN);  // a write beyond the limit then fails as on a full disk
  const rlimit small{20'000, before.rlim_max};
  setrlimit(RLIMIT_FSIZE, &small);
  EXPECT_EQ(writer.write(state.state, past_at(2)), "File too large");
  setrlimit(RLIMIT_FSIZE, &before);
  signal(SIGXFSZ, handler);
  wait();
  EXPECT_EQ(std::distance(fs::directory_iterator(folder_), {}), 1) << "the failed checkpoint left a file behind";
  EXPECT_EQ(checkpoints(world_).read(state.state).costs.step, 1);
}

}  // namespace skewbench::train::checkpoint_mpi_test
