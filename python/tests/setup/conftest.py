"""Fixtures for tests that run make, pip or the bundle in a folder of their own."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from skewbench.paths import ROOT

NOT_INHERITED = re.compile(r"MAKE|MFLAGS|SKEWBENCH_(BUILD|PYTHON)|(NVCC|CUDA_ARCH|DEPS|DATA|CI|PIP|PYTHONPATH)$")
DEFAULTS = {"NVCC": "", "CONDA": "no"}  # probing nvcc takes a second, and conda would download
SOURCES = "base bench comm jobs kernels partitions python tools results/published results/stored results/summaries"


@pytest.fixture
def folder(tmp_path):
    """An empty folder with a blank in its name."""
    (tmp_path / "with a blank").mkdir()
    return tmp_path / "with a blank"


@pytest.fixture
def clone(folder):
    """The same folder, with a copy of the sources."""
    for name in ("Makefile", "CMakeLists.txt", ".gitignore", "pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, folder)
    for name in SOURCES.split():
        shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    return folder


@pytest.fixture
def call(folder):
    """Runs a command in the folder, without the settings of the make that runs the tests. Returns all its output."""

    def run(*command, fails=False, cwd=folder, timeout=200, **variables):
        inherited = {name: value for name, value in os.environ.items() if not NOT_INHERITED.match(name)}
        done = subprocess.run(
            command,
            cwd=cwd,
            env=inherited | DEFAULTS | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
        )
        assert bool(done.returncode) == fails, done.stdout
        return done.stdout

    return run


@pytest.fixture
def python(clone, call):
    """The Python of the copy's build folder. It borrows the packages of the one that runs the tests."""
    call("make", "venv", "PIP=no", f"PYTHON3={sys.executable}")
    return clone / "build/venv/bin/python"


@pytest.fixture
def path_with_gpu(tmp_path):
    """Returns a PATH whose nvidia-smi reports this compute capability and driver."""

    def write(capability, driver="580.65.06"):
        script = tmp_path / "nvidia-smi"
        script.write_text(f'#!/bin/sh\ncase $1 in *compute_cap) echo "{capability}" ;; *) echo {driver} ;; esac\n')
        script.chmod(0o755)
        return f"{tmp_path}:{os.environ['PATH']}"

    return write
