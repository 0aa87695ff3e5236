// Tests every codec on a vector of several tensors: message lengths, bytes against the reference kernels, and errors.
#include "comm/codec/codec.h"

#include "base/names.h"
#include "kernels/quantize/low_precision.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::codec::codec_test {

/// Three tensors with gaps between them, and a running statistic. 16-element steps: offsets 0, 1104, 1136, 1152.
Layout example() {
  Layout layout;
  layout.add("weight", TensorKind::weight, 11, 100);
  layout.add("bias", TensorKind::bias, 17, 1);
  layout.add("scale", TensorKind::norm_scale, 1, 1);
  layout.add("mean", TensorKind::running_statistic, 5, 1);
  return layout;
}

/// Normals where the layout has tensors; NaN in the gaps, which only bf16, int8 and int4 read.
template <class T>
AlignedVector<T> values(const Layout& layout, uint32_t stream) {
  const AlignedVector<T> normals = test_arrays::normals<T>(layout.size(), stream);
  AlignedVector<T> result(normals.size(), std::numeric_limits<T>::quiet_NaN());
  for (const skewbench::Tensor& tensor : layout.tensors())
    std::copy_n(normals.begin() + tensor.offset, tensor.length, result.begin() + tensor.offset);
  return result;
}

constexpr uint64_t kSeed = 5;
constexpr int kWorkers = 3;

/// A codec with test vectors. encode() first agrees on shared scales, if there are any.
template <class T>
struct Coded {
  Coded(const char* choice, const Layout& layout, int64_t exchanged)
      : codec(Choice(choice), layout, exchanged, Memory(), kSeed) {
    for (uint32_t i = 0; i < kWorkers; ++i) x.push_back(values<T>(layout, i));
    if (!Choice(choice).is_low_precision()) return;
    for (AlignedVector<T>& vector : x) std::ranges::replace_if(vector, [](T value) { return std::isnan(value); }, T(0));
  }
  std::vector<uint32_t> encode(int64_t round, int worker) {
    std::vector<float> scales(static_cast<std::size_t>(kWorkers * codec.scales()));
    const std::size_t each = scales.size() / kWorkers;
    for (std::size_t i = 0; i < kWorkers && each > 0; ++i)
      codec.propose(round, static_cast<int>(i), x[i].data(), {scales.data() + i * each, each});
    if (each > 0) codec.agree(round, scales);
    std::vector<uint32_t> message(static_cast<std::size_t>(codec.words()));
    codec.encode(round, worker, x[static_cast<std::size_t>(worker)].data(), message.data());
    return message;
  }
  Codec<T> codec;
  std::vector<AlignedVector<T>> x;
};

struct Length {
  const char* choice;
  int64_t without_statistics;  ///< words after the header
};
// Tensors of 1100, 17 and 1 coordinates: 35 + 1 + 1 groups of 32.
const Length kLengths[] = {
    {"none", 1100 + 17 + 1},
    {"bf16", 1152 / 2},  // with the gaps
    {"int8", 1152 / 4 + 5},
    {"int4", 1152 / 8 + 5},
    {"qsgd", (3 + 1 + 1) + 4 * (35 + 1 + 1)},  // buckets of 512; 7 levels and a sign are 4 bits
    {"qsgd:levels=1,bucket=128", (9 + 1 + 1) + 2 * (35 + 1 + 1)},
    {"qsgd:levels=8,norm=two,estimate=contractive", (3 + 1 + 1) + 5 * (35 + 1 + 1)},
    {"ternary", 3 + 2 * (35 + 1 + 1)},
    {"sign", 3 + (35 + 1 + 1)},
    {"top_k", 2 * (11 + 1 + 1)},              // 1 % of 1100 with indices; at least one
    {"top_k:share=0.29", 2 * (319 + 4 + 1)},  // 0.29 * 17 = 4.93
    {"random_k", 11 + 1 + 1},
    {"random_k:estimate=unbiased,share=1", 1100 + 17 + 1},
};

TEST(Codec, MessagesAreAsLongAsCountedByHand) {
  const Layout layout = example();
  std::vector<std::string> counted;
  for (const auto& [choice, words] : kLengths) {
    counted.push_back(std::string(split_argument(choice).name));
    EXPECT_EQ(Codec<float>(Choice(choice), layout, layout.statistics_begin(), Memory(), kSeed).words(), 4 + words)
        << choice;
    EXPECT_EQ(Codec<float>(Choice(choice), layout, layout.size(), Memory(), kSeed).words(), 4 + words + 5) << choice;
    const int64_t doubles = std::string_view(choice) == "none" ? words : 0;
    EXPECT_EQ(Codec<double>(Choice(choice), layout, layout.size(), Memory(), kSeed).words(), 4 + words + doubles + 10)
        << choice;
  }
  for (const Description& codec : list_codecs())
    EXPECT_NE(std::find(counted.begin(), counted.end(), codec.name), counted.end()) << codec.name;
}

