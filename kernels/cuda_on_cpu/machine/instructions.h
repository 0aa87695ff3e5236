// All that translated code includes.
#pragma once

#include "kernels/cuda_on_cpu/machine/convert.h"
#include "kernels/cuda_on_cpu/machine/memory.h"
