// The transports that use MPI. mpi and staged send non-blocking point-to-point messages.
// neighbours sends the messages that follow a graph with neighbour collectives (rank_graph.h),
// and the others point to point. All split long host messages into chunks.
//
// If neighbours is given the hosts, a collective carries a vector to only one rank of each other host (forwarding.h).
// That rank forwards each chunk point to point as soon as its collective is complete. Staged chunks stay on the host.
#include <algorithm>
#include <climits>
#include <deque>
#include <exception>
#include <map>
#include <optional>
#include <utility>

#include "comm/exchange/rank_graph.h"
#include "comm/exchange/transport.h"
#include "kernels/base/aligned.h"
#include "kernels/device/queue.h"

namespace skewbench::exchange {
namespace {

/// Copies messages through page-locked host memory, on a stream of its own.
class Staging {
 public:
  explicit Staging(device::Queue& queue) : queue_(queue) {}

  /// Queues a copy of each distinct vector of `sends` to the host, after all queued work.
  /// Redirects both lists to host memory, which MPI may use once the returned stream has reached this point.
  device::Stream download(std::vector<Message>& sends, std::vector<Message>& receives) {
    uploads_ = receives;
    int64_t bytes = 0;
    const auto reserve = [&](const Message& message) {
      const int64_t at = bytes;
      bytes += round_up(message.bytes, kAlignment);
      return at;
    };
    std::map<std::pair<void*, int64_t>, int64_t> offsets;  // a vector for several ranks is copied once
    for (const Message& message : sends)
      if (!offsets.contains({message.data, message.bytes})) offsets[{message.data, message.bytes}] = reserve(message);
    std::vector<int64_t> arrivals;
    for (const Message& message : receives) arrivals.push_back(reserve(message));
    if (bytes > memory_.bytes()) device::wait(stream_.get());  // the last round's uploads may still read the old memory
    std::byte* const memory = memory_.at_least(bytes);
    ready_.record(queue_.stream());
    ready_.make_stream_wait(stream_.get());
    for (const auto& [vector, offset] : offsets)
      device::copy_to_host(memory + offset, vector.first, vector.second, stream_.get());
    for (Message& message : sends) message.data = memory + offsets[{message.data, message.bytes}];
    for (std::size_t i = 0; i < receives.size(); ++i) receives[i].data = memory + arrivals[i];
    arrived_ = receives;
    return stream_.get();
  }

  /// Uploads the received messages. Work queued afterwards sees them.
  void upload() {
    for (std::size_t i = 0; i < uploads_.size(); ++i)
      device::copy_to_device(uploads_[i].data, arrived_[i].data, uploads_[i].bytes, stream_.get());
    done_.record(stream_.get());
    done_.make_stream_wait(queue_.stream());
  }

 private:
  device::Queue& queue_;
  device::OwnedStream stream_;
  device::Event ready_, done_;
  device::PinnedBuffer memory_;
  std::vector<Message> uploads_, arrived_;
};

constexpr int64_t kMaxChunkBytes = INT_MAX / 2;  // bytes

/// Returns at most `length` bytes of a message, from `begin` on.
Message message_chunk(Message message, int64_t begin, int64_t length) {
  message.data = static_cast<std::byte*>(message.data) + begin;
  message.bytes = std::min(length, message.bytes - begin);
  return message;
}

/// Fills `chunks` with the chunk at `begin` of each message of a route. Skips shorter messages.
void list_route_chunks(const std::vector<Message>& messages, int route, int64_t begin, int64_t length,
                       std::vector<Message>& chunks) {
  chunks.clear();
  for (const Message& message : messages)
    if (message.route == route && message.bytes > begin) chunks.push_back(message_chunk(message, begin, length));
}

/// Messages are interleaved: the first chunk of every message is sent before any second chunk. MPI knows nothing of
/// streams, so on a device a round first records an event, and progress() starts MPI once that has completed.
class MpiTransport : public Transport {
 public:
  struct Options {
    bool is_staged = false, uses_collectives = false;
    std::vector<int> hosts{};           // [rank]; empty if nothing is forwarded
    std::vector<int> excluded_ranks{};  // the ranks that collectives do not reach
  };

