#include "base/spread_values.h"

#include <gtest/gtest.h>

#include <cmath>
#include <string>

#include "kernels/testing/test_arrays.h"

namespace skewbench::spread_values_test {

SpreadValues read(const std::string& text, int workers = 3, uint64_t seed = 1) {
  return {"--latency", text, {0.5, 100}, workers, seed, Purpose::latency};
}
std::string refusal(const std::string& text) {
  return skewbench::refusal([&] { read(text); });
}

TEST(SpreadValues, SharedPerWorkerAndPerLinkValues) {
  EXPECT_EQ(read("2")(1), 2);
  EXPECT_EQ(read("2")(1, 2), 2);
  EXPECT_EQ(read("1,2,3")(1), 2);
  EXPECT_EQ(read("1,2,3")(1, 2), 2);
  EXPECT_EQ(read("1,2,3,4,5,6,7,8,9")(1, 2), 6);
}

TEST(SpreadValues, DrawsHaveTheirDistributionWithinTheLimits) {
  constexpr int kMany = 20000;
  const SpreadValues uniform = read("uniform:10:30", kMany), normal = read("normal:20:4", kMany),
                     wide = read("normal:20:1000", kMany);
  double sum = 0, squares = 0, of_normal = 0, squares_of_normal = 0;
  for (int i = 0; i < kMany; ++i) {
    EXPECT_TRUE(uniform(i) >= 10 && uniform(i) <= 30);
    EXPECT_TRUE(wide(i) >= 0.5 && wide(i) <= 100);
    sum += uniform(i) / kMany;
    squares += std::pow(uniform(i) - 20, 2) / kMany;
    of_normal += normal(i) / kMany;
    squares_of_normal += std::pow(normal(i) - 20, 2) / kMany;
  }
  EXPECT_NEAR(sum, 20, 0.2);  // five standard errors
  EXPECT_NEAR(std::sqrt(squares), 20 / std::sqrt(12.), 0.2);
  EXPECT_NEAR(of_normal, 20, 0.15);
  EXPECT_NEAR(std::sqrt(squares_of_normal), 4, 0.1);
  EXPECT_NE(uniform(1, 2), uniform(2, 1));
  EXPECT_NE(uniform(1), read("uniform:10:30", kMany, 2)(1));
}

TEST(SpreadValues, ErrorsNameTheOptionAndTheValue) {
  EXPECT_EQ(refusal("0.1"), "--latency must be from 0.5 to 100, not 0.1");
  EXPECT_EQ(refusal("1,2"),
            "--latency has 2 values for 3 workers; give one value, or one per worker, or change --workers");
  for (const char* text : {"", "1,,2", "nan", "gamma:1:2", "uniform", "uniform:3", "uniform:3:1", "uniform:1:2:3",
                           "normal:3:-1", "normal:x:1"})
    EXPECT_THROW(read(text), Error) << text;
}

}  // namespace skewbench::spread_values_test
