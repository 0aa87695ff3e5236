// Tests the environment description: its keys and their order, cores, ranks and the git revision.
// ranks: 1 2 5
#include "bench/harness/environment.h"

#include <gtest/gtest.h>
#include <sched.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>

#include "base/partial_file.h"
#include "bench/harness/gpu_affinity.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::harness::environment_mpi_test {

TEST(GpuAffinity, OnlyRanksWithoutACpuOfTheirGpuAreReported) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const std::filesystem::path devices = fmt::format("{}/devices-{}", testing::TempDir(), getpid());
  for (const auto& [id, cpus] : {std::pair{"0000:01:00.0", "8000,0-7999"}, {"0000:81:00.0", "8000-8015,8100"}}) {
    std::filesystem::create_directories(devices / id);
    std::ofstream(devices / id / "local_cpulist") << cpus << "\n";
    std::ofstream(devices / id / "numa_node") << "1\n";
  }
  const int last = communicator.size() - 1;
  const auto warning = [&](const char* last_gpu) {
    const char* const gpu = communicator.rank() == last ? last_gpu : "0000:01:00";
    return gpu_affinity_warning(exchange::gather_properties(communicator, [&] { return gpu_affinity(gpu, devices); }));
  };
  EXPECT_EQ(warning("0000:01:00"), "");
  EXPECT_EQ(warning("0000:ff:00"), "") << "its NUMA node is unknown";
  const std::string expected =
      fmt::format(": {0} (1 of {1}); rank {0} on {2} has GPU 0000:81:00 on NUMA node 1, with CPUs 8000-8015,8100;",
                  last, communicator.size(), host_name());
  EXPECT_PRED_FORMAT2(testing::IsSubstring, expected, warning("0000:81:00"));
  std::filesystem::remove_all(devices);
}

TEST(Environment, CoresAreTheUnionOfWhatTheRanksMayUse) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  cpu_set_t before;
  ASSERT_EQ(sched_getaffinity(0, sizeof before, &before), 0);
  const Cores all = count_cores(communicator.handle());
  EXPECT_EQ(all.ranks, communicator.size());
  EXPECT_GE(all.cores, 1);  // python/tests/launch/launch_test.py checks the count on several kinds of machine
  EXPECT_EQ(all.is_oversubscribed, all.ranks > all.cores);
  EXPECT_EQ(all.hosts, std::vector<std::string>(static_cast<std::size_t>(all.ranks), host_name()));

  // Bind all ranks to one core that rank 0 may use.
  int core = 0;
  while (!CPU_ISSET(core, &before)) ++core;
  MPI_CALL(MPI_Bcast(&core, 1, MPI_INT, 0, communicator.handle()));
  cpu_set_t one;
  CPU_ZERO(&one);
  CPU_SET(core, &one);
  ASSERT_EQ(sched_setaffinity(0, sizeof one, &one), 0);
  const Cores bound = count_cores(communicator.handle());
  ASSERT_EQ(sched_setaffinity(0, sizeof before, &before), 0);
  EXPECT_EQ(bound.cores, 1);
  EXPECT_EQ(bound.is_oversubscribed, communicator.size() > 1);
}

TEST(Environment, PlacementAbbreviatesBlockAndCyclicRanges) {
  std::vector<std::string> blocks, dealt;
  for (int rank = 0; rank < 1024; ++rank) {
    blocks.push_back(rank < 512 ? "n1" : "n2");
    dealt.push_back(rank % 4 == 0 ? "n1" : "n2");
  }
  EXPECT_EQ(placement_text(blocks), "n1: 0-511, n2: 512-1023");
  dealt.resize(9);
  EXPECT_EQ(placement_text(dealt), "n1: 0-8:4, n2: 1-3 5-7");
  EXPECT_EQ(placement_text({"b", "a", "b", "b", "a"}), "a: 1 4, b: 0 2-3");
}

TEST(Environment, SettingsOmitSecretsAndLauncherVariables) {
  const std::string before = communication_settings();
  const std::map<std::string, std::string> variables = {{"UCX_TLS", "tcp"},
                                                        {"NCCL_DEBUG", "WARN"},
                                                        {"OMPI_MCA_btl_tcp_if_include", "eth0"},
                                                        {"FI_PROVIDER", "verbs"},
                                                        {"OMPI_COMM_WORLD_RANK_", "3"},
                                                        {"UCX_SECRET", "x"},
                                                        {"OMPI_MCA_orte_hnp_uri", "1.0;tcp://10.0.0.1:5"},
                                                        {"PMIX_MCA_x", "usock://tmp"},
                                                        {"AWS_SECRET_ACCESS_KEY", "x"}};
  for (const auto& [name, value] : variables) setenv(name.c_str(), value.c_str(), 1);
  const std::string after = communication_settings();
  for (const auto& [name, value] : variables) unsetenv(name.c_str());
  std::vector<std::string> added;
  std::istringstream words(after);
  for (std::string word; words >> word;)
    if (before.find(word) == std::string::npos) added.push_back(word);
  EXPECT_EQ(added, (std::vector<std::string>{"FI_PROVIDER=verbs", "NCCL_DEBUG=WARN", "OMPI_MCA_btl_tcp_if_include=eth0",
                                             "UCX_TLS=tcp"}));
}

TEST(Environment, HasTheKeysOfTheSchemaAndNoEmptyValue) {
  const auto texts = describe_environment({.ranks = 3, .cores = 2, .is_oversubscribed = true, .hosts = {"a", "b", "a"}},
                                          "train --epochs 1");
  std::vector<std::string> keys;
  for (const auto& [key, value] : texts) {
    keys.push_back(key);
    EXPECT_FALSE(value.empty()) << key;
    EXPECT_EQ(value.find('\n'), std::string::npos) << key;
  }
  EXPECT_EQ(keys, (std::vector<std::string>{"version", "git_revision", "git_dirty", "cpu", "cores", "ranks",
                                            "oversubscribed", "mpi", "hdf5", "compiler", "placement", "job",
                                            "node_list", "settings", "argv", "host"}));
  std::map<std::string, std::string> values(texts.begin(), texts.end());
  EXPECT_EQ(values["cores"], "2");
  EXPECT_EQ(values["ranks"], "3");
  EXPECT_EQ(values["oversubscribed"], "yes");
  EXPECT_EQ(values["placement"], "a: 0 2, b: 1");
  EXPECT_EQ(values["argv"], "train --epochs 1");
  // Revision and dirty flag are either both known or both unknown.
  if (values["git_revision"] == "unknown") {
    EXPECT_EQ(values["git_dirty"], "unknown");
  } else {
    EXPECT_GE(values["git_revision"].size(), 40u);
    EXPECT_EQ(values["git_revision"].find_first_not_of("0123456789abcdef"), std::string::npos)
        << values["git_revision"];
    EXPECT_TRUE(values["git_dirty"] == "yes" || values["git_dirty"] == "no");
  }
}

}  // namespace skewbench::harness::environment_mpi_test
