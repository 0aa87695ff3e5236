#include "bench/comm/round_check.h"

#include <algorithm>
#include <cmath>
#include <set>
#include <utility>

#include "base/compare.h"
#include "base/integers.h"
#include "comm/all_reduce/encoded_all_reduce.h"

namespace skewbench::bench_comm {
namespace {

uint64_t checksum(std::span<const float> values) { return fingerprint(std::as_bytes(values)); }

std::string of_worker(int64_t round, int worker, const std::string& mismatch) {
  return fmt::format("round {}, worker {}: {}", round, worker, mismatch);
}

}  // namespace

BlockCheck::BlockCheck(const CaseFixture& fixture)
    : fixture_(fixture), rank_(fixture.placement.rank()),
      block_(int64_t{low_precision::kScaleBlock} * fixture.topology.lanes), tail_(fixture.count % block_),
      period_(std::min(fixture.count - tail_, CaseFixture::kPeriod * block_)) {}

int64_t BlockCheck::share_begin(int rank) const {
  const int64_t blocks = ceil_div(period_ + tail_, block_);
  return std::min(blocks * rank / fixture_.placement.ranks() * block_, period_ + tail_);
}

/// Returns where an element of the shares is in the whole vector.
int64_t BlockCheck::position(int64_t element) const {
  return element < period_ ? element : fixture_.count - tail_ + (element - period_);
}

Vectors BlockCheck::inputs(int64_t round) const {
  const int64_t begin = share_begin(rank_);
  Vectors x(fixture_.config.workers, std::vector<float>(length()));
  for (int i = 0; i < fixture_.config.workers; ++i)
    for (int64_t e = 0; e < std::ssize(x[i]); ++e) x[i][e] = *fixture_.input(i, round, position(begin + e));
  return x;
}

/// Returns the checksums of the local workers' shares, [rank][local worker].
std::vector<uint64_t> BlockCheck::exchange_checksums(const Vectors& want) const {
  const exchange::Placement& placement = fixture_.placement;
  std::vector<uint64_t> sent(want.size()), received(static_cast<std::size_t>(placement.ranks()) * placement.local());
  std::ranges::transform(want, sent.begin(), checksum);
  std::vector<int> sent_counts, sent_offsets, received_counts(placement.ranks(), placement.local()), received_offsets;
  for (int rank = 0; rank < placement.ranks(); ++rank) {
    sent_counts.push_back(placement.first_of(rank + 1) - placement.first_of(rank));
    sent_offsets.push_back(placement.first_of(rank));
    received_offsets.push_back(rank * placement.local());
  }
  MPI_CALL(MPI_Alltoallv(sent.data(), sent_counts.data(), sent_offsets.data(), MPI_UINT64_T, received.data(),
                         received_counts.data(), received_offsets.data(), MPI_UINT64_T,
                         fixture_.communicator.handle()));
  return received;
}

std::string BlockCheck::compare_worker(int worker, const float* result, const std::vector<uint64_t>& checksums) const {
  const exchange::Placement& placement = fixture_.placement;
  std::vector<float> copy;
  const std::span<const float> got = fixture_.on_host(result, copy);
  std::vector<float> shares(got.begin(), got.begin() + period_);
  shares.insert(shares.end(), got.end() - tail_, got.end());
  for (int rank = 0; rank < placement.ranks(); ++rank) {
    const int64_t begin = share_begin(rank), end = share_begin(rank + 1);
    const uint64_t want = checksums[rank * placement.local() + worker - placement.first()];
    if (checksum(std::span(shares).subspan(begin, end - begin)) != want)
      return fmt::format("an element from {} to {} differs from the reference", position(begin), position(end - 1));
  }
  return first_difference(got.first(fixture_.count - tail_), got.first(period_));
}

std::string BlockCheck::compare(int64_t round, const Vectors& want,
                                const exchange::VectorOf<const float>& result) const {
  const std::vector<uint64_t> checksums = exchange_checksums(want);
  for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
    if (const std::string mismatch = compare_worker(i, result(i), checksums); !mismatch.empty())
      return of_worker(round, i, mismatch);
  return "";
}

std::string check_rounded_sum(const CaseFixture& fixture, int64_t round, const std::vector<double>& weights,
                              const float* result) {
  const codec::Choice choice = fixture.config.codec();
  const low_precision::Encoding sliced =
      all_reduce::with_slices({choice.number_type(), fixture.count, fixture.count}, fixture.config.workers);
  std::vector<float> copy;
  const std::span<const float> got = fixture.on_host(result, copy);
  std::map<std::pair<int64_t, int>, int64_t> verified;  // [phase of the inputs, length]: where such a block begins
  for (uint32_t index = 0; index < sliced.blocks(); ++index) {
    const low_precision::Encoding::Block block = sliced.block(index);
    const auto [same, is_new] = verified.try_emplace({block.begin % CaseFixture::kPeriod, block.length}, block.begin);
    std::vector<float> sum;
    if (is_new)
      sum = all_reduce::rounded_sum_ref({block.type, block.length, block.length}, weights,
                                        fixture.inputs(round, block.length, block.begin), choice.group_size());
    const std::span<const float> want = is_new ? std::span<const float>(sum) : got.subspan(same->second, block.length);
    const std::string mismatch = first_difference(got.subspan(block.begin, block.length), want, block.begin);
    if (!mismatch.empty()) return of_worker(round, fixture.placement.first(), mismatch);
  }
  return "";
}

CompressedCheck::CompressedCheck(const CaseFixture& fixture)
    : fixture_(fixture),
      codec_(fixture.config.codec(), single_tensor_layout(fixture.count), fixture.count, Memory(), kSeed),
      sum_(fixture.count), decoded_(fixture.count) {
  if (!fixture.config.codec().has_feedback()) return;
  for (int i = fixture.placement.first(); i < fixture.placement.last(); ++i) residuals_[i].resize(fixture.count);
}

/// Returns what a local worker encodes, in sum_.
const float* CompressedCheck::input_with_residual(int worker, int64_t round) {
  fixture_.write_input(worker, round, Memory(), sum_.data());
  if (!residuals_.empty()) std::ranges::transform(residuals_.at(worker), sum_, sum_.begin(), std::plus());
  return sum_.data();
}

void CompressedCheck::agree_on_scales(int64_t round) {
  const int64_t each = codec_.scales();
  std::vector<float> scales(fixture_.config.workers * each);
  for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
    codec_.propose(round, i, input_with_residual(i, round), std::span(scales).subspan(i * each, each));
  exchange::merge_ranks(fixture_.communicator, {exchange::writable_bytes(scales)});
  codec_.agree(round, scales);
}

/// Returns the messages of the local workers, and updates their residuals.
CompressedCheck::Messages CompressedCheck::encode(int64_t round) {
  if (codec_.scales() > 0) agree_on_scales(round);
  Messages messages;
  for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i) {
    messages[i].resize(codec_.words());
    const float* const input = input_with_residual(i, round);
    codec_.encode(round, i, input, messages[i].data());
    if (residuals_.empty()) continue;
    codec_.decode(round, messages[i], decoded_.data());
    const auto weight = static_cast<float>(codec_.weight());
    std::vector<float>& residual = residuals_.at(i);
    for (int64_t e = 0; e < fixture_.count; ++e) residual[e] = std::fma(-weight, decoded_[e], input[e]);
  }
  return messages;
}

