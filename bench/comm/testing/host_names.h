// The hosts of an imagined job, for tests.
#pragma once

#include <string>
#include <vector>

namespace skewbench::bench_comm {

/// Returns the host names of `ranks` ranks.
inline std::vector<std::string> host_names(int ranks, int per_host) {
  std::vector<std::string> hosts;
  hosts.reserve(static_cast<std::size_t>(ranks));
  for (int rank = 0; rank < ranks; ++rank) hosts.push_back(std::to_string(rank / per_host));
  return hosts;
}

}  // namespace skewbench::bench_comm
