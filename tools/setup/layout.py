"""The data and programs of an installed package, in skewbench/share/. Needs only the standard library."""

from __future__ import annotations

import shutil
from pathlib import Path

from skewbench.launch import repository
from skewbench.paths import ROOT, cuda_record

PROGRAMS = ("train", "comm_bench", "bench_train", "bench_kernels", "partition", "topology")
# These keep the paths that they have in a clone.
SOURCES = (
    "LICENSE",
    "bench/kernels/shapes",
    "python/examples",
    "jobs",
    "base/version.h",
    "results/published",
    "results/stored",
    "results/summaries",
)
_LEFT_OUT = shutil.ignore_patterns(".*", "__pycache__", "*.cc", "*.partial", "*.lock")

# The driver starts the `python` beside it, unless SKEWBENCH_PYTHON is set.
_TASK_PYTHON = """#!/bin/sh
# Starts the interpreter of this package, which is in PREFIX/lib/python3.N/site-packages.
self=$(readlink -f -- "$0")
library=${self%/*/skewbench/share/build/bin/python}
name=${library##*/}
[ ! -x "${library%/*/*}/bin/$name" ] || exec "${library%/*/*}/bin/$name" "$@"
case $name in python3*) exec "$name" "$@" ;; esac
exec python3 "$@"
"""


def write_revision(folder: Path) -> None:
    """Writes the file from which the programs in `folder` take the revision that their results name."""
    (folder / "revision").write_text(" ".join(repository.state()) + "\n")


def copy_sources(names: tuple[str, ...], target: Path) -> None:
    """Copies files and folders of this clone to the same paths below `target`, without C++."""
    for name in names:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, target / name, ignore=_LEFT_OUT)
        else:
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name)


def copy_share(share: Path, build: Path) -> None:
    """Creates the folder `share` from this clone's data and the programs of the folder `build`."""
    copy_sources(SOURCES, share)
    programs = share / "build/bin"
    programs.mkdir(parents=True)
    for name in PROGRAMS:
        for file in (build / "bin" / name, cuda_record(build / "bin" / name)):
            if file.exists():
                shutil.copy(file, programs)
    write_revision(programs)
    (programs / "python").write_text(_TASK_PYTHON)
    (programs / "python").chmod(0o755)
