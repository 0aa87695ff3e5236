// The rows of known_instructions(), by instruction group. Internal to the translator.
#pragma once

#include "tools/emulator/translator/emitter.h"

namespace skewbench::cuda_on_cpu::ptx {

std::vector<Row> integer_rows();  ///< emit_integer.cc: integers
std::vector<Row> real_rows();     ///< emit_real.cc: floating point
std::vector<Row> compare_rows();  ///< emit_compare.cc: comparisons and selections
std::vector<Row> convert_rows();  ///< emit_convert.cc: conversions, moves, address space casts
std::vector<Row> memory_rows();   ///< emit_memory.cc: loads, stores, atomics
std::vector<Row> control_rows();  ///< emit_control.cc: branches, calls, fences
std::vector<Row> warp_rows();     ///< emit_warp.cc: barriers and collectives
std::vector<Row> matrix_rows();   ///< emit_matrix.cc: tensor cores and asynchronous copies

}  // namespace skewbench::cuda_on_cpu::ptx
