// Stores a model's weights in PyTorch's order, for --topology double_binary_trees:pytorch.
//
// The two trees carry the even and the odd coordinates, so the order in memory decides which tree a weight takes.
// epfml/relaysgd concatenates PyTorch's tensors without gaps (utils/communication.py, pack and
// MultiTopologyRelayMechanism). There a filter is [C, R, S], and a linear layer flattens an image as [C, H, W].
// Our models keep the channels last in both.
#pragma once

#include <memory>

#include "bench/train/models/network.h"

namespace skewbench::train {

inline constexpr const char* kTreesInPytorchOrder = "double_binary_trees:pytorch";

/// Returns a task whose parameters and gradients are in PyTorch's order.
/// It transposes the weights before and after each use of `network`.
std::unique_ptr<Task<float>> in_pytorch_order(std::unique_ptr<Network> network);

/// Throws unless the gaps between the trainable tensors are even, so that they move no coordinate to the other tree.
void require_even_gaps(const Layout& layout);

}  // namespace skewbench::train
