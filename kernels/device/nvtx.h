// Named ranges of the calling thread, which Nsight Systems shows above the kernels that they launch.
// They do nothing without a profiler, or in a program that is linked without CUDA.
#pragma once

namespace skewbench::device {

void push_range(const char* name);
void pop_range();  ///< ends the range that was pushed last

}  // namespace skewbench::device
