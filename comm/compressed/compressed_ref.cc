#include <cmath>

#include "comm/compressed/compressed.h"

namespace skewbench::compressed {

template <class T>
void compressed_ref(codec::Codec<T>& codec, int64_t round, const topology::MixingMatrix& weights,
                    const std::vector<std::vector<T>>& x, std::vector<std::vector<T>>& residual,
                    std::vector<std::vector<T>>& out) {
  const std::size_t workers = x.size(), count = x[0].size();
  std::vector<std::vector<T>> input = x, sent(workers, std::vector<T>(count));
  for (std::size_t i = 0; i < workers && !residual.empty(); ++i)
    for (std::size_t e = 0; e < count; ++e) input[i][e] = residual[i][e] + x[i][e];
  if (codec.scales() > 0) {
    const auto each = static_cast<std::size_t>(codec.scales());
    std::vector<float> scales(workers * each);
    for (std::size_t i = 0; i < workers; ++i)
      codec.propose(round, static_cast<int>(i), input[i].data(), std::span(scales).subspan(i * each, each));
    codec.agree(round, scales);
  }
  std::vector<uint32_t> message(static_cast<std::size_t>(codec.words()));
  for (std::size_t i = 0; i < workers; ++i) {
    codec.encode(round, static_cast<int>(i), input[i].data(), message.data());
    codec.decode(round, message, sent[i].data());
    for (std::size_t e = 0; e < count && !residual.empty(); ++e)
      residual[i][e] = std::fma(-static_cast<T>(codec.weight()), sent[i][e], input[i][e]);
  }
  for (std::size_t i = 0; i < workers; ++i) {
    const topology::MixingRow& row = weights.rows[i];
    for (std::size_t k = 0; k < row.worker.size(); ++k) {
      const T weight = static_cast<T>(row.weight[k] * codec.weight());
      for (std::size_t e = 0; e < count; ++e)
        out[i][e] = std::fma(weight, sent[static_cast<std::size_t>(row.worker[k])][e], out[i][e]);
    }
  }
}

template void compressed_ref(codec::Codec<float>&, int64_t, const topology::MixingMatrix&,
                             const std::vector<std::vector<float>>&, std::vector<std::vector<float>>&,
                             std::vector<std::vector<float>>&);
template void compressed_ref(codec::Codec<double>&, int64_t, const topology::MixingMatrix&,
                             const std::vector<std::vector<double>>&, std::vector<std::vector<double>>&,
                             std::vector<std::vector<double>>&);

}  // namespace skewbench::compressed
