// Canonicalises option values so that each case has exactly one string.
// Numbers are normalised and files are named by content.
#pragma once

#include <string>

namespace skewbench::partitions {

/// Normalises every number in a value: "label:80.0" -> "label:80", "decay:2:1e-1" -> "decay:2:0.1".
/// A number must start the text or follow one of ":,=x", so resnet20 is a name. `file:PATH` is unchanged.
std::string canonicalize(std::string_view text);

/// HDF5 attribute in which a file stores the CRC-32 of its labels and images, as eight hexadecimal digits.
inline constexpr const char* kContentDigits = "content_crc32";

/// A value of an option such as --dataset, --skew or --topology. The two fields differ only for files.
struct NamedValue {
  std::string name;     ///< "file:birds.h5@1a2b3c4d": the file without its folder, and the CRC-32 of its content
  std::string located;  ///< "file:images/birds.h5"
};

/// Resolves `file:PATH` and computes its checksum (file_checksum.h). A relative
/// PATH is looked up in `folder`, then in the working directory. PATH may end in @ and the expected checksum.
/// Throws if that differs, or if the file is missing or not a regular file.
/// With `is_only_named`, a name with a checksum is accepted without accessing the file, and `located` is empty.
NamedValue name_by_content(const std::string& value, const std::string& folder, bool is_only_named = false);

/// Finds the file of `file:PATH` in the same way, without reading it.
std::string path_of_file(const std::string& value, const std::string& folder);

}  // namespace skewbench::partitions
