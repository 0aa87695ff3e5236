#include "bench/train/io/build_hash.h"

#include <gtest/gtest.h>

#include "bench/train/models/models.h"

namespace skewbench::train::build_hash_test {

TEST(BuildHash, LeavesOutOtherAlgorithmsAndModels) {
  const std::string before =
      "1  bench/train/algorithms/d_psgd.cc\n1  bench/train/algorithms/dgc.cc\n1  "
      "bench/train/algorithms/relaysgd.cc\n1  "
      "bench/train/models/lenet.cc\n1  kernels/mix/mix.h\n";
  const auto is_same_after = [&](const std::string& path, const std::string& algorithm) {
    std::string after = before;
    after[after.find(path) - 3] = '2';
    return build_hash(algorithm, "lenet", after.c_str()) == build_hash(algorithm, "lenet", before.c_str());
  };
  EXPECT_TRUE(is_same_after("bench/train/algorithms/relaysgd.cc", "d_psgd"));
  EXPECT_FALSE(is_same_after("bench/train/algorithms/relaysgd.cc", "relaysgd"));
  EXPECT_TRUE(is_same_after("bench/train/algorithms/dgc.cc", "skewscout:over=fedavg"));
  EXPECT_FALSE(is_same_after("bench/train/algorithms/dgc.cc", "skewscout")) << "skewscout runs on top of dgc";
  EXPECT_FALSE(is_same_after("bench/train/models/lenet.cc", "d_psgd"));
  EXPECT_FALSE(is_same_after("kernels/mix/mix.h", "d_psgd"));
  EXPECT_NE(std::string(driver_sources).find("  bench/train/algorithms/d_psgd.cc\n"), std::string::npos);
}

TEST(BuildHash, HashesOfTheAlgorithmAndTheModelCountOnlyTheirOwnFiles) {
  const auto counts = [](const char* algorithm, const std::string& path) {
    return algorithm_hash(algorithm, ("1  " + path).c_str()) != algorithm_hash(algorithm, "");
  };
  EXPECT_TRUE(counts("d_psgd", "bench/train/algorithms/d_psgd.cc"));
  EXPECT_TRUE(counts("skewscout", "bench/train/algorithms/dgc.cc"));
  EXPECT_TRUE(counts("fedavg", "bench/train/algorithms/local_rounds.h"));
  EXPECT_FALSE(counts("d_psgd", "bench/train/algorithms/dgc.cc"));
  EXPECT_FALSE(counts("d_psgd", "kernels/mix/mix.h"));
  EXPECT_NE(model_hash("resnet20", "1  bench/train/models/resnet.cc"), model_hash("resnet20", ""));
  EXPECT_EQ(model_hash("lenet", "1  bench/train/models/resnet.cc"), model_hash("lenet", ""));
}

TEST(BuildHash, CountsTheFileOfAVariant) {
  const auto counts = [](const char* model) {
    return build_hash("d_psgd", model, "1  bench/train/models/lenet5.cc\n") != build_hash("d_psgd", model, "");
  };
  EXPECT_TRUE(counts("lenet5_unpadded"));
  EXPECT_FALSE(counts("lenet"));
}

TEST(BuildHash, AddingAModelKeepsTheHashOfOthers) {
  const std::string before = build_hash("d_psgd", "resnet20"),
                    sources = driver_sources + std::string("1  bench/train/models/added.cc\n");
  const RegisteredModel added({"added_model", "", nullptr}, "bench/train/models/added.cc");
  EXPECT_EQ(build_hash("d_psgd", "resnet20", sources.c_str()), before);
  EXPECT_NE(build_hash("d_psgd", "added_model", sources.c_str()), build_hash("d_psgd", "added_model"));
  EXPECT_EQ(find_model("resnet20").file, "resnet.cc");
}

}  // namespace skewbench::train::build_hash_test
