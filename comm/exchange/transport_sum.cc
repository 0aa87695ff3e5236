// MPI's own all-reduce, for the transports that are built on MPI.
#include <algorithm>

#include "comm/exchange/transport.h"

namespace skewbench::exchange {
namespace {

int64_t byte_size(int64_t count, ScalarType type) { return count * (type == ScalarType::f32 ? 4 : 8); }

}  // namespace

void sum_by_mpi(const Communicator& communicator, void* values, int64_t count, ScalarType type) {
  constexpr int64_t kMaxValues = 1 << 30;  // MPI counts in int
  const MPI_Datatype datatype = type == ScalarType::f32 ? MPI_FLOAT : MPI_DOUBLE;
  for (int64_t begin = 0; begin < count; begin += kMaxValues) {
    std::byte* const part = static_cast<std::byte*>(values) + byte_size(begin, type);
    const auto length = static_cast<int>(std::min(kMaxValues, count - begin));
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, part, length, datatype, MPI_SUM, communicator.handle()));
  }
}

void Transport::sum_over_ranks(void* values, int64_t count, ScalarType type) {
  if (!memory().on_device()) return sum_by_mpi(communicator(), values, count, type);
  std::vector<std::byte> copy(static_cast<std::size_t>(byte_size(count, type)));
  memory().download(copy.data(), values, std::ssize(copy));
  sum_by_mpi(communicator(), copy.data(), count, type);
  memory().upload(values, copy.data(), std::ssize(copy));
}

}  // namespace skewbench::exchange
