// Parses PTX functions. Internal to the parser.
#pragma once

#include "tools/emulator/translator/cursor.h"
#include "tools/emulator/translator/module.h"

namespace skewbench::cuda_on_cpu::ptx {

/// Parses the alignment, type, name and extent after ".global", ".param" and so on.
Variable parse_variable(Cursor& cursor, Variable::Space space);
/// Parses only "name[8]", as after the comma in ".param .b32 a, b[8];".
void parse_name_and_extent(Cursor& cursor, Variable& variable);

/// Parses the results, name, parameters, directives and optional body after ".entry" or ".func".
Function parse_function(Cursor& cursor, bool entry, Origin origin);

}  // namespace skewbench::cuda_on_cpu::ptx