  MpiTransport(const Communicator& communicator, Memory memory, Options options)
      : Transport(communicator, memory), options_(std::move(options)), tag_(communicator.new_tag()),
        forward_tag_(communicator.new_tag()), spared_(options_.hosts.size()), exceptions_(std::uncaught_exceptions()) {
    if (options_.is_staged) staging_.emplace(memory.queue());
    if (memory.on_device()) ready_.emplace();
  }
  // Do not wait during stack unwinding: the other ranks may never respond, which would hide the error.
  ~MpiTransport() override {
    if (std::uncaught_exceptions() != exceptions_) return;
    try {
      end_overlap();  // the other ranks may have started their half
      wait_until([this] { return test_requests(); }, [this] { return missing(); });
    } catch (const Error&) {
      return;
    }
  }

  std::string name() const override {
    const std::string calls = options_.uses_collectives ? "MPI neighbour collectives" : "MPI";
    if (staging_) return calls + " through page-locked copies";
    return memory().on_device() ? calls + " from device memory" : calls;
  }
  std::string transport_for_host() const override {
    if (!options_.hosts.empty()) return "auto";
    return options_.uses_collectives ? "neighbours" : "mpi";
  }
  int64_t spared_bytes(int rank) const override { return spared_.empty() ? 0 : spared_[rank]; }

  void begin(const std::vector<Message>& sends, std::vector<Message>& receives) override {
    begin_along({}, sends, receives);
  }

  void begin_along(const std::vector<Route>& routes, const std::vector<Message>& sends,
                   std::vector<Message>& receives) override {
    REQUIRE(is_complete_, "messages are sent before the last ones have arrived ({} requests)", requests_.size());
    if (options_.uses_collectives) take_routes(routes);
    is_complete_ = false;
    requests_.clear();
    readable_.clear();
    chunks_.clear();
    forwards_.clear();
    next_ = 0;
    if (!ready_) return start(sends, receives);
    deferred_ = Round{sends, receives};
    ready_->record(staging_ ? staging_->download(deferred_->sends, deferred_->receives) : memory().queue().stream());
  }

  int64_t progress() override {
    if (deferred_ && !ready_->has_completed()) return 0;
    end_overlap();
    if (!test_requests()) return staging_ ? 0 : readable_[next_];
    if (staging_ && !is_complete_) staging_->upload();
    is_complete_ = true;
    return kWhole;
  }

  bool release() override { return progress() == kWhole; }

  void sum_over_ranks(void* values, int64_t count, ScalarType type) override {
    if (staging_) return Transport::sum_over_ranks(values, count, type);
    memory().wait();  // MPI is not stream-aware
    sum_by_mpi(communicator(), values, count, type);
  }

  std::vector<PendingMessage> missing() const override {
    std::vector<PendingMessage> all;
    for (const Chunk& chunk : chunks_) {
      int done = 0;
      MPI_CALL(MPI_Request_get_status(requests_[chunk.request], &done, MPI_STATUS_IGNORE));
      if (!done) all.push_back(chunk.message);
    }
    return all;
  }

 private:
  struct Chunk {
    std::size_t request;
    PendingMessage message;
  };

  struct Round {
    std::vector<Message> sends, receives;
  };

  /// A chunk to send on, once the collective that brings it is complete.
  struct Forward {
    std::size_t request;
    Message chunk;
  };

  /// The paths of a plan's messages.
  struct Paths {
    Paths(const Communicator& communicator, const ChannelPlan& plan, const Options& options)
        : forwarding(plan, options.hosts), graph(communicator, forwarding, options.excluded_ranks) {}
    Forwarding forwarding;
    RankGraph graph;
  };

