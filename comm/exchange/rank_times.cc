#include "comm/exchange/rank_times.h"

#include <algorithm>
#include <utility>

namespace skewbench::exchange {

RankTimes::RankTimes(const Communicator& communicator, const Placement& placement)
    : placement_(placement), leader_(communicator.hosts()[static_cast<std::size_t>(communicator.rank())]),
      transport_(make_mpi_transport(communicator, Memory(), /*is_staged=*/false)) {
  if (leader_ != communicator.rank()) return;
  for (int rank = 0; rank < communicator.size(); ++rank) {
    if (rank == leader_) continue;
    const int peer_leader = communicator.hosts()[static_cast<std::size_t>(rank)];
    if (peer_leader == leader_) followers_.push_back(rank);
    if (peer_leader == rank) other_leaders_.push_back(rank);
  }
}

void RankTimes::announce(double seconds) {
  latest_ = seconds;
  if (placement_.rank() != leader_) {
    swap(latest_for({leader_}), {});
    return;
  }
  begin({}, followers_);
  await_and_keep_latest();
  begin(latest_for(other_leaders_), other_leaders_);
}

double RankTimes::await_latest() {
  if (placement_.rank() != leader_) return swap({}, {leader_}).front();
  await_and_keep_latest();
  swap(latest_for(followers_), {});
  return latest_;
}

std::vector<double> RankTimes::swap(std::vector<Outgoing> outgoing, const std::vector<int>& senders) {
  begin(std::move(outgoing), senders);
  transport_->await();
  return incoming_;
}

void RankTimes::sum(std::span<double> numbers) {
  const auto transfer = [&](const std::vector<Message>& sends, std::vector<Message> receives) {
    receives_ = std::move(receives);
    transport_->begin(sends, receives_);
    transport_->await();
  };
  const auto bytes = static_cast<int64_t>(numbers.size_bytes());
  const int own = placement_.first();
  if (placement_.rank() != 0) {
    transfer({{0, numbers.data(), bytes, {own, 0}}}, {});
    transfer({}, {{0, numbers.data(), bytes, {0, own}}});
    return;
  }
  addends_.resize((placement_.ranks() - 1) * numbers.size());
  std::vector<Message> requests, replies;
  for (int rank = 1; rank < placement_.ranks(); ++rank) {
    requests.push_back({rank, &addends_[(rank - 1) * numbers.size()], bytes, {placement_.first_of(rank), own}});
    replies.push_back({rank, numbers.data(), bytes, {own, placement_.first_of(rank)}});
  }
  transfer({}, requests);
  for (std::size_t k = 0; k < addends_.size(); ++k) numbers[k % numbers.size()] += addends_[k];
  transfer(replies, {});
}

void RankTimes::begin(std::vector<Outgoing> outgoing, const std::vector<int>& senders) {
  outgoing_ = std::move(outgoing);
  std::vector<Message> sends;
  for (Outgoing& time : outgoing_)
    sends.push_back({time.rank, &time.seconds, sizeof(double), {placement_.first(), placement_.first_of(time.rank)}});
  incoming_.resize(senders.size());
  receives_.clear();
  for (std::size_t k = 0; k < senders.size(); ++k)
    receives_.push_back(
        {senders[k], &incoming_[k], sizeof(double), {placement_.first_of(senders[k]), placement_.first()}});
  transport_->begin(sends, receives_);
}

std::vector<RankTimes::Outgoing> RankTimes::latest_for(const std::vector<int>& ranks) const {
  std::vector<Outgoing> outgoing;
  for (const int rank : ranks) outgoing.push_back({rank, latest_});
  return outgoing;
}

void RankTimes::await_and_keep_latest() {
  transport_->await();
  for (const double seconds : incoming_) latest_ = std::max(latest_, seconds);
}

}  // namespace skewbench::exchange
