// The transports mpi and staged: non-blocking point-to-point messages between ranks, split into pieces.
#include <climits>
#include <exception>
#include <map>
#include <optional>
#include <utility>

#include "comm/exchange/transport.h"
#include "kernels/base/aligned.h"
#include "kernels/device/queue.h"

namespace skewbench::exchange {
namespace {

/// Copies messages through page-locked host memory, on a stream of its own.
class Staging {
 public:
  explicit Staging(device::Queue& queue) : queue_(queue) {}

  /// Queues a copy of each distinct vector of `sends` to the host, after all queued work. Redirects both lists to host memory, which MPI
  /// may use once the returned stream has reached this point.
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
    ready_.hold(stream_.get());
    for (const auto& [vector, offset] : offsets) device::copy_to_host(memory + offset, vector.first, vector.second, stream_.get());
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
    done_.hold(queue_.stream());
  }

 private:
  device::Queue& queue_;
  device::OwnedStream stream_;
  device::Event ready_, done_;
  device::PinnedBuffer memory_;
  std::vector<Message> uploads_, arrived_;
};

/// Messages are interleaved: the first piece of every message is sent before any second piece. MPI knows nothing of streams, so on a
/// device begin() only records an event, and progress() starts MPI once that has completed.
class MpiTransport : public Transport {
 public:
  MpiTransport(const Communicator& communicator, Memory memory, bool is_staged)
      : Transport(communicator, memory), own_(communicator.handle()), exceptions_(std::uncaught_exceptions()) {
    if (is_staged) staging_.emplace(memory.queue());
    if (memory.on_device()) ready_.emplace();
  }
  // Do not wait during stack unwinding: the other ranks may never respond, which would hide the error.
  ~MpiTransport() override {
    if (std::uncaught_exceptions() != exceptions_) return;
    try {
      end_overlap();  // the other ranks may have started their half
    } catch (const Error&) {
      return;
    }
    MPI_Waitall(static_cast<int>(requests_.size()), requests_.data(), MPI_STATUSES_IGNORE);
  }

  std::string name() const override {
    return staging_ ? "MPI through page-locked copies" : memory().on_device() ? "MPI from device memory" : "MPI";
  }

  void begin(const std::vector<Message>& sends, std::vector<Message>& receives) override {
    REQUIRE(is_complete_, "messages are sent before the last ones have arrived ({} requests)", requests_.size());
    is_complete_ = false;
    requests_.clear();
    pieces_.clear();
    next_ = 0;
    if (!ready_) return start(sends, receives);
    deferred_ = Round{sends, receives};
    ready_->record(staging_ ? staging_->download(deferred_->sends, deferred_->receives) : memory().queue().stream());
  }

  int64_t progress() override {
    if (deferred_ && !ready_->has_completed()) return 0;
    end_overlap();
    for (int done = 0; next_ < requests_.size(); ++next_) {
      MPI_CALL(MPI_Test(&requests_[next_], &done, MPI_STATUS_IGNORE));
      if (!done) return next_ < arriving_ && !staging_ ? pieces_[next_].begin : 0;  // pending sends need further polling
    }
    if (staging_ && !is_complete_) staging_->upload();
    is_complete_ = true;
    return kWhole;
  }

  bool release() override { return progress() == kWhole; }

  std::vector<PendingMessage> missing() const override {
    std::vector<PendingMessage> all;
    for (std::size_t i = next_; i < pieces_.size(); ++i) {
      int done = 0;
      MPI_CALL(MPI_Request_get_status(requests_[i], &done, MPI_STATUS_IGNORE));
      const Message& message = pieces_[i].message;
      if (!done) all.push_back({message.edge.from, message.edge.to, message.bytes, /*is_sent=*/i >= arriving_});
    }
    return all;
  }

 private:
  struct Piece {
    int64_t begin;
    Message message;
  };

  struct Round {
    std::vector<Message> sends, receives;
  };

  void end_overlap() final {
    if (!deferred_) return;
    const Round round = *std::exchange(deferred_, std::nullopt);
    ready_->wait();
    start(round.sends, round.receives);
  }

  template <class Call>
  void for_each_piece(const std::vector<Message>& messages, Call call) {
    const int64_t length = std::min<int64_t>(piece_bytes(), INT_MAX / 2);
    bool has_more = !messages.empty();
    for (int64_t begin = 0; has_more; begin += length) {
      has_more = false;
      for (const Message& message : messages) {
        if (message.bytes <= begin) continue;
        call(Piece{begin,
                   {message.rank, static_cast<std::byte*>(message.data) + begin, std::min(length, message.bytes - begin), message.edge}});
        has_more = has_more || message.bytes > begin + length;
      }
    }
  }

  void start(const std::vector<Message>& sends, const std::vector<Message>& receives) {
    for_each_piece(receives, [&](const Piece& piece) {
      const Message& p = piece.message;
      MPI_CALL(MPI_Irecv(p.data, static_cast<int>(p.bytes), MPI_BYTE, p.rank, 0, own_.handle(), &requests_.emplace_back(MPI_REQUEST_NULL)));
      pieces_.push_back(piece);
    });
    arriving_ = pieces_.size();
    for_each_piece(sends, [&](const Piece& piece) {
      const Message& p = piece.message;
      MPI_CALL(MPI_Isend(p.data, static_cast<int>(p.bytes), MPI_BYTE, p.rank, 0, own_.handle(), &requests_.emplace_back(MPI_REQUEST_NULL)));
      pieces_.push_back(piece);
    });
  }

  const Communicator own_;  // private, so that unrelated messages cannot match
  int exceptions_;          // uncaught exceptions at construction
  std::optional<Staging> staging_;
  std::optional<device::Event> ready_;  // on a device: MPI may use the buffers of deferred_
  std::optional<Round> deferred_;
  std::vector<MPI_Request> requests_;  // receives, then sends
  std::vector<Piece> pieces_;          // [request]
  std::size_t arriving_ = 0;           // the number of receives
  std::size_t next_ = 0;               // the first request that is not complete
  bool is_complete_ = true;
};

}  // namespace

std::unique_ptr<Transport> make_mpi_transport(const Communicator& communicator, Memory memory, bool is_staged) {
  return std::make_unique<MpiTransport>(communicator, memory, is_staged);
}

}  // namespace skewbench::exchange
