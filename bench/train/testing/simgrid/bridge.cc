// Runs the driver, as compiled for Open MPI, on SimGrid's simulated MPI. All ranks are coroutines of one process:
//
//   build/simgrid/train [--cfg=SETTING:VALUE...] PLATFORM.xml RANKS_PER_HOST OPTIONS... --exchange neighbours
//
// The linker sends the driver's MPI_X to __wrap_MPI_X. A function that is not defined here ends the run (wrap_mpi.sh).
// analysis/record_simulation.py has the platform and the settings.
#include <smpi/smpi.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <map>
#include <simgrid/s4u.hpp>
#include <thread>

#include "bench/train/testing/simgrid/bridge.h"

// Open MPI's constants are the addresses of these objects.
extern "C" {
char ompi_mpi_comm_world, ompi_request_null, ompi_mpi_op_bor, ompi_mpi_op_max, ompi_mpi_op_min, ompi_mpi_op_sum;
char ompi_mpi_byte, ompi_mpi_char, ompi_mpi_double, ompi_mpi_float, ompi_mpi_int, ompi_mpi_int64_t, ompi_mpi_uint64_t;
char ompi_mpi_unsigned_long;
}

namespace {

namespace s4u = simgrid::s4u;

struct Counts {
  long messages = 0, bytes = 0;  // sent, also by neighbour collectives
  long collectives = 0;          // the other ones, if they block
};
struct Rank {
  Counts counts;  // of its phase
  std::size_t phase = 0;
  std::map<MPI_Comm, std::vector<int>> neighbours;
};
struct Phase {
  Counts most;
  std::size_t ranks_done = 0;
};
struct Request {
  std::vector<MPI_Request> messages;
  std::function<void()> reduction;
};

std::vector<Rank> ranks;
std::map<std::size_t, Phase> phases;

Rank& this_rank() { return ranks[s4u::this_actor::get_pid() - 1]; }

template <class Handle>
Handle look_up(const void* constant, const std::map<const void*, Handle>& table) {
  if (!table.contains(constant)) refuse("a datatype or a reduction that the driver has named");
  return table.at(constant);
}

/// Returns SimGrid's value for an argument that is meant for Open MPI.
auto translate(auto value) { return value; }
const void* translate(const void* source) { return source == reinterpret_cast<void*>(1) ? MPI_IN_PLACE : source; }
MPI_Comm translate(MPI_Comm comm) { return static_cast<void*>(comm) == &ompi_mpi_comm_world ? MPI_COMM_WORLD : comm; }
MPI_Op translate(MPI_Op op) {
  return look_up<MPI_Op>(op, {{&ompi_mpi_op_bor, MPI_BOR},
                              {&ompi_mpi_op_max, MPI_MAX},
                              {&ompi_mpi_op_min, MPI_MIN},
                              {&ompi_mpi_op_sum, MPI_SUM}});
}
MPI_Datatype translate(MPI_Datatype type) {
  return look_up<MPI_Datatype>(type, {{&ompi_mpi_byte, MPI_BYTE},
                                      {&ompi_mpi_char, MPI_CHAR},
                                      {&ompi_mpi_double, MPI_DOUBLE},
                                      {&ompi_mpi_float, MPI_FLOAT},
                                      {&ompi_mpi_int, MPI_INT},
                                      {&ompi_mpi_int64_t, MPI_INT64_T},
                                      {&ompi_mpi_uint64_t, MPI_UINT64_T},
                                      {&ompi_mpi_unsigned_long, MPI_UNSIGNED_LONG}});
}

template <auto function, int collectives, class... Arguments>
int call_translated(Arguments... arguments) {
  this_rank().counts.collectives += collectives;
  return function(translate(arguments)...);
}

void send(Request& request, const void* data, int bytes, int rank, int tag, MPI_Comm comm) {
  this_rank().counts.messages += 1;
  this_rank().counts.bytes += bytes;
  PMPI_Isend(data, bytes, MPI_BYTE, rank, tag, translate(comm), &request.messages.emplace_back());
}

void receive(Request& request, void* data, int bytes, int rank, int tag, MPI_Comm comm) {
  PMPI_Irecv(data, bytes, MPI_BYTE, rank, tag, translate(comm), &request.messages.emplace_back());
}

int bytes_of(int count, MPI_Datatype type) {
  int size = 0;
  PMPI_Type_size(translate(type), &size);
  return count * size;
}

Request* const kNoRequest = reinterpret_cast<Request*>(&ompi_request_null);

}  // namespace

