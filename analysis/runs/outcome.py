"""The outcome of a case: its state, and its run if there is one."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from skewbench import Error
from skewbench.analysis.sweeps.file_names import full_name
from skewbench.analysis.sweeps.input_names import stated_skew, stated_topology

if TYPE_CHECKING:
    from skewbench.analysis.runs.results_file import Run

NOT_PART_OF_A_CASE = {"out", "data", "case", "list", "show-case", "trajectory", "patience"}
UNSTATED = {"skew": "iid", "seed": "1"}  # the driver's defaults, which a case string does not tell from stated values
# Ordered worst first. The verdict column shows the worst state in its row.
STATES = (
    "DIVERGED",
    "FAILED",
    "UNREADABLE",
    "MISSING",
    "INTERRUPTED",
    "QUEUED",
    "RUNNING",
    "NOT_VERIFIED",
    "OUTDATED",
    "PASSED",
)


@dataclass
class Outcome:
    """The outcome of one case, with its run if a file is readable."""

    options: dict  # every option as text
    case: str  # the case string
    state: str  # one of STATES, or another verdict of the driver
    run: Run | None = None
    reason: str = ""
    outdated: bool = False  # the run was produced by different sources
    edited: list[str] = field(default_factory=list)  # the user's files among them

    def __post_init__(self):
        self.options = dict(self.options)
        if "skew" in self.options:  # the seeds of a published split share a column
            self.options["skew"] = stated_skew(self.options)
        if "topology" in self.options:  # and those of STL-FW a row
            self.options["topology"] = stated_topology(self.options)

    @property
    def name(self) -> str:
        """The case string followed by its variant."""
        return full_name(self.case, self.options)

    @property
    def named_options(self) -> list[str]:
        """The options that the case string has as NAME=VALUE, because they differ from the driver's defaults."""
        return re.findall(r"/([a-z-]+)=", self.case)

    @property
    def required_run(self) -> Run:
        """The run of a case that is known to have one, such as a complete case. Raises Error otherwise."""
        if self.run is None:
            raise Error(f"{self.name} has no result: it is {self.state}")
        return self.run

    @property
    def complete(self) -> bool:
        return self.run is not None and self.run.state == "complete"

    @property
    def finished(self) -> bool:
        return self.complete and self.required_run.evaluations > 0

    def accuracy(self, metric: str = "mean") -> float | None:
        """Returns the accuracy in % at the last evaluation, or None without one. NaN propagates."""
        if self.run is None or self.run.evaluations == 0:
            return None
        return float(self.run.accuracy_percent(metric)[-1])

    def is_stated_by(self, options: dict) -> bool:
        """Returns whether a sweep's options describe this case, without asking the driver.

        Only the driver knows the defaults, so the sweep must state the main options and all that the case string names.
        """
        for name, value in (UNSTATED | options).items():
            if not same_value(self.options.get(name), str(value)):
                return False
        needed = {"dataset", "algorithm", "topology", "workers", *self.named_options}
        return needed <= options.keys()


@dataclass
class SweepResults:
    """The outcomes that one report shows."""

    name: str
    folder: Path
    cases: list[Outcome]
    notes: list[str] = field(default_factory=list)
    targets: dict = field(default_factory=dict)  # {skew: target accuracy in %} from the sweep file
    brief: str = ""  # with this caption, the report prints one table only
    faults: list[str] = field(default_factory=list)  # those of the notes that tell of unreadable files and failed cases


def same_value(left: str | None, right: str | None) -> bool:
    """Compares two values of an option: numbers as numbers (0.10 equals 0.1), and tasks by task_name()."""
    if left is None or right is None or left == right:
        return left == right
    both_have_hashes = "@" in left and "@" in right
    if ".py" in left and not both_have_hashes:
        return task_name(left) == task_name(right)
    try:
        return float(left) == float(right)
    except ValueError:
        return False


def task_name(text: str) -> str:
    """Returns a PyTorch task with its arguments, without the folder of a sweep file and the hash of a result."""
    return re.sub(r"^[^:]*?([^/:]+\.py)(@\w+)?", r"\1", text)
