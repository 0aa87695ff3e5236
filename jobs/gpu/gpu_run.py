"""What gpu_day must be told about the sources, in a clone and in a bundle."""

from __future__ import annotations

import re
from pathlib import Path

from skewbench.paths import ROOT


def write_test_list(build: Path) -> None:
    """Writes BUILD/gpu/tests.txt for gpu_day: one run per line, with the rank count of an MPI test."""
    lines = []
    for folder in ("kernels", "comm", "bench"):
        for source in sorted((ROOT / folder).rglob("*_test.cc"), reverse=True):
            name = source.relative_to(ROOT).with_suffix("").as_posix()
            if not name.endswith(("_cuda_test", "_cuda_mpi_test")) or name.startswith("kernels/cuda_on_cpu/"):
                continue
            stated = re.search(r"^// ranks: *(\d[\d ]*)$", source.read_text(encoding="utf-8"), re.MULTILINE)
            lines += [f"{name} {ranks}\n" for ranks in stated[1].split()] if stated else [f"{name}\n"]
    (build / "gpu").mkdir(exist_ok=True)
    (build / "gpu/tests.txt").write_text("".join(lines))
