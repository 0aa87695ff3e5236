// Headers that nearly every test includes, precompiled once (tools/cmake/tests.cmake).
// Each test still includes what it uses.
#include <gtest/gtest.h>

#include "base/precompiled.h"
#include "kernels/testing/test_arrays.h"
