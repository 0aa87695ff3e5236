// Benchmarks of the codecs, which must match the reference bit for bit. Those for gradients run only for batch size 1.
#include <deque>

#include "bench/kernels/operations.h"
#include "kernels/quantize/image_levels.h"
#include "kernels/quantize/low_precision.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"

namespace skewbench::bench_kernels {
namespace {

using namespace quantize;

const Draws kDraws(17, 0, 0, Purpose::probe);

/// The content of the messages that decoders read.
template <class T>
std::vector<T> sawtooth(int64_t count) {
  std::vector<T> values;
  for (int64_t i = 0; i < count; ++i) values.push_back(static_cast<T>(i * 89 % 251 - 125));
  return values;
}

void qsgd_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const Qsgd p{s.extent("count"), s.extent("bucket"), static_cast<int32_t>(s.extent("levels", INT32_MAX)), Norm::two};
  benchmarks.add("encode", [=](Arrays& a) {
    return QsgdEncode{p, kDraws, a.in("x", p.count), a.exact_out<uint32_t>("message", p.message_words())};
  });
  const auto decode = [=](Arrays& a) {
    return QsgdDecode{p, a.in<uint32_t>("message", p.message_words()), a.exact_out("out", p.count), false};
  };
  benchmarks.add("decode", decode, [](const QsgdDecode& a) {
    run_ref(QsgdEncode{a.problem, kDraws, sawtooth<float>(a.problem.count).data(), writable(a.message)});
  });
}

void scaled_sign_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const ScaledSign p{s.extent("count")};
  benchmarks.add("encode", [=](Arrays& a) {
    return ScaledSignEncode{p, a.in("x", p.count), a.in_out("memory", p.count, 0),
                            a.exact_out<uint32_t>("message", p.message_words())};
  });
  const auto decode = [=](Arrays& a) {
    return ScaledSignDecode{p, a.in<uint32_t>("message", p.message_words()), a.exact_out("out", p.count), false};
  };
  benchmarks.add("decode", decode, [](const ScaledSignDecode& a) {
    run_ref(ScaledSignEncode{a.problem, sawtooth<float>(a.problem.count).data(), nullptr, writable(a.message)});
  });
}

// In training, workers agree on a scale between the two steps. Here the encoder uses the worker's own.
void ternary_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const Ternary p{s.extent("count"), 2.5f};
  benchmarks.add("scale", [=](Arrays& a) { return TernaryScale{p, a.in("x", p.count), a.exact_out("scale", 1)}; });
  const auto encode = [=](Arrays& a) {
    const float* const scale = a.in("scale", 1);
    return TernaryEncode{p,     kDraws, a.in("x", p.count),
                         scale, scale,  a.exact_out<uint32_t>("message", p.message_words())};
  };
  benchmarks.add("encode", encode,
                 [](const TernaryEncode& a) { run_ref(TernaryScale{a.problem, a.x, writable(a.scale)}); });
}

// A worker encodes its vector, and adds the weighted messages of its neighbours to its own.
template <low_precision::NumberType type>
void low_precision_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  using low_precision::DecodeSum, low_precision::Encode;
  if (n != 1) return;
  const int64_t count = s.extent("count"), messages = s.extent("messages");
  REQUIRE(messages > 0, "{} {}: messages must be at least 1", s.operation, s.name());
  const low_precision::Encoding p(type, count, count);
  benchmarks.add("encode",
                 [=](Arrays& a) { return Encode{p, a.in("x", count), a.exact_out<uint32_t>("message", p.words())}; });
  // DecodeSum does not own its list of messages.
  const auto lists = std::make_shared<std::deque<std::vector<low_precision::WeightedMessage<float>>>>();
  const auto decode_sum = [=](Arrays& a) {
    auto& list = lists->emplace_back();
    for (int64_t i = 0; i < messages; ++i)
      list.push_back({a.in<uint32_t>("message", p.words()), 1.0f / static_cast<float>(i + 3)});
    return DecodeSum{p, list, a.in("base", count), a.exact_out("out", count)};
  };
  benchmarks.add("decode_sum", decode_sum, [](const DecodeSum& a) {
    const auto values = sawtooth<float>(a.encoding.count() + std::ssize(a.messages));
    for (std::size_t i = 0; i < a.messages.size(); ++i)
      run_ref(Encode{a.encoding, values.data() + i, writable(a.messages[i].words)});
  });
}

