"""The outcome of a case: its state, and its run if there is one."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from skewbench import Error
from skewbench.file_names import full_name
from skewbench.option_values import same_value
from skewbench.results import builds
from skewbench.results.input_names import stated_skew, stated_topology

if TYPE_CHECKING:
    from skewbench.results.run import Run

# The driver's defaults, which a case string does not distinguish from stated values. A test checks them.
UNSTATED = {"model": "lenet", "norm": "group", "skew": "iid", "seed": "1"}
# The driver chooses these options to suit each case, unless they are stated. These are their values in its option
# table, which a result from before an option existed has too. A test checks them.
CHOSEN_BY_CASE = {
    "shard-order": "sequential",
    "class-split": "fitted",
    "weights": "metropolis",
    "running-stats": "local",
    "last-round": "open",
    "stop-on": "subset",
}
OWN_MODELS = ("quadratics", "pca")  # datasets that are their own models
WITHOUT_NORM = ("logistic", "mlp", *OWN_MODELS)
# Ordered worst first. A table cell shows the worst state of its seeds.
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


def state_text(state: str) -> str:
    """Returns how the state of a training run is shown. PASSED in a file only means that the run finished."""
    return "finished" if state in ("PASSED", "COMPLETE") else state.lower()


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
    stated: Collection[str] = ()  # the names of the options that its sweep file states or has tuned

    def __post_init__(self):
        self.options = (CHOSEN_BY_CASE if self.case else {}) | self.options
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
        """The options that differ from the driver's defaults, apart from dataset, algorithm, topology and workers."""
        model = self.options.get("model", "")
        defaults = dict(UNSTATED)
        if model.partition(":")[0] in WITHOUT_NORM:
            defaults["norm"] = "none"
        if model in OWN_MODELS:
            defaults["model"] = model
        if self.options.get("task"):
            defaults |= {"model": model, "norm": "own", "task": ""}
        changed = [name for name, value in defaults.items() if self.options.get(name, value) != value]
        return changed + re.findall(r"/([a-z-]+)=", self.case)

    @property
    def required_run(self) -> Run:
        """The run of a case that is known to have one, such as a complete case. Raises Error otherwise."""
        if self.run is None:
            raise Error(f"{self.name} has no result: it is {state_text(self.state)}")
        return self.run

    @property
    def complete(self) -> bool:
        return self.run is not None and self.run.state == "complete"

    @property
    def finished(self) -> bool:
        return self.complete and self.required_run.evaluations > 0

    @property
    def has_ended(self) -> bool:
        """Whether the case has finished or failed. A stored run must not hide such an outcome."""
        return self.finished or self.state in ("FAILED", "UNREADABLE")

    def accuracy(self, metric: str = "mean") -> float | None:
        """Returns the accuracy in % at the last evaluation, or None without one. NaN propagates."""
        if self.run is None or self.run.evaluations == 0:
            return None
        return float(self.run.accuracy_percent(metric)[-1])

    def states(self, option: str) -> bool:
        """Returns whether the sweep file or the command line names an option. The suite's stored runs state all."""
        if option in self.stated or self.run is None:
            return option in self.stated
        if "argv" not in self.run.environment:
            return builds.version(self.run) == builds.STORED
        return f"--{option}" in re.split("[ =']", self.run.environment["argv"].lower().replace("_", "-"))

    def is_stated_by(self, options: dict) -> bool:
        """Returns whether a sweep's options describe this case, without asking the driver.

        Only the driver knows the defaults, so the sweep must state the main options and all that the case string names.
        """
        for name, value in options.items():
            if not same_value(self.options.get(name), str(value)):
                return False
        needed = {"dataset", "algorithm", "topology", "workers", *self.named_options}
        if "model" in options:  # which may name a task too
            needed.discard("task")
        return needed <= options.keys()
