// Training sends a graph's messages between hosts with MPI's neighbour collectives.
// MPI's profiling interface counts the calls, and makes every two ranks a host of their own.
// ranks: 3 5
// own program: it replaces functions of MPI
#include <gtest/gtest.h>

#include <algorithm>
#include <set>

#include "bench/train/testing/short_run.h"
#include "comm/all_reduce/all_reduce.h"
#include "comm/all_reduce/encoded_all_reduce.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace {

struct Traffic {
  int64_t collectives = 0, collective_bytes = 0, graphs = 0;
  int64_t to_other_hosts = 0, longest_point_to_point = 0;  // point to point, between hosts
  int64_t collective_to_other_hosts = 0;
} traffic;

/// The library that MPI_Ineighbor_alltoallw imitates.
enum class Library { own, reverses_parallel_edges, loses_messages } library = Library::own;

int degree_of(MPI_Comm graph) {
  int sources = 0, destinations = 0, is_weighted = 0;
  PMPI_Dist_graph_neighbors_count(graph, &sources, &destinations, &is_weighted);
  EXPECT_EQ(sources, destinations) << "MPICH 4.0 loses data unless edges are mirrored";
  return destinations;
}

std::vector<int> destinations_of(MPI_Comm graph) {
  const int degree = degree_of(graph);
  std::vector<int> sources(static_cast<std::size_t>(degree) + 1), destinations = sources, weights = sources;
  PMPI_Dist_graph_neighbors(graph, degree, sources.data(), weights.data(), degree, destinations.data(), weights.data());
  return destinations;
}

/// Reverses the entries of each rank's parallel edges.
template <class T>
void reverse_parallel_edges(MPI_Comm graph, T* entries) {
  const int degree = degree_of(graph);
  const std::vector<int> neighbours = destinations_of(graph);
  const int* const ranks = neighbours.data();
  for (const int* first = ranks; first != ranks + degree;) {
    const int* const last = std::upper_bound(first, ranks + degree, *first);
    std::reverse(entries + (first - ranks), entries + (last - ranks));
    first = last;
  }
}

}  // namespace

extern "C" {

int MPI_Comm_split_type(MPI_Comm parent, int, int key, MPI_Info, MPI_Comm* host) {
  int rank = 0;
  PMPI_Comm_rank(parent, &rank);
  return PMPI_Comm_split(parent, rank / 2, key, host);
}

int MPI_Dist_graph_create_adjacent(MPI_Comm parent, int in_degree, const int sources[], const int source_weights[],
                                   int out_degree, const int destinations[], const int destination_weights[],
                                   MPI_Info info, int reorder, MPI_Comm* graph) {
  ++traffic.graphs;
  return PMPI_Dist_graph_create_adjacent(parent, in_degree, sources, source_weights, out_degree, destinations,
                                         destination_weights, info, reorder, graph);
}

int MPI_Ineighbor_alltoallw(const void* sent, const int sent_counts[], const MPI_Aint sent_addresses[],
                            const MPI_Datatype sent_types[], void* received, const int received_counts[],
                            const MPI_Aint received_addresses[], const MPI_Datatype received_types[], MPI_Comm graph,
                            MPI_Request* request) {
  const int degree = degree_of(graph);
  ++traffic.collectives;
  for (int edge = 0; edge < degree; ++edge) traffic.collective_bytes += sent_counts[edge];
  int own = 0;
  PMPI_Comm_rank(graph, &own);
  const std::vector<int> destinations = destinations_of(graph);
  for (int edge = 0; edge < degree; ++edge)
    if (destinations[edge] / 2 != own / 2) traffic.collective_to_other_hosts += sent_counts[edge];
  if (library ==
      Library::
          reverses_parallel_edges) {  // the caller's arrays outlive the request, and it fills them again for each call
    reverse_parallel_edges(graph, const_cast<int*>(received_counts));
    reverse_parallel_edges(graph, const_cast<MPI_Aint*>(received_addresses));
  }
  if (library == Library::loses_messages) std::fill_n(const_cast<int*>(sent_counts), degree, 0);
  return PMPI_Ineighbor_alltoallw(sent, sent_counts, sent_addresses, sent_types, received, received_counts,
                                  received_addresses, received_types, graph, request);
}

int MPI_Isend(const void* data, int count, MPI_Datatype type, int rank, int tag, MPI_Comm communicator,
              MPI_Request* request) {
  int own = 0;
  PMPI_Comm_rank(communicator, &own);
  if (own / 2 != rank / 2) {
    traffic.to_other_hosts += count;
    traffic.longest_point_to_point = std::max<int64_t>(traffic.longest_point_to_point, count);
  }
  return PMPI_Isend(data, count, type, rank, tag, communicator, request);
}

}  // extern "C"

