// oneDNN version information for result files. Needs no oneDNN header.
#pragma once

#include <string>

namespace skewbench::dnnl_support {

/// Version of the loaded library, such as "2.6.3".
std::string onednn_version();

/// Instruction set that oneDNN chooses its kernels for, such as "AVX2".
std::string instruction_set();

}  // namespace skewbench::dnnl_support
