"""Spack recipe of skewbench, for Spack 1.0 or later. ../README.md says how to use it, and that it is untried."""

# ruff: noqa: F403, F405
from __future__ import annotations

from spack.package import *
from spack_repo.builtin.build_systems.makefile import MakefilePackage


class Skewbench(MakefilePackage):
    """MPI and CUDA benchmark suite for decentralized deep learning on skewed (non-IID) data."""

    # The sources come from a clone, through `spack dev-build`. A site adds `git = ADDRESS` to fetch them.
    version("main")

    license("MIT")

    variant("cuda", default=False, description="Build the CUDA kernels, for sm_80 and later, with cuDNN and NCCL")

    depends_on("cxx", type="build")
    depends_on("pkgconfig", type="build")
    depends_on("benchmark")
    depends_on("cli11@2.1:")
    depends_on("fmt@9:10")
    depends_on("hdf5@1.10:1.14 ~mpi")
    depends_on("mpi", type=("build", "link", "run"))
    depends_on("onednn@2.6:3 cpu_runtime=omp")
    depends_on("zlib-api")

    with default_args(type=("build", "run")):
        depends_on("python@3.11:")
        depends_on("py-click@8.1:")
        depends_on("py-h5py ~mpi")
        depends_on("py-jinja2@3:")
        depends_on("py-matplotlib@3.9:")
        depends_on("py-networkx@2.8:")
        depends_on("py-numpy")
        depends_on("py-pillow@10: +jpeg +zlib")
        depends_on("py-rich@13:")
        depends_on("py-scipy@1.10:")

    with when("+cuda"):
        depends_on("cuda@12:")
        depends_on("cudnn@9:")
        depends_on("nccl")

    @property
    def variables(self) -> list[str]:
        """The variables of every call of make. Spack's compiler wrappers add the dependencies' folders."""
        spec = self.spec
        target = spec.target.generic.name
        march = "armv8-a" if target == "aarch64" else target.replace("_", "-")
        variables = [
            "APT=no",
            "PIP=no",
            f"PYTHON3={spec['python'].command.path}",
            f"MPICXX={spec['mpi'].mpicxx}",
            f"MARCH={march}",
        ]
        if spec.satisfies("+cuda"):
            return [*variables, f"NVCC={spec['cuda'].prefix.bin.nvcc}", "HAS_CUDNN=1", "HAS_NCCL=1"]
        return [*variables, "NVCC="]

    @property
    def build_targets(self) -> list[str]:
        return ["build", *self.variables]

    @property
    def install_targets(self) -> list[str]:
        return ["install", f"PREFIX={self.prefix}", *self.variables]