/// The scale that `ternary` proposes for a tensor.
float scale_of(std::span<const float> x) {
  float scale;
  quantize::run_ref(quantize::TernaryScale{{std::ssize(x), 2.5f}, x.data(), &scale});
  return scale;
}

/// Encodes a tensor with the reference kernels. `largest` is the maximum of all workers' scales.
std::vector<uint32_t> reference(const std::string& name, const Draws& draws, std::span<const float> x, float largest) {
  using namespace quantize;
  const int64_t count = std::ssize(x), k = std::max<int64_t>(1, count / 100);
  std::vector<uint32_t> message(5000);
  float* const values = reinterpret_cast<float*>(message.data());
  int64_t words = 0;
  std::vector<int32_t> indices(static_cast<std::size_t>(k));
  if (name == "none") {
    std::copy(x.begin(), x.end(), values);
    words = count;
  } else if (name == "qsgd") {
    const Qsgd problem{count, 512, 7, Norm::maximum};
    run_ref(QsgdEncode{problem, draws, x.data(), message.data()});
    words = problem.message_words();
  } else if (name == "ternary") {
    const Ternary problem{count, 2.5f};
    const float limit = scale_of(x);
    run_ref(TernaryEncode{problem, draws, x.data(), &limit, &largest, message.data()});
    words = problem.message_words();
  } else if (name == "sign") {
    run_ref(ScaledSignEncode{{count}, x.data(), nullptr, message.data()});
    words = ScaledSign{count}.message_words();
  } else if (name == "top_k") {
    run_ref(TopK{{count, k}, x.data(), indices.data()});
    run_ref(Gather{{count, k}, indices.data(), x.data(), 1, values});
    std::memcpy(values + k, indices.data(), 4 * indices.size());
    words = 2 * k;
  } else if (name == "random_k") {
    Draws shared_draws = draws;
    shared_draws.worker = 0;
    run_ref(RandomK{{count, k}, shared_draws, indices.data()});
    run_ref(Gather{{count, k}, indices.data(), x.data(), 1, values});
    words = k;
  }
  message.resize(static_cast<std::size_t>(words));
  return message;
}

template <class T>
void expect_references() {
  const Layout layout = example();
  for (const Description& codec : list_codecs()) {
    if (Choice(codec.name).is_low_precision()) continue;  // see the test below
    SCOPED_TRACE(codec.name);
    Coded<T> coded(codec.name.c_str(), layout, layout.statistics_begin());
    for (const int64_t round : {3, 4}) {
      const std::vector<uint32_t> message = coded.encode(round, 1);
      std::vector<uint32_t> want(message.begin(), message.begin() + 4);
      for (const skewbench::Tensor& tensor : layout.tensors()) {
        if (tensor.kind == TensorKind::running_statistic) break;
        std::vector<AlignedVector<float>> x;
        float largest = 0;
        for (const auto& whole : coded.x) {
          x.emplace_back(whole.begin() + tensor.offset, whole.begin() + tensor.offset + tensor.length);
          largest = std::max(largest, scale_of(x.back()));
        }
        const auto part = reference(codec.name, {kSeed, 1, static_cast<uint32_t>(round), Purpose::codec, tensor.offset},
                                    x[1], largest);
        want.insert(want.end(), part.begin(), part.end());
      }
      if (std::is_same_v<T, float> || codec.name != "none") {
        EXPECT_EQ(message, want);
      }
    }
  }
}
TEST(Codec, MatchesTheReference) { expect_references<float>(); }
TEST(Codec, SeesDoublesRoundedToFloat) { expect_references<double>(); }

TEST(Codec, LowPrecisionRoundsTheFlatVector) {
  const Layout layout = example();
  for (const char* name : {"bf16", "int8", "int4"}) {
    Coded<float> coded(name, layout, layout.size());
    AlignedVector<float> want = coded.x[1], got(want.size());
    low_precision::round_ref({Choice(name).number_type(), layout.size(), layout.statistics_begin()}, want.data());
    coded.codec.decode(0, coded.encode(0, 1), got.data());
    EXPECT_TRUE(compare_bits(got, want).ok) << name;
  }
}

