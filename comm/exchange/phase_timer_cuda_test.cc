// Attaches to NVTX as a profiler does, and checks that phases arrive as nested ranges.
// own program: it must attach before the first range
#include <gtest/gtest.h>

#include <string>

#include "comm/exchange/phase_timer.h"

#if __has_include(<nvtx3/nvToolsExt.h>)
#include <nvtx3/nvToolsExt.h>

namespace {

std::string ranges;

int on_push(const char* name) {
  ranges += std::string(name) + "(";
  return 0;
}

int on_pop() {
  ranges += ")";
  return 0;
}

int attach(NvtxGetExportTableFunc_t export_table) {
  const auto* const callbacks = static_cast<const NvtxExportTableCallbacks*>(export_table(NVTX_ETID_CALLBACKS));
  NvtxFunctionTable functions = nullptr;
  unsigned int count = 0;
  callbacks->GetModuleFunctionTable(NVTX_CB_MODULE_CORE, &functions, &count);
  *functions[NVTX_CBID_CORE_RangePushA] = reinterpret_cast<NvtxFunctionPointer>(on_push);
  *functions[NVTX_CBID_CORE_RangePop] = reinterpret_cast<NvtxFunctionPointer>(on_pop);
  return 1;
}

}  // namespace

namespace skewbench::exchange {
namespace {

TEST(PhaseTimer, IsAnNvtxRange) {
  InitializeInjectionNvtx2_fnptr = attach;  // NVTX calls it before the first range
  Meter meter;
  {
    const PhaseTimer outer(meter, Phase::mix);
    const PhaseTimer inner(meter, Phase::decode);
  }
  EXPECT_EQ(ranges, "mix(decode())");
}

}  // namespace
}  // namespace skewbench::exchange
#else
TEST(PhaseTimer, IsAnNvtxRange) { GTEST_SKIP() << "the CUDA toolkit has no nvtx3/nvToolsExt.h"; }
#endif
