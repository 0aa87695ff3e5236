#include "comm/codec/codecs.h"

#include <algorithm>
#include <cmath>
#include <map>

#include "base/error.h"
#include "base/names.h"
#include "kernels/device/queue.h"
#include "kernels/quantize/low_precision.h"
#include "kernels/quantize/ranges.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"

namespace skewbench::codec {
namespace {

using namespace quantize;
using low_precision::NumberType;

const Parameter kUnbiased = {"estimate", "unbiased", "unbiased | contractive",
                             "Scaling of the estimate; error feedback and choco need contractive"};

void require(const std::string& error, const char* codec) { REQUIRE(error.empty(), "codec {}: {}", codec, error); }

template <class Arguments>
void run_decoder(Memory memory, const Arguments& arguments, Range range) {
  if (memory.on_device())
    device::run(memory, arguments);
  else
    decode_range(arguments, range.begin, range.end);
}

class QsgdCodec : public TensorCodec {
 public:
  explicit QsgdCodec(const Parameters& p)
      : bucket_(p.count("bucket")), levels_(static_cast<int32_t>(std::min<int64_t>(p.count("levels"), 1 << 20))),
        norm_(p.word("norm") == "two" ? Norm::two : Norm::maximum),
        is_contractive_(p.word("estimate") == "contractive") {
    require(why_not(problem(1)), "qsgd");
  }
  int64_t words(int64_t count) const override { return problem(count).message_words(); }
  void encode(const Tensor& t, const float* x, uint32_t* message) override {
    device::run(t.memory, QsgdEncode{problem(t.count), t.draws, x, message, t.segments});
  }
  void decode(const Tensor& t, const uint32_t* message, Range range, float* out) override {
    run_decoder(t.memory, QsgdDecode{problem(t.count), message, out, false, t.segments}, range);
  }

  bool is_contractive() const override { return is_contractive_; }
  // 1 / (1 + w), where E ||Q(x) - x||^2 <= w ||x||^2 for each bucket, as in epfml/ChocoSGD.
  // The bound also holds for shorter buckets and for the maximum norm.
  double weight() const override {
    const double d = double(bucket_), s = levels_;
    return is_contractive_ ? 1 / (1 + std::min(d / (s * s), std::sqrt(d) / s)) : 1;
  }

 private:
  Qsgd problem(int64_t count) const { return {count, bucket_, levels_, norm_}; }
  int64_t bucket_;
  int32_t levels_;
  Norm norm_;
  bool is_contractive_;
};

class TernaryCodec : public TensorCodec {
 public:
  explicit TernaryCodec(const Parameters& p) : clip_(static_cast<float>(p.number("clip"))) {
    require(why_not(problem(1)), "ternary");
  }
  int64_t words(int64_t count) const override { return problem(count).message_words(); }
  void encode(const Tensor& t, const float* x, uint32_t* message) override {
    device::run(t.memory, TernaryEncode{problem(t.count), t.draws, x, t.proposed, t.scale, message, t.segments});
  }
  void decode(const Tensor& t, const uint32_t* message, Range range, float* out) override {
    run_decoder(t.memory, QsgdDecode{problem(t.count).message(), message, out, false, t.segments}, range);
  }
  bool is_contractive() const override { return false; }
  bool has_shared_scale() const override { return true; }
  void scale(const Tensor& t, const float* x, float* scale) override {
    device::run(t.memory, TernaryScale{problem(t.count), x, scale, t.segments});
  }