TEST(Codec, DecodesWhereTheLayoutHasTensorsAndNowhereElse) {
  const Layout layout = example();
  for (const Description& codec : list_codecs()) {
    if (Choice(codec.name).is_low_precision()) continue;
    SCOPED_TRACE(codec.name);
    Coded<double> coded(codec.name.c_str(), layout, layout.size());
    const auto message = coded.encode(0, 2);
    std::vector<double> out(static_cast<std::size_t>(layout.size()), -77);
    coded.codec.decode(0, message, out.data());
    std::vector<double> want(out.size(), -77);
    for (const skewbench::Tensor& tensor : layout.tensors()) {
      const auto begin = static_cast<std::size_t>(tensor.offset);
      double error = 0, given = 0;
      for (std::size_t e = begin; e < begin + static_cast<std::size_t>(tensor.length); ++e) {
        want[e] = out[e];
        error += (out[e] - coded.x[2][e]) * (out[e] - coded.x[2][e]);
        given += coded.x[2][e] * coded.x[2][e];
      }
      if (codec.name == "none" || tensor.kind == TensorKind::running_statistic) {
        EXPECT_EQ(error, 0) << tensor.name;
      } else if (tensor.length > 1 && Choice(codec.name).is_contractive()) {
        EXPECT_LT(error, given) << tensor.name;
      }
    }
    EXPECT_EQ(out, want);  // gaps untouched, NaN nowhere
  }
}

/// Blocks cut the long tensors, also within buckets, and join the short ones across their gaps.
template <class T>
void expect_blocks_equal_the_whole(const char* choice) {
  SCOPED_TRACE(choice);
  Layout layout;
  layout.add("short", TensorKind::bias, 3, 1);
  layout.add("long", TensorKind::weight, 1, 2 * 4096 + 33);
  layout.add("bias", TensorKind::bias, 17, 1);
  layout.add("mean", TensorKind::running_statistic, 5, 1);
  layout.add("variance", TensorKind::running_statistic, 4096 + 5, 1);
  Coded<T> coded(choice, layout, layout.size());
  const auto message = coded.encode(3, 1);
  AlignedVector<T> whole(static_cast<std::size_t>(layout.size())), joined;
  coded.codec.decode(3, message, whole.data());
  ASSERT_EQ(coded.codec.blocks().size(), Choice(choice).is_low_precision() ? 5u : 6u);
  for (const Range block : coded.codec.blocks()) {
    const T* const decoded = coded.codec.decode_block(3, message, block);
    joined.insert(joined.end(), decoded, decoded + block.size());
  }
  EXPECT_TRUE(compare_bits(joined, whole).ok);

  AlignedVector<T> got = test_arrays::normals<T>(layout.size(), 7), want = got;
  const int64_t done = coded.codec.subtract_sparse(3, message.data(), got.data());
  const bool is_sparse = std::string_view(choice).find("_k") != std::string_view::npos;
  EXPECT_EQ(done, is_sparse ? layout.statistics_begin() : 0);
  for (std::size_t e = 0; e < static_cast<std::size_t>(done); ++e) want[e] -= whole[e];
  EXPECT_TRUE(compare_bits(got, want).ok);
}

TEST(Codec, BlocksAndSubtractionMatchTheWholeVector) {
  for (const Description& codec : list_codecs()) {
    expect_blocks_equal_the_whole<float>(codec.name.c_str());
    expect_blocks_equal_the_whole<double>(codec.name.c_str());
  }
  expect_blocks_equal_the_whole<float>("qsgd:bucket=96,levels=300,estimate=contractive");
  expect_blocks_equal_the_whole<float>("top_k:share=1");
}

TEST(Codec, ADamagedOrForeignMessageIsRejected) {
  const Layout layout = example();
  Layout other = example();
  other.add("variance", TensorKind::running_statistic, 5, 1);
  for (const Description& codec : list_codecs()) {
    SCOPED_TRACE(codec.name);
    Coded<float> coded(codec.name.c_str(), layout, layout.statistics_begin());
    const auto message = coded.encode(6, 0);
    std::vector<float> out(static_cast<std::size_t>(layout.size()));
    const auto error_of = [&](int64_t round, std::span<const uint32_t> of) {
      return refusal([&] { coded.codec.decode(round, of, out.data()); });
    };
    EXPECT_EQ(error_of(6, message), "");
    EXPECT_EQ(error_of(7, message), "a message of round 6 in round 7");
    EXPECT_NE(error_of(6, std::span(message).first(message.size() - 1)).find("this codec and layout need"),
              std::string::npos);
    for (std::size_t word = 0; word < 4; ++word) {
      auto damaged = message;
      damaged[word] ^= 1u << 9;
      EXPECT_NE(error_of(6, damaged), "") << "word " << word;
    }
    for (const Description& another : list_codecs()) {
      if (another.name == codec.name) continue;
      auto foreign = Coded<float>(another.name.c_str(), layout, layout.statistics_begin()).encode(6, 0);
      foreign.resize(message.size());
      EXPECT_NE(error_of(6, foreign).find("a message of another codec"), std::string::npos) << another.name;
    }
  }
  const auto foreign = Coded<float>("sign", other, other.size()).encode(6, 0);
  Coded<float> coded("sign", layout, layout.size());
  std::vector<float> out(static_cast<std::size_t>(layout.size()));
  EXPECT_NE(refusal([&] {
              coded.codec.decode(6, std::span(foreign).first(static_cast<std::size_t>(coded.codec.words())),
                                 out.data());
            }).find("for another layout"),
            std::string::npos);
}

