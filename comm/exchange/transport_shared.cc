// The transport shared: ranks on one host read each other's vectors in place. A sender publishes the offsets of its
// vectors in its arena (kernels/device/arena.h). Each rank writes only to its own arena and maps the others read-only.
// Other hosts are reached by the transport neighbours, which sends a vector only once to each.
//
// Each pair of ranks counts its rounds. The sender increments `sent` when its list of offsets is complete.
// The receiver increments `read` when it has finished reading. The sender waits for this before
// it changes the list or a vector (release). Data outside the arena is first copied into it.
// Short messages are copied on both sides, which is faster than waiting for the acknowledgement.
#include <sys/mman.h>

#include <algorithm>
#include <atomic>
#include <cstring>
#include <exception>
#include <iterator>
#include <span>

#include "base/process_file.h"
#include "comm/exchange/reordering.h"
#include "comm/exchange/transport.h"
#include "kernels/base/aligned.h"
#include "kernels/device/arena.h"

namespace skewbench::exchange {
namespace {

constexpr int64_t kShort = 4096;  // bytes

/// The position of a vector in the sender's arena.
struct Extent {
  int64_t offset, bytes;
};

/// The control block that one rank writes for one peer.
struct alignas(kAlignment) Mailbox {
  std::atomic<int64_t> sent;  ///< rounds published
  int64_t list;               ///< offset of the last round's extents; short lists use `first`, in the same cache line
  Extent first[3];
  alignas(kAlignment) std::atomic<int64_t> read;  ///< rounds of the peer that this rank has read
};
static_assert(std::atomic<int64_t>::is_always_lock_free);

/// The information needed to map a rank's arena.
struct ArenaInfo {
  int rank, world_rank;
  ProcessFile file;
  int64_t mailboxes;
};

/// Another rank of this host.
struct Peer {
  const std::byte* arena;
  const Mailbox* theirs;  ///< written by the peer
  Mailbox* ours;          ///< written by this rank
  Buffer<Extent> list;
  Buffer<std::byte> copies;
  std::vector<const Message*> sends{};
  std::vector<Message*> receives{};
  int64_t sent = 0, received = 0;  ///< rounds
  topology::Edge edge{};           ///< edge and size of one sent message, for hang reports
  int64_t bytes = 0;
  bool has_arrived = true, has_read = true;
  bool is_zero_copy = false;  ///< the last list points into the caller's memory
};

class SharedTransport : public Transport {
 public:
  SharedTransport(const Communicator& communicator, Memory memory, const Communicator& host)
      : Transport(communicator, memory), host_(host.handle()),
        mailboxes_(static_cast<Mailbox*>(arena().allocate(host_.size() * static_cast<int64_t>(sizeof(Mailbox))))),
        peer_index_(static_cast<std::size_t>(communicator.size()), -1), exceptions_(std::uncaught_exceptions()) {
    const ArenaInfo own{communicator.rank(), world_rank(),
                        describe_file(arena().file(), static_cast<std::size_t>(arena().bytes())),
                        offset_of(mailboxes_)};
    std::vector<ArenaInfo> infos(static_cast<std::size_t>(host_.size()));
    MPI_CALL(MPI_Allgather(&own, sizeof own, MPI_BYTE, infos.data(), sizeof own, MPI_BYTE, host_.handle()));
    agree(communicator, [&] {
      for (int i = 0; i < host_.size(); ++i) {
        if (i == host_.rank()) continue;
        const ArenaInfo& info = infos[static_cast<std::size_t>(i)];
        const std::byte* const begin = map(info);
        peer_index_[static_cast<std::size_t>(info.rank)] = static_cast<int>(peers_.size());
        peers_.push_back({begin, reinterpret_cast<const Mailbox*>(begin + info.mailboxes) + host_.rank(),
                          mailboxes_ + i, Buffer<Extent>(memory), Buffer<std::byte>(memory)});
      }
    });
    std::vector<int> ranks_here;
    for (const ArenaInfo& info : infos) ranks_here.push_back(info.rank);
    if (host_.size() < communicator.size())
      remote_ = make_neighbours_transport(communicator, memory, /*is_staged=*/false, communicator.hosts(), ranks_here);
  }
  // Do not wait during stack unwinding: the other ranks may never read, which would hide the error.
  ~SharedTransport() override {
    if (std::uncaught_exceptions() == exceptions_)
      for (Peer& peer : peers_) await_read(peer);
    for (const auto& [begin, bytes] : mapped_) munmap(begin, bytes);
  }