namespace skewbench::train {
namespace {

constexpr Length kFourSteps{.steps = 4, .evaluate = false};

Settings settings_of(const std::string& scheme, const std::string& options) {
  return parse_case("train:synthetic:8x8x1,4,256,20/mlp/none/" + scheme + "/seed2/batch=3/lr=0.1" + options);
}

/// Trains on all ranks, checks the bits against one rank, and returns the traffic of all ranks together.
Traffic traffic_of(const Settings& settings, Length length = kFourSteps) {
  const exchange::Communicator& world = *exchange::test_communicator();
  const Outcome alone = train(settings, exchange::Communicator(MPI_COMM_SELF), length);
  traffic = {};
  expect_same_outcome(train(settings, world, length), alone);
  Traffic all = traffic;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &all.collective_bytes, 1, MPI_INT64_T, MPI_SUM, world.handle()));
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &all.longest_point_to_point, 1, MPI_INT64_T, MPI_MAX, world.handle()));
  return all;
}

TEST(NeighbourCollectives, CarryEverySchemeThatFollowsAGraph) {
  const std::pair<const char*, const char*> cases[] = {{"ring/n7/iid/d_psgd", ""},
                                                       {"social_network/n32/iid/qg_dsgdm_n", ""},
                                                       {"double_binary_trees/n9/iid/relaysgd", ""},
                                                       {"exponential_one_peer/n8/iid/sgp", ""},
                                                       {"ring/n7/iid/choco", "/codec=qsgd:estimate=contractive"},
                                                       {"ring/n7/iid/d_psgd", "/codec=int4"},
                                                       {"double_binary_trees/n7/iid/relaysgd", "/codec=int8"},
                                                       {"complete/n5/iid/gaia", ""}};
  for (const auto& [scheme, options] : cases)
    for (const char* transport : {"", "/exchange=neighbors"}) {
      SCOPED_TRACE(std::string(scheme) + options + transport);
      const Traffic sent = traffic_of(settings_of(scheme, std::string(options) + transport));
      EXPECT_GE(sent.collectives, kFourSteps.steps);
      EXPECT_GT(sent.collective_bytes, 1000);
      EXPECT_LE(sent.longest_point_to_point, 16 * 24)
          << "only lengths and clock times, 24 bytes a worker, may go point to point between hosts";
    }
}

/// Returns the messages that collectives carry from this rank to other hosts in a step, measured and expected.
/// `ranks_per_copy` is 2 if the ranks of a host share one.
std::pair<double, double> messages_to_other_hosts(const Settings& settings, int ranks_per_copy) {
  const exchange::Communicator& world = *exchange::test_communicator();
  const int64_t short_run = traffic_of(settings, {.steps = 2, .evaluate = false}).collective_to_other_hosts;
  const int64_t two_steps = traffic_of(settings).collective_to_other_hosts - short_run;
  const topology::Graph& graph = settings.topology.graph(0);
  const Outcome one_step = train(settings, exchange::Communicator(MPI_COMM_SELF), {.steps = 1, .evaluate = false});
  const int64_t message_bytes = one_step.payload[0] / std::ssize(graph.out(0));

  const exchange::Placement placement(settings.workers, world.size(), world.rank());
  std::set<topology::Edge> copies;
  for (const auto& [from, to] : graph.edges())
    if (placement.hosts(from) && placement.rank_of(to) / 2 != world.rank() / 2)
      copies.insert({from, placement.rank_of(to) / ranks_per_copy});
  return {static_cast<double>(two_steps) / static_cast<double>(2 * message_bytes), copies.size()};
}

TEST(NeighbourCollectives, SendAVectorOnceToEachHostByDefault) {
  const std::pair<const char*, const char*> cases[] = {{"complete/n6/iid/d_psgd", ""},
                                                       {"exponential/n11/iid/qg_dsgdm_n", "/drop=0.3"},
                                                       {"torus/n9/iid/d_psgd", "/codec=int4"},
                                                       {"complete/n5/iid/choco", "/codec=sign"}};
  for (const auto& [scheme, options] : cases)
    for (const auto& [transport, ranks_per_copy] : {std::pair{"", 2}, {"/exchange=neighbours", 1}}) {
      const auto [sent, expected] =
          messages_to_other_hosts(settings_of(scheme, std::string(options) + transport), ranks_per_copy);
      EXPECT_EQ(sent, expected) << scheme << options << transport;
    }
}

