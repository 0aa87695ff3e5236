#include "bench/train/models/models.h"

#include "base/error.h"

namespace skewbench::train {

static std::vector<Model>& registered_models() {  // constructed on first use, because files register in any order
  static std::vector<Model> models;
  return models;
}

RegisteredModel::RegisteredModel(Model model, const std::string& path) {
  model.file = path.substr(path.rfind('/') + 1);
  auto& models = registered_models();
  models.insert(std::ranges::upper_bound(models, model.name, {}, &Model::name), model);
}

const std::vector<Model>& model_table() { return registered_models(); }

const Model& find_model(const std::string& name) {
  std::vector<std::string> known;
  for (const Model& model : model_table()) {
    if (model.name == name) return model;
    known.push_back(model.name);
  }
  fail_unknown("model", name, known);
}

std::vector<Named> list_models() {
  std::vector<Named> list;
  for (const Model& model : model_table()) list.push_back({model.name, model.description});
  return list;
}

Architecture make_architecture(const std::string& name, const ModelOptions& options) {
  const Model& model = find_model(name);
  REQUIRE(options.classes >= 2, "a classifier needs at least 2 classes, got {}", options.classes);
  Architecture architecture(options.input, find_norm(options.norm), options.groups, options.frozen_statistics);
  REQUIRE(model.has_norms || !architecture.has_norm(), "{} has no normalisation: use --norm none", name);
  model.describe(architecture, options.classes);
  architecture.finish();
  architecture.layer_seed = options.seed;
  architecture.run_samples = options.run_samples;
  return architecture;
}

}  // namespace skewbench::train