  std::string name() const override {
    return remote_ ? "shared memory within a host, " + remote_->name() + " between hosts" : "shared memory";
  }
  bool reads_in_place(int rank, int64_t bytes) const override {
    return bytes > kShort && peer_index_[static_cast<std::size_t>(rank)] >= 0;
  }

  int64_t spared_bytes(int rank) const override { return remote_ ? remote_->spared_bytes(rank) : 0; }

  void begin(const std::vector<Message>& sends, std::vector<Message>& receives) override {
    begin_along({}, sends, receives);
  }

  void begin_along(const std::vector<Route>& routes, const std::vector<Message>& sends,
                   std::vector<Message>& receives) override {
    REQUIRE(is_released_, "messages are sent before the last ones were read");
    is_released_ = false;
    remote_sends_.clear();
    remote_receives_.clear();
    for (const Message& message : sends) {
      if (Peer* const peer = find(message.rank))
        peer->sends.push_back(&message);
      else
        remote_sends_.push_back(message);
    }
    for (Message& message : receives) {
      if (Peer* const peer = find(message.rank))
        peer->receives.push_back(&message);
      else
        remote_receives_.push_back(message);
    }
    for (Peer& peer : peers_) {
      if (!peer.sends.empty()) publish(peer);
      if (!peer.receives.empty()) {
        ++peer.received;
        peer.has_arrived = false;
      }
    }
    if (remote_) remote_->begin_along(routes, remote_sends_, remote_receives_);
  }

  int64_t progress() override {
    bool is_whole = true;
    for (Peer& peer : peers_) is_whole = (peer.has_arrived || try_receive(peer)) && is_whole;
    const int64_t remote_bytes = remote_ ? remote_->progress() : kWhole;
    return is_whole ? remote_bytes : 0;
  }

  bool release() override {
    bool is_free = true;
    for (Peer& peer : peers_) {
      if (!peer.receives.empty()) acknowledge(peer);
      if (peer.is_zero_copy)
        is_free = is_read(peer) && is_free;
      else if (!peer.has_read)
        __builtin_prefetch(&peer.theirs->read);  // for the next publish()
    }
    is_released_ = (!remote_ || remote_->release()) && is_free;
    return is_released_;
  }

  std::vector<PendingMessage> missing() const override {
    std::vector<PendingMessage> all;
    for (const Peer& peer : peers_) {
      if (!peer.has_arrived)
        for (const Message* message : peer.receives)
          all.push_back({message->edge.from, message->edge.to, message->bytes});
      else if (peer.receives.empty() && peer.theirs->read.load(std::memory_order_relaxed) != peer.sent)
        all.push_back({peer.edge.from, peer.edge.to, peer.bytes, /*is_sent=*/true});
    }
    if (remote_) std::ranges::copy(remote_->missing(), std::back_inserter(all));
    return all;
  }

 private:
  Arena& arena() const { return *memory().arena(); }
  int64_t offset_of(const void* pointer) const {
    REQUIRE(arena().holds(pointer), "the shared memory arena of {} bytes is full", arena().bytes());
    return arena().offset_of(pointer);
  }
  Peer* find(int rank) {
    const int at = peer_index_[static_cast<std::size_t>(rank)];
    return at < 0 ? nullptr : &peers_[static_cast<std::size_t>(at)];
  }

  const std::byte* map(const ArenaInfo& info) {
    void* const begin = map_file(info.file, fmt::format("the shared memory of rank {}", info.world_rank));
    mapped_.emplace_back(begin, info.file.bytes);
    return static_cast<const std::byte*>(begin);
  }

