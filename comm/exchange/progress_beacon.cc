#include "comm/exchange/progress_beacon.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

namespace skewbench::exchange {

ProgressBeacon::ProgressBeacon(bool is_single_host)
    : socket_(socket(AF_INET, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)) {
  sockaddr_in own{AF_INET, 0, {htonl(is_single_host ? INADDR_LOOPBACK : INADDR_ANY)}, {}};
  socklen_t length = sizeof own;
  auto* const name = reinterpret_cast<sockaddr*>(&own);
  if (getentropy(&address_.token, sizeof address_.token) != 0) return;
  if (bind(socket_, name, length) != 0 || getsockname(socket_, name, &length) != 0) return;
  address_.port = own.sin_port;
  address_.hosts[0] = own.sin_addr.s_addr;
  ifaddrs* interfaces = nullptr;
  if (is_single_host || getifaddrs(&interfaces) != 0) return;
  std::size_t count = 0;
  for (const ifaddrs* each = interfaces; each && count < address_.hosts.size(); each = each->ifa_next)
    if (each->ifa_addr && each->ifa_addr->sa_family == AF_INET && (each->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP)
      address_.hosts[count++] = reinterpret_cast<const sockaddr_in*>(each->ifa_addr)->sin_addr.s_addr;
  freeifaddrs(interfaces);
}

ProgressBeacon::~ProgressBeacon() { close(socket_); }

void ProgressBeacon::send() const { broadcast(kNoRank); }

void ProgressBeacon::send_stopping() const { broadcast(kStopping); }

void ProgressBeacon::send_failure(int rank) const {
  note_failure(rank);
  broadcast(rank);
}

void ProgressBeacon::note_failure(int rank) const {
  for (int lowest = lowest_failed_; rank < lowest;)
    if (lowest_failed_.compare_exchange_weak(lowest, rank)) break;
}

void ProgressBeacon::broadcast(int message) const {
  for (const Address& peer : peers)
    for (const uint32_t host : peer.hosts) {
      const sockaddr_in to{AF_INET, peer.port, {host}, {}};
      const uint64_t datagram[] = {peer.token, static_cast<uint64_t>(message)};
      if (host != 0) sendto(socket_, datagram, sizeof datagram, 0, reinterpret_cast<const sockaddr*>(&to), sizeof to);
    }
}

bool ProgressBeacon::receive() const {
  bool has_report = false;
  for (uint64_t datagram[] = {0, kNoRank}; recv(socket_, datagram, sizeof datagram, 0) >= 0;) {
    if (datagram[0] != address_.token) continue;
    if (datagram[1] == kStopping) {
      is_peer_stopping_ = true;
      continue;
    }
    has_report = true;
    note_failure(static_cast<int>(datagram[1]));
  }
  return has_report;
}

}  // namespace skewbench::exchange
