#include "bench/train/settings/settings.h"

#include "base/names.h"
#include "partitions/feature_skew.h"

namespace skewbench::train {

std::map<std::string, std::string> result_config(const Settings& settings) {
  std::map<std::string, std::string> config = settings.options.all();
  if (settings.task) config["task"] = settings.options.text("model");
  return config;
}

std::string option_that_needs_images(const Settings& settings) {
  const std::string& skew = settings.options.text("skew");
  if (settings.augmentation.any()) return "--augment " + settings.options.text("augment");
  if (split_argument(skew).name == "similar") return "--skew " + skew;
  if (partitions::FeatureSkew(skew, settings.workers, 0).any()) return "--skew " + skew;
  return "";
}

}  // namespace skewbench::train
