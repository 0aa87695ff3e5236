// Groups the memory accesses of a block's threads into warp-wide requests, and counts what each request costs.
//
// Threads run one after another, so each records its path, and the paths of a warp are replayed together afterwards.
// The lanes that are earliest in the PTX execute first. Diverged lanes therefore reconverge where their paths join.
#pragma once

#include <cstdint>
#include <vector>

#include "tools/emulator/machine/counts.h"
#include "tools/emulator/machine/thread.h"

namespace skewbench::cuda_on_cpu {

class WarpTrace {
 public:
  /// Discards all paths.
  void start_block(std::size_t threads);

  /// Basic blocks keep a lane that skips an access in the same loop iteration as the others.
  void enter_basic_block(uint32_t thread, uint32_t ptx_line);
  /// `space` is global or shared. A cp.async records its source and then its destination.
  void access(uint32_t thread, uint32_t ptx_line, Space space, uint64_t address, uint32_t bytes);

  /// Adds the requests of all warps to `counts`.
  void replay(Counts& counts) const;

  struct Step {
    uint32_t order;  ///< the PTX line, and the kind of step within it
    uint32_t bytes;
    uint64_t address;
  };

 private:
  std::vector<std::vector<Step>> paths_;  // by thread
};

}  // namespace skewbench::cuda_on_cpu
