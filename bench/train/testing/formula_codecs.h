// Element-by-element reference codecs for formulas.h. Included by tests only.
#pragma once

#include <cmath>
#include <set>

#include "base/philox.h"
#include "bench/train/testing/formula_world.h"

namespace skewbench::train::formulas {

/// Keeps the k elements of v with the largest key(e), and zeroes the others.
template <class Key>
std::vector<float> largest(const std::vector<float>& v, double share, float factor, Key key) {
  std::vector<float> decoded(v.size());
  std::set<std::size_t> sent;
  for (std::size_t k = 0; k < std::max<std::size_t>(1, static_cast<std::size_t>(share * double(v.size()))); ++k) {
    std::size_t next = v.size();
    for (std::size_t e = 0; e < v.size(); ++e)
      if (!sent.contains(e) && (next == v.size() || key(e) > key(next))) next = e;
    sent.insert(next);
    decoded[next] = factor * v[next];
  }
  return decoded;
}

/// Returns `clip` standard deviations, or the largest magnitude if clip is 0.
inline float ternary_scale(const std::vector<float>& v, double clip) {
  double mean = 0, variance = 0;
  float most = 0;
  for (const float value : v) {
    mean += value / double(v.size());
    most = std::max(most, std::fabs(value));
  }
  for (const float value : v) variance += (value - mean) * (value - mean) / double(v.size());
  return clip == 0 || v.size() == 1 ? most : static_cast<float>(clip * std::sqrt(variance));
}

/// Encodes and decodes one tensor of one worker. `draws` are its random numbers, and `scale` is ternary's shared scale.
inline std::vector<float> decoded_tensor(const std::vector<float>& v, const Parameters& codec, const Draws& draws,
                                         float scale) {
  const std::string name = split_argument(codec.canonical_name()).name;
  const auto draw = [&](std::size_t e) { return draws.of(static_cast<int64_t>(e)); };
  std::vector<float> decoded = v;
  double sum = 0, squares = 0;
  float most = 0;
  for (const float value : v) {
    sum += std::fabs(value);
    squares += double(value) * value;
    most = std::max(most, std::fabs(value));
  }
  if (name == "top_k") return largest(v, codec.number("share"), 1, [&](std::size_t e) { return std::fabs(v[e]); });
  if (name == "random_k") {
    const double n = double(v.size()), k = std::max(1.0, std::floor(codec.number("share") * n));
    return largest(v, codec.number("share"), codec.word("estimate") == "unbiased" ? static_cast<float>(n / k) : 1,
                   draw);
  }
  for (std::size_t e = 0; e < v.size(); ++e) {
    const float sign = v[e] < 0 ? -1.0f : 1.0f, size = std::fabs(v[e]);
    if (name == "sign") decoded[e] = sign * static_cast<float>(sum / double(v.size()));
    if (name == "qsgd" && most > 0) {
      const float norm = codec.word("norm") == "two" ? static_cast<float>(std::sqrt(squares)) : most;
      const auto levels = static_cast<float>(codec.count("levels"));
      const float level = size / norm * levels, below = std::floor(level);
      decoded[e] = sign * ((below + (draw(e) * 0x1p-32 < double(level) - below ? 1.0f : 0.0f)) / levels) * norm;
    }
    if (name == "ternary") {
      const float clipped = std::min(size, ternary_scale(v, codec.number("clip")));
      decoded[e] = clipped == scale || draw(e) * 0x1p-32 < clipped / scale ? sign * scale : 0;
    }
  }
  return decoded;
}

/// C(p_i) of every worker, tensor by tensor (each begins at a multiple of 16 of the flat vector);
/// p itself without a codec. Row i draws the random numbers of the sender `first` + i.
inline Matrix decoded(const World& all, const Matrix& p, std::size_t first = 0) {
  if (all.settings.hyper.codec.is_none()) return p;
  const Parameters& codec = all.settings.hyper.codec.parameters();
  const std::string name = split_argument(codec.canonical_name()).name;
  Matrix result = p;
  if (all.settings.hyper.codec.is_low_precision()) {  // all tensors fit into one scale block
    for (Vector& row : result)
      low_precision::round_ref({all.settings.hyper.codec.number_type(), std::ssize(row), std::ssize(row)}, row.data());
    return result;
  }
  for (std::size_t begin = 0, end = 0; begin < all.position.size(); begin = end) {
    for (end = begin + 1; end < all.position.size() && all.position[end] % 16 != 0;) ++end;
    const auto of = [&](const Vector& row) {
      return std::vector<float>(row.begin() + static_cast<std::ptrdiff_t>(begin),
                                row.begin() + static_cast<std::ptrdiff_t>(end));
    };
    float scale = 0;
    if (name == "ternary")
      for (const Vector& row : p) scale = std::max(scale, ternary_scale(of(row), codec.number("clip")));
    for (std::size_t i = 0; i < p.size(); ++i) {
      const Draws draws(all.settings.hyper.seed, name == "random_k" ? 0 : static_cast<uint32_t>(first + i),
                        static_cast<uint32_t>(all.step * all.rounds), Purpose::codec, all.position[begin]);
      std::ranges::copy(decoded_tensor(of(p[i]), codec, draws, scale),
                        result[i].begin() + static_cast<std::ptrdiff_t>(begin));
    }
  }
  if (name != "qsgd" || codec.word("estimate") == "unbiased") return result;
  const double b = double(codec.count("bucket")), s = double(codec.count("levels"));
  return (1 / (1 + std::min(b / (s * s), std::sqrt(b) / s))) * result;
}

/// The same, with error feedback if the case uses it.
inline Matrix decoded_with_feedback(World& all, const Matrix& x) {
  if (!all.settings.hyper.codec.has_feedback()) return decoded(all, x);
  Matrix& kept = all.keep("residual");
  const Matrix given = kept + x, sent = decoded(all, given);
  kept = given - sent;
  return sent;
}

}  // namespace skewbench::train::formulas
