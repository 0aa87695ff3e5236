"""Adds PyTorch to the Python environment of a clone, and writes BUILD/bin/python. `make python` runs this module."""

from __future__ import annotations

import importlib.util
import os
import re
import shutil
import sys
import sysconfig
from collections import defaultdict
from pathlib import Path

from skewbench import Error
from skewbench.launch.launch import output
from skewbench.launch.processors import query_gpus
from skewbench.paths import BUILD, ROOT

SETUP = ROOT / "tools/setup"
PIP_INSTALL = "-I -m pip install -q --disable-pip-version-check --no-input --no-compile --no-user --prefer-binary"
NO_DEVICE = 100  # CUDA's error code
# PyPI's PyTorch is built with CUDA 13, which needs at least these. Other machines get an older release for CUDA 12.
CUDA_13_ARCHITECTURE, CUDA_13_DRIVER = 75, 580
CUDA_12_RELEASE, CUDA_12_BUILD = "2.13.0", "cu126"
CUDA_12_NEWEST_ARCHITECTURE = 90  # of that build; see the support matrix in PyTorch's RELEASE.md


def stub_function(name: str) -> str:
    """Returns the C source of a stub for an NVIDIA function, which reports that there is no device."""
    if re.fullmatch(r"(?!cuGet)\w+GetError(String|Name)", name):
        return f'const char* {name}(void) {{ return "no CUDA device"; }}\n'
    return f"int {name}(void) {{ return {NO_DEVICE}; }}\n"


def build_cuda_stub(site: Path) -> None:
    """Replaces the 2 GB of NVIDIA libraries that PyPI's x86-64 PyTorch links, but never calls on a CPU."""
    functions = defaultdict(set)  # by symbol version
    libraries = set()
    for library in (site / "torch/lib").glob("*.so"):
        for symbol in output("nm", "-D", "--undefined-only", library).split():
            name, _, version = symbol.partition("@")
            if re.match(r"__cuda|cu|nccl|nvrtc|nvshmem", name):
                functions[version].add(name)
        headers = output("objdump", "-p", library)
        libraries.update(re.findall(r"NEEDED +(lib(?:cu|nccl|nvrtc|nvshmem)\S+)", headers))
    if not libraries:
        return

    folder = site / "nvidia/cu13/lib"  # where PyTorch looks for them first
    folder.mkdir(parents=True, exist_ok=True)
    with open(folder / "versions", "w") as script:
        for version in filter(None, functions):
            script.write(f"{version} {{ global: {'; '.join(sorted(functions[version]))}; }};\n")
    source = "".join(map(stub_function, sorted(set().union(*functions.values()))))
    flags = ["-w", "-fno-builtin", "-shared", "-fPIC", f"-Wl,--version-script={folder / 'versions'}"]
    output(os.environ.get("CC", "gcc"), *flags, "-o", folder / "none.so", "-x", "c", "-", input=source)
    for name in libraries:
        (folder / name).unlink(missing_ok=True)
        (folder / name).symlink_to("none.so")


def cuda_version(installed: str) -> str:
    """Returns "CUDA 12", "CUDA 13" or "" for the GPUs of CUDA_ARCH, by default those of this machine.

    `installed` is the stamp of the last installation. Its GPU support is kept, also on a login node.
    Prints a warning if the choice cannot support all of the GPUs.
    """
    stated = os.environ.get("CUDA_ARCH", " ".join(map(str, query_gpus("compute_cap"))))
    architectures = [int(number) for number in re.findall(r"\d+", stated.replace(".", ""))]
    has_old_driver = any(version < CUDA_13_DRIVER for version in query_gpus("driver_version"))
    needs_12 = architectures and (min(architectures) < CUDA_13_ARCHITECTURE or has_old_driver)
    if needs_12 or installed.endswith("CUDA 12"):
        if max(architectures, default=0) > CUDA_12_NEWEST_ARCHITECTURE:
            print(
                f"python: warning: PyTorch for CUDA 12 does not support architecture {max(architectures)}.\n"
                f"  CUDA 13 does, with driver >= {CUDA_13_DRIVER} and all architectures >= {CUDA_13_ARCHITECTURE}.\n"
                f"  Once that holds, delete {os.path.relpath(sys.prefix)} and run `make python` again."
            )
        return "CUDA 12"
    return "CUDA 13" if architectures or installed.endswith("CUDA 13") else ""


