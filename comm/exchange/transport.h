// A transport moves messages between ranks, in host or device memory. Exchange and AllReduce are built on it. All
// transports deliver the same bytes, so results do not depend on the choice. transport.cc has the table of transports.
//
// In a round, call begin(), poll progress() until everything has arrived, read the messages, and poll release().
#pragma once

#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <vector>

#include "base/names.h"
#include "comm/exchange/mpi_support.h"
#include "comm/exchange/watchdog.h"
#include "comm/topology/topology.h"
#include "kernels/device/arena.h"
#include "kernels/device/memory.h"
#include "kernels/device/state.h"

namespace skewbench::exchange {

/// A non-empty message to or from another rank. Both ranks must list their common messages in the same order.
struct Message {
  int rank;
  void* data;  ///< may be null for a receive if reads_in_place(); the transport then sets it
  int64_t bytes;
  topology::Edge edge;  ///< the two workers, for hang reports
  int route = -1;       ///< index into the routes of begin_along(), or -1 for an out-of-band message
};

struct ChannelPlan;

/// Metadata that all ranks have about one channel's messages in a round.
struct Route {
  const ChannelPlan* plan;  ///< must stay at its address as long as the transport is used
  int64_t max_bytes;        ///< maximum size of a message
  bool fixed_length;        ///< every message has `max_bytes`
};

inline constexpr int64_t kWhole = std::numeric_limits<int64_t>::max();

class Transport {
 public:
  Transport(const Communicator& communicator, Memory memory) : communicator_(communicator), memory_(memory) {}
  virtual ~Transport() = default;

  const Communicator& communicator() const { return communicator_; }
  Memory memory() const { return memory_; }
  virtual std::string name() const = 0;  ///< a short description for the result file

  /// Whether a message from this rank and of this size can be read in the sender's memory, without a receive buffer.
  virtual bool reads_in_place(int, int64_t) const { return false; }

  /// Starts sending, after all queued work that writes `sends`. A rank without messages need not call it.
  /// `receives` must stay valid until await() returns. Neither this nor progress() waits for messages in flight,
  /// so that other workers can compute meanwhile.
  virtual void begin(const std::vector<Message>& sends, std::vector<Message>& receives) = 0;

  /// Like begin(), for a round along a graph. Every rank passes the same channels in `routes`,
  /// and lists a route's messages in the order of its plan. The first round of a plan may wait for all ranks.
  virtual void begin_along(const std::vector<Route>&, const std::vector<Message>& sends,
                           std::vector<Message>& receives) {
    begin(sends, receives);
  }
  /// The bytes for `rank` that this rank did not have to send so far, because a rank of that host forwarded them.
  virtual int64_t spared_bytes(int /*rank*/) const { return 0; }
  /// The name of the transport for the messages in host memory, if this one is on a device.
  virtual std::string transport_for_host() const { return "mpi"; }

  /// Drives communication, so call it regularly. Returns how many leading bytes of every message have arrived,
  /// or kWhole once all are complete. Device work queued after that sees the messages.
  virtual int64_t progress() = 0;

  /// Signals that this rank has read its messages, which invalidates those read in place.
  /// Poll it until it returns true: all receivers have then read this rank's messages, and their memory may change.
  virtual bool release() = 0;

  /// Lists the pending messages for a hang report. A message may appear once per chunk.
  virtual std::vector<PendingMessage> missing() const = 0;

  /// Blocking versions of progress(), until more than `bytes` have arrived, and of release().
  int64_t await(int64_t bytes = kWhole - 1);
  void await_release();

  /// Collective, between rounds. Replaces `count` values of type f32 or f64 by their sum over the ranks,
  /// with MPI_Allreduce or ncclAllReduce. The library chooses the order of the additions.
  /// By default, values on a device pass through the host.
  virtual void sum_over_ranks(void* values, int64_t count, ScalarType type);

 private:
  /// Called by await(): the caller has nothing left to overlap with the messages.
  virtual void end_overlap() {}

  const Communicator& communicator_;
  Memory memory_;
};

std::vector<Named> list_transports();

/// The transports that support this kind of memory, without "auto".
std::vector<std::string> transport_names(bool on_device);

/// Throws if the transport is unknown or does not support this kind of memory.
void require_transport(const std::string& name, bool on_device);

/// Collective. Returns why these ranks cannot use the transport on this machine, or an empty string.
std::string why_unavailable(const Communicator& communicator, Memory memory, const std::string& name);

/// Whether the transport reads vectors in shared host memory where it can.
bool uses_arena(const std::string& name);

/// Whether the transport sends a vector only once to each other host (forwarding.h).
bool forwards_within_hosts(const std::string& name);

/// Collective. Returns shared host memory for the vectors if the transport uses it and there are several ranks,
/// otherwise null. "auto" uses none if every rank is alone on its host.
std::unique_ptr<Arena> make_arena(const Communicator& communicator, const std::string& name);

/// Collective. Throws Error on every rank if the transport cannot be used, or std::runtime_error on a rank where
/// NCCL fails. The communicator must outlive the transport.
std::unique_ptr<Transport> make_transport(const Communicator& communicator, Memory memory, const std::string& name);

/// The maximum size of a chunk, a multiple of 64. Long messages are split so that mixing can start early and MPI's size
/// limit does not apply. Tests may lower it, equally on all ranks. Device messages are not split below 1 GiB.
int64_t& chunk_bytes();

/// Collective. Transport::sum_over_ranks() for values that MPI can read now.
void sum_by_mpi(const Communicator& communicator, void* values, int64_t count, ScalarType type);

/// Whether the program is linked with NCCL.
bool has_nccl();

/// Collective. Returns why NCCL cannot connect these ranks, or an empty string. All ranks get the same answer.
std::string why_no_nccl(const Communicator& communicator, Memory memory);

/// Collective. Whether `auto` takes NCCL on GPUs: all ranks are in `host`, and each has a whole GPU.
bool prefers_nccl(const Communicator& communicator, Memory memory, const Communicator& host);

/// Collective. Returns "ranks 0 and 1 share GPU ..." if two ranks on a host have the same `gpu_id()`, or else "".
std::string find_shared_gpu(const Communicator& communicator, std::string (*gpu_id)());

// The implementations. `host` contains the ranks that can open each other's memory.
std::unique_ptr<Transport> make_shared_transport(const Communicator& communicator, Memory memory,
                                                 const Communicator& host);
std::unique_ptr<Transport> make_mpi_transport(const Communicator& communicator, Memory memory, bool is_staged);
/// With `hosts`, as from Communicator::hosts(), it sends a vector only once to each other host.
/// `excluded_ranks` lists the ranks that another transport reaches.
std::unique_ptr<Transport> make_neighbours_transport(const Communicator& communicator, Memory memory, bool is_staged,
                                                     std::vector<int> hosts = {}, std::vector<int> excluded_ranks = {});
std::unique_ptr<Transport> make_nccl_transport(const Communicator& communicator, Memory memory);

}  // namespace skewbench::exchange
