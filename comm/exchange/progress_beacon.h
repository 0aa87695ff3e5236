// UDP heartbeats with which the watchdogs of a run (watchdog.h) report their ranks' progress to each other.
//
// MPI cannot carry them: the main thread may be blocked in it, and MPI_THREAD_MULTIPLE would change the timings that we
// measure. If no datagram gets through, each watchdog judges by its own rank alone.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <vector>

namespace skewbench::exchange {

class ProgressBeacon {
 public:
  /// The address of a beacon, as plain bytes in network order.
  struct Address {
    uint64_t token = 0;               ///< random; datagrams with other content are ignored
    std::array<uint32_t, 8> hosts{};  ///< IPv4 addresses; 0: unused
    uint16_t port = 0;
  };

  /// Opens a port. A run on one host uses the loopback interface only.
  explicit ProgressBeacon(bool is_single_host);
  ~ProgressBeacon();
  ProgressBeacon(const ProgressBeacon&) = delete;
  ProgressBeacon& operator=(const ProgressBeacon&) = delete;

  const Address& address() const { return address_; }
  void send() const;     ///< reports progress to all peers, without blocking
  bool receive() const;  ///< true if a peer has reported progress since the last call

  void send_failure(int rank) const;  ///< announces that this rank is about to print an error and end the run
  bool has_failure() const { return lowest_failed_ != kNoRank; }
  int lowest_failed() const { return lowest_failed_; }  ///< among the announcements sent, or seen by receive()

  void send_stopping() const;  ///< announces that this rank has been signalled, and now has a shorter timeout
  bool is_peer_stopping() const { return is_peer_stopping_; }  ///< as seen by receive()

  std::vector<Address> peers;

 private:
  static constexpr int kNoRank = INT32_MAX;
  static constexpr int kStopping = kNoRank - 1;
  void broadcast(int message) const;  ///< a failed rank, kNoRank or kStopping
  void note_failure(int rank) const;

  mutable std::atomic<int> lowest_failed_{kNoRank};
  mutable std::atomic<bool> is_peer_stopping_{false};
  const int socket_;
  Address address_;
};

}  // namespace skewbench::exchange
