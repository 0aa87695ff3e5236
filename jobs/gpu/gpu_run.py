"""What gpu_day must be told about the sources, in a clone and in a bundle."""

from __future__ import annotations

from pathlib import Path

from skewbench.jobs.dev import gtest_programs
from skewbench.paths import ROOT


def write_test_list(build: Path) -> None:
    """Writes BUILD/gpu/tests.txt for gpu_day: one run per line, with the rank count of an MPI test."""
    lines = []
    for program in reversed(gtest_programs.find(ROOT)):  # kernels first
        if program.runs_cuda and not program.tests_emulator:
            lines += [f"{program.name} {ranks}\n" for ranks in program.ranks()] or [f"{program.name}\n"]
    (build / "gpu").mkdir(exist_ok=True)
    (build / "gpu/tests.txt").write_text("".join(lines))
