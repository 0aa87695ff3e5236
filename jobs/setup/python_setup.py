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
from skewbench.jobs.run.launch import output
from skewbench.paths import BUILD, ROOT

SETUP = ROOT / "jobs/setup"
PIP_INSTALL = "-I -m pip install -q --disable-pip-version-check --no-input --no-compile --no-user --prefer-binary"
NO_DEVICE = 100  # CUDA's error code


def stub_function(name: str) -> str:
    """Returns the C source of a function of NVIDIA's that only says that there is no device."""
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


def install_pytorch() -> None:
    """Installs PyTorch for the CPU and what tasks need, unless the environment has these very versions."""
    stamp = Path(sys.prefix, "pytorch")
    wanted = (SETUP / "pytorch.txt").read_text() + (SETUP / "pytorch_tasks.txt").read_text()
    if stamp.exists() and stamp.read_text() == wanted:
        return
    print(f"python: installing PyTorch into {os.path.relpath(sys.prefix)} (600 MB to download)", flush=True)
    pip = [sys.executable, *PIP_INSTALL.split()]
    output(*pip, "--no-deps", "-r", SETUP / "pytorch.txt")
    output(*pip, "-c", SETUP / "requirements.txt", "-r", SETUP / "pytorch_tasks.txt")
    build_cuda_stub(Path(sysconfig.get_path("platlib")))
    output(sys.executable, "-I", "-c", "import torch")
    stamp.write_text(wanted)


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
    wrapper.parent.mkdir(exist_ok=True)
    partial = shutil.copy(SETUP / "start.sh", wrapper.with_suffix(".partial"))
    os.replace(partial, wrapper)  # a running job may be starting it


if __name__ == "__main__":
    try:
        set_up()
    except (Error, OSError) as error:
        sys.exit(f"python: {str(error).splitlines()[-1]}")  # pip ends with the reason
