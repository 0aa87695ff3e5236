// The table of models. Each model registers itself from its own file, so adding one changes no other source.
#pragma once

#include <string>
#include <vector>

#include "base/names.h"
#include "bench/train/models/network.h"

namespace skewbench::train {

/// The user's choices for a model.
struct ModelOptions {
  Shape input;  ///< shape of one image
  int classes = 10;
  std::string norm = "group";
  int64_t groups = 2;  ///< groups per group norm
  bool frozen_statistics = false;
  uint64_t seed = 0;       ///< seed of dropout
  double run_samples = 0;  ///< samples per worker in the whole run, for scheduled layers; 0: no schedule
};

struct Model {
  std::string name, description;
  void (*describe)(Architecture& net, int classes);  ///< appends the layers in forward order
  bool has_norms = true;                             ///< false: accepts only `--norm none`
  std::string file{};                                ///< name of the source file, set on registration
};

/// A static object that adds a model to the table.
struct RegisteredModel {
  explicit RegisteredModel(Model model, const std::string& path = __builtin_FILE());
};

const std::vector<Model>& model_table();           ///< sorted by name
const Model& find_model(const std::string& name);  ///< throws for an unknown name
std::vector<Named> list_models();

/// Throws for an unknown model or norm, fewer than 2 classes, or options that the model does not support.
Architecture make_architecture(const std::string& name, const ModelOptions& options);

}  // namespace skewbench::train
