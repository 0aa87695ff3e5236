"""The input of a report."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from skewbench.report.findings import Claim
from skewbench.results.outcome import Outcome


@dataclass
class Tuning:
    """How a sweep file chooses its learning rates."""

    path: str  # of the file
    is_tuned: bool  # some cases take their learning rate from a search
    has_lr_in_grid: bool


@dataclass
class SweepResults:
    """The outcomes that one report shows."""

    name: str
    folder: Path
    cases: list[Outcome]
    notes: list[str] = field(default_factory=list)
    targets: dict = field(default_factory=dict)  # {skew: target accuracy in %} from the sweep file
    brief: str = ""  # with this caption, the report prints one table only
    problems: list[str] = field(default_factory=list)  # the notes about unreadable files and failed cases
    tuning: Tuning | None = None  # if the report is that of a sweep file
    claim: Claim | None = None  # if that file has [[finding]] tables
