// All that translated code includes.
#pragma once

#include "tools/emulator/machine/convert.h"
#include "tools/emulator/machine/memory.h"