 private:
  Ternary problem(int64_t count) const { return {count, clip_}; }
  float clip_;
};

class SignCodec : public TensorCodec {
 public:
  explicit SignCodec(const Parameters&) {}
  int64_t words(int64_t count) const override { return ScaledSign{count}.message_words(); }
  void encode(const Tensor& t, const float* x, uint32_t* message) override {
    device::run(t.memory, ScaledSignEncode{{t.count}, x, nullptr, message, t.segments});
  }
  void decode(const Tensor& t, const uint32_t* message, Range range, float* out) override {
    run_decoder(t.memory, ScaledSignDecode{{t.count}, message, out, false, t.segments}, range);
  }
};

/// Rounds k down, to a minimum of 1, as the original implementations do.
Sparse part(double share, int64_t count) {
  return {count, std::max<int64_t>(1, static_cast<int64_t>(share * double(count)))};
}
float* values(uint32_t* message) { return reinterpret_cast<float*>(message); }
const float* values(const uint32_t* message) { return reinterpret_cast<const float*>(message); }

class TopKCodec : public TensorCodec {
 public:
  explicit TopKCodec(const Parameters& p) : fraction_(p.number("share")) {}
  int64_t words(int64_t count) const override { return 2 * part(fraction_, count).k; }
  void plan_selection(std::vector<Segment>& segments) const override {
    for (Segment& s : segments) {
      s.k = part(fraction_, s.count).k;
      s.indices_at = s.at + s.k;
    }
  }
  void encode(const Tensor& t, const float* x, uint32_t* message) override {
    const Sparse problem = part(fraction_, t.count);
    int32_t* const indices = reinterpret_cast<int32_t*>(message + indices_offset(t));
    device::run(t.memory, TopK{problem, x, indices, t.segments});
    device::run(t.memory, Gather{problem, indices, x, 1, values(message), t.segments});
  }
  void decode(const Tensor& t, const uint32_t* message, Range range, float* out) override {
    const Sparse problem = part(fraction_, t.count);
    run_decoder(t.memory,
                Scatter<float>{problem, reinterpret_cast<const int32_t*>(message + indices_offset(t)), values(message),
                               out, false, t.segments},
                range);
  }
  std::optional<Entries> entries(const Tensor& t, const uint32_t* message) override {
    const int64_t k = part(fraction_, t.count).k;
    return Entries{reinterpret_cast<const int32_t*>(message + k), values(message), k};
  }

 private:
  static int64_t indices_offset(const Tensor& t) { return t.segment.indices_at - t.segment.at; }
  double fraction_;
};

/// All workers select the same coordinates in a round, so the indices are not sent.
class RandomKCodec : public TensorCodec {
 public:
  explicit RandomKCodec(const Parameters& p)
      : fraction_(p.number("share")), is_contractive_(p.word("estimate") == "contractive") {}
  int64_t words(int64_t count) const override { return part(fraction_, count).k; }
  void plan_selection(std::vector<Segment>& segments) const override {
    int64_t selected = 0;
    for (Segment& s : segments) {
      s.k = part(fraction_, s.count).k;
      s.indices_at = selected;
      s.factor = is_contractive_ ? 1 : static_cast<float>(double(s.count) / double(s.k));
      selected += s.k;
    }
  }
  void encode(const Tensor& t, const float* x, uint32_t* message) override {
    const Sparse problem = part(fraction_, t.count);
    device::run(t.memory, Gather{problem, indices(t), x, t.segment.factor, values(message), t.segments});
  }
  void decode(const Tensor& t, const uint32_t* message, Range range, float* out) override {
    run_decoder(t.memory, Scatter<float>{part(fraction_, t.count), indices(t), values(message), out, false, t.segments},
                range);
  }
  std::optional<Entries> entries(const Tensor& t, const uint32_t* message) override {
    return Entries{indices(t), values(message), part(fraction_, t.count).k};
  }
  bool is_contractive() const override { return is_contractive_; }

 private:
  /// Draws the indices once per round, because this costs a pass over all coordinates.
  const int32_t* indices(const Tensor& t) {
    auto& [round, buffer] = drawn_.try_emplace(t.draws.first, -1, Buffer<int32_t>(t.memory)).first->second;
    if (round == t.draws.step) return buffer.data();
    round = t.draws.step;
    const Sparse problem = part(fraction_, t.count);
    Draws shared_draws = t.draws;
    shared_draws.worker = 0;
    buffer.at_least(t.segments.table ? t.segments.k : problem.k);
    device::run(t.memory, RandomK{problem, shared_draws, buffer.data(), t.segments});
    return buffer.data();
  }
  double fraction_;
  bool is_contractive_;
  std::map<int64_t, std::pair<int64_t, Buffer<int32_t>>> drawn_;  // by the tensor's offset: round, indices
};

/// Codec gives it all parameters as one tensor, and asks for ranges that begin with a scale block.
template <NumberType kType>
class LowPrecisionCodec : public TensorCodec {
 public:
  explicit LowPrecisionCodec(const Parameters&) {}
  int64_t words(int64_t count) const override { return encoding(count).words(); }
  void encode(const Tensor& t, const float* x, uint32_t* message) override {
    device::run(t.memory, low_precision::Encode{encoding(t.count), x, message});
  }
  void decode(const Tensor& t, const uint32_t* message, Range range, float* out) override {
    const low_precision::WeightedMessage<float> blocks{message + words(range.begin), 1};
    device::run(t.memory, low_precision::DecodeSum{encoding(range.size()), {&blocks, 1}, nullptr, out});
  }

