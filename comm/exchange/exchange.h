// One round of messages along the directed edges of a topology, between workers wherever they are hosted.
//
// A channel is a kind of message that an algorithm sends: one per worker (all its receivers read the same vector) or
// one per edge. A round carries any number of channels. Workers of one rank read each other's memory; a vector wanted by
// several workers of a remote rank crosses once, straight from the posted memory, by the transport that the exchange was
// made with. Nothing here depends on which message arrives first.
//
//   const int models = exchange.open({.name = "model", .element_bytes = 4, .bound = layout.size()});
//   for (worker : local) exchange.post(models, worker, {x, size});
//   exchange.run(phase, {models});
//   for (from : graph.in(worker)) use(exchange.received(models, from, worker));
#pragma once

#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <string>
#include <vector>

#include "comm/exchange/meter.h"
#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/rank_plan.h"
#include "comm/exchange/transport.h"
#include "comm/topology/topology.h"
#include "kernels/device/memory.h"
#include "kernels/device/state.h"

namespace skewbench::exchange {

struct Channel {
  std::string name;
  Addressing addressing = Addressing::per_worker;
  int lane = 0;  ///< whose graph of the topology
  int64_t element_bytes = 1;
  int64_t bound = 0;  ///< most elements of a message
  /// Every message has `bound` elements; otherwise only the sender knows, and its length travels ahead (8 bytes of wire).
  bool fixed_length = true;
  Location location = Location::compute;  ///< where messages are posted and received: the exchange's memory or the host
  /// Receivers of other ranks may read it where it was posted, too, until they call release(): nothing is copied.
  bool is_read_in_place = false;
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
  /// Collective: refuses ranks that disagree about the topology. The references must outlive the exchange. Vectors lie in
  /// the transport's memory. Declares in `state` how many rounds there have been.
  Exchange(std::unique_ptr<Transport> transport, const Placement& placement, const topology::Topology& topology, Meter& meter,
           StateTable& state);
  /// The same with vectors on the host.
  Exchange(const Communicator& communicator, const Placement& placement, const topology::Topology& topology, Meter& meter,
           StateTable& state);
  ~Exchange();

  /// Declares a channel and returns its handle; the same calls in the same order on every rank.
  int open(Channel channel);

  /// The message of a local worker to all its receivers of the next round (per_worker channel). The memory must stay
  /// unchanged as long as a receiver may read it: until the channel's next begin(), those of this rank read it in place.
  void post(int channel, int worker, Slice slice);
  /// The message over one edge (per_edge channel).
  void post(int channel, int from, int to, Slice slice);

  /// One round with the given channels over the graphs of `phase` mod period: every local worker has posted on each of them
  /// (unless it has no receiver there). The same phase and channels on every rank. run = begin + end.
  void run(int64_t phase, std::initializer_list<int> channels) { run(phase, std::vector<int>(channels)); }
  void run(int64_t phase, const std::vector<int>& channels);
  /// Between begin and end the caller may compute, and calls progress() a few times: MPI moves nothing by itself. Only what
  /// crosses() must be in the posted memory by begin(); what stays on this rank is read by its receivers after end().
  void begin(int64_t phase, const std::vector<int>& channels);
  void progress();
  /// For who can start with the beginning of long messages: waits until more than `bytes` of each can be read, and says how many can:
  /// kWhole in the end. What stays on this rank must have been written.
  int64_t await(int64_t bytes);
  void end();
  /// After a round with channels that are read in place: the caller has read them. Returns when others have read what was posted here,
  /// which may change from now on. Without such channels end() has seen to that, and this does nothing.
  void release();

  /// A round whose messages are still to be written: prepare(i) for the workers whose messages leave this rank, begin(), prepare(i) for
  /// the others while those travel, end().
  template <class Prepare, class Begin, class End>
  void overlap(int64_t phase, Prepare prepare, Begin begin, End end) const {
    const auto prepare_those = [&](bool that_cross) {
      for (int i = placement_.first(); i < placement_.last(); ++i)
        if (crosses(phase, i) == that_cross) prepare(i);
    };
    prepare_those(true);
    begin();
    prepare_those(false);
    end();
  }

