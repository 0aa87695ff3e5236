#include "bench/comm/codec_check.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <utility>

#include "base/random.h"
#include "bench/comm/case_fixture.h"
#include "comm/codec/codec.h"
#include "kernels/quantize/low_precision.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"

namespace skewbench::bench_comm {
namespace {

using Floats = std::vector<float>;

Floats none_reference(const CodecInput& in) { return in.x; }

template <low_precision::NumberType kType>
Floats rounding_reference(const CodecInput& in) {
  Floats out = in.x;
  low_precision::round_ref({kType, in.count(), in.count()}, out.data());
  return out;
}

Floats qsgd_reference(const CodecInput& in) {
  const quantize::Qsgd problem{in.count(), in.parameters.count("bucket"),
                               static_cast<int32_t>(in.parameters.count("levels")),
                               in.parameters.word("norm") == "two" ? quantize::Norm::two : quantize::Norm::maximum};
  std::vector<uint32_t> message(static_cast<std::size_t>(problem.message_words()));
  Floats out(in.x.size());
  run_ref(quantize::QsgdEncode{problem, in.draws, in.x.data(), message.data()});
  run_ref(quantize::QsgdDecode{problem, message.data(), out.data(), /*add=*/false});
  return out;
}

Floats ternary_reference(const CodecInput& in) {
  const quantize::Ternary problem{in.count(), static_cast<float>(in.parameters.number("clip"))};
  const auto scale_of = [&](const Floats& x) {
    float scale = 0;
    run_ref(quantize::TernaryScale{problem, x.data(), &scale});
    return scale;
  };
  const float limit = scale_of(in.x);
  float shared = 0;
  for (const Floats& x : in.all) shared = std::max(shared, scale_of(x));
  std::vector<uint32_t> message(static_cast<std::size_t>(problem.message_words()));
  Floats out(in.x.size());
  run_ref(quantize::TernaryEncode{problem, in.draws, in.x.data(), &limit, &shared, message.data()});
  run_ref(quantize::QsgdDecode{problem.message(), message.data(), out.data(), /*add=*/false});
  return out;
}

Floats sign_reference(const CodecInput& in) {
  const quantize::ScaledSign problem{in.count()};
  std::vector<uint32_t> message(static_cast<std::size_t>(problem.message_words()));
  Floats out(in.x.size());
  run_ref(quantize::ScaledSignEncode{problem, in.x.data(), /*memory=*/nullptr, message.data()});
  run_ref(quantize::ScaledSignDecode{problem, message.data(), out.data(), /*add=*/false});
  return out;
}

quantize::Sparse sparse_problem(const CodecInput& in) {
  const auto k = static_cast<int64_t>(in.parameters.number("share") * static_cast<double>(in.count()));
  return {in.count(), std::max<int64_t>(k, 1)};
}

/// Returns factor * x at the indices, and zero elsewhere.
Floats keep_only(const Floats& x, const std::vector<int32_t>& indices, float factor) {
  Floats out(x.size());
  for (const int32_t i : indices) out[static_cast<std::size_t>(i)] = factor * x[static_cast<std::size_t>(i)];
  return out;
}

Floats top_k_reference(const CodecInput& in) {
  const quantize::Sparse problem = sparse_problem(in);
  std::vector<int32_t> indices(static_cast<std::size_t>(problem.k));
  run_ref(quantize::TopK{problem, in.x.data(), indices.data()});
  return keep_only(in.x, indices, 1);
}

Floats random_k_reference(const CodecInput& in) {
  const quantize::Sparse problem = sparse_problem(in);
  std::vector<int32_t> indices(static_cast<std::size_t>(problem.k));
  Draws shared = in.draws;
  shared.worker = 0;
  run_ref(quantize::RandomK{problem, shared, indices.data()});
  const double unbiased = static_cast<double>(problem.count) / static_cast<double>(problem.k);
  return keep_only(in.x, indices, in.parameters.word("estimate") == "unbiased" ? static_cast<float>(unbiased) : 1);
}

// To verify a new codec, add its reference here.
const std::map<std::string, CodecReference> kCodecReferences = {
    {"none", none_reference},
    {"bf16", rounding_reference<low_precision::NumberType::bf16>},
    {"int8", rounding_reference<low_precision::NumberType::int8>},
    {"int4", rounding_reference<low_precision::NumberType::int4>},
    {"qsgd", qsgd_reference},
    {"ternary", ternary_reference},
    {"sign", sign_reference},
    {"top_k", top_k_reference},
    {"random_k", random_k_reference},
};

/// Long vectors repeat, because drawing a gigabyte takes a minute. The period is prime, so no two blocks are equal.
Floats normal_vector(int worker, int64_t count) {
  constexpr std::size_t kDraws = 1'048'573;
  Random random(kSeed, static_cast<uint32_t>(worker), /*step=*/0, Purpose::synthetic_data);
  Floats x(static_cast<std::size_t>(count));
  for (std::size_t e = 0; e < x.size(); ++e) x[e] = e < kDraws ? static_cast<float>(random.normal()) : x[e - kDraws];
  return x;
}

/// Returns what the message of `worker` decodes to in a round among all workers.
Floats encode_and_decode(codec::Codec<float>& codec, const std::vector<Floats>& all, int worker, int64_t round) {
  if (const auto each = static_cast<std::size_t>(codec.scales()); each > 0) {
    Floats scales(all.size() * each);
    for (std::size_t i = 0; i < all.size(); ++i)
      codec.propose(round, static_cast<int>(i), all[i].data(), std::span(scales).subspan(i * each, each));
    codec.agree(round, scales);
  }
  const Floats& x = all[static_cast<std::size_t>(worker)];
  std::vector<uint32_t> message(static_cast<std::size_t>(codec.words()));
  Floats out(x.size());
  codec.encode(round, worker, x.data(), message.data());
  codec.decode(round, message, out.data());
  return out;
}

}  // namespace

CodecReference find_codec_reference(const codec::Choice& choice) {
  const auto found = kCodecReferences.find(split_argument(choice.canonical_name()).name);
  return found == kCodecReferences.end() ? nullptr : found->second;
}

/// Two workers encode in different rounds, so that shared scales and random numbers are checked too.
CodecCheck check_codec(const codec::Choice& choice, int64_t count, CodecReference reference) {
  std::vector<Floats> all;
  for (const int worker : {0, 1}) all.push_back(normal_vector(worker, count));
  codec::Codec<float> codec(choice, single_tensor_layout(count), count, Memory(), kSeed);
  double squared_error = 0, squared_norm = 0;
  std::string mismatch;
  for (const int worker : {0, 1}) {
    const auto round = static_cast<uint32_t>(1 + worker);
    const Floats& x = all[static_cast<std::size_t>(worker)];
    const Floats decoded = encode_and_decode(codec, all, worker, round);
    for (std::size_t e = 0; e < x.size(); ++e) {
      squared_error += std::pow(codec.weight() * decoded[e] - x[e], 2);
      squared_norm += std::pow(double{x[e]}, 2);
    }
    if (!reference || !mismatch.empty()) continue;
    const Draws draws(kSeed, static_cast<uint32_t>(worker), round, Purpose::codec);
    mismatch = first_difference(decoded, reference({choice.parameters(), x, all, draws}));
  }
  if (!mismatch.empty()) mismatch = "the codec differs from its scalar reference: " + mismatch;
  return {std::sqrt(squared_error / squared_norm), mismatch};
}

}  // namespace skewbench::bench_comm
