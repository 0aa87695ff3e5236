"""Tells Python tests whether the build under test has CUDA kernels."""

import os
import shutil

# run_tests.py passes on its --cuda option. A test that runs on its own assumes that kernels were built if nvcc is installed.
HAS_KERNELS = os.environ.get("SKEWBENCH_TEST_CUDA", "on_cpu" if shutil.which("nvcc") else "none") != "none"
WHY_NONE = "no nvcc: CUDA kernels are not built"