  /// Returns whether all requests are complete, and forwards what has arrived. A forwarded chunk is awaited only after
  /// this rank has forwarded those of the same collective, so two ranks never wait for each other.
  bool test_requests() {
    for (int done = 0; next_ < requests_.size(); ++next_) {
      MPI_CALL(MPI_Test(&requests_[next_], &done, MPI_STATUS_IGNORE));
      if (!done) return false;
      for (; !forwards_.empty() && forwards_.front().request == next_; forwards_.pop_front())
        send(forwards_.front().chunk, forward_tag_);
    }
    return true;
  }

  /// Device messages travel whole, as far as MPI's counts allow.
  int64_t chunk_length() const {
    return memory().on_device() ? kMaxChunkBytes : std::min(chunk_bytes(), kMaxChunkBytes);
  }

  void end_overlap() final {
    if (!deferred_) return;
    const Round round = *std::exchange(deferred_, std::nullopt);
    ready_->wait();
    start(round.sends, round.receives);
  }

  /// Collective if a plan is new.
  void take_routes(const std::vector<Route>& routes) {
    routes_ = routes;
    for (const Route& route : routes) paths_.try_emplace(route.plan, communicator(), *route.plan, options_);
  }

  /// Adds a request. Once all earlier ones are complete, `readable` leading bytes of every message have arrived.
  MPI_Request& add_request(int64_t readable) {
    readable_.push_back(readable);
    return requests_.emplace_back(MPI_REQUEST_NULL);
  }

  /// Notes a chunk of the last request, for hang reports.
  void add_chunk(const Message& chunk, bool is_sent, bool is_certain) {
    chunks_.push_back({requests_.size() - 1, {chunk.edge.from, chunk.edge.to, chunk.bytes, is_sent, is_certain}});
  }

  /// Calls call(offset, chunk) for the messages that no collective carries.
  template <class Call>
  void for_each_chunk(const std::vector<Message>& messages, Call call) {
    const int64_t length = chunk_length();
    bool has_more = !messages.empty();
    for (int64_t begin = 0; has_more; begin += length) {
      has_more = false;
      for (const Message& message : messages) {
        if (message.bytes <= begin || (options_.uses_collectives && message.route >= 0)) continue;
        call(begin, message_chunk(message, begin, length));
        has_more = has_more || message.bytes > begin + length;
      }
    }
  }

  void receive(const Message& chunk, int tag, int64_t readable) {
    MPI_Request& request = add_request(readable);
    MPI_CALL(MPI_Irecv(chunk.data, static_cast<int>(chunk.bytes), MPI_BYTE, chunk.rank, tag, communicator().handle(),
                       &request));
    add_chunk(chunk, /*is_sent=*/false, /*is_certain=*/tag == tag_);  // a forwarded one may have reached this host
  }

  void send(const Message& chunk, int tag) {
    MPI_Request& request = add_request(0);  // pending sends need further polling
    MPI_CALL(MPI_Isend(chunk.data, static_cast<int>(chunk.bytes), MPI_BYTE, chunk.rank, tag, communicator().handle(),
                       &request));
    add_chunk(chunk, /*is_sent=*/true, /*is_certain=*/true);
  }

  void start(const std::vector<Message>& sends, const std::vector<Message>& receives) {
    for_each_chunk(receives, [&](int64_t offset, const Message& chunk) {
      receive(chunk, tag_, routes_.empty() ? offset : 0);  // the collectives come later
    });
    start_collectives(sends, receives);
    for_each_chunk(sends, [&](int64_t, const Message& chunk) { send(chunk, tag_); });
  }

