// One round of messages along the directed edges of a topology, between workers wherever they are hosted.
//
// A channel carries one kind of message, either one per worker (all receivers read the same vector) or one per edge.
// A round carries any number of channels. Workers on the same rank read each other's memory. A vector is sent once to
// each remote rank that needs it, directly from the posted memory. Results do not depend on the order of arrival.
//
//   const int models = exchange.open({.name = "model", .element_bytes = 4, .bound = layout.size()});
//   for (worker : local) exchange.post(models, worker, {x, size});
//   exchange.run(phase, {models});
//   for (from : graph.in(worker)) use(exchange.received(models, from, worker));
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/addresses.h"
#include "comm/exchange/meter.h"
#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/rank_plan.h"
#include "comm/exchange/transport.h"
#include "comm/topology/topology.h"
#include "kernels/device/memory.h"
#include "kernels/device/queue.h"
#include "kernels/device/state.h"

namespace skewbench::exchange {

struct Channel {
  std::string name;
  Addressing addressing = Addressing::per_worker;
  int lane = 0;  ///< selects the topology's graph
  int64_t element_bytes = 1;
  int64_t bound = 0;  ///< maximum number of elements in a message
  /// If true, every message has `bound` elements. Otherwise its length is sent first, which costs 8 wire bytes.
  bool fixed_length = true;
  Location location = Location::compute;  ///< compute: the exchange's memory; host: always host memory
  /// Allows other ranks to read the posted memory without a copy, until they call release().
  bool is_read_in_place = false;
  bool is_reliable = false;  ///< Exchange::lose_messages() does not affect it
};

/// `count` elements of the channel's element size. data == nullptr: the message was lost.
struct Slice {
  const void* data = nullptr;
  int64_t count = 0;

  bool lost() const { return data == nullptr; }
  template <class T>
  const T* as() const {
    return static_cast<const T*>(data);
  }
};

class Exchange {
 public:
  /// Collective. All ranks must pass the same topology. The references must outlive the exchange.
  /// Vectors must be in the transport's memory. Declares the round counter in `state`.
  Exchange(std::unique_ptr<Transport> transport, const Placement& placement, const topology::Topology& topology,
           Meter& meter, StateTable& state);

  /// Opens a channel and returns its handle. All ranks must open the same channels in the same order.
  int open(Channel channel);
  /// Changes a channel's bound between two rounds. All ranks must do the same.
  void resize(int channel, int64_t bound) { channels_[static_cast<std::size_t>(channel)].spec.bound = bound; }

  /// Posts a local worker's message for the next round of a per_worker channel. The memory must not change while
  /// a receiver may read it. Local receivers read it in place, until the channel's next begin().
  /// It may be a message from received() that is still valid. That is copied if the next round could overwrite it.
  void post(int channel, int worker, Slice slice);
  /// Posts the message for one edge of a per_edge channel.
  void post(int channel, int from, int to, Slice slice);

  /// Runs begin() and end() on the graphs of `phase` mod period.
  /// Every local worker with receivers must have posted on each channel. All ranks must pass the same arguments.
  void run(int64_t phase, const std::vector<int>& channels);
  /// Starts a round. The caller may compute until end() and should call progress() regularly,
  /// because MPI has no background progress. Messages that leave this rank (crosses()) must be ready now.
  /// Local messages may be written until end().
  void begin(int64_t phase, const std::vector<int>& channels);
  void progress();
  /// Waits until more than `bytes` of every message are readable, so that mixing can start early.
  /// Returns the readable length, or kWhole once everything has arrived. Local messages must be ready.
  int64_t await(int64_t bytes);
  void end();
  /// Signals that the caller has finished reading in-place channels, and waits until other ranks have read this rank's
  /// messages. The posted memory may then change. Does nothing after a round without in-place channels.
  void release();

  /// Overlaps computation with communication. Calls prepare(i) for workers with remote receivers,
  /// then begin(), then prepare(i) for the other workers while messages are in flight, then end().
  /// On a device each group may run concurrently (Queue::run_on_streams).
  template <class Prepare, class Begin, class End>
  void overlap(int64_t phase, Prepare prepare, Begin begin, End end) const {
    const auto prepare_those = [&](bool with_remote_receivers) {
      device::run_on_streams(memory(), placement_.first(), placement_.last(), [&](int i) {
        if (crosses(phase, i) == with_remote_receivers) prepare(i);
      });
    };
    prepare_those(true);
    begin();
    prepare_those(false);
    end();
  }

  /// The number of rounds started so far. It is declared state, so a resumed run continues the count.
  int64_t rounds() const { return state_.global<int64_t>(rounds_)[0]; }
  /// Resends the messages of an earlier round after a resume. The same messages are lost.
  /// Neither bytes nor rounds are counted.
  void repeat(int64_t round, int64_t phase, const std::vector<int>& channels);
  bool has_had_round(int channel) const { return channels_[static_cast<std::size_t>(channel)].plan != nullptr; }

