// NVTX needs only its headers. A profiler supplies the library at run time.
// Toolkits that are installed in parts may lack the headers.
#include "kernels/device/nvtx.h"

#if __has_include(<nvtx3/nvToolsExt.h>)
#include <nvtx3/nvToolsExt.h>

void skewbench::device::push_range(const char* name) { nvtxRangePushA(name); }
void skewbench::device::pop_range() { nvtxRangePop(); }
#else
void skewbench::device::push_range(const char*) {}
void skewbench::device::pop_range() {}
#endif
