// Moves one round of messages between workers. start() passes those that leave this rank to the transport,
// await() and end() wait for incoming ones, and received() returns a message from a local or remote sender.
#include "comm/exchange/exchange.h"

#include <algorithm>
#include <utility>

#include "base/random.h"
#include "comm/exchange/phase_timer.h"
#include "comm/exchange/reordering.h"
#include "kernels/base/aligned.h"

namespace skewbench::exchange {

namespace {

const std::byte kEmptyMessage{};  // the address of empty messages, because null means lost

std::size_t rank_index(const std::vector<int>& ranks, int rank) {
  return static_cast<std::size_t>(std::lower_bound(ranks.begin(), ranks.end(), rank) - ranks.begin());
}

/// Returns any edge between this rank and `rank`. It labels metadata messages in hang reports.
topology::Edge edge_with(const PhasePlan& phase, int lanes, int rank, bool is_sent) {
  for (int lane = 0; lane < lanes; ++lane) {
    const ChannelPlan& plan = phase.channel(Addressing::per_worker, lane);
    const auto& remote_edges = is_sent ? plan.outgoing : plan.incoming;
    const auto at = std::ranges::lower_bound(remote_edges, rank, {}, &RemoteEdge::remote_rank);
    if (at != remote_edges.end() && at->remote_rank == rank) return {at->from, at->to};
  }
  const topology::Edge reversed = edge_with(phase, lanes, rank, !is_sent);
  return {reversed.to, reversed.from};
}

}  // namespace

Exchange::Exchange(std::unique_ptr<Transport> transport, const Placement& placement, const topology::Topology& topology,
                   Meter& meter, StateTable& state)
    : transport_(std::move(transport)),
      host_transport_(memory().on_device() ? make_transport(communicator(), Memory(), transport_->transport_for_host())
                                           : nullptr),
      placement_(placement), topology_(topology), phases_(static_cast<std::size_t>(topology.period)), meter_(meter),
      state_(state), rounds_(state.declare_global("exchange.rounds", ScalarType::i64, 1, Location::host)) {}

int Exchange::open(Channel channel) {
  REQUIRE(channel.lane >= 0 && channel.lane < topology_.lanes, "channel {} is on lane {} of {}", channel.name,
          channel.lane, topology_.lanes);
  REQUIRE(channel.bound > 0 && channel.element_bytes > 0, "channel {} cannot carry {} elements of {} bytes",
          channel.name, channel.bound, channel.element_bytes);
  // Lists a complete graph, so that one that is too large fails during set-up.
  topology_.graph(0, channel.lane).edges();
  ChannelState opened;
  opened.buffer = Buffer<std::byte>(memory_of(channel));
  opened.spec = std::move(channel);
  channels_.push_back(std::move(opened));
  return static_cast<int>(channels_.size()) - 1;
}

const PhasePlan& Exchange::phase_plan(int64_t phase) {
  const auto phase_index = static_cast<int>(phase % topology_.period);
  auto& plan = phases_[static_cast<std::size_t>(phase_index)];
  if (!plan) plan = std::make_unique<PhasePlan>(placement_, topology_, phase_index);
  return *plan;
}

void Exchange::post(int handle, int worker, Slice slice) { post(handle, worker, worker, slice); }

void Exchange::post(int handle, int from, int to, Slice slice) {
  ChannelState& channel = channels_[static_cast<std::size_t>(handle)];
  REQUIRE(placement_.hosts(from), "worker {} posts on channel {} but is not hosted by rank {}", from, channel.spec.name,
          world_rank());
  REQUIRE(channel.spec.fixed_length ? slice.count == channel.spec.bound : slice.count <= channel.spec.bound,
          "worker {} posts {} elements on channel {}, whose messages have {}{}", from, slice.count, channel.spec.name,
          channel.spec.fixed_length ? "" : "at most ", channel.spec.bound);
  REQUIRE(slice.count >= 0 && (slice.count == 0 || !slice.lost()), "worker {} posts {} elements from {} on channel {}",
          from, slice.count, slice.data, channel.spec.name);
  if (slice.count == 0) slice.data = &kEmptyMessage;
  const int64_t bytes = slice.count * channel.spec.element_bytes;
  if (is_in_own_buffers(addresses_of(slice.as<std::byte>(), bytes))) {
    const Memory location = memory_of(channel.spec);
    // The arena reuses only allocations of equal size.
    std::byte* const copy =
        channel.posted_copies.emplace_back(location, channel.spec.bound * channel.spec.element_bytes).data();
    location.copy(copy, slice.data, bytes);
    slice.data = copy;
  }
  channel.posts.push_back({from, to, slice});
}

bool Exchange::is_in_own_buffers(Addresses message) const {
  const auto holds = [&](const Buffer<std::byte>& buffer) {
    return message.overlap(addresses_of(buffer.data(), buffer.size()));
  };
  return std::ranges::any_of(channels_, [&](const ChannelState& channel) {
    return holds(channel.buffer) || std::ranges::any_of(channel.sent_copies, holds);
  });
}

/// Makes the posted slices the messages of this round. Throws if a worker with receivers has not posted.
void Exchange::take_posts(ChannelState& channel) {
  const topology::Graph& graph = *channel.plan->graph;
  const bool per_worker = channel.spec.addressing == Addressing::per_worker;
  channel.sent.assign(per_worker ? static_cast<std::size_t>(placement_.local()) : graph.edges().size(), Slice{});
  for (const Post& post : channel.posts) {
    const int at = per_worker ? post.from - placement_.first() : graph.edge_index(post.from, post.to);
    REQUIRE(at >= 0, "worker {} posts a message to {} on channel {}; the graph of round {} has no such edge", post.from,
            post.to, channel.spec.name, channel.round);
    channel.sent[static_cast<std::size_t>(at)] = post.slice;
  }
  channel.posts.clear();
  channel.sent_copies = std::exchange(channel.posted_copies, {});
  for (int from = placement_.first(); from < placement_.last(); ++from)
    for (const int to : graph.out(from)) {
      REQUIRE(!sent(channel, from, to).lost(), "worker {} has no message for {} on channel {} in round {}", from, to,
              channel.spec.name, channel.round);
      if (per_worker) break;  // one message serves all receivers
    }
}

const Slice& Exchange::sent(const ChannelState& channel, int from, int to) const {
  const bool per_worker = channel.spec.addressing == Addressing::per_worker;
  const int at = per_worker ? from - placement_.first() : channel.plan->graph->edge_index(from, to);
  return channel.sent[static_cast<std::size_t>(at)];
}

void Exchange::count_bytes(ChannelState& channel) {
  const ChannelPlan& plan = *channel.plan;
  const int64_t size = channel.spec.element_bytes, length_bytes = channel.spec.fixed_length ? 0 : sizeof(int64_t);
  plan.find_entries(meter_.ledger);
  for (const auto& [edge, bytes] : plan.payload) bytes->payload += sent(channel, edge.from, edge.to).count * size;
  for (std::size_t i = 0; i < plan.outgoing.size(); ++i)
    plan.wire[i]->wire += sent(channel, plan.outgoing[i].from, plan.outgoing[i].to).count * size + length_bytes;
}

/// Sends the lengths of variable-length messages in a preliminary round, one list per neighbouring rank.
void Exchange::exchange_lengths(const PhasePlan& phase, const std::vector<int>& channels) {
  std::vector<ChannelState*> variable;
  for (const int handle : channels)
    if (ChannelState& channel = channels_[static_cast<std::size_t>(handle)]; !channel.spec.fixed_length)
      variable.push_back(&channel);
  if (variable.empty()) return;
  std::vector<std::vector<int64_t>> to_send(phase.neighbours().size()), to_receive(to_send.size());
  const auto at = [&](int rank) { return rank_index(phase.neighbours(), rank); };
  for (const ChannelState* channel : variable) {
    for (const auto& [rank, from, to] : channel->plan->outgoing)
      to_send[at(rank)].push_back(sent(*channel, from, to).count);
    for (const RemoteEdge& remote_edge : channel->plan->incoming) to_receive[at(remote_edge.remote_rank)].push_back(0);
  }
  std::vector<Message> sends, receives;
  const auto add = [&](std::vector<Message>& messages, std::size_t i, std::vector<int64_t>& lengths) {
    const int rank = phase.neighbours()[i];
    const topology::Edge edge = edge_with(phase, topology_.lanes, rank, /*is_sent=*/&messages == &sends);
    if (!lengths.empty())
      messages.push_back({rank, lengths.data(), std::ssize(lengths) * static_cast<int64_t>(sizeof(int64_t)), edge});
  };
  for (std::size_t i = 0; i < to_send.size(); ++i) {
    add(sends, i, to_send[i]);
    add(receives, i, to_receive[i]);
  }
  host().begin(sends, receives);
  host().await();
  host().await_release();
  std::vector<std::size_t> next(to_receive.size());
  for (ChannelState* channel : variable) {
    for (std::size_t i = 0; i < channel->arrived.size(); ++i) {
      const std::size_t neighbour = at(channel->plan->incoming[i].remote_rank);
      int64_t& count = channel->arrived[i].count;
      count = to_receive[neighbour][next[neighbour]++];
      REQUIRE(count >= 0 && count <= channel->spec.bound,
              "worker {} announces {} elements on channel {}, whose bound is {}", channel->plan->incoming[i].from,
              count, channel->spec.name, channel->spec.bound);
    }
  }
}

void Exchange::begin(int64_t phase, const std::vector<int>& channels) {
  is_timed_ = meter_.clock.is_running();
  start(rounds(), phase, channels);
  for (const int handle : channels) count_bytes(channels_[static_cast<std::size_t>(handle)]);
  ++state_.global<int64_t>(rounds_)[0];
}

void Exchange::repeat(int64_t round, int64_t phase, const std::vector<int>& channels) {
  is_timed_ = false;
  start(round, phase, channels);
  end();
}

void Exchange::start(int64_t round, int64_t phase_index, const std::vector<int>& channels) {
  const PhaseTimer timer(meter_, Phase::exchange);
  REQUIRE(active_channels_.empty(), "round {} begins before the last one ended", round);
  release();
  const PhasePlan& phase = phase_plan(phase_index);
  for (const int handle : channels) {
    ChannelState& channel = channels_[static_cast<std::size_t>(handle)];
    channel.round = round;
    channel.plan = &phase.channel(channel.spec.addressing, channel.spec.lane);
    channel.arrived.assign(channel.plan->incoming.size(), Slice{nullptr, channel.spec.bound});
    take_posts(channel);
  }
  active_channels_ = channels;
  phase_ = phase_index;
  if (is_timed_ && meter_.clock.needs_counts()) count_messages_of_all_workers();
  if (is_timed_) time_messages(/*with_remote_receivers=*/true);
  is_readable_ = false;
  on_host_.clear();
  on_device_.clear();
  if (communicator().size() > 1) {
    exchange_lengths(phase, channels);
    for (const int handle : channels) {
      ChannelState& channel = channels_[static_cast<std::size_t>(handle)];
      assign_buffers(channel);
      add_messages(channel);
    }
    if (is_timed_) add_arrival_times(phase);
    if (on_host_.is_used) host().begin_along(on_host_.routes, on_host_.sends, on_host_.receives);
    if (on_device_.is_used) transport_->begin_along(on_device_.routes, on_device_.sends, on_device_.receives);
    is_released_ = false;
  }
}

/// Assigns buffer space to each message from another rank. Messages that are read in place keep a null address.
void Exchange::assign_buffers(ChannelState& channel) {
  const int64_t size = channel.spec.element_bytes;
  const auto is_in_place = [&](std::size_t i) {
    return channel.spec.is_read_in_place && channel_transport(channel).reads_in_place(
                                                channel.plan->incoming[i].remote_rank, channel.arrived[i].count * size);
  };
  int64_t bytes = 0;
  for (std::size_t i = 0; i < channel.arrived.size(); ++i)
    if (!is_in_place(i)) bytes += round_up(channel.arrived[i].count * size, kAlignment);
  const std::byte* at = channel.buffer.at_least(bytes);
  for (std::size_t i = 0; i < channel.arrived.size(); ++i) {
    Slice& slot = channel.arrived[i];
    if (slot.count == 0)
      slot.data = &kEmptyMessage;
    else if (!is_in_place(i))
      slot.data = std::exchange(at, at + round_up(slot.count * size, kAlignment));
  }
}

/// Adds a channel's messages to the transport's lists. Sender and receiver use the same order.
void Exchange::add_messages(ChannelState& channel) {
  Traffic& traffic = is_on_device(channel) ? on_device_ : on_host_;
  const int64_t size = channel.spec.element_bytes;
  const auto route = static_cast<int>(traffic.routes.size());
  traffic.routes.push_back({channel.plan, channel.spec.bound * size, channel.spec.fixed_length});
  traffic.is_used = true;
  for (const auto& [rank, from, to] : channel.plan->outgoing)
    if (const Slice& slice = sent(channel, from, to); slice.count > 0)
      traffic.sends.push_back({rank, const_cast<void*>(slice.data), slice.count * size, {from, to}, route});
  for (std::size_t i = 0; i < channel.arrived.size(); ++i) {
    Slice& slot = channel.arrived[i];
    const auto& [rank, from, to] = channel.plan->incoming[i];
    if (slot.count == 0) continue;
    traffic.receives.push_back({rank, const_cast<void*>(slot.data), slot.count * size, {from, to}, route});
    traffic.arrivals.push_back(&slot);
  }
}

/// Adds a summary of the simulated arrivals for each worker of each neighbouring rank. These bytes are not counted.
void Exchange::add_arrival_times(const PhasePlan& phase) {
  remote_arrivals_.assign(phase.neighbours().size() * static_cast<std::size_t>(placement_.local()), {});
  arrivals_.assign(meter_.clock.sent().begin(), meter_.clock.sent().end());
  const auto bytes = [](int workers) { return workers * static_cast<int64_t>(sizeof(topology::Incoming)); };
  for (std::size_t i = 0; i < phase.neighbours().size(); ++i) {
    const int rank = phase.neighbours()[i], first = placement_.first_of(rank), last = placement_.first_of(rank + 1);
    on_host_.sends.push_back({rank, &arrivals_[static_cast<std::size_t>(first)], bytes(last - first),
                              edge_with(phase, topology_.lanes, rank, true)});
    on_host_.receives.push_back({rank, &remote_arrivals_[i * static_cast<std::size_t>(placement_.local())],
                                 bytes(placement_.local()), edge_with(phase, topology_.lanes, rank, false)});
  }
  on_host_.is_used = true;
}

/// Lists a worker's messages of this round for the simulated clock. A remote worker's must have fixed lengths.
void Exchange::list_messages(int from, std::vector<topology::Outgoing>& messages) const {
  messages.clear();
  for (const int handle : active_channels_) {
    const ChannelState& channel = channels_[static_cast<std::size_t>(handle)];
    const std::span<const int> receivers = channel.plan->graph->out(from);
    for (const int to : receivers) {
      const int64_t count = placement_.hosts(from) ? sent(channel, from, to).count : channel.spec.bound;
      const bool is_copy = channel.spec.addressing == Addressing::per_worker && to != receivers.front();
      messages.push_back({to, static_cast<double>(count * channel.spec.element_bytes), is_copy});
    }
  }
}

/// Every rank knows all messages of fixed lengths. Only other rounds need communication.
void Exchange::count_messages_of_all_workers() {
  const bool are_known = std::ranges::all_of(
      active_channels_, [this](int handle) { return channels_[static_cast<std::size_t>(handle)].spec.fixed_length; });
  std::vector<topology::Outgoing> messages;
  for (int from = 0; from < placement_.workers(); ++from) {
    if (!are_known && !placement_.hosts(from)) continue;
    list_messages(from, messages);
    meter_.clock.count(from, messages);
  }
  if (!are_known && communicator().size() > 1) meter_.clock.add_counts_of_other_ranks();
}

/// Computes simulated arrival times. Senders with only local receivers are timed separately,
/// because they may compute until end().
void Exchange::time_messages(bool with_remote_receivers) {
  std::vector<topology::Outgoing> messages;
  for (int from = placement_.first(); from < placement_.last(); ++from) {
    if (crosses(phase_, from) != with_remote_receivers) continue;
    list_messages(from, messages);
    meter_.clock.send(from, messages);
  }
}

void Exchange::advance_clocks() {
  time_messages(/*with_remote_receivers=*/false);
  meter_.clock.end_round(remote_arrivals_);
}

void Exchange::progress() {
  if (active_channels_.empty() || communicator().size() == 1) return;
  const PhaseTimer timer(meter_, Phase::exchange);
  if (on_host_.is_used) host().progress();
  if (on_device_.is_used) transport_->progress();
}

int64_t Exchange::await_transports(int64_t bytes) {
  int64_t here = kWhole;
  if (on_host_.is_used) here = host().await(bytes);
  if (on_device_.is_used) transport_->await();
  for (std::size_t i = 0; i < on_host_.arrivals.size(); ++i) on_host_.arrivals[i]->data = on_host_.receives[i].data;
  is_readable_ = true;
  return here;
}

int64_t Exchange::await(int64_t bytes) {
  REQUIRE(!active_channels_.empty(), "no round is in progress");
  const PhaseTimer timer(meter_, Phase::wait);
  return await_transports(bytes);
}

void Exchange::end() {
  const PhaseTimer timer(meter_, Phase::wait);
  await_transports(kWhole - 1);
  if (is_timed_) advance_clocks();
  const auto is_in_place = [this](int handle) {
    return channels_[static_cast<std::size_t>(handle)].spec.is_read_in_place;
  };
  if (std::ranges::none_of(active_channels_, is_in_place)) await_release();
  active_channels_.clear();
}

void Exchange::await_release() {
  if (on_host_.is_used) host().await_release();
  if (on_device_.is_used) transport_->await_release();
  is_released_ = true;
}

void Exchange::release() {
  if (is_released_) return;
  if (!on_device_.is_used && host().release()) {  // no wait, so skip the timer
    is_released_ = true;
    return;
  }
  const PhaseTimer timer(meter_, Phase::wait);
  await_release();
}

void Exchange::run(int64_t phase, const std::vector<int>& channels) {
  begin(phase, channels);
  end();
}

bool Exchange::crosses(int64_t phase, int from) const {
  for (int lane = 0; lane < topology_.lanes; ++lane)
    for (const int to : topology_.graph(phase, lane).out(from))
      if (!placement_.hosts(to)) return true;
  return false;
}

Slice Exchange::received(int handle, int from, int to) const {
  const ChannelState& channel = channels_[static_cast<std::size_t>(handle)];
  REQUIRE(channel.plan != nullptr, "channel {} has had no round", channel.spec.name);
  REQUIRE(is_readable_ || !std::ranges::contains(active_channels_, handle),
          "channel {} is read before its round {} has ended", channel.spec.name, channel.round);
  const int edge = channel.plan->graph->edge_index(from, to);
  REQUIRE(edge >= 0 && placement_.hosts(to),
          "rank {} reads a message {} -> {} on channel {}; the graph of round {} has no such edge to it", world_rank(),
          from, to, channel.spec.name, channel.round);
  if (!channel.spec.is_reliable && loses(from, to, channel.spec.lane, channel.round)) return {};
  if (placement_.hosts(from)) return sent(channel, from, to);
  return channel.arrived[channel.plan->arrival(from, to)];
}

void Exchange::lose_messages(double probability, uint64_t seed) {
  REQUIRE(probability >= 0 && probability <= 1, "messages are lost with a probability in [0, 1], not {}", probability);
  loss_probability_ = probability;
  loss_seed_ = seed;
}

bool Exchange::loses(int from, int to, int lane, int64_t round) const {
  if (loss_probability_ == 0) return false;
  const auto stream = static_cast<uint32_t>(int64_t{from} * placement_.workers() + to);
  Random random(loss_seed_, stream, static_cast<uint32_t>(round), Purpose::fault);
  for (int before = 0; before < lane; ++before) random.uniform();  // a draw for each lane
  return random.uniform() < loss_probability_;
}

bool Exchange::has_fixed_lengths() const {
  return std::ranges::all_of(channels_, [](const ChannelState& channel) { return channel.spec.fixed_length; });
}

int64_t Exchange::spared_bytes(int rank) const {
  return transport_->spared_bytes(rank) + (host_transport_ ? host_transport_->spared_bytes(rank) : 0);
}

int64_t Exchange::buffer_bytes() const {
  int64_t bytes = 0;
  for (const ChannelState& channel : channels_) bytes += channel.buffer.size();
  return bytes;
}

}  // namespace skewbench::exchange
