// Fallback for programs that are linked without NCCL.
#include "comm/exchange/transport.h"

namespace skewbench::exchange {

bool has_nccl() { return false; }

std::string why_no_nccl(const Communicator&, Memory) {
  return "this program was built without NCCL, which needs nvcc and nccl.h";
}

std::unique_ptr<Transport> make_nccl_transport(const Communicator& communicator, Memory memory) {
  fail("{}", why_no_nccl(communicator, memory));
}

}  // namespace skewbench::exchange