 private:
  static low_precision::Encoding encoding(int64_t count) { return {kType, count, count}; }
};

template <class Codec>
std::unique_ptr<TensorCodec> make(const Parameters& parameters) {
  return std::make_unique<Codec>(parameters);
}

struct CodecEntry {
  Description description;
  std::unique_ptr<TensorCodec> (*make)(const Parameters&);
  std::optional<NumberType> number_type{};
};

const std::vector<CodecEntry>& table() {
  static const std::vector<CodecEntry> lines = [] {
    const Parameter share = {"share", "0.01", "(0, 1]",
                             "Fraction of each tensor to send, rounded down to at least one coordinate"};
    const Parameter group = {
        "group", "1", "1 ..",
        "In an all-reduce, consecutive workers that add their values before rounding; best those of a host"};
    Parameter contractive = kUnbiased;
    contractive.default_value = "contractive";
    std::vector<CodecEntry> all = {
        {{"none", "No compression", {}}, nullptr},
        {{"bf16", "Rounding to bfloat16; also for gossip, RelaySGD, FedAvg and DiLoCo", {group}},
         make<LowPrecisionCodec<NumberType::bf16>>,
         NumberType::bf16},
        {{"int8", "Rounding to 8 bits, with a scale for every 256 values; for the same algorithms as bf16", {group}},
         make<LowPrecisionCodec<NumberType::int8>>,
         NumberType::int8},
        {{"int4", "Like int8 with 4 bits; for algorithms that send differences, such as D-PSGD and RelaySGD", {}},
         make<LowPrecisionCodec<NumberType::int4>>,
         NumberType::int4},
        {{"qsgd",
          "Stochastic quantisation relative to each bucket's norm (Alistarh et al., 2017)",
          {{"levels", "7", "1 ..", "Number of positive levels; 2^q - 1 levels take q + 1 bits"},
           {"bucket", "512", "32 ..", "Consecutive coordinates that share a norm, a multiple of 32"},
           {"norm", "maximum", "maximum | two", "Norm of a bucket"},
           kUnbiased}},
         make<QsgdCodec>},
        {{"ternary",
          "Stochastic rounding to -1, 0 or 1 times a shared scale (TernGrad, Wen et al., 2017)",
          {{"clip", "2.5", "[0, inf)", "Clipping threshold in standard deviations; 0 disables clipping"}}},
         make<TernaryCodec>},
        {{"sign", "One bit per coordinate, plus the mean magnitude (Karimireddy et al., 2019)", {}}, make<SignCodec>},
        {{"top_k", "The coordinates of largest magnitude, with their indices (Stich et al., 2018)", {share}},
         make<TopKCodec>},
        {{"random_k", "Random coordinates, the same on all workers (Stich et al., 2018)", {share, contractive}},
         make<RandomKCodec>}};
    for (CodecEntry& line : all)
      if (line.make && !line.number_type)
        line.description.parameters.push_back(
            {"feedback", "auto", "auto | on | off", "Error feedback; auto enables it for contractive codecs"});
    return all;
  }();
  return lines;
}

}  // namespace

std::vector<Description> list_codecs() {
  std::vector<Description> all;
  for (const CodecEntry& line : table()) all.push_back(line.description);
  return all;
}

Choice::Choice(std::string_view text) {
  const auto [name, argument, has_argument] = split_argument(text);
  std::vector<std::string> known;
  for (const auto& [description, make, number_type] : table()) {
    known.push_back(description.name);
    if (description.name != name) continue;
    parameters_ = Parameters(name, description.parameters, argument);
    if (!make) return;
    make_ = make;
    number_type_ = number_type;
    if (number_type) return;
    is_contractive_ = this->make()->is_contractive();
    const std::string& feedback = parameters_.word("feedback");
    has_feedback_ = feedback == "on" || (feedback == "auto" && is_contractive_);
    return;
  }
  fail_unknown("codec", name, known);
}

bool Choice::needs_differences() const { return number_type_ == NumberType::int4; }

std::string Choice::warning() const {
  if (is_contractive_) return "";
  return fmt::format(
      "codec {} is not contractive, so its accumulated error can grow and training can diverge; use sign, top_k, "
      "random_k or qsgd:estimate=contractive",
      canonical_name());
}

}  // namespace skewbench::codec
