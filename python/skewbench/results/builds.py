"""Says which version of the driver made a run. The builds behind the suite's own stored runs are one version."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from skewbench import paths

if TYPE_CHECKING:
    from skewbench.results.run import Run

STORED = "stored"


def version(run: Run) -> str:
    """Returns STORED, or the start of the run's build hash. A hash covers one algorithm and one model."""
    build = run.environment.get("build", "unknown")
    return STORED if build in stored_builds() else build[:8]


@functools.cache
def stored_builds() -> frozenset[str]:
    """Returns the build hashes of the suite's own stored runs. A clone keeps the user's in the same folder."""
    return frozenset((paths.ROOT / "results/stored/builds.txt").read_text(encoding="utf-8").split())
