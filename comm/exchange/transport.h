// Whole messages between ranks, from and into the memory that the vectors lie in: the layer under exchanges and all-reduces.
//
//   way          memory   what happens
//   shared       host     ranks of one host read each other's vectors in place; to other hosts as by mpi
//   mpi          any      point to point, in pieces; on a device where MPI reads its memory itself, otherwise as staged
//   neighbours   host     one neighbour collective a piece
//   staged       device   MPI through page-locked copies, whatever it says that it reads
//   nccl         device   one group of sends and receives on a stream of its own
// All of them move the same bytes, so a run has the same bits over each.
//
// A round: begin(), progress() until all is here, the caller reads, release() until it may overwrite what it sent.
#pragma once

#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/patience.h"
#include "comm/topology/topology.h"
#include "kernels/device/arena.h"
#include "kernels/device/memory.h"

namespace skewbench::exchange {

/// `bytes` > 0 to or from another rank. Both ranks list what travels between them in the same order.
struct Parcel {
  int rank;
  void* data;  ///< of a receive: where it shall lie; null: wherever, and the transport sets it (reads_in_place)
  int64_t bytes;
  topology::Edge edge;  ///< the workers, for who has to say what it waits for
};

inline constexpr int64_t kWhole = std::numeric_limits<int64_t>::max();

class Transport {
 public:
  Transport(const Communicator& communicator, Memory memory) : communicator_(communicator), memory_(memory) {}
  virtual ~Transport() = default;

  const Communicator& communicator() const { return communicator_; }
  Memory memory() const { return memory_; }
  virtual std::string name() const = 0;  ///< in a few words, for the result file

  /// Whether so many bytes from that rank can be read where they lie: then the receive needs no room.
  virtual bool reads_in_place(int, int64_t) const { return false; }

  /// Collective. The ranks that this one will send to or hear from in some rounds, in both directions; the answer goes to begin().
  virtual int connect(const std::vector<int>&) { return 0; }

  /// Starts to move what all work so far leaves in `sends`. Every rank begins, with nothing to move too, and with the same `longest`: no
  /// parcel of any rank is longer. `receives` must stay where it is until await() has returned.
  virtual void begin(int connection, const std::vector<Parcel>& sends, std::vector<Parcel>& receives, int64_t longest) = 0;

  /// MPI moves nothing by itself: call it now and then while the host is busy. How many bytes from its beginning every parcel has by
  /// now; kWhole once all are here. On a device, work that is started after that sees them.
  virtual int64_t progress() = 0;

  /// Says to the senders that this rank has read what came. True once all have read what it sent: only then may that memory change.
  /// To be called again until then. What came into room of the caller's stays; what was read in place is the sender's again.
  virtual bool release() = 0;

  /// What this rank waits for, for a report. A message in several pieces may be there several times.
  virtual std::vector<Missing> missing() const = 0;

  /// progress() until more than `bytes` are here, and release() until it is true. See wait_until() (patience.h).
  int64_t await(int64_t bytes = kWhole - 1);
  void await_release();

 private:
  const Communicator& communicator_;
  Memory memory_;
};

/// Collective. `way` as above, or "auto": shared where the memory is an arena that all ranks of the host can open, otherwise mpi; on a
/// device mpi where it reads that memory, otherwise nccl where it can be used, otherwise staged. The communicator must outlive it.
/// Refuses a way that this machine or memory does not have, with the same sentence on every rank.
std::unique_ptr<Transport> make_transport(const Communicator& communicator, Memory memory, const std::string& way);

/// Refuses a way that moves the other kind of memory.
void require_way(const std::string& way, bool on_device);

/// Collective. Host memory that ranks of a host can read in place, if there are several and `way` ("auto" or "shared") wants it; otherwise
/// null.
std::unique_ptr<Arena> make_arena(const Communicator& communicator, const std::string& way);

/// Bytes after which a message is cut, so that who mixes can start with the first piece, and no message is too long for MPI.
/// A multiple of 64; tests lower it, on all ranks alike.
int64_t& piece_bytes();

/// Whether the program is linked with NCCL.
bool has_nccl();

/// Why NCCL cannot connect these ranks, in a sentence; empty if it can. Collective, the same answer everywhere.
std::string why_no_nccl(const Communicator& communicator, Memory memory);

/// That part of it which is about who has which GPU. `gpus`: of each rank, a name that is one GPU's alone.
std::string why_gpus_do_not_fit_nccl(const std::vector<std::string>& gpus);

// One file each. `host`: those ranks that can open each other's memory.
std::unique_ptr<Transport> make_shared_transport(const Communicator& communicator, Memory memory, const Communicator& host);
std::unique_ptr<Transport> make_neighbour_transport(const Communicator& communicator, Memory memory);
std::unique_ptr<Transport> make_nccl_transport(const Communicator& communicator, Memory memory);

}  // namespace skewbench::exchange