void image_levels_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  const ImageLevels p{n * s.extent("count"), static_cast<int32_t>(s.extent("bits", INT32_MAX)), 0, 255,
                      Rounding::stochastic};
  benchmarks.add("encode", [=](Arrays& a) {
    return ImageLevelsEncode{p, kDraws, a.in<uint8_t>("images", p.count),
                             a.exact_out<uint32_t>("message", p.message_words())};
  });
  const auto decode = [=](Arrays& a) {
    return ImageLevelsToBytes{p, a.in<uint32_t>("message", p.message_words()), a.exact_out<uint8_t>("images", p.count)};
  };
  benchmarks.add("decode", decode, [](const ImageLevelsToBytes& a) {
    run_ref(ImageLevelsEncode{a.problem, kDraws, sawtooth<uint8_t>(a.problem.count).data(), writable(a.message)});
  });
}

void top_k_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const Sparse p{s.extent("count"), s.extent("k")};
  benchmarks.add("select",
                 [=](Arrays& a) { return TopK{p, a.in("x", p.count), a.exact_out<int32_t>("indices", p.k)}; });
}

void random_k_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const Sparse p{s.extent("count"), s.extent("k")};
  benchmarks.add("select", [=](Arrays& a) { return RandomK{p, kDraws, a.exact_out<int32_t>("indices", p.k)}; });
}

void sparse_benchmarks(BenchmarkList& benchmarks, const Shape& s, int64_t n) {
  if (n != 1) return;
  const Sparse p{s.extent("count"), s.extent("k")};
  const float ratio = static_cast<float>(p.count) / static_cast<float>(p.k);
  // Selects about k coordinates: the ratio of two normals exceeds T with a probability of about 2 / (pi T).
  const Significance significance{p.count, 0.64f * ratio};
  benchmarks.add("significant", [=](Arrays& a) {
    return Significant<float>{significance, a.in("v", p.count), a.in("w", p.count),
                              a.unchecked_out<int32_t>("indices", p.count), a.exact_out<int64_t>("found", 1)};
  });
  const auto spread_indices = [](const auto& a) {  // evenly spaced, with every third one shifted by one
    const int64_t step = a.problem.count / a.problem.k;
    for (int64_t j = 0; j < a.problem.k; ++j)
      writable(a.indices)[j] = static_cast<int32_t>(j * step + (j % 3 == 1 && step > 1));
  };
  const auto gather = [=](Arrays& a) {
    return Gather{p, a.in<int32_t>("indices", p.k), a.in("x", p.count), ratio, a.exact_out("values", p.k)};
  };
  const auto take = [=](Arrays& a) {
    return Take<float>{p, a.in<int32_t>("indices", p.k), a.in_out("x", p.count, 0), a.exact_out("values", p.k)};
  };
  const auto scatter = [=](Arrays& a) {
    return Scatter<float>{p, a.in<int32_t>("indices", p.k), a.in("values", p.k), a.exact_out("out", p.count), false};
  };
  benchmarks.add("gather", gather, spread_indices);
  benchmarks.add("take", take, spread_indices);
  benchmarks.add("scatter", scatter, spread_indices);
}

}  // namespace

const BenchmarkTable kCodecBenchmarks = {{"qsgd", qsgd_benchmarks},
                                         {"scaled_sign", scaled_sign_benchmarks},
                                         {"ternary", ternary_benchmarks},
                                         {"image_levels", image_levels_benchmarks},
                                         {"top_k", top_k_benchmarks},
                                         {"random_k", random_k_benchmarks},
                                         {"sparse", sparse_benchmarks},
                                         {"bf16", low_precision_benchmarks<low_precision::NumberType::bf16>},
                                         {"int8", low_precision_benchmarks<low_precision::NumberType::int8>},
                                         {"int4", low_precision_benchmarks<low_precision::NumberType::int4>}};

}  // namespace skewbench::bench_kernels