  /// Whether a message of local worker `from` leaves this rank in that phase.
  bool crosses(int64_t phase, int from) const;

  /// Returns the message from `from` to local worker `to` in the channel's last round. It is valid until the channel's
  /// next begin(). Throws if the graph has no such edge, or between begin() and the first await() or end().
  Slice received(int channel, int from, int to) const;

  /// Drops messages at the receiver with this probability, on all channels of a lane together. Losses are drawn by
  /// (seed, edge, lane, round), so they do not depend on the number of ranks. Lost bytes still count as sent.
  void lose_messages(double probability, uint64_t seed);
  bool loses_messages() const { return loss_probability_ > 0; }
  /// Whether the messages on this edge and lane are lost in `round`. Any rank can query any edge.
  bool loses(int from, int to, int lane, int64_t round) const;

  const Communicator& communicator() const { return transport_->communicator(); }
  Transport& transport() { return *transport_; }          ///< available to other users between rounds
  Memory memory() const { return transport_->memory(); }  ///< where the vectors are
  const Placement& placement() const { return placement_; }
  const topology::Topology& topology() const { return topology_; }
  Meter& meter() { return meter_; }
  StateTable& state() { return state_; }  ///< schemes declare their persistent state here
  bool has_fixed_lengths() const;         ///< on all channels so far
  int64_t buffer_bytes() const;           ///< receive buffers of this rank
  int64_t spared_bytes(int rank) const;   ///< Transport::spared_bytes() of all channels

 private:
  struct Post {
    int from, to;
    Slice slice;
  };
  struct ChannelState {  // a channel and its last round
    Channel spec;
    std::vector<Post> posts;     // for the next round
    std::vector<Slice> sent;     // of the last round: [local worker], or [edge of the graph]
    Buffer<std::byte> buffer;    // messages from other ranks
    std::vector<Slice> arrived;  // [incoming remote edge of the plan]
    std::vector<Buffer<std::byte>> posted_copies, sent_copies;  // of received messages in `posts` and in `sent`
    int64_t round = -1;
    const ChannelPlan* plan = nullptr;
  };
  struct Traffic {  // a round's messages on one transport
    std::vector<Route> routes;
    std::vector<Message> sends, receives;
    std::vector<Slice*> arrivals;  // [receive]: the slot that it fills
    bool is_used = false;
    void clear() {
      routes.clear();
      sends.clear();
      receives.clear();
      arrivals.clear();
      is_used = false;
    }
  };

  const PhasePlan& phase_plan(int64_t phase);
  void start(int64_t round, int64_t phase, const std::vector<int>& channels);
  void exchange_lengths(const PhasePlan& phase, const std::vector<int>& channels);
  bool is_in_own_buffers(Addresses message) const;
  void take_posts(ChannelState& channel);
  void assign_buffers(ChannelState& channel);
  void add_messages(ChannelState& channel);
  void count_bytes(ChannelState& channel);
  void add_arrival_times(const PhasePlan& phase);
  void list_messages(int from, std::vector<topology::Outgoing>& messages) const;
  void count_messages_of_all_workers();
  void time_messages(bool with_remote_receivers);
  void advance_clocks();
  int64_t await_transports(int64_t bytes);
  void await_release();
  const Slice& sent(const ChannelState& channel, int from, int to) const;

  bool is_on_device(const ChannelState& channel) const {
    return channel.spec.location == Location::compute && memory().on_device();
  }
  Memory memory_of(const Channel& channel) const { return channel.location == Location::compute ? memory() : Memory(); }
  Transport& host() { return host_transport_ ? *host_transport_ : *transport_; }
  const Transport& channel_transport(const ChannelState& channel) const {
    return host_transport_ && !is_on_device(channel) ? *host_transport_ : *transport_;
  }

  const std::unique_ptr<Transport> transport_;
  const std::unique_ptr<Transport> host_transport_;  // null unless the vectors are on a device
  const Placement& placement_;
  const topology::Topology& topology_;
  std::vector<std::unique_ptr<PhasePlan>> phases_;  // [phase], made at first use
  std::vector<ChannelState> channels_;
  Meter& meter_;
  StateTable& state_;
  int rounds_;                        // state handle
  std::vector<int> active_channels_;  // non-empty between begin() and end()
  int64_t phase_ = 0;                 // phase of the last round
  bool is_timed_ = false;             // whether the round advances the simulated clock
  // [worker]: simulated arrival times of its messages from this rank. This is the send buffer.
  std::vector<topology::Incoming> arrivals_;
  std::vector<topology::Incoming> remote_arrivals_;  // [neighbouring rank][local worker]: the same, from other ranks
  Traffic on_host_, on_device_;                      // messages of the last round
  bool is_readable_ = true, is_released_ = true;
  double loss_probability_ = 0;
  uint64_t loss_seed_ = 0;
};

}  // namespace skewbench::exchange