TEST(Codec, ScalesAreAgreedOnBeforeTheyAreUsed) {
  const Layout layout = example();
  Coded<float> coded("ternary", layout, layout.statistics_begin());
  coded.encode(0, 0);
  std::vector<uint32_t> message(static_cast<std::size_t>(coded.codec.words()));
  EXPECT_EQ(refusal([&] { coded.codec.encode(1, 2, coded.x[2].data(), message.data()); }),
            "worker 2 encodes round 1 before the workers agreed on its scales");
  EXPECT_EQ(refusal([&] { coded.codec.encode(0, kWorkers, coded.x[2].data(), message.data()); }),
            "worker 3 encodes round 0 without having proposed its scales");
  coded.x[1][3] = std::nanf("");  // one diverged worker must affect every worker's message
  const auto diverged = coded.encode(1, 0);
  std::vector<float> out(static_cast<std::size_t>(layout.size()));
  coded.codec.decode(1, diverged, out.data());
  EXPECT_TRUE(std::isnan(out[0]) && !std::isnan(out[static_cast<std::size_t>(layout.tensor(1).offset)]));
}

TEST(CodecChoice, FeedbackWhereItConverges) {
  for (const char* sound : {"sign", "top_k", "random_k", "qsgd:estimate=contractive"}) {
    EXPECT_TRUE(Choice(sound).has_feedback()) << sound;
    EXPECT_EQ(Choice(sound).warning(), "") << sound;
  }
  for (const char* unbiased : {"qsgd", "ternary", "random_k:estimate=unbiased"}) {
    EXPECT_FALSE(Choice(unbiased).has_feedback()) << unbiased;
    EXPECT_NE(Choice(unbiased).warning().find("is not contractive"), std::string::npos) << unbiased;
  }
  EXPECT_TRUE(Choice("qsgd:feedback=on").has_feedback());
  EXPECT_FALSE(Choice("sign:feedback=off").has_feedback());
  EXPECT_TRUE(Choice().is_none() && !Choice().has_feedback());
  EXPECT_EQ(Choice("top_k:share=1e-3,feedback=auto").canonical_name(), "top_k:share=0.001");
}

TEST(CodecChoice, RejectsInvalidSpecifications) {
  EXPECT_NE(refusal([] { Choice("topk"); }).find("did you mean 'top_k'"), std::string::npos);
  EXPECT_NE(refusal([] { Choice("none:levels=7"); }).find("none has no parameters"), std::string::npos);
  EXPECT_NE(refusal([] {
              Choice("qsgd:bucket=100");
            }).find("buckets of 100 coordinates: the size must be a positive multiple of 32"),
            std::string::npos);
  EXPECT_NE(refusal([] { Choice("qsgd:levels=65536"); }).find("expected 1 to 65535"), std::string::npos);
  EXPECT_NE(refusal([] { Choice("top_k:share=0"); }).find("(0, 1]"), std::string::npos);
}

/// The contractive estimate has E ||w Q(x) - x||^2 < ||x||^2. The error of the unbiased one is several times ||x||^2.
TEST(CodecChoice, ContractiveEstimatesReduceTheError) {
  Layout layout;
  layout.add("weight", TensorKind::weight, 1, 512);
  const auto error = [&](const char* choice) {
    Coded<float> coded(choice, layout, layout.size());
    std::vector<float> out(static_cast<std::size_t>(layout.size()));
    double sum = 0, given = 0;
    for (int64_t round = 0; round < 50; ++round) {
      coded.codec.decode(round, coded.encode(round, 0), out.data());
      for (std::size_t e = 0; e < out.size(); ++e) {
        sum += std::pow(coded.codec.weight() * out[e] - coded.x[0][e], 2);
        given += std::pow(coded.x[0][e], 2);
      }
    }
    return sum / given;
  };
  EXPECT_GT(error("qsgd:levels=1,norm=two"), 5);
  EXPECT_LT(error("qsgd:levels=1,norm=two,estimate=contractive"), 1);
  const Codec<float> shrunk(Choice("qsgd:estimate=contractive"), layout, layout.size(), Memory(), kSeed);
  EXPECT_NEAR(shrunk.weight(), 0.236268, 1e-6);  // 1 / (1 + sqrt(512) / 7)
  EXPECT_GT(error("random_k:estimate=unbiased"), 5);
  EXPECT_LT(error("random_k"), 1);
}

}  // namespace skewbench::codec::codec_test