TEST(NeighbourCollectives, WithGroupsAHostSendsTwoVectorsOnARing) {
  if (exchange::test_communicator()->size() != 5) GTEST_SKIP() << "a ring needs three hosts";
  const Settings settings = settings_of("ring/n10/iid/d_psgd:group=2", "");
  const int64_t short_run = traffic_of(settings, {.steps = 2, .evaluate = false}).collective_to_other_hosts;
  int64_t two_steps = traffic_of(settings).collective_to_other_hosts - short_run;
  MPI_CALL(
      MPI_Allreduce(MPI_IN_PLACE, &two_steps, 1, MPI_INT64_T, MPI_SUM, exchange::test_communicator()->host().handle()));
  const Outcome one_step = train(settings, exchange::Communicator(MPI_COMM_SELF), {.steps = 1, .evaluate = false});
  EXPECT_EQ(two_steps, 2 * 2 * one_step.payload[1]) << "worker 1 sends one vector, to its leader";
}

TEST(NeighbourCollectives, MpiStaysPointToPoint) {
  const Traffic sent = traffic_of(settings_of("ring/n7/iid/d_psgd", "/exchange=mpi"));
  EXPECT_EQ(sent.collectives, 0);
  EXPECT_GT(sent.longest_point_to_point, 1000);
}

TEST(NeighbourCollectives, EachPhaseMakesItsCommunicatorOnce) {
  const Settings settings = settings_of("exponential_one_peer/n8/iid/d_psgd", "");
  EXPECT_EQ(traffic_of(settings, {.steps = 9, .evaluate = false}).graphs, settings.topology.period);
}

TEST(NeighbourCollectives, TheOrderOfParallelEdgesChangesNoBit) {
  library = Library::reverses_parallel_edges;
  traffic_of(settings_of("exponential/n12/iid/d_psgd", ""));
  traffic_of(settings_of("complete/n12/iid/gaia", ""));
  library = Library::own;
}

TEST(NeighbourCollectives, ALibraryThatLosesMessagesIsRejected) {
  library = Library::loses_messages;
  std::string refusal;
  try {
    train(settings_of("ring/n7/iid/d_psgd", ""), *exchange::test_communicator(), kFourSteps);
  } catch (const Error& error) {
    refusal = error.what();
  }
  library = Library::own;
  EXPECT_EQ(refusal, "this MPI library's neighbour collectives lose messages; use transport mpi");
}

TEST(AllReduce, SendsThePredictedBytesBetweenHosts) {
  const exchange::Communicator& world = *exchange::test_communicator();
  const auto transport = exchange::make_transport(world, Memory(), "mpi");
  const exchange::Placement placement(/*workers=*/2 * world.size(), world.size(), world.rank());
  exchange::Meter meter;
  for (const int64_t count : {960, 96'000}) {  // float32 takes the direct and the hierarchical route
    const std::vector<float> x(count);
    const auto busiest_host = [&](auto&& reduction) {
      traffic = {};
      reduction.combine(std::vector(placement.workers(), 1.0), [&](int) { return x.data(); });
      int64_t bytes = traffic.to_other_hosts;
      MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &bytes, 1, MPI_INT64_T, MPI_SUM, world.host().handle()));
      MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &bytes, 1, MPI_INT64_T, MPI_MAX, world.handle()));
      return bytes;
    };
    EXPECT_EQ(busiest_host(all_reduce::AllReduce<float>(*transport, placement, meter, count)),
              all_reduce::plain_host_bytes(placement, world.hosts(), count, 4, /*on_device=*/false));
    const low_precision::Encoding int8(low_precision::NumberType::int8, count, count);
    for (const int group_size : {1, 3, 4}) {
      const all_reduce::EncodedPlan plan(int8, placement.workers(), group_size, 4);
      EXPECT_EQ(busiest_host(all_reduce::EncodedAllReduce<float>(*transport, placement, meter, int8, group_size)),
                plan.busiest_host_bytes(placement, world.hosts()));
    }
  }
}

}  // namespace
}  // namespace skewbench::train