void refuse(const char* what) {
  fprintf(stderr, "train: the bridge to SimGrid lacks %s; add it to %s\n", what, __FILE__);
  _exit(1);
}

void end_phase(const char* name) {
  static double last_end = 0;
  Phase& phase = phases[this_rank().phase++];
  const Counts own = std::exchange(this_rank().counts, {});
  phase.most.messages = std::max(phase.most.messages, own.messages);
  phase.most.bytes = std::max(phase.most.bytes, own.bytes);
  phase.most.collectives = std::max(phase.most.collectives, own.collectives);
  if (++phase.ranks_done < ranks.size()) return;
  printf("simulated %s %.9f %ld %ld %ld\n", name, s4u::Engine::get_clock() - last_end, phase.most.messages,
         phase.most.bytes, phase.most.collectives);
  fflush(stdout);
  last_end = s4u::Engine::get_clock();
}

// The driver's threads only watch and report. They are not started.
void std::thread::_M_start_thread(_State_ptr, void (*)()) {}
void std::thread::join() {}

// Defines __wrap_NAME, with the parameters of SimGrid's NAME. A call counts as that many collectives.
#define FORWARD(NAME, COLLECTIVES)                                                      \
  decltype(&P##NAME) resolve_##NAME() { return call_translated<P##NAME, COLLECTIVES>; } \
  [[gnu::ifunc("resolve_" #NAME)]] decltype(P##NAME) __wrap_##NAME

extern "C" {

FORWARD(MPI_Allgather, 1);
FORWARD(MPI_Allgatherv, 1);
FORWARD(MPI_Allreduce, 1);
FORWARD(MPI_Barrier, 1);
FORWARD(MPI_Bcast, 1);
FORWARD(MPI_Comm_dup, 1);
FORWARD(MPI_Comm_free, 0);
FORWARD(MPI_Comm_rank, 0);
FORWARD(MPI_Comm_size, 0);
FORWARD(MPI_Comm_split, 1);
FORWARD(MPI_Finalize, 0);
FORWARD(MPI_Finalized, 0);
FORWARD(MPI_Gather, 1);
FORWARD(MPI_Gatherv, 1);
FORWARD(MPI_Get_address, 0);
FORWARD(MPI_Get_library_version, 0);
FORWARD(MPI_Reduce, 1);

int __wrap_pthread_kill() { return 0; }
int __wrap_MPI_Comm_set_errhandler() { return MPI_SUCCESS; }
int __wrap_MPIX_Query_cuda_support() { return 0; }
int __wrap_MPI_Abort(MPI_Comm, int code) { _exit(code); }
double __wrap_MPI_Wtime() { return s4u::Engine::get_clock(); }

int __wrap_MPI_Init_thread(int*, char***, int required, int* provided) {
  *provided = required;
  return PMPI_Init(nullptr, nullptr);
}

int __wrap_MPI_Comm_split_type(MPI_Comm comm, int, int key, MPI_Info, MPI_Comm* made) {
  return PMPI_Comm_split_type(translate(comm), MPI_COMM_TYPE_SHARED, key, MPI_INFO_NULL, made);
}

int __wrap_MPI_Isend(const void* data, int count, MPI_Datatype type, int rank, int tag, MPI_Comm comm, Request** made) {
  *made = new Request;
  send(**made, data, bytes_of(count, type), rank, tag, comm);
  return MPI_SUCCESS;
}

int __wrap_MPI_Irecv(void* data, int count, MPI_Datatype type, int rank, int tag, MPI_Comm comm, Request** made) {
  *made = new Request;
  receive(**made, data, bytes_of(count, type), rank, tag, comm);
  return MPI_SUCCESS;
}

// SimGrid 3.32 has no graphs of ranks. The driver's are symmetric, and it gives their messages as bytes at addresses.
int __wrap_MPI_Dist_graph_create_adjacent(MPI_Comm comm, int degree, const int* sources, void*, int, void*, void*,
                                          MPI_Info, int, MPI_Comm* made) {
  const int code = PMPI_Comm_dup(translate(comm), made);
  this_rank().neighbours[*made].assign(sources, sources + degree);
  return code;
}

int __wrap_MPI_Ineighbor_alltoallw(void*, const int* sent, void** from, void*, void*, const int* received, void** into,
                                   void*, MPI_Comm comm, Request** made) {
  const std::vector<int>& neighbours = this_rank().neighbours.at(comm);
  *made = new Request;
  for (std::size_t k = 0; k < neighbours.size(); ++k) {
    if (received[k] > 0) receive(**made, into[k], received[k], neighbours[k], 0, comm);
    if (sent[k] > 0) send(**made, from[k], sent[k], neighbours[k], 0, comm);
  }
  return MPI_SUCCESS;
}

// SimGrid's own sends to every rank. This one happens when it is awaited, which all ranks do after the same step.
int __wrap_MPI_Iallreduce(const void* from, void* into, int count, MPI_Datatype type, MPI_Op op, MPI_Comm comm,
                          Request** made) {
  *made = new Request{{}, [=] { call_translated<PMPI_Allreduce, 0>(from, into, count, type, op, comm); }};
  return MPI_SUCCESS;
}

int __wrap_MPI_Wait(Request** request, void*) {
  if (*request == kNoRequest) return MPI_SUCCESS;
  for (MPI_Request& message : (*request)->messages) PMPI_Wait(&message, MPI_STATUS_IGNORE);
  if ((*request)->reduction) (*request)->reduction();
  delete std::exchange(*request, kNoRequest);
  return MPI_SUCCESS;
}

int __wrap_MPI_Waitall(int count, Request** requests, void*) {
  for (int k = 0; k < count; ++k) __wrap_MPI_Wait(&requests[k], nullptr);
  return MPI_SUCCESS;
}

// Computation takes no simulated time, so polling would never end. This waits for messages instead.
int __wrap_MPI_Test(Request** request, int* is_done, void*) {
  *is_done = *request == kNoRequest || !(*request)->reduction;
  return *is_done ? __wrap_MPI_Wait(request, nullptr) : MPI_SUCCESS;
}

}  // extern "C"

int main(int argc, char** argv) {
  setenv("SKEWBENCH_HEARTBEATS", "off", 1);
  smpi_init_options();
  s4u::Engine engine(&argc, argv);  // takes its own options out
  engine.load_platform(argv[1]);
  const std::size_t ranks_per_host = std::stoul(argv[2]);
  ranks.resize(engine.get_host_count() * ranks_per_host);
  SMPI_app_instance_register("train", nullptr, static_cast<int>(ranks.size()));
  SMPI_init();
  static std::size_t ranks_running = ranks.size();
  for (std::size_t rank = 0; rank < ranks.size(); ++rank) {
    const auto actor = s4u::Actor::init("rank", engine.host_by_name(std::to_string(rank / ranks_per_host)));
    actor->set_property("instance_id", "train");
    actor->set_property("rank", std::to_string(rank));
    actor->start([=] {
      if (driver_main(argc - 2, argv + 2) == 0) --ranks_running;
    });
  }
  engine.run();  // also returns after a deadlock
  fflush(stdout);
  _exit(ranks_running == 0 ? 0 : 1);
}