  /// Rounds begun so far, of any step: state, so that a run that goes on from its state goes on counting.
  int64_t rounds() const { return state_.global<int64_t>(rounds_)[0]; }
  /// Sends the messages of an earlier `round` again, for a scheme that goes on from its state alone: the same ones are lost, and
  /// neither bytes nor rounds are counted.
  void repeat(int64_t round, int64_t phase, const std::vector<int>& channels);
  bool has_had_round(int channel) const { return channels_[static_cast<std::size_t>(channel)].plan != nullptr; }

  /// Whether a message of local worker `from` leaves this rank in that phase.
  bool crosses(int64_t phase, int from) const;

  /// What local worker `to` got from its sender `from` in the last round of this channel. Valid until the channel's
  /// next begin(). Fails where the round's graph has no such edge, and between begin() and end().
  Slice received(int channel, int from, int to) const;

  /// Loses what goes over an edge in a round with this probability, at the receiver, on all channels of a lane together, by (seed,
  /// edge, lane, round): the same messages for every number of ranks. Lost bytes were sent and are counted.
  void lose_messages(double probability, uint64_t seed);
  bool loses_messages() const { return loss_probability_ > 0; }
  /// Whether what goes over that edge of a lane is lost in that round; any rank knows it of any edge.
  bool loses(int from, int to, int lane, int64_t round) const;

  const Communicator& communicator() const { return transport_->communicator(); }
  Transport& transport() { return *transport_; }          ///< between rounds others may use it
  Memory memory() const { return transport_->memory(); }  ///< of vectors
  const Placement& placement() const { return placement_; }
  const topology::Topology& topology() const { return topology_; }
  Meter& meter() { return meter_; }
  StateTable& state() { return state_; }  ///< where schemes declare what they keep between rounds
  int64_t buffer_bytes() const;           ///< receive buffers of this rank

 private:
  struct Post {
    int from, to;
    Slice slice;
  };
  struct Open {  // a channel and its last round
    Channel spec;
    std::vector<Post> posts;     // for the next round
    std::vector<Slice> sent;     // of the last round: [local worker], or [edge of the graph]
    Buffer<std::byte> buffer;    // what came from other ranks
    std::vector<Slice> arrived;  // [incoming crossing of the plan]
    int64_t round = -1;
    const ChannelPlan* plan = nullptr;
  };
  struct Traffic {  // what a round moves by one transport
    std::vector<Parcel> sends, receives;
    std::vector<Slice*> arrivals;  // [receive]: whose message it is
    int64_t longest = 0;           // bytes; no parcel of any rank is longer
    void clear() { sends.clear(), receives.clear(), arrivals.clear(), longest = 0; }
  };

  const PhasePlan& phase_plan(int64_t phase);
  void start(int64_t round, int64_t phase, const std::vector<int>& channels);
  void exchange_lengths(const PhasePlan& phase, const std::vector<int>& channels);
  void take_posts(Open& channel);
  void make_room(Open& channel);
  void load(Open& channel);
  void count_bytes(Open& channel);
  void load_arrival_times(const PhasePlan& phase);
  void time_messages(bool that_cross);
  void wait_for_messages();
  int64_t arrive(int64_t bytes);
  void give_back();
  const Slice& sent(const Open& channel, int from, int to) const;

  bool is_on_device(const Open& channel) const { return channel.spec.location == Location::compute && memory().on_device(); }
  Transport& host() { return of_records_ ? *of_records_ : *transport_; }
  const Transport& transport_of(const Open& channel) const { return of_records_ && !is_on_device(channel) ? *of_records_ : *transport_; }

  const std::unique_ptr<Transport> transport_;
  const std::unique_ptr<Transport> of_records_;  // where vectors lie on a device
  const Placement& placement_;
  const topology::Topology& topology_;
  std::vector<std::unique_ptr<PhasePlan>> phases_;  // [phase], made at first use
  std::vector<Open> channels_;
  Meter& meter_;
  StateTable& state_;
  int rounds_;                           // state handle
  std::vector<int> channels_under_way_;  // between begin() and end(); with one rank there is no request to tell
  int64_t phase_ = 0;                    // of the last round
  bool is_timed_ = false;                // it moves the virtual clock
  std::vector<double> arrivals_;         // [n]: when the last message of this rank's workers comes to each worker
  std::vector<double> remote_arrivals_;  // [neighbour of the phase][local worker]: those of the others'
  Traffic on_host_, on_device_;          // of the last round
  bool is_readable_ = true, is_released_ = true;
  double loss_probability_ = 0;
  uint64_t loss_seed_ = 0;
};

}  // namespace skewbench::exchange
