// cuDNN's batch norm as PyTorch calls it for channels-last tensors: the Ex functions in persistent mode, whose forward
// pass saves the mean and the inverse standard deviation for the backward pass.
//
// These are the baselines of bench/kernels. A layer cannot use them, because they need their workspace preserved.
#pragma once

#include "kernels/batch_norm/batch_norm.h"

namespace skewbench::batch_norm {

/// A pass that keeps the statistics in its workspace.
template <class Arguments>
struct SavedPass {
  device::Version<Arguments> version;
  /// Forward: after the launch, derives `mean` and `variance` from the workspace.
  /// Backward: before the launch, fills the workspace by a forward pass, which overwrites dx.
  /// Both use the default stream, and wait for it.
  void (*transfer_statistics)(const Arguments&, void* workspace);
};

/// The addresses are null in programs without cuDNN.
SKEWBENCH_WEAK_ON_HOST extern const SavedPass<ForwardTraining> kCudnnSavedForward;
SKEWBENCH_WEAK_ON_HOST extern const SavedPass<Backward> kCudnnSavedBackward;

}  // namespace skewbench::batch_norm
