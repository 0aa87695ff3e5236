// Tests case strings (round trip, normalisation, malformed input), the command line and learning rate schedules.
#include "bench/train/parsing/case_string.h"

#include <gtest/gtest.h>

#include "base/error.h"
#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/queries.h"
#include "bench/train/settings/learning_rate.h"
#include "kernels/testing/test_arrays.h"
#include "partitions/datasets/value_name.h"

namespace skewbench::train::settings_test {

constexpr const char* kStandard = "train:fashion_mnist/lenet/group/ring/n16/iid/d_psgd/seed1";

Options with(const std::map<std::string, std::string>& changes) {
  Options options;
  for (const auto& [name, value] : changes) set_option(options, name, value);
  return options;
}

const Options kDefaults;

TEST(CaseString, HoldsDefaultsAsSegmentsOnly) {
  EXPECT_EQ(to_case_string(Options()), kStandard);
  EXPECT_EQ(from_case_string(kStandard), Options());
}

/// The worker count and the seed follow a prefix, so they must be digits.
bool is_digits_only(const std::string& option) { return option == "workers" || option == "seed"; }

TEST(CaseString, EachOptionRoundTrips) {
  for (const auto& [name, default_value] : kDefaults.all())
    for (const std::string value : {"7", "0", "7:0.5,a+b"}) {
      const bool is_number = value.find(':') == std::string::npos;
      if (!is_number && is_digits_only(name)) continue;
      const Options options = with({{name, value}});
      const std::string text = to_case_string(options);
      EXPECT_EQ(from_case_string(text), options) << text;
      EXPECT_EQ(text == kStandard, value == default_value) << "--" << name << " in " << text;
    }
}

TEST(CaseString, AllOptionsTogetherSortedByKey) {
  Options options;
  for (const auto& [name, default_value] : kDefaults.all())
    set_option(options, name, is_digits_only(name) ? "12" : std::string("not-") + name);
  const std::string text = to_case_string(options);
  EXPECT_EQ(from_case_string(text), options);
  const std::string segments = "train:not-dataset/not-model/not-norm/not-topology/n12/not-skew/not-algorithm/seed12/";
  ASSERT_TRUE(text.starts_with(segments)) << text;
  std::string last;
  const std::vector<std::string> pairs = split_at('/', text.substr(segments.size()));
  for (const std::string& pair : pairs) {
    const std::string key = pair.substr(0, pair.find('='));
    EXPECT_LT(last, key);
    last = key;
  }
  EXPECT_EQ(pairs.size(), kDefaults.all().size() - 8);
}

TEST(CaseString, ValuesMayContainColonsAndResembleSegments) {
  for (const auto& changes : std::vector<std::map<std::string, std::string>>{
           {{"topology", "file:n16@00000007"}, {"dataset", "file:seed1 lr=0.1@1a2b3c4d"}},
           {{"dataset", "synthetic:8x8x1,4,64,16"}, {"skew", "dirichlet:0.1"}, {"norm", "group:8"}},
           {{"lr-schedule", "warmup:0.5,decay:2:0.1"}, {"trajectory", "true"}},
           {{"seed", "18446744073709551615"}, {"workers", "100000"}},
       }) {
    const Options options = with(changes);
    EXPECT_EQ(from_case_string(to_case_string(options)), options) << to_case_string(options);
  }
  EXPECT_NE(refusal([] { to_case_string(with({{"topology", "a/b"}})); }).find("--topology cannot be 'a/b'"),
            std::string::npos);
}

TEST(CaseString, OneValueHasOneCanonicalForm) {
  EXPECT_EQ(to_case_string(with({{"seed", "007"},
                                 {"skew", "label:80.0"},
                                 {"lr", "1e-1"},
                                 {"epochs", "3.0"},
                                 {"lr-schedule", "decay:02:.1"}})),
            "train:fashion_mnist/lenet/group/ring/n16/label:80/d_psgd/seed7/lr=0.1/lr-schedule=decay:2:0.1");
  EXPECT_EQ(from_case_string("train:fashion_mnist/lenet/group/ring/n016/iid/d_psgd/seed01/lr=5e-2"), Options());
}

TEST(CaseString, EachNumberHasOneCanonicalForm) {
  for (const auto& [typed, spelled] :
       std::map<std::string, std::string>{{"007", "7"},
                                          {"0.10", "0.1"},
                                          {"1e-1", "0.1"},
                                          {".5", "0.5"},
                                          {"5.", "5"},
                                          {"1e3", "1000"},
                                          {"-0.0", "0"},
                                          {"-0", "0"},
                                          {"0.1000000000000000055511151231257827", "0.1"},
                                          {"9223372036854775807", "9223372036854775807"},
                                          {"18446744073709551615", "18446744073709551615"},
                                          {"label:80.0", "label:80"},
                                          {"decay:02:1e-1,warmup:0.50", "decay:2:0.1,warmup:0.5"},
                                          {"synthetic:08x8.0x1,4,064,16", "synthetic:8x8x1,4,64,16"},
                                          {"hand:mix=01", "hand:mix=1"},
                                          {"050steps", "50steps"},
                                          {"mirror+crop:02", "mirror+crop:2"},
                                          {"resnet20", "resnet20"},
                                          {"resnet020", "resnet020"},
                                          {"fan-in", "fan-in"},
                                          {"nan", "nan"},
                                          {"inf", "inf"},
                                          {"1e999", "1e999"},
                                          {"0.9x", "0.9x"},
                                          {"", ""},
                                          {":", ":"},
                                          {"a::b", "a::b"},
                                          {"x", "x"},
                                          {"file:007.h5", "file:007.h5"}}) {
    EXPECT_EQ(partitions::canonicalize(typed), spelled) << typed;
    EXPECT_EQ(partitions::canonicalize(spelled), spelled);
  }
}

TEST(CaseString, OptionsMayComeInAnyOrderWithTheirDefaults) {
  const std::string start = std::string(kStandard) + "/";
  EXPECT_EQ(from_case_string(start + "lr=0.05/epochs=3"), Options());
  EXPECT_EQ(from_case_string(start + "lr=0.1/batch=8/epochs=9"),
            with({{"lr", "0.1"}, {"batch", "8"}, {"epochs", "9"}}));
}

TEST(CaseString, RejectsMalformedInput) {
  const std::string standard = kStandard;
  for (const auto& [text, part] : std::vector<std::pair<std::string, std::string>>{
           {"", "starts with 'train:'"},
           {"trian:" + standard.substr(6), "starts with 'train:'"},
           {" " + standard, "starts with 'train:'"},
           {"train:", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet", "DATASET/MODEL"},
           {"train:lenet/group/ring/n16/iid/d_psgd/seed1", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet/group/ring/16/iid/d_psgd/seed1", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet/group/ring/n/iid/d_psgd/seed1", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet/group/ring/n-1/iid/d_psgd/seed1", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet/group/ring/n1e1/iid/d_psgd/seed1", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet/group/ring/n16/iid/seed1", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet/group/ring/n16/iid/d_psgd/1", "DATASET/MODEL"},
           {"train:fashion_mnist/lenet/group/ring/n16/iid/d_psgd/seed", "DATASET/MODEL"},
           {"train:fashion_mnist//group/ring/n16/iid/d_psgd/seed1", "the model of"},
           {"train:fashion_mnist/lenet/group//n16/iid/d_psgd/seed1", "the topology of"},
           {standard + "/", "''"},
           {standard + "/lr", "'lr'"},
           {standard + "/lrr=1", "'lrr'; did you mean 'lr'"},
           {standard + "/=1", "unknown option ''"},
           {standard + "/seed=2", "'seed=2'"},
           {standard + "/workers=2", "'workers=2'"},
           {standard + "/out=x.h5", "unknown option 'out'"},
           {standard + "/lr=0.1/lr=0.2", "has lr= twice"},
           {standard + "/data=/a/b", "--data alongside --case"},
       }) {
    const std::string description = refusal([&, &wrong = text] { from_case_string(wrong); });
    EXPECT_NE(description.find(part), std::string::npos) << "'" << text << "': " << description;
    EXPECT_EQ(description.find('\n'), std::string::npos);
  }
}

TEST(Options, SuggestTheNearestName) {
  Options options;
  EXPECT_NE(refusal([&] { set_option(options, "wrkers", "4"); }).find("'wrkers'; did you mean 'workers'"),
            std::string::npos);
  EXPECT_EQ(options, Options());
}

TEST(Options, ParseWholeValuesAndNameTheOption) {
  const Options options = with({{"lr", "1e-3"},
                                {"seed", "12"},
                                {"trajectory", "true"},
                                {"momentum", "0.9x"},
                                {"batch", "1.5"},
                                {"init", "yes"}});
  EXPECT_EQ(options.number("lr"), 1e-3);
  EXPECT_EQ(options.integer("seed"), 12);
  EXPECT_TRUE(options.flag("trajectory"));
  EXPECT_FALSE(Options().flag("trajectory"));
  EXPECT_NE(refusal([&] { options.number("momentum"); }).find("--momentum must be a number, not '0.9x'"),
            std::string::npos);
  EXPECT_NE(refusal([&] { options.integer("batch"); }).find("--batch must be an integer, not '1.5'"),
            std::string::npos);
  EXPECT_NE(refusal([&] { options.flag("init"); }).find("--init must be true or false, not 'yes'"), std::string::npos);
}

TEST(CommandLine, HelpFitsAScreenAndHelpAllHasEveryOptionOnce) {
  const auto help = [](const char* flag) { return split_at('\n', answer_queries(parse_command_line({flag}))); };
  EXPECT_LE(help("-h").size(), 26u);
  std::map<std::string, int> first_words;
  for (const std::string& line : help("--help-all")) {
    EXPECT_LE(line.size(), 80u) << line;
    ++first_words[line.substr(0, line.find(' ', 2))];
  }
  for (const auto& [name, value] : kDefaults.all()) {
    EXPECT_EQ(first_words["  --" + name], 1) << name;
    EXPECT_EQ(value, partitions::canonicalize(value));
  }
}

TEST(LearningRate, Constant) {
  const LearningRate rate(0.05, "constant");
  for (const double epoch : {0.0, 0.5, 1.0, 1000.0}) EXPECT_EQ(rate.at(epoch), 0.05);
}

TEST(LearningRate, WarmsUpStepByStepFromZero) {
  const LearningRate rate(0.5, "warmup:2");
  constexpr int kStepsPerEpoch = 8;  // a power of two: all rates are exact
  for (int step = 0; step < 2 * kStepsPerEpoch; ++step)
    EXPECT_EQ(rate.at(step / 8.0), 0.5 * step / 16.0) << "step " << step;
  EXPECT_EQ(rate.at(2), 0.5);
  EXPECT_EQ(rate.at(7), 0.5);
  EXPECT_EQ(LearningRate(0.5, "warmup:0").at(0), 0.5) << "no warm-up at all, not a division by zero";
  EXPECT_EQ(LearningRate(0.5, "warmup:0.25").at(0.125), 0.25);
  for (const char* ramp : {"ramp:2", "ramp:4steps"})  // one step ahead
    for (int step = 0; step < 6; ++step)
      EXPECT_EQ(LearningRate(4, ramp).at(step / 2.0, step, 0.5), std::min(step + 1, 4)) << ramp;
}

TEST(LearningRate, WarmsUpFromAStartButNeverDownToTheBaseRate) {
  for (int epoch = 0; epoch < 6; ++epoch) {
    EXPECT_EQ(LearningRate(5, "warmup:4:1").at(epoch), std::min(1 + epoch, 5));
    EXPECT_EQ(LearningRate(0.5, "warmup:4:1").at(epoch), 0.5);
  }
}

TEST(LearningRate, DecaysFromTheirEpochOn) {
  const LearningRate rate(1, "decay:2:0.5,decay:4:0.25");
  EXPECT_EQ(rate.at(1.999), 1);
  EXPECT_EQ(rate.at(2), 0.5);
  EXPECT_EQ(rate.at(3.999), 0.5);
  EXPECT_EQ(rate.at(4), 0.125);
  EXPECT_EQ(LearningRate(1, "decay:4:0.25,decay:2:0.5").at(5), 0.125) << "in any order";
}

TEST(LearningRate, WarmUpAndDecayTogether) {
  const LearningRate rate(1, "warmup:4,decay:2:0.5");
  EXPECT_EQ(rate.at(1), 0.25);
  EXPECT_EQ(rate.at(2), 0.25) << "half of the warm-up, halved";
  EXPECT_EQ(rate.at(4), 0.5);
}

TEST(LearningRate, InverseFallsAsOneOverTheStep) {
  const LearningRate rate(6, "inverse:0.25");  // four steps an epoch
  for (int k = 1; k < 9; ++k) EXPECT_EQ(rate.at((k - 1) / 4.0), 6.0 / k);
}

TEST(LearningRate, CosineIsThatOfPyTorchAndHuggingFace) {  // six steps, two to an epoch
  const std::vector<double> annealed = {1, 0.9330127018922194, 0.75, 0.5, 0.25, 0.0669872981077807};
  const std::vector<double> warmed = {0, 0.5, 1, 0.8535533905932737, 0.5, 0.14644660940672627};
  for (const auto& [schedule, factors] :
       {std::pair{"cosine", annealed}, {"warmup:2steps,cosine", warmed}, {"cosine,warmup:1", warmed}})
    for (std::size_t step = 0; step < 6; ++step)
      EXPECT_NEAR(LearningRate(2, schedule).at(static_cast<double>(step) / 2, static_cast<int64_t>(step), 0.5, 6),
                  2 * factors[step], 1e-15)
          << schedule;
  EXPECT_EQ(LearningRate(2, "warmup:8steps,cosine").at(2, 4, 0.5, 6), 1) << "a run that ends in its warm-up";
}

TEST(LearningRate, RejectsMalformedSchedules) {
  for (const char* schedule : {"",
                               ",",
                               "warmup",
                               "warmup:",
                               "warmup:x",
                               "warmup:-1",
                               "warmup:1:",
                               "warmup:1:-0.1",
                               "warmup:1:0.1:2",
                               "ramp:1:0.1",
                               "warmup:nan",
                               "warmup:1,",
                               ",warmup:1",
                               "warmup:1,,decay:1:0.1",
                               "warmup:1,warmup:2",
                               "warmpu:1",
                               "decay",
                               "decay:1",
                               "decay:1:",
                               "decay::0.1",
                               "decay:1:x",
                               "decay:-1:0.1",
                               "decay:1:0",
                               "decay:1:-0.1",
                               "decay:1:0.1:2",
                               "decay:inf:0.1",
                               "constant,warmup:1",
                               "constant:1",
                               "cosine:3",
                               "cosine,cosine",
                               "inverse",
                               "inverse:0",
                               "Constant",
                               "warmup: 1"}) {
    const std::string description = refusal([&] { LearningRate(0.05, schedule); });
    EXPECT_TRUE(description.find("--lr-schedule") != std::string::npos || description.find('\'') != std::string::npos)
        << schedule;
  }
  for (const double base : {0.0, -0.1}) EXPECT_THROW(LearningRate(base, "constant"), Error);
}

}  // namespace skewbench::train::settings_test
