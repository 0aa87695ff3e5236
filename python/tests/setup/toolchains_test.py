"""Builds all programs with the oldest and the newest supported toolchain from conda-forge, and trains with them.

Each downloads over 1 GB. The folders BUILD-oldest and BUILD-newest are kept, so a second run is incremental.
"""

import os
import re
import shutil
from pathlib import Path

import h5py
import numpy as np
import pytest

from skewbench.launch import launch
from skewbench.paths import BUILD, ROOT

CONDAS = ("micromamba", "mamba", "conda", os.environ.get("MAMBA_EXE", ""), os.environ.get("CONDA_EXE", ""))
CASE = "--dataset synthetic:8x8x3,4,8,8 --model resnet20 --norm group --workers 2 --batch 2 --epochs 1 --eval-samples 8"
# Little optimisation of the host code, and machine code for one GPU, shorten the builds.
QUICK_BUILD = (
    "FLAGS_compute=-Og $(PROCESSOR)",
    "FLAGS_cold=-O0 $(PROCESSOR)",
    "FLAGS_thin=-O0 $(PROCESSOR)",
    "FLAGS_reference=-O0",
    "PTX_LEVEL=-O0",
    "ARCHITECTURES=-arch=sm_80",
)

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(not any(map(shutil.which, CONDAS)), reason="there is no conda, mamba or micromamba"),
    pytest.mark.skipif(os.environ.get("CONDA") == "no", reason="CONDA=no forbids installing toolchains"),
    pytest.mark.skipif(" " in str(BUILD), reason="conda's compilers need a path without blanks"),
]


def build_programs(call, build, cuda, packages):
    """Installs a toolchain into build/deps, builds with it, and returns make's output."""
    make = ["make", f"BUILD={build}", f"DEPS={build}/deps", "CXX=g++", "MPICXX=mpicxx", "NVCC=nvcc", "WERROR="]
    make += QUICK_BUILD
    call(*make, "deps", f"CUDA={cuda}", f"PACKAGES={packages}", cwd=ROOT, timeout=None)
    output = call(*make, "build", "APT=no", cwd=ROOT, timeout=None)
    call(*make, "in-parallel", f"TARGETS={build}/cuda_on_cpu/bin/train", cwd=ROOT, timeout=None)
    return output


def check_training(call, build, folder):
    """The CPU kernels and the emulated CUDA kernels of `build` must give the losses of the main build."""
    call(BUILD / "bin/skewbench", "train", *CASE.split(), "--out", "expected.h5")
    call(build / "bin/skewbench", "train", *CASE.split(), "--ranks", "2", "--out", "host.h5")
    emulated = build / "cuda_on_cpu/bin/train"
    command = [emulated, *CASE.split(), "--device", "cuda", "--out", "cuda.h5"]
    call(*launch.find_launcher(emulated).start(command, ranks=1, bind=False), SKEWBENCH_CUDA_CHECKS="0")
    for name in ("host.h5", "cuda.h5"):
        with h5py.File(folder / name) as got, h5py.File(folder / "expected.h5") as expected:
            np.testing.assert_allclose(got["loss"][-1], expected["loss"][-1], rtol=1e-3, equal_nan=False, err_msg=name)


def test_oldest_toolchain(call, folder):
    build = Path(f"{BUILD}-oldest")
    packages = "gxx=11 openmpi=4 fmt=8 cudnn=8 python=3.9 hdf5=1.10.*=nompi* onednn=2.*=*omp*"
    output = build_programs(call, build, "12.0", packages)
    assert re.search(r"(?s)fmt 8\..*\) 11\..*CUDA +12\.0.*cuDNN +8\..*NCCL +2\.", output), output
    check_training(call, build, folder)


def test_newest_toolchain(call, folder):
    build = Path(f"{BUILD}-newest")
    packages = "gxx>=15 openmpi=5 fmt=12 cudnn=9 python=3.14 cuda-nvtx-dev"  # the newest g++ that nvcc accepts
    output = build_programs(call, build, "13", packages)
    assert re.search(r"(?s)fmt 12\..*CUDA +13\..*cuDNN +9\..*NCCL +2\.", output), output
    check_training(call, build, folder)