  /// Starts one collective for each chunk of each route. All ranks must agree on their number,
  /// so it follows from the routes alone. Messages of variable length are often far below their bound.
  /// They get the longest chunks, which saves empty collectives.
  void start_collectives(const std::vector<Message>& sends, const std::vector<Message>& receives) {
    std::size_t started = 0;
    bool has_more = !routes_.empty();
    for (int64_t number = 0; has_more; ++number) {
      has_more = false;
      for (int at = 0; at < std::ssize(routes_); ++at) {
        const Route& route = routes_[static_cast<std::size_t>(at)];
        const int64_t length = route.fixed_length ? chunk_length() : kMaxChunkBytes, begin = number * length;
        if (route.max_bytes <= begin) continue;
        has_more = has_more || route.max_bytes > begin + length;
        auto& [sent, received] = collective_;
        list_route_chunks(sends, at, begin, length, sent);
        list_route_chunks(receives, at, begin, length, received);
        if (started == arguments_.size()) arguments_.emplace_back();
        start_collective(paths_.at(route.plan), number * chunk_length(), arguments_[started++]);
      }
    }
  }

  /// Starts the transfers of the chunks in collective_. Those that are forwarded are left out of the collective.
  void start_collective(const Paths& paths, int64_t readable, RankGraph::Arguments& arguments) {
    const Forwarding& forwarding = paths.forwarding;
    auto& [sent, received] = collective_;
    const auto is_spared = [&](const Message& chunk) { return forwarding.is_spared(chunk.edge.from, chunk.rank); };
    for (const Message& chunk : sent)
      if (is_spared(chunk)) spared_[chunk.rank] += chunk.bytes;
    std::erase_if(sent, is_spared);
    std::vector<Message> forwarded;
    for (const Message& chunk : received)
      if (const auto rank = forwarding.forwarder_of(chunk.edge.from))
        forwarded.push_back({*rank, chunk.data, chunk.bytes, chunk.edge});
    std::erase_if(received, [&](const Message& chunk) { return forwarding.forwarder_of(chunk.edge.from).has_value(); });

    add_request(readable) = paths.graph.start(sent, received, arguments);
    for (const Message& chunk : received) {
      add_chunk(chunk, /*is_sent=*/false, /*is_certain=*/false);
      for (const auto& [rank, from, to] : forwarding.forwards_of(chunk.edge.from))
        forwards_.push_back({requests_.size() - 1, {rank, chunk.data, chunk.bytes, {from, to}}});
    }
    for (const Message& chunk : sent) add_chunk(chunk, /*is_sent=*/true, /*is_certain=*/false);
    for (const Message& chunk : forwarded) receive(chunk, forward_tag_, readable);
  }

  const Options options_;
  const int tag_, forward_tag_;  // unique, so that unrelated messages cannot match
  std::vector<int64_t> spared_;  // [rank]: bytes
  int exceptions_;               // uncaught exceptions at construction
  std::optional<Staging> staging_;
  std::optional<device::Event> ready_;  // on a device: MPI may use the buffers of deferred_
  std::optional<Round> deferred_;
  std::map<const ChannelPlan*, Paths> paths_;
  std::vector<Route> routes_;                   // of this round; empty without collectives
  std::deque<RankGraph::Arguments> arguments_;  // [collective of a round]
  std::vector<MPI_Request> requests_;           // receives, collectives with their forwarded chunks, sends
  std::vector<int64_t> readable_;               // [request]: see add_request()
  std::vector<Chunk> chunks_;
  std::deque<Forward> forwards_;  // not yet sent, by ascending request
  Round collective_;              // the chunks of one collective; a member, so that short rounds need not allocate
  std::size_t next_ = 0;          // the first request that is not complete
  bool is_complete_ = true;
};

}  // namespace

std::unique_ptr<Transport> make_mpi_transport(const Communicator& communicator, Memory memory, bool is_staged) {
  return std::make_unique<MpiTransport>(communicator, memory, MpiTransport::Options{.is_staged = is_staged});
}

std::unique_ptr<Transport> make_neighbours_transport(const Communicator& communicator, Memory memory, bool is_staged,
                                                     std::vector<int> hosts, std::vector<int> excluded_ranks) {
  MpiTransport::Options options{.is_staged = is_staged,
                                .uses_collectives = true,
                                .hosts = std::move(hosts),
                                .excluded_ranks = std::move(excluded_ranks)};
  return std::make_unique<MpiTransport>(communicator, memory, std::move(options));
}

}  // namespace skewbench::exchange
