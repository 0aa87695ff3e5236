"""Finds comparisons of methods whose learning rates were not tuned, and the command that tunes them."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from skewbench.option_values import KEEP_THE_RATE
from skewbench.report.layout import listed
from skewbench.report.result_table import CLOCK_OPTIONS, Grid
from skewbench.report.sweep_results import SweepResults
from skewbench.results.outcome import Outcome

# Rows that differ only in these options show the same method.
NON_METHOD_OPTIONS = {
    *KEEP_THE_RATE,
    *CLOCK_OPTIONS,
    *("workers", "dataset", "shard-order", "epochs", "drop", "absence", "lr", "file"),
}


class Advice(NamedTuple):
    """A warning, and the shell command that resolves it."""

    text: str
    command: str


def may_rank(grid: Grid, cases: Sequence[Outcome]) -> bool:
    """Returns False if the finished cases are of several methods, all at a learning rate that nobody chose."""
    finished = [case for case in cases if case.finished]
    methods = {_method(grid, case) for case in finished}
    return len(methods) < 2 or any("/lr=" in case.case or case.states("lr") for case in finished)


def is_ranked(grid: Grid) -> bool:
    """Returns whether may_rank() holds at every skew and worker count."""
    return all(may_rank(grid, cases) for cases in _by_setting(grid))


def advice(sweep: SweepResults, grid: Grid) -> Advice | None:
    """Returns a warning if the report compares methods at a shared learning rate that is not known to be tuned."""
    rates = _shared_learning_rates(grid)
    tuning = sweep.tuning
    if not is_ranked(grid):
        text = "The methods ran at the default learning rate, so none is marked as the best. "
    elif rates and grid.runs and not (tuning and tuning.is_tuned):
        text = f"The methods share one learning rate ({listed(rates)}). Tuning it for each can change their order. "
    else:
        return None
    if tuning is None:
        text += "To tune them, list the cases in a sweep file, and run:"
    elif tuning.has_lr_in_grid:
        text += "Remove lr from each [[grid]], and run:"
    else:
        text += "This sweep is untuned. To tune it:"
    return Advice(text, shlex.join(["skewbench", "sweep", "tune", tuning.path if tuning else "FILE.toml"]))


def _method(grid: Grid, case: Outcome) -> tuple:
    return tuple(case.options.get(name) for name in grid.varied if name not in NON_METHOD_OPTIONS)


def _by_setting(grid: Grid) -> list[list[Outcome]]:
    groups = defaultdict(list)
    for case in grid.cases:
        groups[case.options.get("skew"), case.options.get("workers")].append(case)
    return list(groups.values())


def _shared_learning_rates(grid: Grid) -> list[str]:
    """Returns the learning rates if all methods that meet at a skew and worker count share one."""
    compared = [cases for cases in _by_setting(grid) if len({_method(grid, case) for case in cases}) > 1]
    shared = [{case.options.get("lr") for case in cases} for cases in compared]
    if any(len(values) > 1 for values in shared):
        return []
    return [rate for rate in grid.values("lr") if {rate} in shared]