  static bool is_read(Peer& peer) {
    if (!peer.has_read) peer.has_read = peer.theirs->read.load(std::memory_order_acquire) == peer.sent;
    return peer.has_read;
  }
  void await_read(Peer& peer) {
    wait_until([&] { return is_read(peer); }, [this] { return missing(); });
  }

  /// Publishes this round's list of extents, replacing the previous one.
  void publish(Peer& peer) {
    await_read(peer);
    const auto is_copied = [this](const Message* message) {
      return message->bytes <= kShort || !arena().holds(message->data);
    };
    int64_t to_copy = 0;
    for (const Message* message : peer.sends)
      if (is_copied(message)) to_copy += round_up(message->bytes, kAlignment);
    peer.is_zero_copy = false;
    Mailbox& mailbox = *peer.ours;
    // A single message that fits beside its extent arrives in the same cache line as `sent`.
    const std::span<std::byte> spare = std::as_writable_bytes(std::span(mailbox.first).subspan(1));
    const bool is_inline = peer.sends.size() == 1 && peer.sends.front()->bytes <= std::ssize(spare);
    std::byte* copy = is_inline ? spare.data() : peer.copies.at_least(to_copy);
    Extent* const extents =
        peer.sends.size() <= std::size(mailbox.first) ? mailbox.first : peer.list.at_least(std::ssize(peer.sends));
    for (std::size_t i = 0; i < peer.sends.size(); ++i) {
      const Message& message = *peer.sends[i];
      const void* data = message.data;
      if (is_copied(&message)) {
        data = std::memcpy(copy, data, static_cast<std::size_t>(message.bytes));
        copy += round_up(message.bytes, kAlignment);
      } else {
        peer.is_zero_copy = true;
      }
      extents[i] = {offset_of(data), message.bytes};
    }
    mailbox.list = offset_of(extents);
    peer.edge = peer.sends.front()->edge;
    peer.bytes = peer.sends.front()->bytes;
    peer.sends.clear();
    peer.has_read = false;
    mailbox.sent.store(++peer.sent, std::memory_order_release);
  }

  static void acknowledge(Peer& peer) {
    peer.ours->read.store(peer.received, std::memory_order_release);
    peer.receives.clear();
  }

  /// Reads the peer's list. Returns false if it has not been published yet.
  static bool try_receive(Peer& peer) {
    if (peer.theirs->sent.load(std::memory_order_acquire) < peer.received) return false;
    const Extent* extent = reinterpret_cast<const Extent*>(peer.arena + peer.theirs->list);
    bool is_read = true;
    for (Message* message : peer.receives) {
      REQUIRE(extent->bytes == message->bytes, "worker {} sends worker {} {} bytes instead of the expected {}",
              message->edge.from, message->edge.to, extent->bytes, message->bytes);
      const std::byte* const data = peer.arena + extent++->offset;
      if (message->data) {
        std::memcpy(message->data, data, static_cast<std::size_t>(message->bytes));
      } else {
        message->data = const_cast<std::byte*>(data);
        is_read = false;
      }
    }
    if (is_read) acknowledge(peer);
    peer.has_arrived = true;
    return true;
  }

  const Communicator host_;
  Mailbox* const mailboxes_;  // [rank on this host]; never freed, because peers may read it after destruction
  std::vector<std::pair<void*, std::size_t>> mapped_;
  std::vector<Peer> peers_;
  std::vector<int> peer_index_;        // [rank]: position in peers_, -1 on another host
  std::unique_ptr<Transport> remote_;  // to other hosts
  std::vector<Message> remote_sends_, remote_receives_;
  int exceptions_;  // uncaught exceptions at construction
  bool is_released_ = true;
};

}  // namespace

std::unique_ptr<Transport> make_shared_transport(const Communicator& communicator, Memory memory,
                                                 const Communicator& host) {
  return std::make_unique<SharedTransport>(communicator, memory, host);
}

}  // namespace skewbench::exchange
