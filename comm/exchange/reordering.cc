#include "comm/exchange/reordering.h"

#include <algorithm>
#include <map>
#include <string>

#include "comm/exchange/transport.h"

namespace skewbench::exchange {

int world_rank() {
  int rank = 0;
  MPI_CALL(MPI_Comm_rank(MPI_COMM_WORLD, &rank));
  return rank;
}

topology::RankOrder choose_rank_order(const topology::Topology& topology, Addressing addressing,
                                      const std::string& transport, const std::vector<int>& hosts) {
  const Placement placement(topology.workers, static_cast<int>(hosts.size()), /*rank=*/0);
  topology::Traffic traffic{placement.ranks_of_workers(), topology::Copies::per_edge};
  if (addressing == Addressing::per_worker)
    traffic.copies = forwards_within_hosts(transport) ? topology::Copies::per_host : topology::Copies::per_rank;
  return topology::choose_rank_order(topology, traffic, hosts);
}

// MPI's own `reorder` flag is ignored by some libraries, and has made others hang (open-mpi/ompi#11756, #8939).
std::unique_ptr<Communicator> reorder_ranks(const Communicator& communicator, const topology::RankOrder& order) {
  if (order.ranks.empty()) return nullptr;
  const auto position = std::ranges::find(order.ranks, communicator.rank()) - order.ranks.begin();
  MPI_Comm split = MPI_COMM_NULL;
  MPI_CALL(MPI_Comm_split(communicator.handle(), /*color=*/0, static_cast<int>(position), &split));
  auto reordered = std::make_unique<Communicator>(split);
  MPI_CALL(MPI_Comm_free(&split));
  reordered->hosts();  // so that, as with MpiSession::world(), later calls are not collective
  return reordered;
}

PropertiesByRank gather_in_world_order(const Communicator& communicator, const std::function<Properties()>& action) {
  const PropertiesByRank by_position = gather_properties(communicator, [&] {
    Properties own = action();
    own["position"] = std::to_string(communicator.rank());
    own["world_rank"] = std::to_string(world_rank());
    return own;
  });
  std::map<int, int> positions;  // by world rank
  for (int position = 0; position < communicator.size(); ++position)
    positions[std::stoi(by_position.at("world_rank")[position])] = position;
  PropertiesByRank all;
  for (const auto& [name, values] : by_position)
    for (const auto& [rank, position] : positions) all[name].push_back(values[position]);
  return all;
}

}  // namespace skewbench::exchange