/// Adds the messages that the local workers receive from other ranks. Both ends list the edges in the same order.
void CompressedCheck::share(Messages& messages, const topology::Graph& graph) const {
  const exchange::Placement& placement = fixture_.placement;
  std::set<std::pair<int, int>> started;  // sender, and receiving rank
  std::vector<MPI_Request> requests;
  for (const auto& [from, to] : graph.edges()) {
    const bool is_sender = placement.hosts(from);
    if (is_sender == placement.hosts(to) || !started.insert({from, placement.rank_of(to)}).second) continue;
    messages[from].resize(codec_.words());
    const std::span bytes(reinterpret_cast<char*>(messages[from].data()), static_cast<std::size_t>(message_bytes()));
    start_in_chunks(fixture_.communicator, placement.rank_of(is_sender ? to : from), is_sender, bytes, requests);
  }
  MPI_CALL(MPI_Waitall(static_cast<int>(requests.size()), requests.data(), MPI_STATUSES_IGNORE));
}

std::string CompressedCheck::compare(int64_t round, const exchange::VectorOf<const float>& result) {
  Messages messages = encode(round);
  share(messages, fixture_.topology.graph(round));
  for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i) {
    const topology::MixingRow& row = fixture_.topology.mixing(round).rows[i];
    std::ranges::fill(sum_, 0.0f);
    for (std::size_t k = 0; k < row.worker.size(); ++k) {
      codec_.decode(round, messages.at(row.worker[k]), decoded_.data());
      const auto weight = static_cast<float>(row.weight[k] * codec_.weight());
      for (int64_t e = 0; e < fixture_.count; ++e) sum_[e] = std::fma(weight, decoded_[e], sum_[e]);
    }
    const std::string mismatch = first_difference(fixture_.on_host(result(i), decoded_), sum_);
    if (!mismatch.empty()) return of_worker(round, i, mismatch);
  }
  return "";
}

}  // namespace skewbench::bench_comm
