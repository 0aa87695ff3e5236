#include "bench/comm/case_fixture.h"

#include <algorithm>
#include <cstring>
#include <set>

#include "kernels/base/aligned.h"

namespace skewbench::bench_comm {
namespace {

constexpr int64_t kFloatsPerCacheLine = kAlignment / 4;

/// Chooses enough slots that a sample of short rounds takes about 0.1 ms,
/// while the vectors still fit in a core's cache.
int slot_count(const Case& each) {
  constexpr int64_t kBytes = 1 << 18, kMax = 64;
  return static_cast<int>(
      std::clamp<int64_t>(kBytes / (each.workers * std::max<int64_t>(each.bytes, kAlignment)), 1, kMax));
}

}  // namespace

Layout single_tensor_layout(int64_t count) {
  Layout layout;
  layout.add("vector", TensorKind::weight, 1, count);
  return layout;
}

std::string first_difference(std::span<const float> got, std::span<const float> want, int64_t begin) {
  for (std::size_t k = 0; k < got.size(); k += want.size()) {
    const std::size_t length = std::min(want.size(), got.size() - k);
    if (std::memcmp(&got[k], want.data(), 4 * length) == 0) continue;
    for (std::size_t e = 0; e < length; ++e)
      if (std::memcmp(&got[k + e], &want[e], 4) != 0)
        return fmt::format("element {} is {} instead of {}", begin + k + e, got[k + e], want[e]);
  }
  return "";
}

CaseFixture::CaseFixture(const Case& given, const exchange::Communicator& ranks, Memory location, bool may_batch)
    : WorkerGroup(ranks.handle(), given.make_topology(), given.is_baseline() ? "mpi" : given.transport, location),
      config(given), slots(may_batch ? slot_count(given) : 1), count(given.count()),
      all_reduce_bytes(static_cast<std::size_t>(ranks.size())), stride_(round_up(count, kFloatsPerCacheLine)),
      sources_(state.memory(), slots * placement.local() * stride_),
      results_(state.memory(), slots * placement.local() * stride_) {
  for (int64_t k = 0; k < std::min(count, kReadable) + kPeriod; ++k)
    sequence_.push_back(static_cast<float>(k * 389 % kPeriod - kPeriod / 2));
}

exchange::VectorOf<float> CaseFixture::vectors_in(Buffer<float>& buffer, int slot) {
  float* const first = buffer.data() + (slot * placement.local() - placement.first()) * stride_;
  return [first, stride = stride_](int worker) { return first + worker * stride; };
}

void CaseFixture::write_input(int worker, int64_t round, Memory location, float* vector) const {
  for (int64_t begin = 0; begin < count; begin += kReadable)
    location.upload(vector + begin, input(worker, round), 4 * std::min(kReadable, count - begin));
}

std::vector<std::vector<float>> CaseFixture::inputs(int64_t round, int64_t length, int64_t begin) const {
  std::vector<std::vector<float>> all;
  for (int i = 0; i < config.workers; ++i) all.emplace_back(input(i, round, begin), input(i, round, begin) + length);
  return all;
}

int64_t CaseFixture::copied_bytes() {
  int64_t vectors = 0;  // in a period
  for (const topology::Graph& graph : topology.graphs) {
    std::set<int> senders;
    for (const auto& [from, to] : graph.edges()) {
      if (placement.hosts(from) || !placement.hosts(to)) continue;
      if (!exchange.transport().reads_in_place(placement.rank_of(from), config.bytes)) senders.insert(from);
    }
    vectors += std::ssize(senders);
  }
  return ceil_div(vectors * config.bytes, std::ssize(topology.graphs));
}

void CaseFixture::count_message(int from, int to) {
  exchange::EdgeBytes& bytes = meter.ledger.on(from, to);
  bytes.payload += config.bytes;
  if (!placement.hosts(to)) bytes.wire += config.bytes;
}

void CaseFixture::sum_in_place() {
  std::vector<mix::Input<float>> addends;
  for (int slot = 0; slot < slots; ++slot) {
    const exchange::VectorOf<float> source = sources(slot);
    addends.clear();
    for (int i = placement.first(); i < placement.last(); ++i) addends.push_back({source(i), 1, 1});
    mix::mix<float>(memory(), addends, count, source(placement.first()), 1);
  }
}

std::string CaseFixture::compare(const float* got, const float* want, int64_t period) const {
  std::vector<float> copy;
  return first_difference(on_host(got, copy), {want, static_cast<std::size_t>(period)});
}

std::span<const float> CaseFixture::on_host(const float* vector, std::vector<float>& copy) const {
  if (!memory().on_device()) return {vector, static_cast<std::size_t>(count)};
  copy.resize(static_cast<std::size_t>(count));
  memory().download(copy.data(), vector, 4 * count);
  return copy;
}

}  // namespace skewbench::bench_comm
