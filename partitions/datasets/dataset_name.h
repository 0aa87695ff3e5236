// Names a dataset by its content. `fashion_mnist` in a case string means the published files, gzipped or plain.
// Any other files in that format are `fashion_mnist@1a2b3c4d`. So is every ag_news, which has several distributions.
#pragma once

#include <string>

#include "partitions/datasets/value_name.h"

namespace skewbench::partitions {

/// Like name_by_content(), for a value of --dataset. `located` is for load_dataset().
/// A public dataset may end in @ and the expected checksum, or in @published. Throws if its files differ from that.
/// Its name stays if they are missing or unreadable, which loading reports. A process reads each folder once.
NamedValue name_dataset(const std::string& value, const std::string& folder, bool is_only_named = false);

/// "cifar10@1a2b3c4d" -> "cifar10". Values that name no public dataset are unchanged.
std::string without_dataset_checksum(const std::string& value);

/// "cifar10" -> "cifar10@published". Values that do not mean published files are unchanged.
std::string pin_published_dataset(const std::string& value);

}  // namespace skewbench::partitions
