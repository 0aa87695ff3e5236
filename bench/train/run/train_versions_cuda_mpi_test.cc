// Trains one step with each kernel version of each operation, and compares it with the host's.
// The ranks divide up the versions.
// ranks: 2
// environment: SKEWBENCH_CUDA_CHECKS=0
#include <gtest/gtest.h>

#include <cmath>

#include "bench/train/models/models.h"
#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "kernels/device/capabilities.h"
#include "kernels/device/device.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::train::train_versions_cuda_mpi_test {

struct Trained {
  std::string model;  // a model that uses the operation
  const char* options = "";
  const char* topology = "ring";
  const char* algorithm = "d_psgd";
};

/// The smallest model in which the operation occurs.
Trained model_with(const std::string& operation, const std::string& variant) {
  if (operation == "pooling_forward" && variant == "pixels_over_warps") return {"synthetic:4x4x1,4,16,4/resnet20/none"};
  if (operation == "add") return {"synthetic:4x4x1,4,16,4/resnet20/none"};
  if (operation.starts_with("low_rank")) return {"synthetic:4x4x1,4,16,4/mlp/none", "", "complete", "powersgd"};
  if (operation == "dropout") return {"synthetic:12x12x1,4,16,4/alexnet/none"};
  if (operation == "copy_channels") return {"synthetic:2x2x1,4,16,4/googlenet/none"};
  if (operation == "transpose") return {"synthetic:12x12x1,4,16,4/lenet/group", "", "double_binary_trees:pytorch"};
  if (operation.starts_with("renormalise")) return {"synthetic:12x12x1,4,16,4/lenet/batch_renorm"};
  if (operation == "augment" && variant == "bilinear")
    return {"synthetic:12x12x1,4,16,4/lenet/group", "/augment=resized_crop"};
  if (operation == "augment") return {"synthetic:12x12x1,4,16,4/lenet/group", "/augment=mirror+crop:1"};
  if (operation.starts_with("local_response_norm") || operation.starts_with("relu"))
    return {"synthetic:12x12x1,4,16,4/lenet/none"};
  if (operation == "batch_norm_backward_frozen" || operation == "batch_norm_forward_inference")
    return {"synthetic:12x12x1,4,16,4/lenet/batch", "/running-stats=frozen"};
  for (const Norm& norm : norm_table())
    if (operation.starts_with(norm.name)) return {std::string("synthetic:12x12x1,4,16,4/lenet/") + norm.name};
  return {"synthetic:12x12x1,4,16,4/lenet/group"};
}

/// The tf32 versions truncate their factors to 11 bits. All others are accurate to float32.
bool is_coarse(const std::string& variant) { return variant == "tf32"; }

/// |update on the device - update on the host| / |update on the host| of the two workers together.
double error_of_update(const Outcome& got, const Outcome& want) {
  return std::hypot(l2_distance(got.x[0], want.x[0]), l2_distance(got.x[1], want.x[1])) /
         std::hypot(l2_distance(want.x[0], want.initial[0]), l2_distance(want.x[1], want.initial[1]));
}

Outcome one_step(const Trained& trained, const exchange::Communicator& alone, const std::string& options) {
  const Settings settings =
      parse_case(fmt::format("train:{}/{}/n2/iid/{}/seed3/batch=2/eval-samples=2/init=fan-in{}{}", trained.model,
                             trained.topology, trained.algorithm, trained.options, options));
  return train(settings, alone, {.steps = 1, .steps_per_epoch = 1, .evaluate = true});
}

TEST(TrainVersionsCuda, EveryVersionOfEveryOperationTrains) {
  NEEDS_DEVICE();
  const exchange::Communicator& world = *exchange::test_communicator();
  const exchange::Communicator alone(MPI_COMM_SELF);
  int number = 0;
  for (const auto& [operation, summary] : device::operations())
    for (const std::string& variant : summary.names) {
      if (number++ % world.size() != world.rank()) continue;
      if (variant.ends_with("tf32") && !device::why_no_tf32().empty()) continue;
      const std::string name = operation + "=" + variant;
      const Trained trained = model_with(operation, variant);
      try {
        const double error = error_of_update(one_step(trained, alone, "/device=cuda/kernels=hand:" + name),
                                             one_step(trained, alone, ""));
        EXPECT_LE(error, is_coarse(variant) ? 3e-2 : 1e-4) << name << " on " << trained.model;
      } catch (const Error& refusal) {
        ADD_FAILURE() << name << ": " << refusal.what();
      }
    }
  EXPECT_GT(number, 40) << "operations are missing";
}

// cuDNN sums in a different order. Operations that it does not support use the hand-written kernels.
TEST(TrainVersionsCuda, TheVendorsKernelsTrain) {
  NEEDS_DEVICE();
  if (const std::string reason = device::why_no_cudnn(); !reason.empty()) GTEST_SKIP() << reason;
  const exchange::Communicator alone(MPI_COMM_SELF);
  for (const char* model : {"lenet/group", "lenet/batch", "resnet20/batch"}) {
    const std::string network = std::string("synthetic:12x12x1,4,16,4/") + model;
    const Trained trained{network};
    EXPECT_LE(error_of_update(one_step(trained, alone, "/device=cuda/kernels=vendor"), one_step(trained, alone, "")),
              1e-4)
        << model;
  }
}

}  // namespace skewbench::train::train_versions_cuda_mpi_test