def install_for_gpu(pip: list[str], site: Path, cuda: str) -> None:
    """Installs PyTorch with NVIDIA's libraries, and removes what is left of their stubs."""
    requirements = (SETUP / "pytorch.txt").read_text()
    if cuda == "CUDA 12":
        requirements = re.sub(r"(?m)^torch\b.*", f"torch=={CUDA_12_RELEASE}+{CUDA_12_BUILD}", requirements)
        requirements += f"\n--extra-index-url https://download.pytorch.org/whl/{CUDA_12_BUILD}\n"
    output(*pip, "-c", SETUP / "requirements.txt", "-r", "/dev/stdin", input=requirements)
    for library in site.glob("nvidia/*/lib/*"):
        if library.resolve().name == "none.so":
            library.unlink()


def install_pytorch() -> None:
    """Installs PyTorch and what tasks need, unless the environment has exactly these versions."""
    stamp = Path(sys.prefix, "pytorch")
    installed = stamp.read_text() if stamp.exists() else ""
    cuda = cuda_version(installed)
    wanted = (SETUP / "pytorch.txt").read_text() + (SETUP / "pytorch_tasks.txt").read_text() + cuda
    if installed == wanted:
        return
    size = f"for {cuda}: several GB" if cuda else "600 MB"
    print(f"python: installing PyTorch into {os.path.relpath(sys.prefix)} ({size} to download)", flush=True)
    pip = [sys.executable, *PIP_INSTALL.split()]
    site = Path(sysconfig.get_path("platlib"))
    if cuda:
        install_for_gpu(pip, site, cuda)
    else:
        output(*pip, "--no-deps", "-r", SETUP / "pytorch.txt")
        build_cuda_stub(site)
    output(*pip, "-c", SETUP / "requirements.txt", "-r", SETUP / "pytorch_tasks.txt")
    output(sys.executable, "-I", "-c", "import torch")
    stamp.write_text(wanted)


def warn_of_unusable_gpu() -> None:
    """Prints a warning if this machine has a GPU on which PyTorch cannot run a kernel."""
    if not query_gpus("compute_cap"):
        return
    try:
        output(sys.executable, "-I", "-c", "import torch; torch.ones(1, device='cuda').item()")
    except Error as error:
        reasons = re.findall(r"\w+Error: (.*)", str(error)) or [str(error)]
        print(f"python: this PyTorch cannot use the GPU, so tasks need --device cpu:\n  {reasons[-1]}")


def set_up() -> None:
    """Writes BUILD/bin/python, which the driver starts for a task. It exists only if it has PyTorch."""
    wrapper = BUILD / "bin/python"
    # An environment that was made with PIP=no has no pip of its own.
    may_install = os.environ.get("PIP") != "no" and Path(sys.prefix, "bin/pip").exists()
    if may_install:
        install_pytorch()
    elif not importlib.util.find_spec("torch"):
        wrapper.unlink(missing_ok=True)
        raise Error("there is no PyTorch, and PIP=no forbids installing it")
    warn_of_unusable_gpu()
    wrapper.parent.mkdir(exist_ok=True)
    partial = shutil.copy(SETUP / "start.sh", wrapper.with_suffix(".partial"))
    os.replace(partial, wrapper)  # a running job may be starting it


if __name__ == "__main__":
    try:
        set_up()
    except (Error, OSError) as error:
        sys.exit(f"python: {str(error).splitlines()[-1]}")  # pip ends with the reason
