"""The outcome of a case: its state, and its run if there is one."""

from dataclasses import dataclass

from skewbench.analysis.sweeps import sweep_file

NOT_PART_OF_A_CASE = {"out", "data", "case", "list", "show-case", "trajectory", "patience"}
LATER_OPTIONS = {"all-reduce": "fixed_order"}  # what the runs of older drivers did, which lack these options
SUBOPTIMALITY = (
    0.5e-6  # above the lowest loss: 1e-6 in RelaySum's figure 2, whose functions lack the factor 1/2 of ours
)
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
    """The outcome of one case, with its run if a file is readable. `state` is one of STATES or another verdict."""

    options: dict
    case: str
    state: str
    run: object = None
    reason: str = ""
    outdated: bool = False  # the run was produced by different sources

    def __post_init__(self):
        self.options = LATER_OPTIONS | self.options
        if "skew" in self.options:  # the seeds of a published split share a column
            self.options = {**self.options, "skew": sweep_file.stated_skew(self.options)}

    @property
    def name(self):
        """The case string followed by its variant."""
        return sweep_file.full_name(self.case, self.options)

    @property
    def complete(self):
        return self.run is not None and self.run.state == "complete"

    @property
    def finished(self):
        return self.complete and self.run.evaluations > 0

    def numbers(self, metric, last=1):
        """Returns the mean accuracy in percent over up to `last` evaluations, or None if there are none. NaN propagates."""
        if self.run is None or self.run.evaluations == 0:
            return None
        return self.run.at_the_end(self.run.accuracy_percent(metric), last)
