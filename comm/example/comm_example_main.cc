// Gossip, RelaySum and a codec in a program that owns MPI_Init.
#include <cstdio>
#include <vector>

#include "comm/compressed/compressed.h"
#include "comm/exchange/worker_group.h"
#include "comm/gossip/gossip.h"
#include "comm/relaysum/relaysum.h"

using namespace skewbench;

void average(MPI_Comm communicator) {
  exchange::WorkerGroup group(communicator, "chain");  // one worker per rank
  const int worker = group.placement.first();

  // A rank may host several workers, so vectors are passed as functions.
  constexpr int kCount = 1000;
  std::vector<float> x(kCount, static_cast<float>(worker)), y(kCount);
  const auto input = [&](int /*worker*/) { return x.data(); };
  const auto output = [&](int /*worker*/) { return y.data(); };

  // Gossip: the weighted average with the neighbours.
  gossip::Gossip<float> gossip(group.exchange, kCount);
  gossip.run(/*phase=*/0, {{input, output}});
  const float mixed = y[0];

  // RelaySum: the mean of all workers, once their values have crossed the tree.
  relaysum::RelaySum<float> relay(group.exchange, kCount);
  const int rounds = group.placement.workers();
  for (int k = 0; k < rounds; ++k) relay.run(input, output, nullptr);
  const float mean = y[0];

  // Gossip with compressed messages. add() adds the average to its output.
  Layout layout;
  layout.add("x", TensorKind::weight, /*rows=*/1, kCount);
  const codec::Choice codec("qsgd");
  compressed::Compressed<float> qsgd(group.exchange, codec, codec.has_feedback(), layout, kCount, /*seed=*/1);
  y.assign(kCount, 0);
  qsgd.run(/*phase=*/0, input);
  qsgd.add({{group.topology.mixing(0), output}});

  std::printf("worker %d: gossip %.3f, RelaySum %.3f, QSGD %.3f\n", worker, mixed, mean, y[0]);
}

int main(int argc, char** argv) {
  MPI_Init(&argc, &argv);
  average(MPI_COMM_WORLD);
  MPI_Finalize();
}
