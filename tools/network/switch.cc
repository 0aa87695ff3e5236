// A switch in user space, which emulates a network with latencies and losses. The kernel's netem is often missing.
// switch.py compiles and starts it, and is the other end of its standard input and output.
//
// Input:   the number of hosts, and the packet loss rate; "uplink downlink" for each host; "latency bandwidth"
//          for each ordered pair. The units are seconds and bytes of TCP's payload per second.
// Output:  "ready", once the devices host1, host2, ... exist. The last byte of a host's address must be its number.
// Each further line of input gets a line "packets lost mean_lateness worst_lateness", which counts from the last one.
// The switch ends when its input closes.
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <map>
#include <string>
#include <vector>

namespace {

constexpr int kDeviceHeader = 10;                  // virtio_net_hdr, which lets TCP's large segments pass whole
constexpr int kHeaders = kDeviceHeader + 20 + 32;  // with IP's and TCP's
constexpr int kLastAddressByte = kDeviceHeader + 19;
constexpr double kQueueSeconds = 0.4;    // a packet that would wait longer is lost
constexpr double kShortestSleep = 1e-4;  // packets are delivered in batches, which saves CPU time

void require(bool is_true, const char* what) {
  if (is_true) return;
  std::perror(what);
  std::exit(1);
}

double now() {
  timespec time{};
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + 1e-9 * time.tv_nsec;
}

/// A queue that empties at a fixed rate.
struct Pipe {
  double bandwidth = 0, free_at = 0;
  bool is_full(double time) const { return free_at > time + kQueueSeconds; }
  /// Returns when the last of the bytes has passed, if the first comes at `time`.
  double pass(double time, double bytes) {
    free_at = std::max(free_at, time) + bytes / bandwidth;
    return free_at;
  }
};

struct Link {
  double latency = 0;
  Pipe pipe;
};

struct Host {
  int device = -1;
  Pipe uplink, downlink;
  std::vector<Link> link_to;
};

struct Packet {
  std::size_t to;
  std::string data;
  double payload() const { return std::max(0.0, static_cast<double>(data.size()) - kHeaders); }
};

struct Counts {
  long delivered = 0, lost = 0;
  double total_lateness = 0, worst_lateness = 0;
};

/// Large segments save most of the CPU time. With losses they are not allowed, as they would be lost whole.
int open_device(std::size_t number, bool has_large_segments) {
  const int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
  require(device >= 0, "/dev/net/tun");
  ifreq request{};
  request.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR;
  std::snprintf(request.ifr_name, IFNAMSIZ, "host%d", static_cast<int>(number));
  require(ioctl(device, TUNSETIFF, &request) == 0, "TUNSETIFF");
  require(ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | (has_large_segments ? TUN_F_TSO4 : 0)) == 0, "TUNSETOFFLOAD");
  return device;
}

class Switch {
 public:
  /// Reads the network, and makes the devices.
  Switch() {
    std::size_t count = 0;
    require(std::scanf("%zu %lf", &count, &loss_) == 2, "the first line");
    hosts_.resize(count);
    for (std::size_t k = 0; k < count; ++k) {
      Host& host = hosts_[k];
      require(std::scanf("%lf %lf", &host.uplink.bandwidth, &host.downlink.bandwidth) == 2, "a host");
      host.device = open_device(k + 1, /*has_large_segments=*/loss_ == 0);
      host.link_to.resize(count);
    }
    for (Host& host : hosts_)
      for (Link& link : host.link_to)
        require(std::scanf("%lf %lf", &link.latency, &link.pipe.bandwidth) == 2, "a link");
  }

  void run() {
    std::vector<pollfd> inputs;
    for (const Host& host : hosts_) inputs.push_back({host.device, POLLIN, 0});
    inputs.push_back({STDIN_FILENO, POLLIN, 0});
    while (true) {
      const timespec timeout{0, static_cast<long>(1e9 * seconds_to_sleep())};
      ppoll(inputs.data(), inputs.size(), &timeout, nullptr);
      for (std::size_t k = 0; k < hosts_.size(); ++k)
        if (inputs[k].revents) take_packets(hosts_[k]);
      pass_downlinks();
      deliver();
      if (!inputs.back().revents) continue;
      char request = 0;
      if (read(STDIN_FILENO, &request, 1) != 1) return;
      report();
    }
  }

 private:
  double seconds_to_sleep() const {
    double seconds = 0.5;
    if (!travelling_.empty()) seconds = std::min(seconds, travelling_.begin()->first - now());
    if (!arriving_.empty()) seconds = std::min(seconds, arriving_.begin()->first - now());
    return std::max(seconds, kShortestSleep);
  }

  void take_packets(Host& sender) {
    static unsigned char buffer[kDeviceHeader + (1 << 16)];
    while (true) {
      const ssize_t bytes = read(sender.device, buffer, sizeof buffer);
      if (bytes <= kLastAddressByte) return;
      const bool is_ipv4 = buffer[kDeviceHeader] >> 4 == 4;
      const std::size_t number = buffer[kLastAddressByte];
      if (is_ipv4 && number >= 1 && number <= hosts_.size()) send(sender, {number - 1, {buffer, buffer + bytes}});
    }
  }

  void send(Host& sender, Packet packet) {
    Link& link = sender.link_to[packet.to];
    const double time = now();
    if (drand48() < loss_ || sender.uplink.is_full(time) || link.pipe.is_full(time)) {
      ++counts_.lost;
      return;
    }
    const double left = std::max(sender.uplink.pass(time, packet.payload()), link.pipe.pass(time, packet.payload()));
    travelling_.emplace(left + link.latency, std::move(packet));
  }

  void pass_downlinks() {
    while (!travelling_.empty() && travelling_.begin()->first <= now()) {
      auto entry = travelling_.extract(travelling_.begin());
      Pipe& downlink = hosts_[entry.mapped().to].downlink;
      if (downlink.is_full(entry.key())) {
        ++counts_.lost;
        continue;
      }
      // The first byte came earlier, so a free downlink adds no time.
      const double bytes = entry.mapped().payload();
      entry.key() = downlink.pass(entry.key() - bytes / downlink.bandwidth, bytes);
      arriving_.insert(std::move(entry));
    }
  }

  void deliver() {
    while (!arriving_.empty() && arriving_.begin()->first <= now()) {
      const auto entry = arriving_.extract(arriving_.begin());
      const Packet& packet = entry.mapped();
      const double lateness = now() - entry.key();
      if (write(hosts_[packet.to].device, packet.data.data(), packet.data.size()) < 0) {
        ++counts_.lost;
        continue;
      }
      ++counts_.delivered;
      counts_.total_lateness += lateness;
      counts_.worst_lateness = std::max(counts_.worst_lateness, lateness);
    }
  }

  void report() {
    const double mean_lateness = counts_.total_lateness / std::max(counts_.delivered, 1L);
    std::printf("%ld %ld %g %g\n", counts_.delivered + counts_.lost, counts_.lost, mean_lateness,
                counts_.worst_lateness);
    counts_ = {};
  }

  double loss_ = 0;
  std::vector<Host> hosts_;
  std::multimap<double, Packet> travelling_, arriving_;  // by when they reach the downlink, and the host
  Counts counts_;
};

}  // namespace

int main() {
  const sched_param real_time{50};
  sched_setscheduler(0, SCHED_FIFO, &real_time);  // where this is forbidden, the lateness shows it
  std::setvbuf(stdout, nullptr, _IOLBF, 0);
  Switch the_switch;
  std::puts("ready");
  the_switch.run();
}
